//! A client loses a few calls while a pod is replaced, and its other calls succeed.

use crate::causes::prelude::*;
use crate::causes::sensitivity::is_every_try;
use crate::evidence::refusals::was_ending;
use crate::symptoms::stays_closed;
use crate::thresholds::{FEW, PATTERN, RESTART_GRACE, ROLLOUT_SHARE, SKEW, ratio};
use crate::words::parse_time;

pub const ID: &str = "brief-failure";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let counters = &evidence.counters;
    let (pod, last) = (symptom.pod?, *symptom.events.last()?);
    let result = symptom
        .connect_result()
        .filter(|of| *of != Outcome::Other)?;
    // If this node filters or cannot forward the packets, that is the cause however few they are.
    if symptom
        .dropped
        .as_ref()
        .is_some_and(|of| !of.is_missing_host())
    {
        return None;
    }
    let connects = evidence.failed_connects(pod, symptom.called?);
    // The last failures of an outage are not few because the others have left the window.
    let run = last
        .circumstances
        .in_a_row
        .map_or(0, |run| run.get().into());
    // Other failures before the client's last success, such as those of a slow start, have nothing to do with the pod's end.
    let is_last_run =
        symptom.failed <= run && symptom.events.iter().all(|of| was_ending(counters, of));
    let (failed, has_ended) = if is_last_run {
        (run, true)
    } else {
        (connects.all.max(run), connects.while_ending == connects.all)
    };
    // The end of a pod on another node is not seen. It refuses first, and then its address is silent.
    let may_have_ended = result == Outcome::Refused
        || symptom.is_through_service(evidence) && !symptom.is_server_here(evidence);
    let (all_failed, attempts) = counters.totals(Some(pod), tracer_model::event::Signal::Connect);
    let is_few = failed < PATTERN as u64 || failed < FEW && ratio(failed, attempts) < ROLLOUT_SHARE;
    let is_complete =
        !symptom.is_sampled || counters.age(symptom.last()?) < SKEW && symptom.failed < FEW;
    if !is_few || !is_complete || !has_ended && (!may_have_ended || all_failed == attempts) {
        return None;
    }
    let success = symptom
        .episode
        .and_then(|of| parse_time(of.last_success.as_ref()?));
    // The counters are read once a second.
    let has_recovered = success.is_some_and(|at| counters.age(at) < counters.age(last.time) + 1.0);
    let blame = if has_ended || has_recovered && symptom.dead.is_none() {
        Blame::Harmless
    } else if counters.age(symptom.first()?) < RESTART_GRACE {
        Blame::Undecided
    } else {
        return None;
    };
    let describe = |case: &Case| Description {
        headline: format!("a few connects to {} failed", case.servers()),
        why: "so few are normal while a pod is replaced".into(),
        ..Description::default()
    };
    let explanation = Explanation::observed(ID, Hop::ServerPod, blame, describe);
    Some(explanation.of(symptom.called.map(Object::Socket)))
}

/// True if this excuse rests only on the small number of failures, and the next call would fail too. A pod's other calls succeed
/// while somebody tries a broken server from it by hand.
pub fn is_refuted(evidence: &Evidence, symptom: &Symptom, excuse: &Explanation) -> bool {
    let is_by_number = excuse.id == ID || super::restart::CAUSE.ids.contains(&excuse.id);
    let Some(last) = symptom.events.last().filter(|_| is_by_number) else {
        return false;
    };
    match evidence.unheard(last) {
        Some(packet) => stays_closed(evidence, packet),
        None => !was_ending(&evidence.counters, last) && is_every_try(evidence, symptom),
    }
}
