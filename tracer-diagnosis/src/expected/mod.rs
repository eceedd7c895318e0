//! Failures that need no action, such as those of a probe, a scan or a rollout.
//!
//! This stage gets each symptom with its cause. No packet shows that a failure did no harm, so all its results are inferences.

mod agent_paused;
mod fallback;
pub mod lifecycle;
mod port_scan;
pub mod restart;
mod retried;
pub mod rollout;
mod send_only;
pub mod starting;
mod unanswered;

use self::lifecycle::Lifecycle;
use crate::causes::explanation::{Cause, Certainty, Explanation};
use crate::causes::{never_expected, sensitivity::Sensitivity};
use crate::evidence::Evidence;
use crate::locate::hop::Hop;
use crate::symptoms::{Symptom, What};

/// The client does not depend on this server.
const SERVER_NOT_NEEDED: [Cause; 3] = [agent_paused::CAUSE, port_scan::CAUSE, fallback::CAUSE];

/// The server is away for a moment. That explains no fault inside the client.
const BRIEF_ABSENCE: [Cause; 3] = [starting::CAUSE, restart::CAUSE, rollout::CAUSE];

/// The client does not depend on this answer.
const ANSWER_NOT_NEEDED: [Cause; 3] = [unanswered::CAUSE, retried::CAUSE, send_only::CAUSE];

/// The ids of all rules.
pub fn ids() -> impl Iterator<Item = &'static str> {
    let rules = [SERVER_NOT_NEEDED, BRIEF_ABSENCE, ANSWER_NOT_NEEDED]
        .into_iter()
        .flatten();
    rules
        .flat_map(|rule| rule.ids)
        .copied()
        .chain(lifecycle::IDS)
}

/// The rules, for one node and one question.
pub struct Expected<'a> {
    evidence: &'a Evidence<'a>,
    sensitivity: Sensitivity,
    lifecycle: Option<Lifecycle<'a>>,
}

impl<'a> Expected<'a> {
    pub fn of(evidence: &'a Evidence<'a>, sensitivity: Sensitivity) -> Self {
        Self {
            evidence,
            sensitivity,
            lifecycle: Lifecycle::of(evidence, sensitivity),
        }
    }

    /// Why the failures need no action, or else their cause.
    pub fn recognise(&self, symptom: &Symptom<'a>, cause: Explanation<'a>) -> Explanation<'a> {
        let is_observed = cause.certainty == Certainty::Observed;
        let is_fault = never_expected::CAUSES
            .iter()
            .any(|of| of.ids.contains(&cause.id));
        if is_observed && is_fault || symptom.what == What::State {
            return cause;
        }
        let is_in_client = is_observed && cause.hop == Some(Hop::ClientPod);
        let absence = BRIEF_ABSENCE.iter().filter(|_| !is_in_client);
        let rules = SERVER_NOT_NEEDED
            .iter()
            .chain(absence)
            .chain(&ANSWER_NOT_NEEDED);
        let by_calls = rules
            .filter_map(|rule| (rule.explain)(self.evidence, symptom))
            .find(|excuse| !self.is_too_weak(symptom, excuse));
        let by_pods = (self.lifecycle.as_ref())
            .and_then(|of| of.excuse(symptom, by_calls.as_ref().unwrap_or(&cause)));
        by_pods
            .or(by_calls)
            .map_or(cause, |excuse| excuse.inferred_if(true))
    }

    /// Somebody who asks has seen a failure, so an excuse needs more evidence.
    fn is_too_weak(&self, symptom: &Symptom, excuse: &Explanation) -> bool {
        self.sensitivity == Sensitivity::High
            && (rollout::is_refuted(self.evidence, symptom, excuse)
                || fallback::is_undecided(excuse)
                || unanswered::may_be_timeouts(self.evidence, symptom, excuse))
    }
}
