//! Cells of the grid of places. A file's name has the hop and the direction of the injected loss. With less evidence, the place may
//! become a range, but never another place.

use serde_json::{Value, from_value};
use tracer_common::trace::{LANES, lane};
use tracer_diagnosis::{
    Answers, evidence::hop::Hop, query::tracing::lost_calls, thresholds::TRANSIT_ROUNDS,
};
use tracer_model::trace::{ROUND, Trace, Way};

use crate::cases::{case, cases, verdict};

/// Each with its name, its true hop and its direction.
fn cells() -> impl Iterator<Item = (&'static str, &'static Answers, Hop, &'static str)> {
    let all = Vec::from_iter(cases(|name| name.starts_with("traced-")))
        .leak()
        .iter();
    assert!(all.len() >= 10);
    all.map(|(name, answers)| {
        let words: Vec<&str> = name.split('-').collect();
        (
            &**name,
            answers,
            from_value(words[2].into()).unwrap(),
            words[3],
        )
    })
}

fn first(answers: &Answers) -> Value {
    verdict(answers)["findings"][0].clone()
}

/// The first finding after a change to the traces of one node.
fn changed(answers: &Answers, node: usize, change: impl FnMut(&mut Trace)) -> Value {
    let mut answers = answers.clone();
    answers.observations[node]
        .observation
        .snapshot
        .node_facts
        .traces
        .iter_mut()
        .for_each(change);
    first(&answers)
}

fn keep_packets(trace: &mut Trace, keep: impl Fn(&tracer_model::trace::Packet) -> bool) {
    for Way { packets, .. } in &mut trace.ways {
        packets.retain(&keep);
    }
}

#[test]
fn each_loss_is_located() {
    for (name, answers, hop, direction) in cells() {
        let finding = first(answers);
        assert!(
            finding["hop"] == hop.name() && finding["trace"]["direction"] == direction,
            "{name}: {finding:#}"
        );
    }
}

#[test]
fn missing_sightings_never_move_the_place() {
    type Gap = fn(&mut Trace);
    let gaps: [(&str, Gap); 5] = [
        ("is too old", |trace| {
            *trace = Trace {
                id: trace.id,
                ..Trace::of_older_agent()
            }
        }),
        ("joins late", |trace| {
            let since = trace.round / 2;
            trace
                .watches
                .iter_mut()
                .for_each(|of| of.since = of.since.max(since));
            keep_packets(trace, |of| of.round >= since);
        }),
        ("stops early", |trace| {
            let last = trace.round / 2;
            (trace.round, trace.seconds) = (last, trace.seconds / 2.0);
            keep_packets(trace, |of| of.round < last);
        }),
        ("leaves out half of the ports", |trace| {
            trace
                .watches
                .iter_mut()
                .for_each(|of| of.closed_lanes.extend(0..30));
            keep_packets(trace, |of| lane(of.ports[0]) >= 30);
        }),
        ("has a full buffer", |trace| {
            trace
                .watches
                .iter_mut()
                .for_each(|of| of.closed_lanes.extend(0..LANES as u8));
            trace.ways.clear();
        }),
    ];
    let (mut flaws, mut ranges) = (Vec::new(), 0);
    for (name, answers, hop, _) in cells() {
        for (node, (gap, change)) in
            (0..answers.observations.len()).flat_map(|node| gaps.map(|gap| (node, gap)))
        {
            let finding = changed(answers, node, change);
            if finding["trace"]["lost"].as_u64() > Some(0) {
                let [from, to]: [Hop; 2] = from_value(finding["between"].clone())
                    .or_else(|_| from_value(finding["hop"].clone()).map(|hop| [hop; 2]))
                    .unwrap();
                ranges += usize::from(from != to);
                flaws.extend(
                    (!(from..=to).contains(&hop))
                        .then(|| format!("{name}, if node {node} {gap}: {}", finding["sentence"])),
                );
            }
        }
    }
    assert!(flaws.is_empty() && ranges > 0, "{}", flaws.join("\n"));
}

