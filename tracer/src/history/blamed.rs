//! The pod at which the calls of a fault fail.

use std::collections::BTreeSet;

use tracer_diagnosis::{
    cause_id::Trait,
    causes::{
        diagnoses::Seen,
        explanation::{Blame, Object},
    },
    evidence::Evidence,
    evidence::hop::Hop,
    link::fault::Fault,
};

/// `NS/NAME`. `None` if there are several, or if the calls fail at no pod.
pub fn pod<'a>(evidence: &Evidence, fault: &Fault<'a>) -> Option<&'a str> {
    let pods: BTreeSet<&str> = fault
        .seen
        .iter()
        .filter_map(|of| of_symptom(evidence, of))
        .collect();
    pods.first().copied().filter(|_| pods.len() == 1)
}

fn of_symptom<'a>(evidence: &Evidence, Seen { symptom, cause, .. }: &Seen<'a>) -> Option<&'a str> {
    let server = symptom
        .called_pod()
        .or(symptom.pod.filter(|_| symptom.is_server_end));
    let is_client_here = symptom.is_client_here(evidence);
    let dropping = symptom.packet().and_then(|of| of.dropped_by_end());
    let deleted = || {
        symptom
            .dead
            .and_then(|of| of.last_owner.as_deref())
            .or_else(|| symptom.events.last()?.last_owner.as_deref())
    };
    // A trace shows the pod behind a Service, even if no call has failed.
    let traced = || match cause.objects.first() {
        Some(Object::Name(pod)) if cause.id.has(Trait::Traced) => Some(*pod),
        _ => None,
    };
    match cause.hop {
        _ if cause.blame == Blame::Table => None,
        Some(Hop::ClientPod) => dropping.or(symptom.pod.filter(|_| is_client_here)),
        Some(Hop::ServerPod) => server.or(dropping).or_else(deleted).or_else(traced),
        Some(Hop::ServerNode | Hop::Service) => server.or(dropping),
        _ => symptom.called_pod().filter(|_| !is_client_here),
    }
}
