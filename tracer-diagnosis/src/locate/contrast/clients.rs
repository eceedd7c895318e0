//! Compares the clients that fail with those that work.
//!
//! Limit: unless the question names a workload, replicas are recognised by their names. A healthy node may send no flows. Then a
//! replica without failures is assumed to call the same servers, because it runs the same program.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::SystemTime;

use tracer_model::{
    event::Signal,
    flow::{Flow, Side},
};

use super::{Call, Population, Tally, flows};
use crate::evidence::Failure;
use crate::evidence::cluster::Node;
use crate::symptoms::Group;
use crate::thresholds::{MOST_CANDIDATES, NEW_POD, PATTERN};
use crate::words::seconds_between;

impl<'a> Population<'a> {
    /// Compares the failing clients with the other pods of their workloads.
    pub(super) fn clients(&self, calls: &[Call<'a, '_>], signal: Signal) -> Option<Vec<Group<'a>>> {
        let called: BTreeSet<SocketAddr> = calls.iter().filter_map(|(_, of)| of.called).collect();
        let mut failing: BTreeMap<&str, Node> = calls
            .iter()
            .filter_map(|(node, of)| Some((of.pod?, *node)))
            .collect();
        let workloads: BTreeSet<&str> = failing
            .keys()
            .map(|pod| self.workload(pod))
            .collect::<Option<_>>()?;
        let attempts = |pod, node: Node| node.evidence.counters.attempts(pod, signal);
        let inside = Tally {
            failed: calls
                .iter()
                .map(|(_, of)| flows(of))
                .fold(0, u64::saturating_add),
            all: failing
                .iter()
                .map(|(pod, node)| attempts(pod, *node))
                .fold(0, u64::saturating_add),
        };
        let are_replicas = failing.keys().all(|pod| {
            let state = self.connections.directory.pod(pod);
            state.is_none_or(|of| of.workload.is_some())
        });
        let mut working = Vec::new();
        for &(node, pod) in workloads
            .iter()
            .filter_map(|of| self.workloads.get(of))
            .flatten()
        {
            let fails = node.evidence.counters.totals(Some(pod), signal).0;
            if called
                .iter()
                .take(MOST_CANDIDATES)
                .any(|to| self.failing.contains(&(pod, *to)))
            {
                failing.insert(pod, node);
            } else if !failing.contains_key(pod)
                && attempts(pod, node) > 0
                && self
                    .calls_any(node, pod, &called, signal)
                    .unwrap_or(are_replicas)
            {
                working.push((node, pod, fails));
            }
        }
        // Their other failures count too, because those may have no events.
        let outside = working
            .iter()
            .fold(Tally::default(), |sum, (node, pod, failed)| Tally {
                failed: sum.failed.saturating_add(*failed),
                all: sum.all.saturating_add(attempts(pod, *node)),
            });
        if working.is_empty() || !inside.fails_more_than(outside) {
            return None;
        }
        let age = |node: Node, pod| node.evidence.counters.age_of(pod);
        let ages: Option<Vec<f64>> = failing.iter().map(|(pod, node)| age(*node, pod)).collect();
        let oldest = ages
            .and_then(|ages| ages.into_iter().reduce(f64::max))
            .filter(|oldest| {
                working
                    .iter()
                    .all(|(node, pod, _)| age(*node, pod).is_none_or(|age| age > oldest + NEW_POD))
            });
        let nodes: BTreeSet<&str> = failing.values().map(|node| node.name).collect();
        let others: BTreeSet<&str> = working.iter().map(|(node, ..)| node.name).collect();
        let node = nodes
            .first()
            .filter(|_| nodes.len() == 1 && nodes.is_disjoint(&others));
        // A pod, its age and its node may cover the same calls. Then each is named.
        let mut groups = vec![Group::Clients(failing.into_keys().collect(), working.len())];
        groups.extend(node.map(|node| Group::ClientNode(node, others.len())));
        groups.extend(oldest.map(|age| Group::NewClients(age, working.len())));
        Some(groups)
    }

    /// Whether the pod's flows show a call to one of these addresses. `None` if they are not known. Lookups have no flows.
    fn calls_any(
        &self,
        node: Node,
        pod: &str,
        called: &BTreeSet<SocketAddr>,
        signal: Signal,
    ) -> Option<bool> {
        let is_called = |flow: &Flow| flow.called().is_some_and(|to| called.contains(&to));
        if signal == Signal::Dns {
            None
        } else if self.with_events.contains(pod) {
            // Every observation has the flows of such a pod.
            Some(node.evidence.rows.flows(pod).any(is_called))
        } else {
            let mut flows = self.connections.of_pod(pod, Side::Client).peekable();
            flows.peek().is_some().then(|| flows.any(is_called))
        }
    }
}

