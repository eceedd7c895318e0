//! What one node knows about the calls of a row, and which column each call belongs in.

use tracer_common::ending::Ending;
use tracer_model::{
    event::Signal,
    flow::Flow,
    peer_counts::{Connects, ServerLookups},
};

use super::row::{Column, Peer, Row};
use crate::evidence::{Events, Evidence, traffic::errors};
use crate::symptoms::{
    Symptom,
    count::{Count, sum},
    excuse::Excuse,
};
use crate::thresholds::is_most;

/// The evidence for one row.
#[derive(Default)]
pub struct Sources<'a> {
    /// Its established connections.
    pub flows: Vec<&'a Flow>,
    /// Its connects that have failed, or wait.
    pub connects: Vec<&'a Connects>,
    /// Its lookups, if the row is that of one DNS server.
    pub lookups: Option<&'a ServerLookups>,
    /// `None`: it is in no finding, and has no excuse.
    pub(super) symptoms: Vec<(&'a Symptom<'a>, Option<Column>)>,
    /// Those of established connections.
    pub(super) events: Events<'a>,
    /// The successes and the failures that only the pod's counters have.
    pub(super) counted: (u64, u64),
    /// Set if the failed connects or lookups come from a counter, because the symptoms have only estimates: their number, and the
    /// column of those that no symptom of the row covers.
    pub(super) exact: Option<(u64, Option<Column>)>,
}

impl<'a> Sources<'a> {
    /// The symptoms of its calls.
    pub fn symptoms(&self) -> impl Iterator<Item = &'a Symptom<'a>> + Clone {
        self.symptoms.iter().map(|(symptom, _)| *symptom)
    }

    /// True if the failed connects or lookups are those of `connects` or `lookups`.
    pub const fn is_exact(&self) -> bool {
        self.exact.is_some()
    }

    /// The connects that have ended in a failure, by the counter of this server.
    pub(super) fn failed_connects(&self) -> u64 {
        sum(self.connects.iter().map(|of| of.all_failed()))
    }

    /// The connects that wait, and are in no symptom yet.
    fn waiting_connects(&self) -> u64 {
        let waiting = sum(self.connects.iter().map(|of| of.waiting));
        waiting.saturating_sub(sum(self.symptoms().map(hanging_connects)))
    }

    /// The row before any call is booked.
    fn totals(&self, evidence: &Evidence) -> Row {
        let (successes, failures) = self.counted;
        let is_estimate = |symptom: &&Symptom| self.exact.is_some() && symptom.is_call();
        let exact = self.exact.map_or(0, |(failed, _)| failed);
        let hanging = self.symptoms().filter(is_estimate).map(hanging_connects);
        let unserved = sum([failures, exact, sum(hanging), self.waiting_connects()]);
        let symptoms: Vec<_> = self.symptoms().filter(|of| !is_estimate(of)).collect();
        Count::of(evidence, &self.flows, &symptoms, (successes, unserved)).into()
    }

    /// The row with all calls booked that a finding or an excuse covers.
    pub(super) fn row(&self, evidence: &Evidence, pod: &str, peer: Peer) -> Row {
        let (mut row, counters) = (self.totals(evidence), &evidence.counters);
        let (mut covered, mut uncovered) = (Vec::new(), self.exact.map(|(failed, _)| failed));
        for (symptom, column) in &self.symptoms {
            let Some(column) = *column else { continue };
            let mut count = symptom.failed;
            if let Some(left) = uncovered.as_mut().filter(|_| symptom.is_call()) {
                let hanging = hanging_connects(symptom).min(count);
                let ended = (count - hanging).min(*left);
                (*left, count) = (*left - ended, hanging + ended);
            }
            row.book(column, count);
            covered.push((column, count));
        }
        if let Some(((_, Some(column)), left)) = self.exact.zip(uncovered) {
            row.book(column, left);
        }
        if !matches!(peer, Peer::Dns(_))
            && counters.is_meshed(Some(pod))
            && counters.totals(Some(pod), Signal::Connect).0 > 0
        {
            let accepted = self.flows.iter().filter(|flow| flow.via_proxy);
            let accepted = sum(accepted.map(|flow| flow.traffic.failed()));
            row.book(Excuse::CountedTwice.into(), sum([accepted, self.counted.1]));
        }
        row.book(Column::Open, self.waiting_connects());
        for Flow { traffic, .. } in &self.flows {
            row.book(Column::Open, traffic.waiting);
            row.book(Excuse::ErrorAnswer.into(), errors::total(&traffic.errors));
        }
        if row.rest > 0 {
            self.excuse_connections(evidence, &mut row, covered);
        }
        row
    }

    /// `covered`: what the symptoms have booked.
    fn excuse_connections(
        &self,
        evidence: &Evidence,
        row: &mut Row,
        mut covered: Vec<(Column, u64)>,
    ) {
        let counters = &evidence.counters;
        let events = self
            .events
            .only(|event| counters.age(event.time) <= counters.snapshot.window_seconds);
        for (excuse, count) in Excuse::of_events(evidence, &events) {
            row.book(excuse.into(), count);
            covered.push((excuse.into(), count));
        }
        // The flows reach back a few seconds further than the window.
        row.forget(self.events.total() - events.total());
        // Events may be lost. If most of the others are covered, so are those.
        let all = sum(covered.iter().map(|(_, count)| *count));
        if let Some((column, _)) = covered
            .into_iter()
            .max_by_key(|(_, count)| *count)
            .filter(|_| is_most(all, events.total()))
        {
            let failed = sum(self.flows.iter().map(|flow| flow.traffic.failed()));
            row.book(column, failed.saturating_sub(events.total()));
        }
        for flow in &self.flows {
            for ending in Ending::ALL {
                if let Some(excuse) = Excuse::of_outcome(flow, ending) {
                    row.book(excuse.into(), flow.traffic.count(ending));
                }
            }
            // A client's failure has an event unless it was harmless, or is older than the window.
            if !evidence.may_lack_connections() && flow.called().is_some() {
                let unreported = |ending| flow.traffic.count(ending).saturating_sub(events.total());
                row.book(Excuse::NoAnswerNeeded.into(), unreported(Ending::GivenUp));
                row.forget(unreported(Ending::CutOff));
            }
        }
    }
}

/// The connects of a symptom that have not ended, so that no counter has them.
fn hanging_connects(symptom: &Symptom) -> u64 {
    if symptom.is_connecting() {
        symptom.failed
    } else {
        0
    }
}
