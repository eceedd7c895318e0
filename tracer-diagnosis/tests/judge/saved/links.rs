//! The comparison of links, in simulated clusters that are larger than the test cluster.

use std::net::IpAddr;

use proptest::{
    prelude::RngExt as _,
    test_runner::{RngAlgorithm, TestRng},
};
use tracer_model::{
    directory::{Directory, Placement},
    flow::{Flow, Side, Traffic},
    nodes::Nodes,
    observation::Observation,
    question::{Scope, Subject},
    snapshot::Snapshot,
};

use super::traffic::load;

#[derive(Clone, Copy)]
enum Link {
    Healthy,
    Unused,
    Lossy,
    Delayed,
    /// Its flows have never been quick.
    Far,
}

/// The headlines of `why -A`. Each node has eight servers, whose clients are on the next nodes. The zone is the node's number
/// modulo 3.
fn simulated(nodes: u16, link: impl Fn([u16; 2]) -> Link) -> Vec<String> {
    let mut random = TestRng::from_seed(RngAlgorithm::XorShift, &[7; 16]);
    let address = |node, pod| IpAddr::from([0xfd00, 0, 0, 0, 0, 0, node, pod]);
    let mut answers = load("lossy-link");
    let mut blank = answers.observations.remove(0);
    let recorded = std::mem::take(&mut blank.observation).snapshot;
    (answers.scope, answers.nodes) = (Scope::from_iter([Subject::All]), Nodes::default());
    (answers.directory, answers.observations) = (Directory::default(), Vec::new());
    for node in 0..nodes {
        let flows = (0..8).filter_map(|pod| {
            let other = (node + 1 + pod % (nodes - 1)) % nodes;
            let (loss, delay) = match link([node, other]) {
                Link::Healthy => (0.0005, None),
                Link::Unused => return None,
                Link::Lossy => (0.05, None),
                Link::Delayed | Link::Far => (0.0005, Some(0.05)),
            };
            let resent = (0..100).filter(|_| random.random_bool(loss)).count() as u64;
            Some(Flow {
                past: None,
                pod: format!("shop/server-{node}-{pod}"),
                pod_replaced: false,
                side: Side::Server,
                address: address(other, pod),
                port: 80,
                last_owner: None,
                via_proxy: false,
                containers: [].into(),
                traffic: Traffic {
                    open: 1,
                    answers: 100,
                    packets: 100,
                    resent,
                    timeouts: (resent > 0).then_some(resent),
                    round_trip_seconds: delay.or(Some(0.0002)),
                    usual_round_trip_seconds: matches!(link([node, other]), Link::Delayed)
                        .then_some(0.0002),
                    ..Traffic::default()
                },
            })
        });
        let name = format!("n{node}");
        let mut snapshot = Snapshot {
            node: name.clone(),
            time: recorded.time,
            window_seconds: recorded.window_seconds,
            flows: flows.collect::<Vec<_>>().into(),
            ..Snapshot::default()
        };
        snapshot.addresses.pods = Some((0..8).map(|pod| address(node, pod)).collect());
        answers.nodes.asked.push(name.clone());
        answers.directory.placements.push(Placement {
            node: name.clone(),
            zone: format!("z{}", node % 3),
        });
        let mut answer = blank.clone();
        (answer.name, answer.addresses) = (name, Vec::new());
        answer.observation = Observation {
            snapshot,
            ..Observation::default()
        };
        answers.observations.push(answer);
    }
    let findings = answers.verdict().unwrap().findings.into_iter();
    findings.map(|finding| finding.headline).collect()
}

#[test]
fn a_simulated_node_and_a_simulated_pair_of_zones_are_told_apart() {
    for nodes in [12, 1000] {
        assert_eq!(simulated(nodes, |_| Link::Healthy), [""; 0]);
        for (fault, verb) in [(Link::Lossy, "loses"), (Link::Delayed, "delays")] {
            let only = |is_hit| if is_hit { fault } else { Link::Healthy };
            assert_eq!(
                simulated(nodes, |ends| only(ends.contains(&4))),
                [format!("The link of node n4 {verb} packets (likely)")]
            );
            assert_eq!(
                simulated(nodes, |[one, other]| only(one % 3 + other % 3 == 1)),
                [format!(
                    "The path between zones z0 and z1 {verb} packets (likely)"
                )]
            );
        }
    }
}

