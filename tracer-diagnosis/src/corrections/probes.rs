//! A node probes one of its pods that is not ready yet.

use tracer_model::owner::{OwnerKind, OwnerRef};

use crate::causes::prelude::*;

const ID: CauseId = CauseId::new("pod-starting");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let (client, last) = (symptom.pod?, *symptom.events.last()?);
    let counters = &evidence.counters;
    let server = symptom.local_server(evidence)?;
    let is_node = match OwnerRef::of(client).kind {
        OwnerKind::Host => may_be_kubelet(evidence, client, last),
        OwnerKind::NetworkNamespace => Some(last.netns) == counters.snapshot.netns,
        _ => false,
    };
    let has_never_answered = symptom.connect_result() == Some(Outcome::Refused)
        || symptom.rule == Rule::ConnectionsUnanswered
            && last.circumstances.answered_before.is_none();
    let is_unready = (evidence.lives.named(server, last.time))
        .is_none_or(|life| life.is_unready(last.time) && !life.fact.troubled);
    let is_probe = is_node
        && client != server
        && has_never_answered
        && symptom.dropped.is_none()
        && !symptom.is_through_service(evidence)
        && is_unready
        && counters.is_starting(server, last.time);
    let describe = move |_: &Case| Description {
        headline: format!("{server} did not answer its node's probes while it started"),
        why: "the pod was new, and not ready yet".to_owned(),
        ..Description::default()
    };
    let explanation = Explanation::observed(ID, Hop::ServerPod, Blame::Harmless, describe);
    is_probe.then(|| explanation.of([Object::Name(server)]))
}

/// False for another systemd service of a cluster's node. Some distributions build the kubelet into a program of their own.
fn may_be_kubelet(evidence: &Evidence, client: &str, call: &Failure) -> bool {
    let fits = |name: &str| {
        ["kube", "k3s", "k0s", "rke2", "microshift"]
            .iter()
            .any(|part| name.contains(part))
    };
    !evidence.counters.is_in_cluster()
        || !client.ends_with(".service")
        || fits(client)
        || call.comm.as_deref().is_none_or(fits)
}
