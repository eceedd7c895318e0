//! When the node keeps an observation. The agents do not talk to each other, and yet they must choose the same times.
//!
//! The time of day is divided into slots. After something new has failed, a node keeps an observation in each slot, then in
//! every second one, every fourth one, and so on. So a fault of an hour takes about ten, and of two nodes, the one that keeps
//! them more often also has those of the other. If it notices the fault later, they share one once it has lasted four times
//! as long.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hash, Hasher as _},
    time::{Duration, SystemTime},
};

use tracer_diagnosis::evidence::Failure;
use tracer_model::facts::Onset;

/// Seconds. Several slots fit into the window, so that even the shortest fault is in an observation.
const SLOT: u64 = 20;
/// What fails again within so many calm slots is not new. With the window, that is less than the pause that ends a finding.
const REMEMBERED: u64 = 10;

/// What fails, as hashes.
#[derive(Debug, Default)]
pub struct Failing(HashSet<u64>);

impl Failing {
    /// The ends of the dropped packets. They may explain the findings of other nodes.
    pub fn of_drops(failures: &[Failure]) -> Self {
        let drops = failures.iter().filter(|of| of.drop_reason.is_some());
        let ends = drops.map(|of| [of.source, of.destination].map(|at| at.map(|at| at.ip())));
        Self(ends.map(hash).collect())
    }

    /// Adds the node's own findings.
    #[must_use]
    pub fn with(mut self, onsets: &[Onset]) -> Self {
        self.0.extend(onsets.iter().map(|of| hash(of.finding)));
        self
    }
}

fn hash(of: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish()
}

/// See the module.
#[derive(Debug, Default)]
pub struct Schedule {
    /// The slot of the last look.
    slot: u64,
    /// The last slot in which something new failed.
    news: u64,
    /// The last slot in which anything failed, and what.
    failed: u64,
    known: Failing,
}

impl Schedule {
    /// True for the first look in a slot. [`Self::due`] must follow.
    pub fn begins_slot(&mut self, now: SystemTime) -> bool {
        let seconds = now.duration_since(SystemTime::UNIX_EPOCH);
        let slot = seconds.unwrap_or_default().as_secs() / SLOT;
        std::mem::replace(&mut self.slot, slot) != slot
    }

    /// The start of the slot, if it needs an observation.
    pub fn due(&mut self, failing: Failing) -> Option<SystemTime> {
        if failing.0.is_empty() {
            return None;
        }
        if self.slot.abs_diff(self.failed) > REMEMBERED || !failing.0.is_subset(&self.known.0) {
            self.news = self.slot;
        }
        (self.failed, self.known) = (self.slot, failing);
        let age = self.slot.saturating_sub(self.news).max(1);
        let is_due = self.slot.is_multiple_of(1 << age.ilog2());
        is_due.then(|| SystemTime::UNIX_EPOCH + Duration::from_secs(self.slot * SLOT))
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, ops::Range};

    use super::*;

    /// The seconds for which a node keeps observations, if it looks every 3 s and has a fault in this time.
    fn kept(fault: Range<u64>) -> BTreeSet<u64> {
        let mut schedule = Schedule::default();
        let look = |second: u64| {
            let now = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
            let failing = Failing(fault.contains(&second).then_some(1).into_iter().collect());
            let due = schedule.begins_slot(now).then(|| schedule.due(failing))??;
            Some(due.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs())
        };
        let seconds = fault.start - 100..fault.end + 100;
        seconds.step_by(3).filter_map(look).collect()
    }

    #[test]
    fn two_nodes_share_an_observation_even_if_one_notices_the_fault_later() {
        for start in (1_000_000..1_001_000).step_by(37) {
            for delay in [0, 5, 30, 90, 600] {
                let end = start + 4 * delay + 60;
                let (early, late) = (kept(start..end), kept(start + delay..end));
                assert!(!early.is_disjoint(&late), "{start} {delay}");
            }
        }
    }

    #[test]
    fn a_drop_that_recurs_is_new_only_after_a_long_pause() {
        let kept = |period: usize| {
            let mut schedule = Schedule::default();
            let is_due = |slot: &u64| {
                schedule.slot = *slot;
                schedule.due(Failing([1].into())).is_some()
            };
            (1000..1600).step_by(period).filter(is_due).count()
        };
        assert!(kept(6) < 10);
        assert_eq!(kept(20), 30);
    }

    #[test]
    fn a_fault_of_a_day_takes_few_observations_and_none_outside_it() {
        let fault = 1_000_003..1_086_403;
        let kept = kept(fault.clone());
        assert!((10..=15).contains(&kept.len()), "{kept:?}");
        assert!(kept.iter().all(|at| fault.contains(at)), "{kept:?}");
    }
}
