//! Maps at their capacity, which is made small: late clients count as `(other)`, and earlier ones keep their counts.
//! `quotas` checks how much of a map one pod may use.

use std::net::UdpSocket;
use std::time::Duration;

use rustix::net::sockopt::set_socket_recv_buffer_size;
use tests::dns::Server;
use tests::dns::load::Load;
use tests::neigh::statistics;
use tests::netns::Pod;
use tests::snmp::receive_buffer_errors;
use tests::storm::{CLOSED, NODE_CREATES, POD_CREATES, refused};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

const SOON: Duration = Duration::from_secs(10);
const V4: Family = Family::V4;
const FULL: &str = "tracer_bpf_map_full_total";
const RECEIVE_DROPS: &str = "tracer_pod_udp_receive_drops_total";

type Labels = &'static [(&'static str, &'static str)];

/// A map with counters of clients.
struct Case {
    map: &'static str,
    /// Entries beyond those that are there when nothing has happened.
    room: u64,
    /// What it holds, for the node and by pod, and which series of that.
    node: &'static str,
    pod: &'static str,
    labels: Labels,
    /// What is more in the labels of those who have an entry, and of the others.
    named: Labels,
    rest: Labels,
}

const OTHER_PODS: Labels = &[("namespace", "(other)"), ("pod", "(other)")];

const CASES: [Case; 6] = [
    Case {
        map: "NEIGH",
        room: 5,
        node: NODE_CREATES,
        pod: POD_CREATES,
        labels: &[("family", "ipv4"), ("result", "created")],
        named: &[],
        rest: OTHER_PODS,
    },
    Case {
        map: "DNS",
        room: 5,
        node: "tracer_node_dns_lookups_total",
        pod: "tracer_pod_dns_lookups_total",
        labels: &[("outcome", "notimp")],
        named: &[],
        rest: OTHER_PODS,
    },
    Case {
        map: "TCP",
        room: 5,
        node: "tracer_node_connects_total",
        pod: "tracer_pod_connects_total",
        labels: &[("result", "refused")],
        named: &[],
        rest: OTHER_PODS,
    },
    Case {
        map: "DROPS",
        room: 5,
        node: "tracer_node_drops_total",
        pod: "tracer_pod_drops_total",
        labels: &[("reason", "no_socket")],
        named: &[],
        rest: OTHER_PODS,
    },
    Case {
        map: "RECEIVE_DROPS",
        room: 5,
        node: RECEIVE_DROPS,
        pod: RECEIVE_DROPS,
        labels: &[],
        named: &[],
        rest: OTHER_PODS,
    },
    // Of those who have an entry there.
    Case {
        map: "RECEIVE_PORTS",
        room: 2,
        node: RECEIVE_DROPS,
        pod: RECEIVE_DROPS,
        labels: &[],
        named: &[("port", "7")],
        rest: &[("port", "(other)")],
    },
];

/// How often a pod does each.
const TIMES: u16 = 7;

/// Asks neighbours that the pod has not asked before, who refuse; asks a server for what it does not do; loses
/// datagrams.
fn trouble(pod: &Pod, round: u16) {
    for n in 0..TIMES {
        let to = pod.neighbour(V4, 3 + round * TIMES + n);
        assert_eq!(refused(pod, to, CLOSED..=CLOSED), 1, "the lab failed");
    }
    let load = Load {
        lookups: (0..TIMES)
            .map(|n| (format!("notimp-{round}-{n}.test"), pod.hub(V4), None))
            .collect(),
        rate: 1000,
        timeout: Duration::from_secs(2),
    };
    let tally = pod.netns.run(|| load.run_here()).tally;
    assert_eq!(tally.outcome("notimp"), u64::from(TIMES), "the lab failed");
    pod.netns.run(|| {
        let at = (pod.address(V4), 7);
        let deaf = UdpSocket::bind(at).expect("the port is free");
        set_socket_recv_buffer_size(&deaf, 1).expect("a buffer can be small");
        let before = receive_buffer_errors(&pod.netns, V4);
        while receive_buffer_errors(&pod.netns, V4) < before + u64::from(TIMES) {
            deaf.send_to(&[0; 100], at).expect("it can be sent");
        }
    });
}

/// An agent whose maps have so many entries.
fn with_entries(entries: &str) -> Agent {
    let entries = format!("TRACER_MAP_ENTRIES={entries}");
    let arguments = ["--node", "lab", "--dns-timeout", "1s"];
    let mut agent = Agent::launch(&["env", &entries], &arguments);
    agent.wait_ready();
    agent
}

/// Compares with the neighbour statistics of the whole kernel.
mod alone {
    use super::*;

    #[test]
    fn clients_beyond_map_capacity_count_as_other() {
        const ROUNDS: u16 = 2;
        let lab = Lab::new();
        let pod = |n| lab.pod(&format!("p{n}"), n, 1 + ROUNDS * TIMES);
        let early = pod(1);
        let _server = Server::start(&lab.hub, &[early.hub(V4)]);
        // Neighbours that are not new: the hub, and the pod itself.
        for to in [early.hub(V4), early.address(V4)] {
            assert_eq!(refused(&early, to, CLOSED..=CLOSED), 1, "the lab failed");
        }
        let idle = Agent::start(&[]);
        let there = idle.metrics();
        idle.stop_cleanly();
        let entries = CASES.map(|case| {
            let there = there.count("tracer_bpf_map_entries", &[("map", case.map)]);
            format!("{}={}", case.map, there + case.room)
        });
        let made = statistics(V4).allocs;
        let agent = with_entries(&entries.join(","));
        let before = agent.metrics();

        trouble(&early, 0);
        let late: Vec<Pod> = (2..=10).map(pod).collect();
        let servers: Vec<_> = late.iter().map(|pod| pod.hub(V4)).collect();
        let _servers = Server::start(&lab.hub, &servers);
        for pod in &late {
            trouble(pod, 0);
        }
        trouble(&early, 1);

        let own = u64::from(ROUNDS * TIMES);
        let others = late.len() as u64 * u64::from(TIMES);
        let lost = |pod: &Pod| receive_buffer_errors(&pod.netns, V4);
        // To all, and to who was there.
        let happened = |case: &Case| match case.map {
            "NEIGH" => (statistics(V4).allocs - made, own),
            "RECEIVE_DROPS" | "RECEIVE_PORTS" => {
                let own = lost(&early);
                (late.iter().map(lost).sum::<u64>() + own, own)
            }
            _ => (own + others, own),
        };
        for case in &CASES {
            eventually(SOON, || {
                let metrics = agent.metrics();
                let grown = |name, more: &[&[(&str, &str)]]| {
                    metrics.growth(&before, name, &[&[case.labels], more].concat().concat())
                };
                let (all, own) = happened(case);
                let seen = [grown(case.node, &[]), grown(case.pod, &[])];
                ensure(seen == [all; 2], || {
                    format!("{}: {seen:?} of {all}", case.map)
                })?;
                let seen = grown(case.pod, &[&early.labels(), case.named]);
                ensure(seen == own, || {
                    format!("{}: {seen} of {own} of who was there", case.map)
                })?;
                let (rest, full) = (
                    grown(case.pod, &[case.rest]),
                    metrics.count(FULL, &[("map", case.map)]),
                );
                ensure(rest > 0 && full > 0 && rest < all, || {
                    format!("{}: {rest} of others, full for {full}", case.map)
                })
            });
        }
        agent.stop_cleanly();
    }
}
