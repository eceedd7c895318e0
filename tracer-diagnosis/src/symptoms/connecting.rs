//! Symptoms of connects that still wait. They look like those of connects without an answer, so that the same causes apply, but
//! no counter of failures has them yet.

use std::collections::{BTreeMap, HashMap};

use tracer_common::tcp::Outcome;
use tracer_model::{event::FailureKind, rule::Rule};

use super::counted::{add_dead_endpoint, divide};
use super::symptom::{Symptom, What};
use crate::evidence::{Events, Evidence};

pub(super) fn symptoms<'a>(evidence: &'a Evidence) -> Vec<Symptom<'a>> {
    let mut groups: BTreeMap<_, Events> = BTreeMap::new();
    for &event in evidence.events.iter().filter(|of| of.is_connecting()) {
        // If a BPF program translates a Service at the socket, the kernel counts by backend.
        let is_translated = event.circumstances.translated_seconds.is_some();
        let address = event.backend.filter(|_| is_translated);
        if let Some(address) = address.or(event.destination) {
            let key = (&*event.pod, event.is_pod_replaced, address);
            groups.entry(key).or_default().push(event);
        }
    }
    if groups.is_empty() {
        return Vec::new();
    }
    let counts = evidence.counters.snapshot.connects_by_server.iter();
    let overdue: HashMap<_, _> = counts
        .map(|of| ((&*of.pod, of.pod_replaced, of.called), of.overdue))
        .collect();
    let what = What::Counted(FailureKind::Connect(Outcome::Timeout));
    let mut symptoms = Vec::new();
    for (key @ (pod, ..), events) in groups {
        // Of many, only some have events. And the event of one that has ended may be lost.
        let count = overdue.get(&key).copied().unwrap_or(events.total());
        if count > 0 {
            let blank = Symptom {
                still_waiting: Some(evidence.counters.now),
                ..Symptom::new(what, Rule::ConnectsFail, Some(pod))
            };
            symptoms.extend(divide(evidence, blank, &events, count));
        }
    }
    for symptom in &mut symptoms {
        add_dead_endpoint(evidence, symptom);
    }
    symptoms
}
