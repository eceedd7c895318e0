//! What the benchmarks share: the spread of figures, the time of tracer's programs, the wish to stop.

pub mod builds;
pub mod dnsperf;
pub mod empty;
pub mod full_node;
pub mod growth;
pub mod hooks;
pub mod side;
pub mod switch;

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, bail, ensure};
use aya::programs::{ProgramInfo, loaded_programs};
use aya::sys::{Stats, enable_stats};
use serde::Serialize;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::host::HostLock;
use crate::leftovers;
use crate::process::tracer_path;

/// Prints the error of a benchmark, if it failed.
pub fn exit_code(result: Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// The number in this environment variable, or the default if it is not set.
pub fn setting<T: FromStr>(variable: &str, default: T) -> Result<T> {
    let value = std::env::var(variable).map_or(Some(default), |text| text.parse().ok());
    value.with_context(|| format!("{variable} must be a whole number"))
}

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
}

impl Spread {
    /// The fewest figures that give a 95 % interval.
    pub const ENOUGH: usize = 6;

    /// What [`Spread::confidence`] is for so many figures.
    pub const fn interval_name(figures: usize) -> &'static str {
        if figures < Self::ENOUGH {
            "range"
        } else {
            "95 %"
        }
    }

    /// None without figures.
    pub fn of(figures: impl Iterator<Item = f64>) -> Option<Self> {
        let mut figures: Vec<f64> = figures.collect();
        figures.sort_by(f64::total_cmp);
        let middle = figures.len() / 2;
        let upper = *figures.get(middle)?;
        let outside = outside_confidence(figures.len());
        Some(Self {
            confidence: [figures[outside], figures[figures.len() - 1 - outside]],
            median: if figures.len().is_multiple_of(2) {
                f64::midpoint(figures[middle - 1], upper)
            } else {
                upper
            },
            lowest: *figures.first()?,
            highest: *figures.last()?,
        })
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

    /// What all have taken so far, seconds.
    pub fn seconds(&self) -> Result<f64> {
        let all: u64 = self.times()?.values().map(|(_, ns)| ns).sum();
        Ok(all as f64 / 1e9)
    }
}

/// Cost of one program under one kind of load.
#[derive(Debug, Serialize)]
pub struct Cost {
    /// Runs for each thing of that kind.
    pub runs: f64,
    /// Time of a run, nanoseconds.
    pub ns: Spread,
}

impl Cost {
    /// From runs and nanoseconds of some rounds with `count` things each. None for a program that
    /// hardly ran: its few runs belong to something else.
    pub fn of(samples: &[(u64, u64)], count: u16) -> Option<Self> {
        const FEW: f64 = 0.01;
        let runs: u64 = samples.iter().map(|(runs, _)| runs).sum();
        let runs = runs as f64 / samples.len() as f64 / f64::from(count);
        let ran = samples.iter().filter(|(runs, _)| *runs > 0);
        let ns = Spread::of(ran.map(|(runs, ns)| *ns as f64 / *runs as f64))?;
        (runs >= FEW).then_some(Self { runs, ns })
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
            let spread = Spread::of((1..=figures).rev().map(f64::from)).unwrap();
            assert_eq!(spread.confidence.map(|rank| rank as u32), ranks);
        }
    }
}