/// Nodes get each poll at different times. So the receiver may miss the first packets, and record the arrival of retransmissions
/// that leave after the sender has stopped recording.
#[test]
fn a_loss_in_a_pod_is_not_blamed_on_the_network_whenever_a_node_stops_recording() {
    let (_, whole, hop, _) = cells()
        .find(|(name, ..)| name.contains("vxlan-server_pod-request-open-ipv4-two_nodes-service"))
        .unwrap();
    let mut flaws = Vec::new();
    for last in 3..=TRANSIT_ROUNDS + 2 {
        for [sender_lacks, receiver_lacks] in [[0, 0], [0, 1], [1, 0], [1, 1]] {
            let mut answers = whole.clone();
            for node in &mut answers.observations {
                let recorded = match &*node.name {
                    "node1" => 0..last - sender_lacks,
                    _ => receiver_lacks..last,
                };
                for trace in &mut node.observation.snapshot.node_facts.traces {
                    trace.round = trace.round.min(last);
                    keep_packets(trace, |of| recorded.contains(&of.round));
                }
            }
            let finding = first(&answers);
            // A packet of round 1 may arrive a round later, and counts as lost only after the time for its transit.
            let is_too_short = last < TRANSIT_ROUNDS + 2 && finding["cause"] == "unknown";
            flaws.extend((finding["hop"] != hop.name() && !is_too_short).then(|| {
                let cause = &finding["cause"];
                format!("{last} rounds, without {sender_lacks} and {receiver_lacks}: {cause}")
            }));
        }
    }
    assert_eq!(flaws, [""; 0]);
}

#[test]
fn a_short_trace_does_not_clear_a_network_that_loses_the_packets() {
    let mut suspected = 0;
    for (name, whole, ..) in cells().filter(|(_, _, hop, _)| *hop == Hop::Network) {
        let [without, short] = [0, TRANSIT_ROUNDS - 1].map(|last| {
            let mut answers = whole.clone();
            let nodes = answers.observations.iter_mut();
            for trace in nodes.flat_map(|of| &mut of.observation.snapshot.node_facts.traces) {
                (trace.round, trace.seconds) = (last, (last * ROUND).as_secs_f64());
                keep_packets(trace, |of| of.round < last);
            }
            first(&answers)["cause"].take()
        });
        assert_eq!(short, without, "{name}");
        suspected += usize::from(short == "next-node-silent");
    }
    assert!(suspected > 0);
}

#[test]
fn a_finding_names_the_node_that_is_too_old_to_trace() {
    let (_, answers, ..) = cells()
        .find(|(name, ..)| name.contains("network-request") && name.contains("-all-"))
        .unwrap();
    let sender = first(answers)["trace"]["node"].take();
    let other = answers
        .observations
        .iter()
        .position(|of| sender != *of.name)
        .unwrap();
    let finding = changed(answers, other, |trace| {
        *trace = Trace {
            id: trace.id,
            ..Trace::of_older_agent()
        }
    });
    assert_ne!(finding["cause"], "lost-between-nodes");
    assert!(
        finding["trace"]["lines"]
            .to_string()
            .contains("its agent is too old to trace"),
        "{finding:#}"
    );
}

#[test]
fn only_lost_calls_without_an_observed_cause_need_a_trace() {
    let needs_trace = |name: &str| {
        let answers = case(name);
        !lost_calls(answers, false).is_empty()
    };
    assert!(
        ["answers-lost", "blocked-tunnel"]
            .into_iter()
            .all(needs_trace)
    );
    assert!(
        !["changed-policy", "deleted-pod", "scan-and-restart"]
            .into_iter()
            .any(needs_trace)
    );
}

/// Some firewalls randomise the sequence numbers of a whole connection, so that no segment is recognised on both nodes.
#[test]
fn simulated_rewriting_of_sequence_numbers_is_not_taken_for_a_loss_between_nodes() {
    let (_, answers, ..) = cells()
        .find(|(name, ..)| name.contains("vxlan-server_pod-request-open-ipv4-two_nodes-service"))
        .unwrap();
    let client = answers
        .observations
        .iter()
        .position(|node| node.name == "node1");
    let finding = changed(answers, client.unwrap(), |trace| {
        for packet in trace.ways.iter_mut().flat_map(|way| &mut way.packets) {
            packet.id ^= 1;
        }
    });
    assert_eq!(finding["cause"], "unknown", "{finding:#}");
}
