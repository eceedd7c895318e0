//! Decides the state of the subject, and whether it was watched. Nothing else does.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use schemars::JsonSchema;
use serde::Serialize;
use tracer_common::Hook;
use tracer_model::time::Time;
use tracer_model::{
    event::{Kind, Signal},
    flow::{Flow, Side},
    owner::OwnerRef,
    peer_counts::Datagrams,
};

use super::ledger::{Entry, Ledger, Peer};
use super::question::Question;
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::{Failure, failure::DNS_PORT};
use crate::link::{chain::Chain, fault::Weight};
use crate::symptoms::{What, count::sum};
use crate::thresholds::STALE_COUNTERS;

/// State of a node or a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// Calls were watched, and none has failed.
    Fine,
    /// Something fails, and this node works as it should.
    FailsElsewhere,
    /// Calls fail although no fact shows an outage, a fault is over, or calls are slow or may fail soon.
    Warning,
    /// The node drops or misroutes packets, a pod's socket overflows, or a kernel table is too small.
    Sick,
    /// No failure was seen, but calls were not watched, or there was none. `watched` shows which.
    Unknown,
}

impl Health {
    /// The worst that any finding or row shows, so one more of them never makes it better. `doubts` is called only if the findings
    /// show no fault.
    pub(super) fn of<'a>(
        chains: &[Chain],
        watched: Watched,
        doubts: impl FnOnce() -> Doubts<'a>,
    ) -> (Self, Doubts<'a>) {
        let faults = chains.iter().map(|chain| {
            let mut parts = chain.incidents().flat_map(|incident| &incident.parts);
            (chain.weight(), parts.all(|part| part.is_over))
        });
        if let Some(health) = Self::of_faults(faults) {
            return (health, Doubts::default());
        }
        let doubts = doubts();
        let is_seen = watched.is_complete() && watched.calls_seen != Some(false);
        (Self::without_fault(!doubts.is_empty(), is_seen), doubts)
    }

    /// The state that findings give, by their weights and whether they are over. `None` if none of them needs action.
    pub fn of_faults(faults: impl Iterator<Item = (Weight, bool)>) -> Option<Self> {
        let weights: BTreeSet<Weight> = faults
            .map(|fault| match fault {
                (Weight::Elsewhere, true) => Weight::Warning,
                (weight, _) => weight,
            })
            .collect();
        let by_rank = [
            (Weight::Node, Self::Sick),
            (Weight::Elsewhere, Self::FailsElsewhere),
            (Weight::Warning, Self::Warning),
        ];
        (by_rank.into_iter())
            .find_map(|(weight, health)| weights.contains(&weight).then_some(health))
    }

    /// The state if no finding needs action.
    pub const fn without_fault(has_doubts: bool, is_seen: bool) -> Self {
        match (has_doubts, is_seen) {
            (true, _) => Self::Warning,
            (false, true) => Self::Fine,
            (false, false) => Self::Unknown,
        }
    }
}

/// The subject's calls that did not succeed, although no fact shows an outage.
#[derive(Default)]
pub struct Doubts<'a> {
    /// The rows that have such calls, those with most first.
    pub rows: Vec<Entry<'a>>,
    /// The dropped datagrams.
    pub dropped: Vec<&'a Failure>,
    /// The datagrams whose sockets got errors.
    pub refused: Vec<&'a Datagrams>,
    /// The failed calls, and the dropped SYNs and datagrams, of the findings. Their senders may be outside the cluster.
    pub lost: u64,
}

