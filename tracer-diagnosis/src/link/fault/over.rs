//! Decides whether a fault is over.

use tracer_common::tcp::Outcome;
use tracer_model::event::{DropReason, FailureKind, Signal};
use tracer_model::fails::FEWEST_FAILED;

use super::Fault;
use crate::evidence::{Events, Evidence, counters::Counters, failure::median_wait};
use crate::symptoms::{Symptom, What, count::is_every_try};
use crate::thresholds::{CLIENTS_STOPPED, LONGEST_FLAP, OVER_AFTER, PATTERN, PAUSE_VARIES, SAMPLE};
use crate::words::seconds_between;

impl Fault<'_> {
    /// True if the failures have stopped for longer than their pace explains, and calls of the same pods have succeeded since.
    pub fn is_over(&self, evidence: &Evidence) -> bool {
        let counters = &evidence.counters;
        if self.main().period.is_some() {
            return self
                .symptoms()
                .all(|of| of.period.is_none_or(|period| period.is_over));
        }
        if self.symptoms().any(Symptom::is_connecting)
            || self.symptoms().all(|of| was_given_up(evidence, of))
        {
            return false;
        }
        let Some(quiet) = self.last().map(|last| counters.age(last)) else {
            return false;
        };
        if self.symptoms().any(|of| may_pause(of, quiet)) {
            return false;
        }
        if quiet >= OVER_AFTER && self.symptoms().all(|of| has_got_endpoint(evidence, of)) {
            return true;
        }
        let events = self
            .symptoms()
            .flat_map(|of| of.events.iter().rev().take(SAMPLE))
            .copied();
        let latest = events.clone().collect::<Events>().sorted();
        let gaps = latest.pauses().into_iter().rev().take(SAMPLE);
        let gap = gaps.fold(0.0, f64::max);
        let pace = (2.0 * gap)
            .clamp(OVER_AFTER, CLIENTS_STOPPED)
            .max(PAUSE_VARIES * gap);
        // A call that is waiting now fails only at its timeout. If none waits, the last failed one began that long before.
        // An open connection is reported again, however long it has waited.
        let has_open = events.clone().any(|of| of.dialogue.is_open());
        let waits = median_wait(events.filter(|of| !of.dialogue.is_open())).unwrap_or_default();
        let has_none_waiting = |of: &Symptom| {
            of.lookup_cause().is_none()
                || counters
                    .figures(of.pod)
                    .is_some_and(|of| of.dns.pending == 0)
        };
        let needed =
            if self.main().lookup_cause().is_some() && self.symptoms().all(has_none_waiting) {
                pace - waits
            } else {
                pace.max(1.5 * waits)
            };
        let succeeds = |of: &Symptom| match of.counted().map(FailureKind::signal) {
            Some(signal @ (Signal::Dns | Signal::Connect | Signal::Slow | Signal::SlowConnect)) => {
                let success = of.episode.and_then(|episode| episode.last_success?.known());
                let is_dead = signal == Signal::Connect
                    && of.called.is_some_and(|to| counters.dead(to).is_some());
                // The counters are read once a second.
                success.is_some_and(|at| counters.age(at) + 1.0 < quiet + (pace - needed).max(0.0))
                    && (!is_dead || quiet >= CLIENTS_STOPPED)
            }
            _ => of.what != What::State || of.period.is_some_and(|period| period.is_over),
        };
        // Only the successes of lookups and connects are counted.
        let has_counts = self.symptoms().any(Symptom::is_call);
        // But a steady flow of failed connections shows its end by its pace. A silent one is reported only once.
        let is_steady = matches!(self.main().what, What::Established(of) if of != Outcome::Silent)
            && !has_open
            && latest.total() >= PATTERN as u64
            && latest.duration() >= waits.max(1.0);
        quiet >= needed.max(1.0) + counters.snapshot.read_age_seconds.min(1.0)
            && (has_counts || is_steady || quiet >= CLIENTS_STOPPED)
            && quiet >= self.flap_pause()
            && self
                .symptoms()
                .all(|of| succeeds(of) || quiet >= CLIENTS_STOPPED && has_lost_client(counters, of))
    }

    /// How long it may pause and still return, if it has returned twice in the window. Else 0.
    fn flap_pause(&self) -> f64 {
        let events = self.symptoms().flat_map(|of| &of.events);
        let gaps = events
            .copied()
            .collect::<Events>()
            .sorted()
            .pauses()
            .into_iter();
        let pauses = gaps.filter(|gap| *gap > 2.0 * OVER_AFTER);
        if pauses.clone().count() < 2 {
            return 0.0;
        }
        (PAUSE_VARIES * pauses.fold(0.0, f64::max)).min(LONGEST_FLAP)
    }
}

/// True if only some calls of a row fail, and so seldom that chance explains so many seconds without a failure.
fn may_pause(symptom: &Symptom, quiet: f64) -> bool {
    let rise = symptom.past.and_then(|past| past.fails_more);
    rise.zip(symptom.last()).is_some_and(|(rise, last)| {
        let (calls, lasted) = (rise.after.counts, seconds_between(*rise.after.since, last));
        calls.failed < calls.answered
            && quiet * (calls.failed as f64) < lasted * FEWEST_FAILED as f64
    })
}

/// True if the pod of these calls was removed, as by a rollout that repairs its settings. No success of it can follow.
fn has_lost_client(counters: &Counters, symptom: &Symptom) -> bool {
    let mut former = counters.snapshot.addresses.former.iter();
    former.any(|of| Some(&*of.last_owner) == symptom.pod)
}

/// True for a few tries, none of which has worked since. That somebody stops trying by hand does not show a repair.
fn was_given_up(evidence: &Evidence, symptom: &Symptom) -> bool {
    // The server reports an unread request for as long as it is.
    if symptom.what == What::Established(Outcome::Unread) {
        return false;
    }
    let Some(last) = symptom.packet().filter(|_| symptom.what == What::Packets) else {
        return symptom.failed < FEWEST_FAILED
            && is_every_try(evidence, symptom)
            && !has_got_endpoint(evidence, symptom);
    };
    let mut flows = evidence.counters.snapshot.flows.iter();
    let has_worked = flows.any(|flow| {
        let is_same = match flow.called() {
            None => Some(&*flow.pod) == symptom.server_pod && Some(flow.address) == last.host(),
            called => Some(&*flow.pod) == symptom.pod && called == symptom.called,
        };
        is_same && flow.traffic.idle_seconds < evidence.counters.age(last.time)
    });
    last.opens && !has_worked && !evidence.callers.keeps_trying(last)
}

/// True if a Service had no endpoint for these calls, and has sent a later one to a pod. That one may fail for another reason.
fn has_got_endpoint(evidence: &Evidence, symptom: &Symptom) -> bool {
    let was_empty = symptom.called == symptom.server
        && (symptom.peer().is_some_and(|of| of.no_ready_endpoints)
            || symptom.mostly(|of| of.drop_reason == Some(DropReason::RefusedAtSocket)));
    let last = symptom.last();
    let mut later = (evidence.events.iter().rev()).take_while(|of| Some(of.time) > last);
    was_empty && later.any(|of| of.backend.is_some() && of.destination == symptom.called)
}
