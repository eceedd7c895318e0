//! The node's last ten minutes in steps of five seconds, for people who look only after something went wrong. 120 steps of
//! ten numbers take little memory. Pods have no history, because it would take too much memory for a thousand pods.

use std::collections::VecDeque;

use super::window::Attempts;

/// The length of a step, in seconds.
pub const STEP: u64 = 5;
/// Steps kept.
const STEPS: usize = 120;

/// The totals of one reading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Lookups ended.
    pub dns: Attempts,
    /// Neighbour creations.
    pub neighbour: Attempts,
    /// TCP connection attempts ended.
    pub connect: Attempts,
}

/// One step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    /// Highest number of neighbour entries seen, by family.
    pub entries: [u32; 2],
    /// Lookups that ended in this step.
    pub dns: Attempts,
    /// Neighbour creations in this step.
    pub neighbour: Attempts,
    /// TCP connection attempts that ended in this step.
    pub connect: Attempts,
}

/// Steps, oldest first.
#[derive(Debug, Default)]
pub struct History {
    samples: VecDeque<Sample>,
    step: u64,
    /// The totals at the end of the previous step.
    base: Totals,
    /// The totals at the last reading.
    last: Totals,
}

impl History {
    /// Adds a reading. `second` counts up with time.
    pub fn note(&mut self, second: u64, entries: [u32; 2], now: Totals) {
        let step = second / STEP;
        if self.samples.is_empty() {
            self.base = now;
            self.samples.push_back(Sample::default());
        } else if step > self.step {
            self.base = self.last;
            // A step without a reading shows the entries of the step before. The attempts are divided evenly, because in the
            // last step alone they would look like a peak.
            let missed = step - self.step - 1;
            let share = |now: Attempts, base: &mut Attempts| {
                let failed = now.failed.saturating_sub(base.failed);
                let worked = now.all.saturating_sub(base.all + failed);
                let failed = failed / (missed + 1);
                let all = failed + worked / (missed + 1);
                base.all += all * missed;
                base.failed += failed * missed;
                Attempts { all, failed }
            };
            let unread = Sample {
                entries: self.samples.back().map_or([0; 2], |last| last.entries),
                dns: share(now.dns, &mut self.base.dns),
                neighbour: share(now.neighbour, &mut self.base.neighbour),
                connect: share(now.connect, &mut self.base.connect),
            };
            self.samples
                .extend((0..missed.min(STEPS as u64)).map(|_| unread));
            self.samples.push_back(Sample::default());
        }
        self.step = step;
        self.last = now;
        while self.samples.len() > STEPS {
            self.samples.pop_front();
        }
        let grown = |now: Attempts, base: Attempts| Attempts {
            all: now.all.saturating_sub(base.all),
            failed: now.failed.saturating_sub(base.failed),
        };
        if let Some(sample) = self.samples.back_mut() {
            for (highest, entries) in sample.entries.iter_mut().zip(entries) {
                *highest = entries.max(*highest);
            }
            sample.dns = grown(now.dns, self.base.dns);
            sample.neighbour = grown(now.neighbour, self.base.neighbour);
            sample.connect = grown(now.connect, self.base.connect);
        }
    }

    /// The steps, oldest first; the last is not over yet.
    pub fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.samples.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(all: u64, failed: u64) -> Totals {
        Totals {
            dns: Attempts { all, failed },
            ..Totals::default()
        }
    }

    #[test]
    fn each_step_holds_its_peak_and_counter_increase() {
        let mut history = History::default();
        for (second, entries, now) in [
            (3, 10, totals(100, 9)),
            (4, 30, totals(110, 9)),
            (5, 20, totals(120, 12)),
            (9, 5, totals(130, 13)),
            (21, 6, totals(140, 13)),
        ] {
            history.note(second, [entries, 0], now);
        }
        let samples: Vec<_> = history
            .samples()
            .map(|s| (s.entries[0], s.dns.all, s.dns.failed))
            .collect();
        // Counts that existed at the first reading belong to no step.
        let expected = [(30, 10, 0), (20, 20, 4), (20, 3, 0), (20, 3, 0), (6, 4, 0)];
        assert_eq!(samples, expected);
    }

    #[test]
    fn old_steps_are_discarded() {
        let mut history = History::default();
        for second in 0..5000 {
            history.note(second, [1, 1], totals(second, 0));
        }
        assert_eq!(history.samples().count(), STEPS);
        history.note(u64::MAX, [1, 1], totals(1, 0));
        assert_eq!(history.samples().count(), STEPS);
    }
}
