//! Finds the smallest group that has the failures, while comparable calls work. It knows no cause: the causes get its result.
//!
//! The servers' flows count the successes of each backend. Without them, as for lookups, the failures themselves show successes:
//! each event has the length of its client's run of failures, so a new run follows a success.

mod backends;
mod clients;
mod flows;
mod sources;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;
use std::rc::Rc;

use tracer_common::{ending::Ending, tcp::Outcome};
use tracer_model::event::Signal;
use tracer_model::owner::OwnerRef;
use tracer_model::owner::workload_by_name;
use tracer_model::question::Scope;

use super::tally::Tally;
use crate::evidence::Failure;
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::traffic::Connections;
use crate::symptoms::{Group, Symptom, What};
use crate::thresholds::{MOST_CLUSTER_CANDIDATES, SOCKET_KEPT, ratio};

/// The failed calls of one client, and its node.
type Call<'a, 's> = (Node<'a>, &'s Symptom<'a>);

/// The pods of all nodes by workload, and where their calls fail.
struct Population<'a> {
    workloads: HashMap<&'a str, Vec<(Node<'a>, &'a str)>>,
    failing: HashSet<(&'a str, SocketAddr)>,
    /// The same after the translation of Services.
    failing_at: HashSet<(&'a str, SocketAddr)>,
    /// The pods in `failing`.
    with_events: HashSet<&'a str>,
    scope: &'a Scope,
    connections: &'a Connections<'a>,
}

impl<'a> Population<'a> {
    fn of(cluster: &'a Cluster<'a>) -> Self {
        let mut all = Self {
            workloads: HashMap::new(),
            failing: HashSet::new(),
            failing_at: HashSet::new(),
            with_events: HashSet::new(),
            scope: cluster.connections.scope,
            connections: &cluster.connections,
        };
        for node in &cluster.nodes {
            for pod in node.evidence.counters.pods.keys() {
                if let Some(workload) = all.workload(pod) {
                    all.workloads
                        .entry(workload)
                        .or_default()
                        .push((*node, pod));
                }
            }
            let events = node.evidence.events.iter();
            all.failing_at.extend(
                events
                    .clone()
                    .filter_map(|of| Some((&*of.pod, of.destination?))),
            );
            all.failing
                .extend(events.filter_map(|of| {
                    Some((&*of.pod, of.rare.translated_from.or(of.destination)?))
                }));
        }
        all.with_events
            .extend(all.failing.iter().map(|(pod, _)| *pod));
        all
    }

    /// The pods that were asked for are one workload.
    fn workload(&self, pod: &'a str) -> Option<&'a str> {
        let is_asked = self.scope.workload().is_some_and(|pods| pods.contains(pod));
        workload_by_name(pod).or(is_asked
            .then_some("")
            .filter(|_| OwnerRef::of(pod).is_pod()))
    }

    /// The groups of some calls. Empty if nothing comparable is known to work.
    fn groups(&self, calls: &[Call<'a, '_>], signal: Signal) -> Vec<Group<'a>> {
        let mut groups = self
            .clients(calls, signal)
            .unwrap_or_else(|| Vec::from_iter(clients::singled_out(calls)));
        groups.extend(clients::device(calls).filter(|_| !groups.is_empty()));
        if let Some(group) = clients::first_seconds(calls, signal) {
            // Any pod fails at that age, so the pods that did are no group.
            groups = vec![group];
        }
        groups.extend(self.backends(calls));
        if groups.is_empty() {
            groups.extend(self.beside_flows(calls));
        }
        groups.extend(
            are_old_connections(calls)
                .then(|| Group::OldConnections(calls.iter().all(works_since))),
        );
        groups
    }
}

/// Sets [`Symptom::contrast`]. The calls of all nodes to one Service or address are compared together. `symptoms` has an entry
/// for each node.
pub fn add<'a>(cluster: &'a Cluster<'a>, symptoms: &mut [Vec<Symptom<'a>>]) {
    let connections = &cluster.connections;
    let mut targets: BTreeMap<_, Vec<(usize, usize)>> = BTreeMap::new();
    for (node, all) in symptoms.iter().enumerate() {
        for (index, symptom) in all.iter().enumerate() {
            let is_call = (symptom.is_call() || matches!(symptom.what, What::Established(_)))
                && !symptom.is_server_end
                && symptom.is_client_here(cluster.nodes[node].evidence);
            if let Some(called) = symptom.called.filter(|_| is_call) {
                let service = connections.service(called).map(|of| &*of.service);
                let key = (symptom.lookup_cause().is_some(), service.ok_or(called));
                targets.entry(key).or_default().push((node, index));
            }
        }
    }
    if targets.is_empty() {
        return;
    }
    let mut targets: Vec<Vec<(usize, usize)>> = targets.into_values().collect();
    targets.sort_by_cached_key(|places| {
        let all = places.iter().map(|(node, index)| &symptoms[*node][*index]);
        let mut pods = all
            .clone()
            .flat_map(|of| [of.pod, of.called_pod()])
            .flatten();
        let is_asked = pods.any(|pod| connections.scope.has_pod(pod));
        Reverse((
            is_asked,
            all.map(|of| of.failed).fold(0, u64::saturating_add),
        ))
    });
    let population = Population::of(cluster);
    for places in targets.iter().take(MOST_CLUSTER_CANDIDATES) {
        let call =
            |(node, index): &(usize, usize)| (cluster.nodes[*node], &symptoms[*node][*index]);
        let calls: Vec<Call> = places.iter().map(call).collect();
        let mut groups = population.groups(&calls, signal(calls[0].1));
        groups.extend(sources::compare(cluster, &calls));
        let groups: Rc<[Group]> = groups.into();
        for (node, index) in places {
            symptoms[*node][*index].contrast = Some(Rc::clone(&groups));
        }
    }
}

fn signal(symptom: &Symptom) -> Signal {
    if symptom.lookup_cause().is_some() {
        Signal::Dns
    } else {
        Signal::Connect
    }
}

/// The failed calls without their retries: a resolver asks several times from one port.
fn flows(symptom: &Symptom) -> u64 {
    let ports = symptom.events.distinct(Failure::client_port);
    let share = ratio(ports, symptom.events.total());
    if ports == 0 {
        symptom.failed
    } else {
        (symptom.failed as f64 * share).ceil() as u64
    }
}

/// True if only connections fail that had carried an answer, while the same pods open new ones.
fn are_old_connections(calls: &[Call]) -> bool {
    calls.iter().all(|(node, of)| {
        let connects = of
            .pod
            .and_then(|pod| node.evidence.counters.failure_ratio(pod, Signal::Connect));
        matches!(of.what, What::Established(Outcome::Silent | Outcome::Reset))
            && of.mostly(|of| of.circumstances.idle_seconds >= Some(SOCKET_KEPT))
            && connects == Some(0.0)
    })
}

/// True if another connection of the client to this server was answered and closed, and the last one was used after the first failure.
fn works_since((node, symptom): &Call) -> bool {
    let counters = &node.evidence.counters;
    let Some(first) = symptom.events.first() else {
        return false;
    };
    counters.snapshot.flows.iter().any(|flow| {
        (Some(&*flow.pod), flow.called()) == (symptom.pod, symptom.called)
            && flow.traffic.count(Ending::Answered) > 0
            && flow.traffic.idle_seconds < counters.age(first.time)
    })
}
