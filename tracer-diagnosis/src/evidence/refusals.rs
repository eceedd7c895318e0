//! Calls that meet a pod while it ends.

use super::{counters::Counters, failure::Failure};
use crate::thresholds::{CLIENTS_NOTICE_END, TERMINATION_GRACE};
use crate::words::seconds_between;

/// True if a pod with the address that was called ended at about the time at which this call began.
pub fn was_ending(counters: &Counters, failure: &Failure) -> bool {
    let snapshot = counters.snapshot;
    let ends = failure.asked().flat_map(|asked| {
        let earlier = snapshot.earlier_vacancies.get(&asked.ip());
        let last = snapshot.vacant_addresses.get(&asked.ip());
        earlier.into_iter().flatten().chain(last)
    });
    // The event may be newer than the snapshot.
    let mut ends = ends.map(|at| **at).chain(failure.rare.gone_since);
    let began = |ended| seconds_between(ended, failure.time) - failure.waited.unwrap_or_default();
    ends.any(|ended| (-TERMINATION_GRACE..CLIENTS_NOTICE_END).contains(&began(ended)))
}
