//! The changes that touch the path of a fault shortly before its start. No cause and no weight depends on them.

mod path;
mod touch;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::SystemTime;

use tracer_model::change::{Action, Change, Object};
use tracer_model::event::DropReason;

use self::{path::Path, touch::Fit};
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::{Blame, Certainty};
use crate::evidence::cluster::{Cluster, Node};
use crate::thresholds::{
    AGENT_NOTICES, CHANGE_PRECEDES, FIRST_START, MOST_CANDIDATES, NOT_READY_LAGS, ROLLOUT_PRECEDES,
};
use crate::words::seconds_between;

/// Most changes of one fault.
const MOST: usize = 3;

/// A change that came before a fault.
pub struct Before<'a> {
    /// The change.
    pub change: &'a Change,
    /// The node that has seen it. `None` for the API server.
    pub node: Option<&'a str>,
    /// Of its times, the one that came before the fault.
    pub time: SystemTime,
    /// Seconds from then to the first failure.
    pub delay: f64,
}

/// Those of a fault that began at `since`: at most one of each kind, the most specific first. Without a cluster, only those that
/// the nodes of the symptoms have seen.
pub fn before<'a>(
    seen: impl Iterator<Item = (Node<'a>, Seen<'a>)>,
    cluster: Option<&Cluster<'a>>,
    since: SystemTime,
) -> Vec<Before<'a>> {
    let faulty = seen.filter(|(_, of)| of.cause.blame > Blame::Nobody);
    let paths: Vec<Path> = (faulty.take(MOST_CANDIDATES))
        .map(|(node, seen)| Path::of(node, seen, cluster))
        .collect();
    let mut nodes = BTreeMap::new();
    for path in &paths {
        let others = path.nodes.iter().filter_map(|name| cluster?.node(name));
        nodes.extend(others.chain([path.node]).map(|of| (of.name, of)));
    }
    let of_nodes = nodes.values().flat_map(|node| {
        let changes = node.evidence.facts().changes.iter();
        changes.map(|of| (Some(node.name), of))
    });
    let of_objects = cluster.into_iter().flat_map(|of| &of.directory().changes);
    let waited = paths.iter().map(|of| of.waited).fold(0.0, f64::max);
    // A fault that began with the agent may be older than any change before that.
    let starts = paths
        .iter()
        .map(|of| *of.node.evidence.counters.snapshot.watched_since);
    let blind_until = starts
        .filter(|at| seconds_between(*at, since).abs() < AGENT_NOTICES)
        .max();

    // No call can work before a Service has its first endpoints.
    let all = of_objects.map(|of| (None, of)).chain(of_nodes);
    let created: HashMap<&str, SystemTime> = (all.clone())
        .filter_map(|(_, change)| match (&change.object, change.action) {
            (Object::Service { service }, Action::Created) => Some((&**service, change.last())),
            _ => None,
        })
        .collect();
    let is_first_start = |change: &Change, time| {
        matches!(&change.object, Object::Endpoints { service, ready: 1.. }
            if created.get(&**service).is_some_and(|at| seconds_between(*at, time) < FIRST_START))
    };

    let mut found = Vec::new();
    for (node, change) in all {
        let Some(time) = time_before(change, since, waited)
            .filter(|at| Some(*at) >= blind_until && !is_first_start(change, *at))
        else {
            continue;
        };
        // If a node is seen to drop the packets by a rule, the rules of other nodes do not matter.
        let is_rule = matches!(change.object, Object::Firewall { .. });
        let on_path = paths.iter().filter(|of| {
            let is_own = is_rule && of.seen.symptom.is_dropped(&DropReason::NetfilterDrop);
            node.is_none_or(|node| of.nodes.contains(&node) && (!is_own || node == of.node.name))
        });
        if let Some(fit) = on_path.filter_map(|of| touch::fit(change, of)).min() {
            let delay = seconds_between(time, since);
            found.push((
                fit,
                Before {
                    change,
                    node,
                    time,
                    delay,
                },
            ));
        }
    }
    found.sort_by(|(a, of_a), (b, of_b)| {
        a.cmp(b).then(of_a.delay.abs().total_cmp(&of_b.delay.abs()))
    });
    // What is frequent or touches all packets adds nothing to an observed cause with a closer change.
    let is_observed = paths
        .first()
        .is_some_and(|of| of.seen.cause.certainty == Certainty::Observed);
    if is_observed && found.first().is_some_and(|(fit, _)| *fit < Fit::Server) {
        found.retain(|(fit, _)| *fit < Fit::Server);
    }
    // A rollout changes pods, and those change endpoints. One line says it.
    let mut kinds = HashSet::new();
    let is_new = |of: &Before| {
        kinds.insert(match of.change.object {
            Object::Workload { .. } | Object::Endpoints { .. } => "pod",
            ref other => other.kind(),
        })
    };
    found
        .into_iter()
        .map(|(_, of)| of)
        .filter(is_new)
        .take(MOST)
        .collect()
}

/// The time at which it happened shortly before `since`.
fn time_before(change: &Change, since: SystemTime, waited: f64) -> Option<SystemTime> {
    let (lag, lead) = match (&change.object, change.action) {
        (Object::Workload { .. }, Action::Changed) => (AGENT_NOTICES, ROLLOUT_PRECEDES),
        (Object::Node { .. }, Action::Down) => (NOT_READY_LAGS, CHANGE_PRECEDES),
        _ => (AGENT_NOTICES, CHANGE_PRECEDES),
    };
    let times = std::iter::once(&change.time).chain(&change.again);
    let times: Vec<SystemTime> = times.map(|of| **of).collect();
    let near = times
        .iter()
        .filter(|at| (-lag..=lead + waited).contains(&seconds_between(**at, since)));
    // Of a long series, only the first and the last times are known. If it is dense, one of the others was near.
    let (first, last) = (*times.first()?, *times.last()?);
    let is_amid = change.repeats as usize > change.again.len()
        && (first..last).contains(&since)
        && seconds_between(first, last) <= lead * f64::from(change.repeats);
    // The first that fits: later ones must not change the line.
    near.min().copied().or(is_amid.then_some(first))
}
