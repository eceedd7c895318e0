//! A client tries one address, and then connects to the next.
//!
//! Limit: two different servers that a process calls in a row at the same port look like a fallback, if the first has always
//! refused it.

use crate::causes::prelude::*;
use crate::thresholds::is_most;

pub const ID: CauseId = CauseId::new("address-fallback");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let (pod, called) = symptom.pod.zip(symptom.called)?;
    symptom.connect_result()?;
    let failed = evidence.failed_connects(pod, called);
    let next = failed.fallback?;
    // In one address family, a process may as well call two different applications in a row. So a cause that the node can
    // see is reported.
    let is_list = symptom.connect_result() == Some(Outcome::Refused)
        && symptom.dropped.is_none()
        && !symptom.is_through_service(evidence);
    if called.is_ipv4() == next.is_ipv4() && !is_list {
        return None;
    }
    // A busy machine delays some second attempts for too long. The ledger corrects only the connects that were repeated.
    if !is_most(failed.followed, failed.all) && !symptom.mostly(Failure::changes_family) {
        return None;
    }
    let describe = move |_: &Case| Description {
        headline: format!("{pod} falls back from {called} to {next}"),
        why: "its process connects to the second address as soon as the first fails".into(),
        figures: figures([("fallback", json!(next))]),
        ..Description::default()
    };
    let explanation = Explanation {
        scope: pod,
        ..Explanation::observed(ID, Hop::ClientPod, Blame::Harmless, describe)
    };
    Some(explanation.of([Object::Socket(called)]))
}
