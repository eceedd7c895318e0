//! What the benchmarks share: the spread of figures, the time of tracer's programs, the wish to stop.

pub mod builds;
pub mod dnsperf;
pub mod empty;
pub mod full_node;
pub mod side;
pub mod switch;
pub mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, bail, ensure};
use aya::programs::{ProgramInfo, loaded_programs};
use aya::sys::{Stats, enable_stats};
use serde::Serialize;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use self::table::rounded;
use crate::host::HostLock;
use crate::leftovers;
use crate::process::tracer_path;

/// The middle of some figures, and the ends.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Spread {
    /// Half of them are below.
    pub median: f64,
    /// The least.
    pub lowest: f64,
    /// The greatest.
    pub highest: f64,
    /// The true median is between these two with a probability of 95 %. With fewer than 9 figures they are the lowest
    /// and the highest, and with fewer than 6 the probability is less.
    pub confidence: [f64; 2],
    #[serde(skip)]
    count: usize,
}

impl Spread {
    /// The fewest figures that give a 95 % interval.
    pub const ENOUGH: usize = 6;

    /// Panics without figures.
    pub fn of(figures: impl IntoIterator<Item = f64>) -> Self {
        let mut figures = Vec::from_iter(figures);
        figures.sort_by(f64::total_cmp);
        let last = figures.len().checked_sub(1).expect("there are figures");
        let outside = outside_confidence(figures.len());
        Self {
            median: f64::midpoint(figures[last / 2], figures[last.div_ceil(2)]),
            lowest: figures[0],
            highest: figures[last],
            confidence: [figures[outside], figures[last - outside]],
            count: figures.len(),
        }
    }

    /// The median of some ratios, with its confidence interval.
    pub fn with_confidence(&self) -> String {
        let [low, high] = self.confidence;
        let is_enough = self.count >= Self::ENOUGH;
        let interval = if is_enough { "95 %" } else { "range" };
        format!("{:.3} ({interval}: {low:.3}–{high:.3})", self.median)
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [median, lowest, highest] = [self.median, self.lowest, self.highest].map(rounded);
        write!(f, "{median} ({lowest}–{highest})")
    }
}

/// How many of so many sorted figures are below the confidence interval of their median, and as many above it. Each figure
/// is below the true median as often as a coin shows heads.
fn outside_confidence(figures: usize) -> usize {
    // The probability that exactly `outside` figures are below it, and that at most so many are.
    let mut exactly = 0.5_f64.powi(figures as i32);
    let mut at_most = exactly;
    let mut outside = 0;
    loop {
        exactly *= (figures - outside) as f64 / (outside + 1) as f64;
        at_most += exactly;
        if at_most > 0.025 || exactly == 0.0 {
            return outside;
        }
        outside += 1;
    }
}

/// Whether somebody wants it to end. Looked at between steps of a few seconds; what was made is then
/// removed on the way out.
#[derive(Debug)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// From now on signals do not kill.
    pub fn listen() -> Result<Self> {
        let flag = Arc::new(AtomicBool::new(false));
        for signal in [SIGHUP, SIGINT, SIGTERM] {
            signal_hook::flag::register(signal, Arc::clone(&flag))?;
        }
        Ok(Self(flag))
    }

    /// The same, at the begin of a benchmark: an error where an agent has left its programs in the kernel, as it does
    /// to go on counting. They would be in each figure, also in those that are to be without tracer.
    pub fn listen_alone() -> Result<Self> {
        let interrupt = Self::listen()?;
        let _nobody_tests = HostLock::take();
        ensure!(
            leftovers::programs().is_empty(),
            "tracer is at work in this kernel, and would be in all figures: end its agent, then run \
             `{} agent --detach-all`",
            tracer_path().display()
        );
        Ok(interrupt)
    }

    /// An error once a signal came.
    pub fn check(&self) -> Result<()> {
        if self.0.load(Ordering::Relaxed) {
            bail!("interrupted");
        }
        Ok(())
    }
}

/// Runs and nanoseconds of each program, by its id.
pub type Times = BTreeMap<u32, (u64, u64)>;

/// Programs whose time the kernel takes (`BPF_ENABLE_STATS`, 5.8), as long as this lives, whatever
/// `kernel.bpf_stats_enabled` says.
#[derive(Debug)]
pub struct Programs {
    /// The programs.
    pub all: Vec<ProgramInfo>,
    _statistics: OwnedFd,
}

/// Ids of all that are loaded.
pub fn loaded() -> BTreeSet<u32> {
    loaded_programs()
        .filter_map(Result::ok)
        .map(|program| program.id())
        .collect()
}

impl Programs {
    /// Those that were not among `before`.
    pub fn since(before: &BTreeSet<u32>) -> Result<Self> {
        let all: Vec<ProgramInfo> = loaded_programs()
            .filter_map(Result::ok)
            .filter(|program| !before.contains(&program.id()))
            .collect();
        ensure!(!all.is_empty(), "no program was loaded");
        let statistics = enable_stats(Stats::RunTime).context("the kernel gives no statistics")?;
        Ok(Self {
            all,
            _statistics: statistics,
        })
    }

    /// What each has taken so far.
    pub fn times(&self) -> Result<Times> {
        // Asked anew: an answer does not change.
        let times: Times = (loaded_programs().flatten())
            .filter(|now| self.all.iter().any(|own| own.id() == now.id()))
            .map(|now| {
                (
                    now.id(),
                    (now.run_count(), now.run_time().as_nanos() as u64),
                )
            })
            .collect();
        ensure!(
            times.len() == self.all.len(),
            "a program is gone: has the agent ended?"
        );
        Ok(times)
    }

    /// What each takes during this work.
    pub fn during(&self, work: impl FnOnce() -> Result<()>) -> Result<Times> {
        let before = self.times()?;
        work()?;
        let mut times = self.times()?;
        for (id, (runs, nanoseconds)) in &mut times {
            *runs -= before[id].0;
            *nanoseconds -= before[id].1;
        }
        Ok(times)
    }
}

#[cfg(test)]
mod tests {
    use super::Spread;

    /// The ranks are those in tables of the sign test.
    #[test]
    fn the_confidence_interval_of_a_median_is_between_two_ranks() {
        for (figures, ranks) in [
            (1, [1, 1]),
            (8, [1, 8]),
            (9, [2, 8]),
            (20, [6, 15]),
            (100, [40, 61]),
        ] {
            let spread = Spread::of((1..=figures).rev().map(f64::from));
            assert_eq!(spread.confidence.map(|rank| rank as u32), ranks);
        }
    }
}
