//! A pod tries one port after the other.

use crate::causes::prelude::*;
use crate::thresholds::SCANNER_TRIES;

const ID: CauseId = CauseId::new("port-scan");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let pod = symptom.pod.filter(|pod| evidence.scanners.contains(pod))?;
    let is_scan = symptom.connect_result() == Some(Outcome::Refused)
        && symptom.events.total() <= SCANNER_TRIES as u64
        && symptom.dropped.is_none();
    let describe = move |case: &Case| Description {
        headline: say!(case, "{pod} [is|was] refused at many ports"),
        why: say!(
            case,
            "it [tries|tried] one port after the other, and closed ports refuse it"
        ),
        ..Description::default()
    };
    let explanation = Explanation::observed(ID, Hop::ClientPod, Blame::Nobody, describe);
    is_scan.then(|| explanation.of([Object::Client(pod)]))
}