#[test]
fn the_link_of_a_simulated_node_is_not_blamed_if_all_traffic_passes_it() {
    let star = |ends: [u16; 2]| {
        if ends.contains(&0) {
            Link::Lossy
        } else {
            Link::Unused
        }
    };
    assert_eq!(
        simulated(5, star),
        ["The network between node n0 and its peers loses packets (likely)"]
    );
}

/// The switch has changed the checksum of 4 % of node3's tunnel packets.
#[test]
fn the_sender_of_damaged_packets_is_blamed_only_if_several_nodes_drop_them() {
    let mut answers = load("node-damages-packets");
    let findings = answers.verdict().unwrap().findings;
    assert_eq!(
        findings
            .iter()
            .map(|finding| &*finding.headline)
            .collect::<Vec<_>>(),
        ["Packets from node node3 arrive with a wrong checksum (likely)"]
    );
    answers.observations.retain(|node| node.name != "node1");
    let first = answers.verdict().unwrap().findings.remove(0);
    assert!(
        first.headline.ends_with("of node node2"),
        "{}",
        first.headline
    );
}

/// The cards of node1 and node2 damage their packets for node3.
#[test]
fn a_node_that_finds_damage_is_sick_only_if_the_packets_are_its_own() {
    use tracer_diagnosis::Health;
    use tracer_model::question::{Scope, Subject};

    let mut answers = load("inner-checksums-wrong");
    answers.scope = Scope::from_iter([Subject::All]);
    let verdict = answers.verdict().unwrap();
    assert_eq!(verdict.health, Health::FailsElsewhere);
    assert_eq!(crate::causes(&verdict), ["bad-checksum"]);

    answers.observations.retain(|node| node.name == "node3");
    assert_eq!(answers.verdict().unwrap().health, Health::FailsElsewhere);
    let mut stray = answers.clone();
    stray.observations[0].observation.events.truncate(2);
    assert_eq!(stray.verdict().unwrap().health, Health::Fine);

    let senders = ["10.244.1.68", "10.244.2.53"].map(|address| address.parse().unwrap());
    answers.observations[0].observation.snapshot.addresses.pods = Some(senders.into());
    assert_eq!(answers.verdict().unwrap().health, Health::Sick);
}

#[test]
fn the_only_node_that_the_receivers_talk_to_is_not_blamed_for_damage() {
    let mut answers = load("node-damages-packets");
    for node in &mut answers.observations {
        let flows = &mut node.observation.snapshot.flows;
        flows.retain(|flow| {
            node.name == "node3" || flow.address.to_string().starts_with("10.244.3.")
        });
    }
    let findings = answers.verdict().unwrap().findings;
    assert_eq!(findings[0].cause, "bad-checksum");
    assert!(
        !findings
            .iter()
            .any(|of| of.headline.contains("from node node3"))
    );
}

#[test]
fn simulated_flows_that_are_younger_than_a_delay_neither_show_nor_hide_it() {
    let links = |old: Link| {
        move |ends: [u16; 2]| match ends {
            [4, other] if other % 2 == 0 => old,
            [4, _] | [_, 4] => Link::Far,
            _ => Link::Healthy,
        }
    };
    assert_eq!(simulated(12, links(Link::Far)), [""; 0]);
    assert_eq!(
        simulated(12, links(Link::Delayed)),
        ["The network between node n4 and its peers delays packets (likely)"]
    );
}

/// The switch has lost 2 % of the packets from node1 to node2.
#[test]
fn a_node_that_answers_most_lookups_is_not_called_silent() {
    let findings = load("pair-loses-few-lookups").verdict().unwrap().findings;
    assert_eq!(findings[0].cause, "lost-between-nodes");
    assert!(
        findings
            .iter()
            .all(|finding| finding.cause != "next-node-silent")
    );
}
