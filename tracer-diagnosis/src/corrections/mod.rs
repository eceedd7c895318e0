//! Failures that a fact shows to be no failed calls.

pub mod fallback;
mod probes;
mod search_goes_on;

use crate::causes::explanation::{Blame, Cause, Explained};
use crate::evidence::Evidence;

const ALL: [Cause; 3] = [fallback::CAUSE, search_goes_on::CAUSE, probes::CAUSE];

/// The ids of all corrections.
pub fn ids() -> impl Iterator<Item = &'static str> {
    ALL.iter().flat_map(|cause| cause.ids).map(|id| id.name)
}

/// The symptom with its correction, or else with its cause. No correction hides a fault of a kernel table.
pub fn apply<'a>(evidence: &'a Evidence, (symptom, cause): Explained<'a>) -> Explained<'a> {
    let mut all = ALL.iter().filter(|_| cause.blame != Blame::Table);
    let correction = all.find_map(|rule| (rule.explain)(evidence, &symptom));
    (symptom, correction.unwrap_or(cause))
}