/// The kernel notes on a failed connect whether other clients have reached its server since this one began to fail.
pub(super) fn singled_out<'a>(calls: &[Call<'a, '_>]) -> Option<Group<'a>> {
    let is_singled_out = calls
        .iter()
        .all(|(_, of)| of.mostly(Failure::is_singled_out) || of.events.total() < PATTERN as u64);
    let has_pattern = calls
        .iter()
        .any(|(_, of)| of.events.total() >= PATTERN as u64);
    (is_singled_out && has_pattern)
        .then(|| Group::SingledOut(calls.iter().filter_map(|(_, of)| of.pod).collect()))
}

/// The device by which the node would have sent the packets, if that is the same for all. Other drops name the pod's own
/// device.
pub(super) fn device<'a>(calls: &[Call<'a, '_>]) -> Option<Group<'a>> {
    let dropped = calls.iter().filter(|(_, of)| of.dropped.is_some());
    let devices: BTreeSet<_> = dropped
        .map(|(node, of)| Some((of.device_towards_server()?, node.name)))
        .collect();
    let (device, node) = devices
        .first()
        .copied()
        .flatten()
        .filter(|_| devices.len() == 1)?;
    Some(Group::Device(device, node))
}

/// Every failing pod is new, fails from its first call on, and then works. An outage that ends looks the same to pods that start
/// together, so one pod must have worked before another began to fail.
pub(super) fn first_seconds<'a>(calls: &[Call<'a, '_>], signal: Signal) -> Option<Group<'a>> {
    let mut pods: BTreeMap<&str, (Node, [SystemTime; 2])> = BTreeMap::new();
    for (node, symptom) in calls {
        let (first, last) = (symptom.events.first()?.time, symptom.events.last()?.time);
        let (_, period) = pods.entry(symptom.pod?).or_insert((*node, [first, last]));
        *period = [period[0].min(first), period[1].max(last)];
        symptom.events.are_one_run().then_some(())?;
    }
    // For each pod that works again: its last failure, and its age then.
    let mut recovered = Vec::new();
    for (pod, (node, [_, last])) in &pods {
        let counters = &node.evidence.counters;
        let age = seconds_between(node.evidence.lives.named(pod, *last)?.created, *last);
        let episodes = counters.figures(Some(pod))?.episodes.iter();
        let first = episodes
            .filter(|of| of.signal == signal)
            .min_by_key(|of| &of.since)?;
        if age > NEW_POD || first.attempts < first.recent_attempts {
            return None;
        }
        // A success at another server shows nothing. Without flows, the server is not known.
        let is_same_server = |flow: &Flow| {
            calls
                .iter()
                .take(MOST_CANDIDATES)
                .any(|(_, symptom)| symptom.called == flow.called())
        };
        let mut flows = node
            .evidence
            .rows
            .flows(pod)
            .filter(|flow| flow.side == Side::Client)
            .peekable();
        let has_connected =
            signal != Signal::Connect || flows.peek().is_none() || flows.any(is_same_server);
        match first.last_success.map(|at| *at) {
            Some(success) if success > *last && has_connected => recovered.push((*last, age)),
            _ if age + counters.age(*last) <= NEW_POD => {}
            _ => return None,
        }
    }
    let first_end = recovered.iter().map(|(last, _)| *last).min()?;
    let last_start = pods.values().map(|(_, [first, _])| *first).max()?;
    let oldest = recovered.iter().map(|(_, age)| *age).fold(1.0, f64::max);
    (recovered.len() > 1 && first_end < last_start)
        .then(|| Group::FirstSeconds(pods.len(), oldest.ceil()))
}
