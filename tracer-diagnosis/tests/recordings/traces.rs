//! Cells of the grid of places. A file's name has the hop and the direction of the injected loss. With less evidence, the place may
//! become a range, but never another place.

use serde_json::{Value, from_value};
use tracer_common::trace::{LANES, lane};
use tracer_diagnosis::{Answers, locate::hop::Hop, query::tracing::lost_calls};
use tracer_model::trace::{Trace, Way};

use crate::cases::{CASES, verdict};

/// Each with its name, its true hop and its direction.
fn cells() -> impl Iterator<Item = (&'static str, &'static Answers, Hop, &'static str)> {
    let all = CASES.iter().filter(|(name, _)| name.starts_with("traced-"));
    assert!(all.clone().count() >= 10);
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
        let (_, answers) = CASES
            .iter()
            .find(|(file, _)| file.split('.').next() == Some(name))
            .unwrap();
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
