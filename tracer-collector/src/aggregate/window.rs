//! Failure ratios over the last `--window`, in buckets of one second.

use std::collections::VecDeque;

/// Attempts and failures since counting began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attempts {
    /// All attempts.
    pub all: u64,
    /// Those that failed.
    pub failed: u64,
}

/// Running totals, one for each second in which they changed.
#[derive(Clone, Debug, Default)]
pub struct Window {
    seconds: VecDeque<(u64, Attempts)>,
    /// The totals at the window's beginning.
    base: Attempts,
}

impl Window {
    /// Adds the totals of a second, and drops what lies before the window.
    pub fn note(&mut self, second: u64, now: Attempts, span: u64) {
        match self.seconds.back_mut() {
            Some((last, totals)) if *last == second => *totals = now,
            Some((_, totals)) if *totals == now => {}
            None if self.base == now => {}
            _ => self.seconds.push_back((second, now)),
        }
        while let Some((oldest, totals)) = self.seconds.front()
            && oldest + span <= second
        {
            self.base = *totals;
            self.seconds.pop_front();
        }
    }

    /// Attempts and failures in the window. They are clamped at 0, because totals can fall when an owner's
    /// figures are dropped.
    pub fn counts(&self) -> Attempts {
        let now = self.seconds.back().map_or(self.base, |(_, now)| *now);
        Attempts {
            all: now.all.saturating_sub(self.base.all),
            failed: now.failed.saturating_sub(self.base.failed),
        }
    }

    /// The attempts from the second of the window's first failure on.
    pub fn attempts_since_failure(&self) -> u64 {
        let totals = self.seconds.iter().map(|(_, totals)| totals);
        let before = totals
            .take_while(|attempts| attempts.failed <= self.base.failed)
            .last();
        let earlier = before.map_or(0, |attempts| attempts.all.saturating_sub(self.base.all));
        self.counts().all.saturating_sub(earlier)
    }

    /// Failures ÷ attempts in the window; `None` without attempts.
    pub fn ratio(&self) -> Option<f64> {
        let Attempts { all, failed } = self.counts();
        (all > 0).then(|| failed as f64 / all as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(all: u64, failed: u64) -> Attempts {
        Attempts { all, failed }
    }

    #[test]
    fn ratio_covers_only_the_window() {
        let mut window = Window::default();
        window.note(0, at(0, 0), 10);
        assert_eq!(window.ratio(), None);
        window.note(1, at(10, 10), 10);
        assert_eq!(window.ratio(), Some(1.0));
        window.note(5, at(20, 10), 10);
        assert_eq!(window.ratio(), Some(0.5));
        // Second 1 drops out of the window: ten attempts without a failure remain.
        window.note(11, at(20, 10), 10);
        assert_eq!(window.ratio(), Some(0.0));
        window.note(15, at(20, 10), 10);
        assert_eq!(window.ratio(), None);
    }

    #[test]
    fn attempts_count_from_the_first_failure_of_the_window() {
        let mut window = Window::default();
        let readings = [
            (0, at(5, 1)),
            (11, at(50, 1)),
            (12, at(60, 6)),
            (13, at(70, 6)),
        ];
        let counted = readings.map(|(second, totals)| {
            window.note(second, totals, 10);
            window.attempts_since_failure()
        });
        assert_eq!(counted, [5, 0, 10, 20]);
    }

    #[test]
    fn window_stores_one_sample_per_second() {
        let mut window = Window::default();
        for all in 0..100 {
            window.note(7, at(all, 0), 60);
        }
        assert_eq!((window.seconds.len(), window.counts()), (1, at(99, 0)));
    }

    #[test]
    fn idle_window_stores_no_samples() {
        let mut window = Window::default();
        for second in 0..1000 {
            window.note(second, at(5, 1), 60);
        }
        assert!(window.seconds.is_empty());
        assert_eq!(window.base, at(5, 1));
    }
}
