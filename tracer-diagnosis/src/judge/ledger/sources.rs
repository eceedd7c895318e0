//! What one node knows about the calls of a row, and which column each call belongs in.

use std::net::Ipv4Addr;

use tracer_common::{ending::Ending, tcp::Outcome};
use tracer_model::{
    event::Signal,
    flow::Flow,
    past::Past,
    peer_counts::{Connects, ServerLookups},
};

use super::row::{COUNTED_TWICE, Column, Peer, Row};
use crate::corrections::fallback;
use crate::evidence::{Events, Evidence, rows::worst};
use crate::symptoms::{
    Symptom, What,
    count::{Count, sum},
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
    /// `None`: it is in no finding, and neither corrected nor expected.
    pub(super) symptoms: Vec<(&'a Symptom<'a>, Option<Column>)>,
    /// Those of established connections.
    pub(super) events: Events<'a>,
    /// The successes and the failures that only the pod's counters have.
    pub(super) counted: (u64, u64),
    /// Set if the failed connects or lookups come from a counter, because the symptoms have only estimates: their number, and the
    /// column of those that no symptom of the row covers.
    pub(super) exact: Option<(u64, Option<Column>)>,
    /// The failed connects that only the pod's counters have, by result.
    pub(super) unlisted: Vec<(Outcome, u64)>,
}

impl<'a> Sources<'a> {
    /// The symptoms of its calls.
    pub fn symptoms(&self) -> impl Iterator<Item = &'a Symptom<'a>> + Clone {
        self.symptoms.iter().map(|(symptom, _)| *symptom)
    }

