//! When the facts about the node are read while something fails. Most are differences between two readings, so the readings
//! follow each other quickly at first, and again after a pod has become a suspect.

use std::time::{Duration, Instant};

/// Time between two readings while there is no new suspect. A question gets no older facts.
pub const INTERVAL: Duration = Duration::from_secs(10);
/// Time between two readings once no new suspect has appeared for [`SETTLED`].
pub const LASTING: Duration = Duration::from_secs(20);
const SETTLED: Duration = Duration::from_secs(40);
/// Shortest time between two readings.
const SHORTEST: Duration = Duration::from_secs(2);
/// The times of the follow-up readings, counted from the first reading of a new suspect.
const FOLLOW_UPS: [Duration; 3] = [SHORTEST, Duration::from_secs(5), INTERVAL];
/// A reading waits this many times as long as the CPU worked for the last one. So the readings of one schedule take at most
/// 0.5 % of one CPU, however often the suspects change.
const COST_FACTOR: u32 = 200;

/// The readings of one period of failures.
#[derive(Default)]
pub struct Schedule(Option<Last>);

struct Last {
    at: Instant,
    took: Duration,
    /// The last reading that had a new suspect, or else the first reading.
    news_at: Instant,
}

impl Schedule {
    /// True if it is time for a reading. `is_wanted`: a question waits, or the network has changed since the last one.
    pub fn is_due(&self, now: Instant, has_new_suspect: bool, is_wanted: bool) -> bool {
        let Some(last) = &self.0 else {
            return true;
        };
        let pause = (last.took * COST_FACTOR).max(SHORTEST);
        let mut follow_ups = FOLLOW_UPS.iter().map(|after| last.news_at + *after);
        let next = follow_ups.find(|at| *at > last.at);
        let interval = if is_wanted || last.at < last.news_at + SETTLED {
            INTERVAL
        } else {
            LASTING
        };
        now >= last.at + pause && (has_new_suspect || now >= next.unwrap_or(last.at + interval))
    }

    /// Notes a reading that began `at` this moment.
    pub fn note(&mut self, at: Instant, took: Duration, has_new_suspect: bool) {
        let last = self.0.as_ref().filter(|_| !has_new_suspect);
        let news_at = last.map_or(at, |last| last.news_at);
        self.0 = Some(Last { at, took, news_at });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which readings happen within 45 s. Each takes `millis`, and `news` is true for the seconds in which a
    /// pod becomes a suspect.
    fn readings(millis: u64, news: impl Fn(u64) -> bool) -> Vec<u64> {
        let start = Instant::now();
        let mut schedule = Schedule::default();
        let mut has_new_suspect = false;
        let mut read = Vec::new();
        for second in 0..45 {
            let now = start + Duration::from_secs(second);
            has_new_suspect |= news(second);
            if schedule.is_due(now, has_new_suspect, false) {
                schedule.note(now, Duration::from_millis(millis), has_new_suspect);
                has_new_suspect = false;
                read.push(second);
            }
        }
        read
    }

    #[test]
    fn readings_begin_at_once_and_back_off() {
        assert_eq!(readings(1, |_| false), [0, 2, 5, 10, 20, 30, 40]);
        assert_eq!(readings(1, |at| at == 0), [0, 2, 5, 10, 20, 30, 40]);
    }

    #[test]
    fn a_lasting_failure_is_read_seldom_unless_somebody_asks() {
        let (start, mut schedule) = (Instant::now(), Schedule::default());
        schedule.note(start, Duration::ZERO, true);
        schedule.note(start + SETTLED, Duration::ZERO, false);
        let is_due = |pause, is_wanted| schedule.is_due(start + SETTLED + pause, false, is_wanted);
        assert!(!is_due(INTERVAL, false) && is_due(INTERVAL, true) && is_due(LASTING, false));
    }

    #[test]
    fn a_new_suspect_in_a_lasting_failure_is_read_at_once() {
        let expected = [0, 2, 5, 10, 20, 23, 25, 28, 33, 43];
        assert_eq!(readings(1, |at| at == 23), expected);
    }

    #[test]
    fn a_new_suspect_right_after_a_reading_waits_for_the_shortest_pause() {
        assert_eq!(readings(1, |at| at == 1), [0, 2, 4, 7, 12, 22, 32, 42]);
    }

    #[test]
    fn suspects_that_change_all_the_time_have_a_bounded_cost() {
        let every = |seconds| (0..45).step_by(seconds).collect::<Vec<u64>>();
        assert_eq!(readings(1, |_| true), every(2));
        assert_eq!(readings(25, |_| true), every(5));
        assert_eq!(readings(100, |_| true), every(20));
    }
}
