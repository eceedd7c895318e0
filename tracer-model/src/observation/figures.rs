//! Removes the figures that no verdict reads from a snapshot. A cause that needs another figure must keep it here.
//! The agent does not even build the largest of them: see `Detail` in `tracer-collector/src/export/to_snapshot.rs`.

use std::collections::{BTreeMap, HashSet};

use super::{
    Observation,
    ends::{Ends, pod_of},
};
use crate::{
    event::{FailureKind, Family, PressureState, Signal},
    facts::PodLife,
    owner::workload_by_name,
    question::Scope,
    snapshot::{Dns, Figures, History, Neighbour, Pod, Snapshot},
};

pub(super) fn remove_unread(observation: &mut Observation, scope: &Scope) {
    let Observation {
        snapshot, events, ..
    } = observation;
    let mut named = HashSet::new();
    for event in &*events {
        let ends = Ends::without_cause(event);
        named.extend(
            [Some(pod_of(event)), ends.owner, ends.dropped_in]
                .into_iter()
                .flatten(),
        );
    }
    let duplicates = snapshot.node_facts.duplicate_addresses.iter();
    named.extend(duplicates.map(|of| format!("{}/{}", of.namespace, of.pod)));
    // Clients on other nodes may wait for a pod that starts.
    let is_starting = |of: &PodLife| of.ready.is_none() && of.deleted.is_none();
    let lives = &mut snapshot.node_facts.lifecycle.pods;
    if named.is_empty()
        && snapshot.node_facts.names.missing.is_empty()
        && recent_failures(&snapshot.total) == 0
    {
        lives.retain(|of| is_starting(of) || scope.only_pod() == Some(&of.pod));
    }
    // The events of these failures may be lost.
    let flows = snapshot.flows.iter();
    let failing = flows.filter(|flow| flow.called().is_some() && flow.traffic.failed() > 0);
    named.extend(failing.map(|flow| flow.pod.clone()));
    super::flows::keep(snapshot, scope, &named);
    let holders = holders(snapshot);
    // Pods that work are compared with those that fail.
    let has_failures =
        recent_failures(&snapshot.total) > 0 || events.iter().any(|of| Ends::is_call(&of.details));
    let workload = scope.only_pod().and_then(workload_by_name);
    snapshot.pods.retain_mut(|pod| {
        let name = name(pod);
        let is_holder = holders.contains(&name);
        let figures = &mut pod.figures;
        let is_involved =
            named.contains(&name) || recent_failures(figures) > 0 || was_refused(figures);
        let is_kept = is_involved
            || is_holder
            || has_failures
            || figures.dns.received > 0
            || !figures.server_failures_since.is_empty()
            || scope.has_pod(&name)
            || workload.is_some() && workload_by_name(&name) == workload;
        if is_kept {
            remove_zeros(figures);
            figures
                .neighbour
                .retain(|_, of| is_holder && of.entries > 0);
            if !is_involved {
                keep_successes(figures);
            }
        }
        is_kept
    });
    snapshot.pods.shrink_to_fit();
    remove_zeros(&mut snapshot.total);
    snapshot.total.neighbour.retain(|_, of| of.table_full > 0);
    if !has_failures {
        keep_successes(&mut snapshot.total);
        snapshot.peers = Vec::new();
    }
    snapshot.history = History::default();
    snapshot.deleted_pods.retain(|pod| named.contains(pod));
    snapshot.unattributed_pending = BTreeMap::new();
    for hook in &mut snapshot.hooks {
        (hook.mechanism, hook.events) = (String::new(), 0);
    }
    snapshot.sources.retain(|of| of.pods > 0 || !of.idle);
    for source in &mut snapshot.sources {
        (source.detail, source.age_seconds) = (String::new(), None);
    }
}

/// `NS/NAME`.
pub(super) fn name(pod: &Pod) -> String {
    format!("{}/{}", pod.namespace, pod.pod)
}

/// The failures of all kinds in the window.
pub(super) fn recent_failures(figures: &Figures) -> u64 {
    (figures.episodes.iter()).fold(0, |sum, of| sum.saturating_add(of.recent_failed))
}

/// True if a full neighbour table has ever refused an entry. A verdict mentions that for an hour.
fn was_refused(figures: &Figures) -> bool {
    let kinds = Family::ALL.map(FailureKind::TableFull);
    (figures.episodes.iter()).any(|episode| kinds.iter().any(|kind| episode.is_of(*kind)))
}

/// True if no neighbour table is or was under pressure. No verdict then reads the pods' neighbour entries.
pub fn are_tables_calm(snapshot: &Snapshot) -> bool {
    let total = &snapshot.total;
    snapshot
        .tables
        .iter()
        .all(|of| of.pressure == PressureState::Normal)
        && total
            .episodes
            .iter()
            .all(|of| of.signal != Signal::Neighbour)
        && total.neighbour.values().all(|of| of.table_full == 0)
}

/// The pods with the most entries in each neighbour table, unless the tables are calm.
fn holders(snapshot: &Snapshot) -> Vec<String> {
    let is_calm = are_tables_calm(snapshot);
    let holder = |family: Family| {
        let entries = |pod: &Pod| {
            pod.figures
                .neighbour
                .get(family.name())
                .map(|of: &Neighbour| of.entries)
        };
        let held = snapshot.pods.iter().map(|pod| (entries(pod), name(pod)));
        held.max().map(|(_, name)| name)
    };
    Family::ALL
        .into_iter()
        .filter(|_| !is_calm)
        .filter_map(holder)
        .collect()
}

fn remove_zeros(figures: &mut Figures) {
    let dns = &mut figures.dns;
    dns.buckets = Vec::new();
    let of_dns = [
        &mut dns.outcomes,
        &mut dns.causes,
        &mut dns.slow,
        &mut dns.served,
    ];
    for counts in of_dns.into_iter().chain([&mut figures.connects]) {
        counts.retain(|_, count| *count > 0);
    }
}

/// Keeps what shows that calls work, and what the pod is: a DNS server, or a member of a mesh.
fn keep_successes(figures: &mut Figures) {
    let all = std::mem::take(figures);
    let mut outcomes = all.dns.outcomes;
    outcomes.retain(|outcome, _| outcome == "nxdomain");
    *figures = Figures {
        neighbour: all.neighbour,
        failure_ratio: all.failure_ratio,
        connects: all.connects,
        proxied_connects: all.proxied_connects,
        dead_endpoints: all.dead_endpoints,
        episodes: all.episodes,
        server_failures_since: all.server_failures_since,
        dns: Dns {
            outcomes,
            received: all.dns.received,
            served: all.dns.served,
            ..Dns::default()
        },
        ..Figures::default()
    };
}
