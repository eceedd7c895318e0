//! The node of a pod that is awaited may show that the wait will not end.

use std::collections::HashSet;

use tracer_model::{event::ServiceState, flow::Side};

use crate::causes::diagnoses::{self, Diagnoses};
use crate::causes::prelude::*;
use crate::causes::proposals::Proposals;
use crate::causes::sensitivity::Sensitivity;
use crate::evidence::cluster::Cluster;
use crate::thresholds::PATTERN;

/// The causes of the waits that will not end.
pub fn stuck_starts<'a>(
    cluster: &Cluster,
    diagnoses: &[Diagnoses<'a>],
    sensitivity: Sensitivity,
) -> Proposals<'a> {
    let all = || diagnoses.iter().flat_map(Diagnoses::explained);
    let failing = all().filter(|(symptom, cause)| {
        cause.blame > Blame::Minor && symptom.is_own_call() && !symptom.is_slow()
    });
    let failing: HashSet<&str> = failing.filter_map(|(symptom, _)| symptom.pod).collect();
    let waits: HashSet<(&str, &str)> = all()
        .filter_map(|(symptom, cause)| Some((symptom.pod?, cause.excused.as_ref()?.0)))
        .collect();
    let own_cause = |evidence: &Evidence, symptom: &Symptom<'a>, cause: &Explanation<'a>| {
        let ((pod, own), client) = cause.excused.as_ref().zip(symptom.pod)?;
        let now = evidence.counters.now;
        let is_init = evidence.lives.named(client, now)?.is_initializing(now);
        let sensitivity = (!is_init).then_some(sensitivity);
        let is_stuck = failing.contains(pod)
            || waits.contains(&(*pod, client))
            || (cluster.nodes.iter()).any(|of| is_stuck(of.evidence, pod, symptom, sensitivity));
        is_stuck.then(|| (**own).clone())
    };
    let mut proposals = Proposals::new();
    for (place, symptom, cause) in diagnoses::of_all_nodes(diagnoses) {
        let own = own_cause(cluster.nodes[place.node].evidence, symptom, cause);
        proposals.extend(own.map(|own| (place, own)));
    }
    proposals
}

/// True if the pod has crashed, or has started and still cannot be reached. `sensitivity` is `None` if an init container waits: then no
/// call is lost while a server that listens warms up.
fn is_stuck(
    evidence: &Evidence,
    pod: &str,
    wait: &Symptom,
    sensitivity: Option<Sensitivity>,
) -> bool {
    let Some(life) = evidence.lives.all(pod).last().map(|of| of.fact) else {
        return false;
    };
    let mut closed = evidence
        .facts()
        .closed_ports
        .iter()
        .filter(|of| of.pod.as_deref() == Some(pod) && of.still_closed && !of.udp);
    let has_wrong_port =
        closed.any(|of| !of.listeners.is_empty() && !of.address.ip().is_loopback());
    let probed = match wait.service_state() {
        Some((ServiceState::NotReady { probe_ports, .. }, _)) => &probe_ports[..],
        _ => &[],
    };
    let fails_probes = || {
        evidence.lives.flows(pod).any(|of| {
            of.side == Side::Server
                && probed.contains(&of.port)
                && of.traffic.ended() >= PATTERN as u64
        })
    };
    let has_started = life.ready.is_none()
        && !life.ports.is_empty()
        && sensitivity
            .is_some_and(|sensitivity| fails_probes() || sensitivity == Sensitivity::High);
    life.troubled || has_wrong_port || has_started
}
