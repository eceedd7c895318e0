//! When a fault began. Events leave the window, and a counter also has the failures of earlier faults. But the agent's history
//! has seen each fault begin, and reports that time with the calls that fail.

use std::time::SystemTime;

use tracer_model::{
    facts::{FailingCalls, Onset},
    rule::Rule,
};

use crate::causes::diagnoses::Seen;
use crate::causes::explanation::Blame;
use crate::evidence::counters::Counters;
use crate::symptoms::What;
use crate::thresholds::{SEARCHED_EVENTS, SKEW};
use crate::words::seconds_between;

/// How the history knows a symptom. That does not depend on what other nodes know of its cause.
pub fn failing_calls(Seen { symptom, cause, .. }: &Seen) -> FailingCalls {
    FailingCalls {
        pod: symptom.pod.unwrap_or_default().to_owned(),
        kind: match symptom.what {
            What::Counted(kind) => format!("{}_{}", kind.signal().name(), kind.cause().name()),
            What::Established(outcome) => outcome.name().to_owned(),
            What::Packets => "packets".to_owned(),
            What::State if symptom.rule == Rule::PathDegraded => "resent".to_owned(),
            What::Unresolved | What::State => cause.id.name.replace('-', "_"),
        },
        server: symptom.server,
    }
}

/// The time at which the failures rose, if no event has their start. The history sees such a fault only once it has risen.
pub(super) fn of_past(seen: &[Seen]) -> Option<SystemTime> {
    let rises = seen.iter().filter_map(|of| of.symptom.past?.fails_more);
    (rises.map(|rise| *rise.after.since).min())
        .filter(|_| seen.iter().all(|of| of.symptom.is_start_unknown))
}

/// The start that the history has for these symptoms.
pub(super) fn remembered(counters: &Counters, seen: &[Seen]) -> Option<SystemTime> {
    let onsets = &counters.snapshot.node_facts.onsets;
    let seen = &seen[..seen.len().min(SEARCHED_EVENTS)];
    // A node may take two faults at one host for one. Its start is then that of the oldest calls, which are listed first.
    let is_same_fault = |onset: &&Onset| {
        let oldest = (onsets.iter()).find(|of| of.finding.is_some() && of.finding == onset.finding);
        oldest.is_none_or(|Onset { calls, .. }| {
            calls.kind == onset.calls.kind
                || calls.server == onset.calls.server
                || seen.iter().any(|of| failing_calls(of) == *calls)
        })
    };
    let start = |seen: &Seen| {
        let calls = failing_calls(seen);
        let own = onsets
            .iter()
            .filter(|of| of.calls == calls)
            .filter(is_same_fault);
        // A pod may lack several names. The fact of each has its own start, unless the agent was restarted.
        let period = seen.symptom.period;
        let starts = own
            .map(|of| *of.since)
            .filter(|since| period.is_none_or(|of| seconds_between(of.first, *since) < SKEW));
        // The history's start under the name of a replaced pod may be that of the later one.
        let first = seen
            .symptom
            .first()
            .filter(|_| seen.symptom.is_pod_replaced);
        starts.max().into_iter().chain(first).min()
    };
    seen.iter()
        .filter(|of| !onsets.is_empty() && of.cause.blame > Blame::Nobody)
        .filter_map(start)
        .min()
}