impl<'a> Doubts<'a> {
    /// `rows`: all rows of the ledger.
    pub(super) fn of(cluster: &Cluster<'a>, mut rows: Vec<Entry<'a>>, chains: &[Chain]) -> Self {
        let (connections, scope) = (&cluster.connections, cluster.connections.scope);
        rows.retain(|of| of.subject.is_some() && of.row.unserved() > 0);
        // The client's end of the same calls knows more about them.
        let own = rows.iter().filter(|of| matches!(of.peer, Peer::Server(_)));
        let clients: HashSet<&str> = own
            .filter(|of| doubtful_calls(of) > 0)
            .map(|of| of.pod)
            .collect();
        let of_hosts = rows.iter().filter(|of| OwnerRef::of(of.pod).is_host());
        let probed: HashSet<(&str, u16)> = of_hosts
            .filter_map(|of| match of.peer {
                Peer::Server(Some(at)) => Some((of.node.name, at.port())),
                _ => None,
            })
            .collect();
        let is_known_at_client = |flow: &&Flow| {
            let client = (flow.is_inside_pod().then_some(&*flow.pod))
                .or(flow.last_owner.as_deref())
                .or(connections.pod_at(flow.address));
            connections.is_probe(flow) || client.is_some_and(|pod| clients.contains(pod))
        };
        rows.retain(|of| {
            let Peer::Client(client, port) = of.peer else {
                return doubtful_calls(of) > 0;
            };
            let own = &of.node.evidence.counters.snapshot.addresses.node;
            let is_copy = own.contains(&client) && probed.contains(&(of.node.name, port))
                || of.sources.flows.iter().any(is_known_at_client);
            !is_copy && doubtful_calls(of) > 0
        });
        rows.sort_by_cached_key(|of| (Reverse(doubtful_calls(of)), of.node.name, of.pod, of.peer));

        let (mut dropped, mut refused) = (Vec::new(), Vec::new());
        for node in &cluster.nodes {
            let is_asked = scope.has_node(node.name);
            let is_expected = |pod: &str, at| node.evidence.is_expected(pod, at);
            let events = node.evidence.events.iter().copied();
            dropped.extend(events.filter(|of| {
                is_dropped_datagram(of)
                    && !is_expected(&of.pod, of.rare.translated_from.or(of.destination))
                    && (is_asked || is_datagram_of_subject(cluster, of))
            }));
            let counted = node.evidence.counters.snapshot.datagrams.iter();
            refused.extend(counted.filter(|of| {
                !of.errors.is_empty()
                    && !is_expected(&of.pod, Some((of.address, of.port).into()))
                    && (is_asked || scope.has_datagrams(of))
            }));
        }
        let small = chains.iter().filter(|of| of.weight() == Weight::Noted);
        let symptoms = small.flat_map(Chain::seen).map(|(_, seen)| seen.symptom);
        let lost = symptoms.filter(|of| {
            of.what != What::Packets && of.what != What::State
                || of.packet().is_some_and(|packet| packet.opens)
        });
        Self {
            rows,
            dropped,
            refused,
            lost: sum(lost.map(|of| of.failed)),
        }
    }

    const fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.dropped.is_empty() && self.refused.is_empty() && self.lost == 0
    }
}

/// The calls of a row that have failed, as far as they concern the subject.
pub fn doubtful_calls(entry: &Entry) -> u64 {
    // A client's failures are a finding about its server too, unless their cause is at the client.
    let is_of_other =
        entry.subject == Some(Side::Server) && !matches!(entry.peer, Peer::Client(..));
    entry.row.failed
        - if is_of_other {
            entry.row.unexplained
        } else {
            0
        }
}

/// Lookups have rows of their own, and a datagram for all hosts or for a group is dropped by each host that does not want it.
fn is_dropped_datagram(event: &Failure) -> bool {
    let mut ends = event.source.iter().chain(&event.destination);
    event.kind == Kind::Drop
        && event.is_udp
        && ends.all(|at| {
            at.port() != DNS_PORT && !at.ip().is_multicast() && at.ip() != Ipv4Addr::BROADCAST
        })
}

fn is_datagram_of_subject(cluster: &Cluster, packet: &Failure) -> bool {
    let (connections, scope) = (&cluster.connections, cluster.connections.scope);
    let pod_at = |at: Option<SocketAddr>| connections.pod_at(at?.ip());
    let mut senders = [Some(&*packet.pod), pod_at(packet.source)]
        .into_iter()
        .flatten();
    let receiver = packet.last_owner.as_deref().or(pod_at(packet.destination));
    !(packet.is_pod_replaced && scope.is_one_pod())
        && (scope.service().is_none() && senders.any(|pod| scope.has_pod(pod))
            || (receiver.zip(packet.destination))
                .is_some_and(|(pod, at)| scope.has_port(pod, at.port()))
            || packet.peer.as_ref().is_some_and(|of| scope.is_called(of)))
}

/// What the agents could see of the subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Watched {
    /// False if an agent that answered lacks its hook `dns` or current counters, or if a pod that was asked for by name runs in a sandbox
    /// or is unknown to its agent.
    pub lookups: bool,
    /// The same for the hook `tcp`.
    pub connections: bool,
    /// Whether the subject made or got any call. Probes and calls inside a pod count only for a node and the cluster. Missing if no
    /// agent has counted the connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calls_seen: Option<bool>,
    /// True if it has only such calls.
    #[serde(skip)]
    pub has_only_local_calls: bool,
}

impl Watched {
    pub(super) fn of(cluster: &Cluster, question: &Question, ledger: &Ledger) -> Self {
        let all_watch = |hook| blind_nodes(cluster, question, hook).next().is_none();
        let (scope, calls_seen) = (question.scope, has_calls(cluster, question, ledger));
        let mut flows =
            (cluster.nodes.iter()).flat_map(|node| node.evidence.counters.snapshot.flows.iter());
        let is_row = |flow: &Flow| match flow.side {
            Side::Client => scope.has_pod(&flow.pod) && scope.service().is_none(),
            Side::Server => scope.has_port(&flow.pod, flow.port),
        };
        Self {
            lookups: all_watch(Hook::Dns),
            connections: all_watch(Hook::Tcp),
            calls_seen,
            has_only_local_calls: calls_seen == Some(false) && flows.any(is_row),
        }
    }