    /// What its calls did before.
    pub fn past(&self) -> Option<&'a Past> {
        let flows = self.flows.iter().map(|of| &of.past);
        let connects = self.connects.iter().map(|of| &of.past);
        let all = flows.chain(connects).chain(self.lookups.map(|of| &of.past));
        // A symptom may have that of one name, or of the server's node.
        let of_symptoms = self
            .symptoms()
            .filter_map(|of| of.past)
            .filter(|past| past.fails_more.is_some());
        worst(all.filter_map(Option::as_deref).chain(of_symptoms))
    }

    /// True if the failed connects or lookups are those of `connects` or `lookups`.
    pub const fn is_exact(&self) -> bool {
        self.exact.is_some()
    }

    /// The connects that have ended in a failure, by the counter of this server.
    pub(super) fn failed_connects(&self) -> u64 {
        sum(self.connects.iter().map(|of| of.all_failed()))
    }

    /// The connects that the counters have with this result.
    pub fn failed_connects_with(&self, result: Outcome) -> u64 {
        let listed = self
            .connects
            .iter()
            .filter_map(|of| of.failed.get(result.name()));
        let unlisted = self.unlisted.iter().filter(|(own, _)| *own == result);
        sum(listed.copied().chain(unlisted.map(|(_, count)| *count)))
    }

    /// True if the row counts the lookups of applications, because some got no address. Other rows of DNS servers count queries.
    pub fn counts_lookups(&self) -> bool {
        self.symptoms().any(|of| of.what == What::Unresolved)
    }

    /// The connects that wait, and are in no symptom yet.
    fn waiting_connects(&self) -> u64 {
        let waiting = sum(self.connects.iter().map(|of| of.waiting));
        waiting.saturating_sub(sum(self.symptoms().map(hanging_connects)))
    }

    /// The row before any call is booked.
    fn totals(&self, evidence: &Evidence, pod: &str, peer: Peer) -> Row {
        let (answered, failures) = self.counted;
        let unresolved = || self.symptoms().filter(|of| of.what == What::Unresolved);
        let (successes, is_cut) = match peer {
            // The kernel counts each query of a search, and takes "no such name" for an answer.
            Peer::Dns(server) if self.counts_lookups() => {
                let (found, is_sampled) = evidence.lookups.with_address(pod, server);
                let most = answered.saturating_sub(sum(unresolved().map(|of| of.failed)));
                let is_cut = is_sampled && found < most || unresolved().any(|of| of.is_sampled);
                (found.min(most), is_cut)
            }
            _ => (answered, false),
        };
        let is_estimate = |symptom: &&Symptom| self.exact.is_some() && symptom.is_call();
        let exact = self.exact.map_or(0, |(failed, _)| failed);
        let hanging = self.symptoms().filter(is_estimate).map(hanging_connects);
        let unserved = sum([failures, exact, sum(hanging), self.waiting_connects()]);
        let symptoms: Vec<_> = self.symptoms().filter(|of| !is_estimate(of)).collect();
        let count = Count::of(evidence, &self.flows, &symptoms, (successes, unserved));
        Row {
            is_cut,
            ..count.into()
        }
    }

    /// The row with all calls booked that a finding, a correction or a declaration covers.
    pub(super) fn row(&self, evidence: &Evidence, pod: &str, peer: Peer) -> Row {
        let (mut row, counters) = (self.totals(evidence, pod, peer), &evidence.counters);
        let (mut covered, mut uncovered) = (Vec::new(), self.exact.map(|(failed, _)| failed));
        for (symptom, column) in &self.symptoms {
            let Some(column) = *column else { continue };
            let mut count = symptom.failed;
            if let Some(left) = uncovered.as_mut().filter(|_| symptom.is_call()) {
                let hanging = hanging_connects(symptom).min(count);
                let ended = (count - hanging).min(*left);
                (*left, count) = (*left - ended, hanging + ended);
            }
            if let (Column::Corrected(name), Some(called)) = (column, symptom.called)
                && name == fallback::ID.name
            {
                let failed = evidence.failed_connects(pod, called);
                let unrepeated = count.saturating_sub(failed.followed);
                row.book(Column::Failed, unrepeated);
                count -= unrepeated;
            }
            row.book(column, count);
            covered.push((column, count));
        }
        if let Some(((_, Some(column)), left)) = self.exact.zip(uncovered) {
            let is_fallback =
                matches!(column, Column::Corrected(name) if name == fallback::ID.name);
            row.book(if is_fallback { Column::Failed } else { column }, left);
        }
        if !matches!(peer, Peer::Dns(_))
            && counters.is_meshed(Some(pod))
            && counters.totals(Some(pod), Signal::Connect).0 > 0
        {
            let accepted = self.flows.iter().filter(|flow| flow.via_proxy);
            let accepted = sum(accepted.map(|flow| flow.traffic.failed()));
            row.book(
                Column::Corrected(COUNTED_TWICE),
                sum([accepted, self.counted.1]),
            );
        }
        row.book(Column::Open, self.waiting_connects());
        for Flow { traffic, .. } in &self.flows {
            row.book(Column::Open, traffic.waiting);
        }
        if row.rest > 0 {
            self.book_connections(evidence, &mut row, covered);
            let is_expected = match peer {
                Peer::Dns(called) | Peer::Server(called) => evidence.is_expected(pod, called),
                Peer::Client(_, port) => {
                    evidence.is_expected(pod, Some((Ipv4Addr::UNSPECIFIED, port).into()))
                }
            };
            row.book(Column::Expected, if is_expected { row.rest } else { 0 });
        }
        row
    }

    /// `covered`: what the symptoms have booked.
    fn book_connections(&self, evidence: &Evidence, row: &mut Row, covered: Vec<(Column, u64)>) {
        let counters = &evidence.counters;
        let events = self
            .events
            .only(|event| counters.age(event.time) <= counters.snapshot.window_seconds);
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
        // An answer that is cut off has an event, unless its client had stopped reading or it is older than the window.
        for flow in self.flows.iter().filter(|flow| flow.called().is_some()) {
            let unreported = (flow.traffic.count(Ending::CutOff)).saturating_sub(events.total());
            row.forget(if evidence.may_lack_connections() {
                0
            } else {
                unreported
            });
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
