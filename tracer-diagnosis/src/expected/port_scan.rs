//! A pod tries one port after the other.

use crate::causes::prelude::*;
use crate::thresholds::SCANNER_TRIES;

const ID: &str = "port-scan";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let pod = symptom.pod.filter(|pod| evidence.scanners.contains(pod))?;
    let is_scan = symptom.connect_result() == Some(Outcome::Refused)
        && symptom.events.total() <= SCANNER_TRIES as u64
        && symptom.dropped.is_none();
    let describe = move |case: &Case| Description {
        headline: format!("{pod} {} ports", case.tense("scans", "scanned")),
        why: format!(
            "it {} one port after the other, and closed ports refuse it",
            case.tense("tries", "tried")
        ),
        ..Description::default()
    };
    let explanation = Explanation::observed(ID, Hop::ClientPod, Blame::Harmless, describe);
    is_scan.then(|| explanation.of([Object::Client(pod)]))
}
