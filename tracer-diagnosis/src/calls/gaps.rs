//! What a view lacks.

use std::collections::{BTreeMap, BTreeSet};

use tracer_common::Hook;

use super::groups::{Client, Group};
use crate::evidence::cluster::{Cluster, Node};
use crate::judge::{Question, health::blind_nodes, ledger::Sources};
use crate::render::nodes::missing;
use crate::words::list;

const WITHOUT_EVENTS: &str =
    "some failed calls have no event, so their details and names are missing";

/// The seconds that the figures cover: the window, or less if no agent has run that long.
pub(crate) fn period(cluster: &Cluster) -> f64 {
    cluster
        .nodes
        .iter()
        .map(|node| watched(*node))
        .fold(0.0, f64::max)
        .round()
}

fn watched(node: Node) -> f64 {
    let snapshot = node.evidence.counters.snapshot;
    let running = snapshot.time.duration_since(*snapshot.watched_since);
    running
        .map_or(f64::MAX, |time| time.as_secs_f64())
        .min(snapshot.window_seconds)
}

/// One line for each gap, with its nodes. `of_clients`: the question is only about the calls of clients.
pub(crate) fn of(
    cluster: &Cluster,
    question: &Question,
    groups: &[Group],
    of_clients: bool,
) -> Vec<String> {
    let (scope, pairs) = (question.scope, || {
        groups.iter().flat_map(|group| &group.pairs)
    });
    let mut gaps: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    let mut add = |gap: &str, node: &Node<'_>| {
        gaps.entry(gap.to_owned())
            .or_default()
            .insert(cluster.node(node.name).map_or("", |of| of.name));
    };
    for (hook, gap) in [
        (Hook::Dns, "lookups were not watched"),
        (Hook::Tcp, "TCP connections were not watched"),
    ] {
        blind_nodes(cluster, question, hook).for_each(|node| add(gap, &node));
    }
    let subject = cluster.connections.subject();
    let homes = subject
        .iter()
        .filter_map(|pod| cluster.connections.node_of(pod));
    let counting: BTreeSet<&str> = pairs().map(|pair| pair.node.name).chain(homes).collect();
    let nodes = cluster.nodes.iter();
    for node in nodes.filter(|node| counting.contains(node.name) || scope.has_node(node.name)) {
        let (counters, snapshot) = (&node.evidence.counters, node.evidence.counters.snapshot);
        let serves_dns = counters.pods.keys().any(|pod| {
            (scope.has_pod(pod) || scope.has_node(node.name)) && counters.serves_dns(pod)
        });
        if let Some(parts) = snapshot.not_collected() {
            add(&format!("the agent did not count {parts}"), node);
        }
        let all = [
            (
                snapshot
                    .looked_up
                    .iter()
                    .any(|of| of.omitted > 0 && scope.has_pod(&of.pod)),
                "the agent has left out some looked-up names",
            ),
            (
                snapshot.peer_rows_cut.uncounted > 0,
                "a map of the kernel was full, so some datagrams and lookups are in no row",
            ),
            (
                counters.lacks(Hook::Drops),
                "dropped packets were not watched",
            ),
            (
                [Hook::Tcp, Hook::Dns]
                    .into_iter()
                    .any(|hook| counters.has_gaps(hook)),
                WITHOUT_EVENTS,
            ),
            (
                counters.has_gaps(Hook::Drops),
                "some dropped packets have no event, so there were more",
            ),
            (
                node.evidence.facts().evictions.is_some(),
                "tracer could not follow all open connections",
            ),
            (
                snapshot.flows_omitted > 0
                    || snapshot.connects_omitted > 0
                    || snapshot.peer_rows_cut.datagrams > 0
                    || snapshot.peer_rows_cut.lookups > 0,
                "the agent has left out the quietest peers of its busiest pods",
            ),
            (
                watched(*node) + 1.0 < period(cluster),
                "the agent has run for only a part of this time",
            ),
            (
                serves_dns && !of_clients,
                "lookups that the subject answers over UDP have rows only at their clients",
            ),
        ];
        for (_, gap) in all.into_iter().filter(|(holds, _)| *holds) {
            add(gap, node);
        }
    }
    for pair in pairs() {
        let client = pair.client.and_then(|client| match client {
            Client::Address(at) => Some(at),
            Client::Pod(_) => None,
        });
        let sources = pair.entry.iter().map(|entry| &entry.sources);
        if sources
            .clone()
            .flat_map(Sources::symptoms)
            .any(|of| of.is_of_other_servers)
        {
            add(WITHOUT_EVENTS, &pair.node);
        }
        if sources.flat_map(|of| &of.connects).any(|of| of.is_sum())
            || client
                .or(pair.called.map(|at| at.ip()))
                .is_some_and(|at| at.is_unspecified())
        {
            add(
                "the quietest peers are summed as other servers or clients, where --to cannot find them",
                &pair.node,
            );
        }
    }
    let is_cluster = cluster.asked.is_some() && scope.asks_all_nodes() && !scope.is_specific();
    let of_cluster = is_cluster.then(|| {
        "for the whole cluster, nodes may report only pods with failures: ask for a namespace or a node".to_owned()
    });
    let gaps = gaps
        .into_iter()
        .map(|(gap, nodes)| format!("on {}: {gap}", list(nodes.iter())));
    (cluster.asked.map_or_default(missing).into_iter())
        .chain(gaps)
        .chain(of_cluster)
        .collect()
}
