//! Decides when the next test starts. Most tests compute for a second and then wait for many, so a fixed number of them
//! either leaves the CPUs idle or overloads them, and then tests miss their deadlines.

use std::{fs, num::NonZeroUsize, thread, time::Duration};

/// The most tests that run at once, for each CPU.
const MOST_PER_CPU: usize = 8;
/// The next test starts if fewer threads than this want each CPU, on average.
const RUNNABLE_PER_CPU: f64 = 2.5;
/// The average is of so many readings, with this pause before each. The last test needs that time to show its load.
const READINGS: u32 = 12;
const PAUSE: Duration = Duration::from_millis(25);

/// How many tests run at once.
#[derive(Clone, Copy, Debug)]
pub struct Width {
    /// So many run even if the CPUs are busy.
    pub least: usize,
    pub most: usize,
}

impl Width {
    pub const ONE: Self = Self::exactly(1);

    pub const fn exactly(tests: usize) -> Self {
        Self {
            least: tests,
            most: tests,
        }
    }

    /// As many as keep the CPUs busy.
    pub fn by_load() -> Self {
        Self {
            least: cpus(),
            most: MOST_PER_CPU * cpus(),
        }
    }

    /// Returns when one more test may start. `running` counts the others.
    pub fn wait_for_capacity(self, running: impl Fn() -> usize) {
        while running() >= self.least && are_cpus_busy() {}
    }
}

fn cpus() -> usize {
    thread::available_parallelism().map_or(1, NonZeroUsize::get)
}

/// Also true if the load cannot be read.
fn are_cpus_busy() -> bool {
    let read = |_| {
        thread::sleep(PAUSE);
        runnable(&fs::read_to_string("/proc/loadavg").ok()?)
    };
    let sum: Option<u32> = (0..READINGS).map(read).sum();
    sum.is_none_or(|sum| f64::from(sum) / f64::from(READINGS) >= RUNNABLE_PER_CPU * cpus() as f64)
}

/// The threads that run or wait for a CPU now, without the reader.
fn runnable(loadavg: &str) -> Option<u32> {
    let (threads, _) = loadavg.split(' ').nth(3)?.split_once('/')?;
    Some(threads.parse::<u32>().ok()?.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reader_does_not_count_as_load() {
        assert_eq!(runnable("0.20 0.18 0.12 4/80 11206\n"), Some(3));
        assert_eq!(runnable(""), None);
    }
}
