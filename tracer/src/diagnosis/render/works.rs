//! What succeeded in the same window. It shows which parts are not at fault.

use tracer_common::tcp::Outcome;

use crate::diagnosis::explanation::Case;
use crate::diagnosis::symptoms::{Symptom, What};
use crate::diagnosis::thresholds::{PATTERN, SKEW};
use crate::diagnosis::words::counted;
use crate::event::{FailureKind, Signal};

/// The snapshot names so many dead endpoints at most.
const NAMED_DEAD: usize = 100;

pub(super) fn works(case: &Case) -> Vec<String> {
    let counters = &case.evidence.counters;
    let main = case.main();
    let mut works = Vec::new();
    if answers_some(case, main) {
        works.push(format!(
            "{} has answered some connects from this node",
            case.servers()
        ));
    }
    let (signal, one, many) = match main.what {
        What::Counted(FailureKind::Dns(_)) => (Signal::Dns, "lookup", "lookups"),
        What::Counted(FailureKind::Connect(_)) => (Signal::Connect, "TCP connect", "TCP connects"),
        What::Established(_) => {
            let succeeds = |pod: &&str| counters.failure_ratio(pod, Signal::Connect) == Some(0.0);
            works.extend(
                case.only_pod()
                    .filter(succeeds)
                    .map(|pod| format!("no new connect of {pod} failed")),
            );
            return works;
        }
        _ => return works,
    };
    let succeeded = |pod| {
        let (failed, attempts) = counters.totals(pod, signal);
        attempts - failed
    };
    let pods = case.pods();
    let own = pods
        .iter()
        .map(|pod| succeeded(Some(pod)))
        .fold(0, u64::saturating_add);
    if own > 0 {
        works.push(format!(
            "{} of {} succeeded",
            counted(own, one, many),
            case.only_pod().unwrap_or("these pods")
        ));
    }
    let others = succeeded(None).saturating_sub(own);
    if others > 0 && !pods.is_empty() {
        works.push(format!(
            "{} of other pods on this node succeeded",
            counted(others, one, many)
        ));
    }
    works
}

/// True if so many connects have failed that the server would count as dead, and it does not.
fn answers_some(case: &Case, symptom: &Symptom) -> bool {
    let counters = &case.evidence.counters;
    let counted = symptom
        .events
        .iter()
        .filter(|of| counters.age(of.time) > SKEW);
    let mut asked = symptom.called.into_iter().chain(symptom.server);
    matches!(
        symptom.connect_result(),
        Some(Outcome::Timeout | Outcome::Refused)
    ) && case.symptoms.iter().all(|of| of.called == symptom.called)
        && counted.count() >= PATTERN
        && counters.snapshot.dead_endpoints.len() < NAMED_DEAD
        && asked.all(|at| counters.dead(at).is_none())
}
