//! The measurements of how long one pod waits for a CPU.
//!
//! A healthy pod may wait for a second during a burst of work, which is half of a measurement of two seconds. So a
//! measurement that is shorter than [`INTERVAL`] is provisional: the next one begins at the same reading and replaces it.

use std::{
    collections::VecDeque,
    time::{Duration, Instant, SystemTime},
};

use super::schedule::INTERVAL;
use crate::host::cpu_wait::MeasuredWait;

/// A measurement that is shorter than this is used only if the pod waited for at least [`CLEAR`] of it.
const SHORT: Duration = Duration::from_secs(4);
const CLEAR: f64 = 0.8;

/// A measurement and when it ended.
type Ended = (Instant, SystemTime, MeasuredWait);

/// The measurements of the window.
pub struct Waits {
    /// When the current measurement began.
    began: Instant,
    provisional: Option<Ended>,
    complete: VecDeque<Ended>,
}

impl Waits {
    /// The first measurement begins now.
    pub fn new(now: Instant) -> Self {
        Self {
            began: now,
            provisional: None,
            complete: VecDeque::new(),
        }
    }

    /// Stores the wait since the current measurement began. `wait` is `None` if nothing was measured, because all threads
    /// are new. True if the next measurement begins now.
    pub fn note(&mut self, wait: Option<MeasuredWait>, now: Instant, window: Duration) -> bool {
        (self.complete).retain(|(at, ..)| now.duration_since(*at) <= window);
        let ended = wait.map(|wait| (now, SystemTime::now(), wait));
        if ended.is_some() && now < self.began + INTERVAL {
            self.provisional = ended.filter(|(.., wait)| wait.span >= SHORT || wait.share >= CLEAR);
            return false;
        }
        self.complete.extend(ended);
        self.provisional = None;
        self.began = now;
        true
    }

    /// The measurement with the largest share of waiting, and when it ended.
    pub fn longest(&self) -> Option<(SystemTime, &MeasuredWait)> {
        let all = self.complete.iter().chain(&self.provisional);
        let (_, at, wait) = all.max_by(|a, b| a.2.share.total_cmp(&b.2.share))?;
        Some((*at, wait))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The share that is reported after each reading, in per cent. A reading is its second, and the seconds for which the pod
    /// has waited until then.
    fn reported(readings: &[(u64, f64)]) -> Vec<Option<u32>> {
        let start = Instant::now();
        let mut waits = Waits::new(start);
        let mut first = (0, 0.0);
        let report = |&(second, waited): &(u64, f64)| {
            let span = Duration::from_secs(second - first.0);
            let wait = MeasuredWait {
                span,
                share: (waited - first.1) / span.as_secs_f64(),
                periods: None,
            };
            let now = start + Duration::from_secs(second);
            if waits.note(Some(wait), now, Duration::from_mins(1)) {
                first = (second, waited);
            }
            let longest = waits.longest();
            longest.map(|(_, wait)| (100.0 * wait.share).round() as u32)
        };
        readings.iter().map(report).collect()
    }

    #[test]
    fn a_pod_without_cpu_is_reported_after_two_seconds() {
        assert_eq!(reported(&[(2, 1.9)]), [Some(95)]);
    }

    #[test]
    fn a_pod_that_waits_most_of_the_time_is_reported_after_five_seconds() {
        assert_eq!(reported(&[(2, 1.2), (5, 3.0)]), [None, Some(60)]);
    }

    #[test]
    fn a_burst_of_work_is_not_reported_as_a_long_wait() {
        let shares = reported(&[(2, 1.5), (5, 1.5), (10, 1.5)]);
        assert_eq!(shares, [None, Some(30), Some(15)]);
    }

    #[test]
    fn a_longer_measurement_replaces_a_short_one() {
        let shares = reported(&[(2, 2.0), (5, 2.0), (10, 2.0)]);
        assert_eq!(shares, [Some(100), Some(40), Some(20)]);
    }

    #[test]
    fn a_complete_measurement_stays_for_the_window() {
        let shares = reported(&[(10, 9.0), (12, 9.0), (70, 9.0), (80, 9.0)]);
        assert_eq!(shares, [Some(90), Some(90), Some(90), Some(0)]);
    }

    #[test]
    fn a_restarted_pod_is_measured_from_the_start() {
        let now = Instant::now();
        assert!(Waits::new(now).note(None, now + SHORT, INTERVAL));
    }
}
