//! Connections that fail after a segment that conntrack did not translate. Without it, many would pass for cancelled downloads.

use std::collections::{BTreeMap, HashSet};

use tracer_common::tcp::Outcome;
use tracer_model::rule::Rule;

use super::flows::by_server;
use super::symptom::{Symptom, What};
use crate::evidence::{Events, Evidence};
use crate::thresholds::FEW;

/// Those that are in none of the `known` symptoms.
pub(super) fn symptoms<'a>(evidence: &'a Evidence, known: &[Symptom]) -> Vec<Symptom<'a>> {
    let events = evidence
        .events
        .only(|of| evidence.invalid.segment(of).is_some());
    if events.is_empty() {
        return Vec::new();
    }
    let is_weak = events.total() < FEW;
    let mut taken: HashSet<_> = known
        .iter()
        .flat_map(|of| &of.events)
        .map(|of| of.connection())
        .collect();
    let events = events.only(|of| taken.insert(of.connection()));
    let mut pods: BTreeMap<&str, Events> = BTreeMap::new();
    for &event in &events {
        pods.entry(&event.pod).or_default().push(event);
    }
    let of_pod = |(pod, events): (&'a str, Events<'a>)| {
        let blank = Symptom {
            is_weak,
            ..Symptom::new(
                What::Established(Outcome::Reset),
                Rule::ConnectionsReset,
                Some(pod),
            )
        };
        by_server(evidence, &blank, &events)
    };
    pods.into_iter().flat_map(of_pod).collect()
}
