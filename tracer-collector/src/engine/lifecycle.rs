//! Collects the lifecycle stages of the pods that a verdict may need. They come from objects that were read anyway.

use std::{collections::HashSet, sync::Mutex, time::Duration};

use tracer_model::{
    facts::{Lifecycle, PodLife},
    snapshot::Snapshot,
    time::Time,
};

use super::locks::lock;
use crate::pods::{Resolver, kubernetes::Directory};

/// The limit for each of these: pods of this node, pods of other nodes, and vacant addresses.
const MOST: usize = 200;
/// Failures are still judged for this long after they have left the window.
const MARGIN: Duration = Duration::from_secs(30);

fn key(life: &PodLife) -> (String, Time) {
    (life.pod.clone(), life.created)
}

/// The stages of the pods that fail, receive failed calls, are not ready or were deleted, and of the members of StatefulSets.
pub fn of(
    snapshot: &Snapshot,
    resolver: &Mutex<Resolver>,
    directory: &Directory,
    window: Duration,
) -> Lifecycle {
    let failing = snapshot.pods.iter().filter(|pod| {
        pod.figures
            .episodes
            .iter()
            .any(|episode| episode.recent_failed > 0)
    });
    let unresolved = snapshot
        .node_facts
        .names
        .missing
        .iter()
        .map(|name| name.pod.clone());
    let refusing = snapshot
        .node_facts
        .closed_ports
        .iter()
        .filter_map(|port| port.pod.clone());
    let unanswered = snapshot
        .flows
        .iter()
        .filter(|flow| flow.traffic.failed() > 0)
        .map(|flow| flow.pod.clone());
    let failing: HashSet<String> = failing
        .map(|failing_pod| format!("{}/{}", failing_pod.namespace, failing_pod.pod))
        .chain(unresolved)
        .chain(refusing)
        .chain(unanswered)
        .collect();

    let mut own = lock(resolver).lives();
    own.retain(|(_, pod_life)| {
        failing.contains(&pod_life.pod)
            || pod_life.ready.is_none()
            || pod_life.deleted.is_some()
            || pod_life.service.is_some()
    });
    own.sort_by_cached_key(|(_, pod_life)| (!failing.contains(&pod_life.pod), key(pod_life)));
    own.truncate(MOST);
    let known: HashSet<_> = own.iter().map(|(_, pod_life)| key(pod_life)).collect();

    let mut all = directory.lifecycle(window + MARGIN);
    // The API server learns of a new pod's address after its first packets.
    let used: HashSet<_> = snapshot.addresses.pods.iter().flatten().collect();
    all.vacant.retain(|vacant| !used.contains(&vacant.address));
    all.vacant.sort_by_key(|vacant| vacant.address);
    all.vacant.truncate(MOST);
    all.pods.retain(|pod_life| !known.contains(&key(pod_life)));
    all.pods.sort_by_cached_key(key);
    all.pods.truncate(MOST);
    all.pods.extend(own.into_iter().map(|(_, life)| life));
    all
}
