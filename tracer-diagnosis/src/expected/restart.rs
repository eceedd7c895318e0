//! A server refuses connections for a moment, because its pod ends, starts or restarts.

use crate::causes::explanation::UNKNOWN;
use crate::causes::prelude::*;
use crate::evidence::refusals::Routine;
use crate::thresholds::{
    AGENT_NOTICES, LONGEST_RESTART, OUTAGE_SHARE, OVER_AFTER, PATTERN, ROUTINE_REFUSALS, SKEW,
    ratio,
};
use crate::words::{parse_time, seconds_between};
use tracer_common::Hook;
use tracer_model::event::Signal;

pub const ID: &str = "server-restart";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    if symptom.events.is_empty() && is_just_counted(evidence, symptom) {
        return Some(awaited());
    }
    if symptom.connect_result() != Some(Outcome::Refused) || are_many(evidence, symptom) {
        return None;
    }
    // Refusals without an event may go on.
    if symptom.is_sampled && !are_events_on_their_way(evidence, symptom) {
        return None;
    }
    let routine = match symptom.events.last() {
        Some(last) => evidence.refusals.routine(last.server()?),
        None => Some(Routine::Undecided),
    };
    let routine = routine.or_else(|| is_back(evidence, symptom).then_some(Routine::Back))?;
    let (blame, headline, why) = match routine {
        Routine::Ended => (
            Blame::Harmless,
            "refused connections while its pod ended",
            "clients learn of that a moment later, which is normal in a rollout",
        ),
        Routine::Back => (
            Blame::Harmless,
            "refused connections for a moment",
            "that is over, and the server accepts connections again",
        ),
        Routine::Undecided => (
            Blame::Undecided,
            "has just begun to refuse connections",
            "it is too early to tell a restart from a failure",
        ),
    };
    let describe = move |case: &Case| Description {
        headline: format!("{} {headline}", case.servers()),
        why: why.to_owned(),
        ..Description::default()
    };
    let explanation = Explanation::observed(ID, Hop::ServerPod, blame, describe);
    Some(explanation.of(symptom.called.map(Object::Socket)))
}

/// True if so many calls to this address were refused that a rollout or restart has done harm.
fn are_many(evidence: &Evidence, symptom: &Symptom) -> bool {
    let refused = symptom.called.map_or(0, |to| evidence.refusals.total(to)) as u64;
    let attempts = symptom.episode.map_or(0, |of| of.recent_attempts);
    refused >= ROUTINE_REFUSALS && ratio(refused, attempts) >= OUTAGE_SHARE
}

/// True for the first failures of a kind that may be harmless, as long as their events wait for names.
fn is_just_counted(evidence: &Evidence, symptom: &Symptom) -> bool {
    let counters = &evidence.counters;
    let hook = match (symptom.connect_result(), symptom.lookup_cause()) {
        (Some(_), _) => Hook::Tcp,
        (_, Some(dns::Cause::PortUnreachable)) => Hook::Dns,
        _ => return false,
    };
    if counters.has_gaps(hook) {
        return false;
    }
    // Only its events can tell a port scan or many fallbacks from an outage.
    let first = symptom.episode.and_then(|of| parse_time(&of.since));
    if first.is_some_and(|first| counters.age(first) < AGENT_NOTICES) {
        return true;
    }
    // The node's, because a few failures in each of many pods are an outage.
    let episode = symptom
        .counted()
        .and_then(|kind| counters.episode(None, kind));
    let events = evidence.events.total() + evidence.just_before.total();
    let episode = episode.filter(|of| of.recent_failed < events + ROUTINE_REFUSALS);
    let last = episode.and_then(|of| parse_time(&of.last));
    symptom.failed < ROUTINE_REFUSALS && last.is_some_and(|last| counters.age(last) < AGENT_NOTICES)
}

/// The cause of failures whose details are on their way.
pub fn awaited<'a>() -> Explanation<'a> {
    let describe = |_: &Case| Description {
        headline: "calls have just begun to fail".into(),
        why: "their details follow in a moment".into(),
        ..Description::default()
    };
    Explanation::observed(UNKNOWN, None, Blame::Undecided, describe)
}

/// True if the counter is ahead of the events by a few refusals of the last seconds.
fn are_events_on_their_way(evidence: &Evidence, symptom: &Symptom) -> bool {
    let counters = &evidence.counters;
    let last = symptom
        .episode
        .and_then(|episode| parse_time(&episode.last));
    !counters.has_gaps(Hook::Tcp)
        && symptom.failed.saturating_sub(symptom.events.total()) < ROUTINE_REFUSALS
        && last.is_some_and(|last| counters.age(last) < SKEW)
}

/// True if the server refused these connects for a moment, and has accepted those of the same client since.
fn is_back(evidence: &Evidence, symptom: &Symptom) -> bool {
    let counters = &evidence.counters;
    let (Some(first), Some(last), Some(called), Some(pod)) = (
        symptom.events.first(),
        symptom.events.last(),
        symptom.called,
        symptom.pod,
    ) else {
        return false;
    };
    // In a rollout, one pod after the other refuses.
    let (began, ended) = evidence
        .refusals
        .span(called)
        .unwrap_or((first.time, last.time));
    // A client that seldom calls may be refused the next time.
    let pause = seconds_between(first.time, last.time) / (symptom.events.total() - 1).max(1) as f64;
    let failed = counters.failure_ratio(pod, Signal::Connect);
    // Fewer failures would not have made the server count as dead, so they do not show that it has answered.
    symptom.events.total() as usize + evidence.refusals.earlier(called) >= PATTERN
        && seconds_between(began, ended) <= LONGEST_RESTART
        && counters.age(ended) >= OVER_AFTER.max(3.0 * pause)
        && failed.is_some_and(|failed| failed < 1.0)
        && symptom.dropped.is_none()
        && !symptom.is_sampled
        && counters.dead(called).is_none()
}
