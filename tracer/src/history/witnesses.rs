//! Requests from other nodes that this node drops or refuses, but only a few. They may be a monitor's. If the
//! client's node has a finding, only this node knows its cause, so a timeline needs them just as a verdict does.

use std::{collections::HashSet, net::SocketAddr};

use serde::{Deserialize, Serialize};
use tracer_diagnosis::{
    causes::{
        diagnoses::Diagnoses,
        explanation::{Blame, Certainty},
    },
    evidence::Evidence,
    judge::explain_some,
    symptoms::{self, What},
    thresholds::FEW,
};
use tracer_model::history::{Change, Course, Entry};

use super::{
    active::CALM,
    clock::{Clock, Moment},
    observed::Observed,
    record::Record,
};

/// Most that are kept.
const MOST: usize = 100;
/// Most of one pod, so that a port scan does not displace the others.
pub const OF_POD: usize = 5;

/// The dropped requests that none of these findings has, or only a small one.
pub fn symptoms<'a>(evidence: &'a Evidence, findings: &[Observed]) -> Diagnoses<'a> {
    let requests = evidence
        .events
        .iter()
        .filter(|of| of.drop_reason.is_some() && of.is_request() && of.last_owner.is_some());
    let mut ports: HashSet<_> = requests.filter_map(|of| of.destination).collect();
    // A finding about a few requests may be too small to be joined with that of their client.
    let covers = |of: &Observed, at: SocketAddr| {
        of.ties.endpoints.contains(&at) && (of.failed >= FEW || !of.ties.witnessed.contains(&at))
    };
    ports.retain(|at| !findings.iter().any(|of| covers(of, *at)));
    if ports.is_empty() {
        return Diagnoses::of(Vec::new());
    }
    let mut all = symptoms::with_all_requests(evidence);
    all.retain(|of| of.what == What::Packets && of.server.is_some_and(|at| ports.contains(&at)));
    let mut all = explain_some(evidence, all);
    all.retain(|(_, cause)| cause.certainty == Certainty::Observed && cause.blame > Blame::Nobody);
    Diagnoses::of(all)
}

/// The first and the last request for each server and cause. The one that was seen last comes last.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Witnesses(Vec<(Record, Moment)>);

impl Witnesses {
    /// Takes those of a look.
    pub fn update(&mut self, now: Moment, clock: &Clock, observed: &[Observed]) {
        for of in observed {
            let [first, last] = [of.first, of.last]
                .map(|at| at.and_then(|at| clock.moment(now, at)).unwrap_or(now));
            let known = self.0.iter().position(|(Record { entry, .. }, until)| {
                let is_same_port = entry
                    .course
                    .iter()
                    .any(|known| !known.ties.endpoints.is_disjoint(&of.ties.endpoints));
                is_same_port && entry.cause == of.cause && first.since(*until) < *CALM
            });
            let mut record = known.map_or_else(|| Record::of(first, of), |at| self.0.remove(at).0);
            let course: &mut Course = record.entry.course.get_or_insert_default();
            course.ties.add(&of.ties, false);
            let is_of_pod =
                |(other, _): &(Record, Moment)| other.entry.blamed_pod == record.entry.blamed_pod;
            if self.0.iter().filter(|of| is_of_pod(of)).count() >= OF_POD {
                self.0
                    .remove(self.0.iter().position(is_of_pod).unwrap_or_default());
            } else if self.0.len() >= MOST {
                self.0.remove(0);
            }
            self.0.push((record, last));
        }
    }

    /// Drops those that were last seen at these moments.
    pub fn drop_old(&mut self, is_old: impl Fn(Moment) -> bool) {
        self.0.retain(|(_, last)| !is_old(*last));
    }

    /// The start and the end of each one, if `is_wanted` accepts its end time.
    pub fn entries(&self, clock: &Clock, is_wanted: impl Fn(Moment) -> bool) -> Vec<Entry> {
        let wanted = self.0.iter().filter(|(_, last)| is_wanted(*last));
        wanted
            .flat_map(|(Record { at, entry, .. }, last)| {
                let start = Entry {
                    time: clock.time(*at),
                    course: None,
                    ..entry.clone()
                };
                let end = Entry {
                    time: clock.time(*last),
                    change: Change::Ended,
                    rule: entry.rule.clone(),
                    course: entry.course.clone(),
                    ..Entry::default()
                };
                [start, end]
            })
            .collect()
    }
}
