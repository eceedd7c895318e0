//! A server closes a kept connection while a proxy's request is on it, and the proxy repeats the request.

use tracer_model::flow::Side;

use crate::causes::prelude::*;
use crate::words::counted;

const ID: &str = "retried-requests";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

/// A proxy that does not repeat a request answers it with an error of its own, and so gives more answers than it gets.
fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let was_kept = |of: &Failure| of.dialogue.is_later() && !of.dialogue.halfway;
    if symptom.rule != Rule::ConnectionsReset || !symptom.mostly(was_kept) {
        return None;
    }
    let (pod, flows) = symptom.pod.zip(evidence.counters.snapshot.flows.as_ref())?;
    let own = flows.iter().filter(|of| of.pod == pod);
    let [got, given] = Side::ALL.map(|side| {
        let flows = own.clone().filter(|of| of.side == side);
        flows.fold(0, |sum: u64, of| sum.saturating_add(of.traffic.answers))
    });
    if given < symptom.failed || got.abs_diff(given) > symptom.failed / 4 {
        return None;
    }
    let describe = move |case: &Case| Description {
        headline: format!(
            "{pod} seems to repeat requests that {} drops",
            case.servers()
        ),
        why: format!(
            "it gave {} to its clients, and got as many from its servers",
            counted(given, "answer", "answers")
        ),
        ..Description::default()
    };
    let explanation = Explanation::observed(ID, Hop::ClientPod, Blame::Harmless, describe);
    Some(explanation.of([Object::Client(pod)]))
}