    /// True if a failed call would have been counted. The other hooks add causes and warnings.
    pub const fn is_complete(self) -> bool {
        self.lookups && self.connections
    }
}

/// The nodes that do not see the subject's calls with this hook.
pub fn blind_nodes<'a>(
    cluster: &Cluster<'a>,
    question: &Question,
    hook: Hook,
) -> impl Iterator<Item = Node<'a>> {
    let scope = question.scope;
    cluster.nodes.iter().copied().filter(move |node| {
        let (counters, sandboxes) = (&node.evidence.counters, &node.evidence.facts().sandboxes);
        counters.lacks(hook)
            || counters.snapshot.read_age_seconds > STALE_COUNTERS
            || scope.is_specific() && sandboxes.iter().any(|pod| scope.has_pod(pod))
            || unknown_pods(cluster, *node).next().is_some()
    })
}

/// The subject's pods that the API server places on this node, and that its agent may not know, so that their calls count for
/// nobody. If the agent's connection to the API server breaks silently, it notices that only later.
pub fn unknown_pods<'a>(cluster: &Cluster<'a>, node: Node<'a>) -> impl Iterator<Item = &'a str> {
    let (scope, directory) = (cluster.connections.scope, cluster.connections.directory);
    let counters = &node.evidence.counters;
    let snapshot = counters.snapshot;
    let is_unlisted = move |own: &[IpAddr], created: Time| {
        if let Some(known) = &snapshot.addresses.pods {
            return !own.iter().any(|address| known.contains(address));
        }
        // A source that fails keeps the pods of its last answer. The API server cuts its times to whole seconds.
        let age = created.known().map_or(0.0, |at| counters.age(at) - 1.0);
        let sources = snapshot.sources.iter();
        let mut failing = sources.filter(|of| !of.reason.is_empty() && !of.idle);
        failing.any(|of| of.age_seconds.is_none_or(|silent| age < silent))
    };
    let hosts = directory.hosts.iter();
    let hosts = hosts.filter(move |of| of.node == node.name && !of.addresses.is_empty());
    hosts.filter_map(move |host| {
        let pod = host.pod.as_deref()?;
        // An endpoint may outlive its pod.
        let state = || (directory.pods.iter()).find(|of| of.pod == pod && of.deleted.is_none());
        (scope.is_specific()
            && scope.has_pod(pod)
            && counters.figures(Some(pod)).is_none()
            && snapshot.flows.iter().all(|of| of.pod != pod)
            && is_unlisted(&host.addresses, state()?.created))
        .then_some(pod)
    })
}

fn has_calls(cluster: &Cluster, question: &Question, ledger: &Ledger) -> Option<bool> {
    let (scope, connections) = (question.scope, &cluster.connections);
    if !connections.are_known() {
        return None;
    }
    if scope.has_all_tenants() {
        let mut asked = cluster.nodes.iter().filter(|of| scope.has_node(of.name));
        return Some(asked.any(|of| of.evidence.counters.snapshot.has_calls()));
    }
    let is_caller = scope.service().is_none();
    let pods: HashSet<&str> = connections.all().map(|(_, flow)| &*flow.pod).collect();
    let has_connections = pods
        .into_iter()
        .filter(|pod| scope.has_pod(pod))
        .any(|pod| {
            connections.served(pod).calls() > 0
                || is_caller && connections.of_pod(pod, Side::Client).next().is_some()
        });
    let has_lookups = cluster.nodes.iter().any(|node| {
        let counters = &node.evidence.counters;
        let mut pods = counters.pods.iter().filter(|(pod, _)| scope.has_pod(pod));
        pods.any(|(pod, _)| {
            counters.serves_dns(pod) || is_caller && counters.attempts(pod, Signal::Dns) > 0
        })
    });
    let has_failures = ledger
        .rows()
        .any(|((_, pod, _), row)| row.unserved() > 0 && !OwnerRef::of(pod).is_host());
    let has_datagrams = cluster.nodes.iter().any(|Node { evidence, .. }| {
        let mut counted = evidence.counters.snapshot.datagrams.iter();
        counted.any(|of| scope.has_datagrams(of))
            || is_caller
                && evidence.events.iter().any(|of| {
                    of.is_udp
                        && scope.has_pod(&of.pod)
                        && !(of.is_pod_replaced && scope.is_one_pod())
                })
    });
    Some(has_connections || has_lookups || has_failures || has_datagrams)
}
