//! What every benchmark gets: its settings, the builds to compare, its rounds, and a way to print its results.

use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;
use serde::Serialize;
use tests::bench::Interrupt;
use tests::bench::builds::Build;
use tests::bench::table::Table;

pub const MIB: f64 = (1 << 20) as f64;

#[derive(Parser)]
pub struct Settings {
    /// What is measured
    pub subject: String,
    /// Format of the results
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    output: String,
    /// Run only this part of `beside`, `scale` or `typical`
    #[arg(long, env = "TRACER_BENCH_PART")]
    pub part: Option<String>,
    /// Replaces the subject's number of rounds, or its time limit
    #[arg(long, env = "TRACER_BENCH_ROUNDS")]
    rounds: Option<NonZeroUsize>,
    /// Length of one measurement in the part `api`
    #[arg(long, env = "TRACER_BENCH_SECONDS")]
    pub seconds: Option<u64>,
    /// In the part `calls`, measure only the kinds of call with this text in their name
    #[arg(long, env = "TRACER_BENCH_CALL", default_value = "")]
    pub call: String,
    /// Length of `soak`
    #[arg(long, default_value_t = 30.0)]
    pub minutes: f64,
    /// Run `soak` without failures
    #[arg(long)]
    pub healthy: bool,
    /// cargo passes this. Without it, the lab starts agents that do not trace
    #[arg(long = "bench")]
    _bench: bool,
}

/// One run of a benchmark.
pub struct Bench {
    pub settings: Settings,
    /// The build under test, and then the baseline if there is one.
    pub builds: Vec<Build>,
    pub interrupt: Interrupt,
}

impl Bench {
    /// The part that was asked for, or else all of them.
    pub fn parts<T: Copy>(&self, parts: &[(&str, T)]) -> Result<Vec<T>> {
        let only = self.settings.part.as_deref();
        let wanted = parts
            .iter()
            .filter(|(name, _)| only.is_none_or(|only| only == *name));
        let wanted: Vec<T> = wanted.map(|(_, part)| *part).collect();
        let names: Vec<&str> = parts.iter().map(|(name, _)| *name).collect();
        let names = names.join(", ");
        ensure!(!wanted.is_empty(), "TRACER_BENCH_PART is one of {names}");
        Ok(wanted)
    }

    /// The number of rounds that was asked for, or else this one.
    pub fn round_count(&self, default: usize) -> usize {
        self.settings.rounds.map_or(default, NonZeroUsize::get)
    }

    /// Counts [`Bench::round_count`] rounds from 0, and prints the progress.
    pub fn rounds(&self, default: usize) -> impl Iterator<Item = usize> {
        let count = self.round_count(default);
        (0..count).inspect(move |round| eprintln!("round {} of {count}", round + 1))
    }

    /// The same, but by default rounds start until this time has passed.
    pub fn rounds_for(&self, time: Duration) -> impl Iterator<Item = usize> {
        let (begun, is_counted) = (Instant::now(), self.settings.rounds.is_some());
        (0..self.round_count(usize::MAX))
            .take_while(move |round| is_counted || *round == 0 || begun.elapsed() < time)
            .inspect(move |round| eprintln!("round {} after {:.0?}", round + 1, begun.elapsed()))
    }

    /// Prints the results in the format that was asked for.
    pub fn print(&self, json: &impl Serialize, table: &Table) -> Result<()> {
        if self.settings.output == "json" {
            println!("{}", serde_json::to_string_pretty(json)?);
        } else {
            print!("Linux {}\n{table}", kernel());
        }
        Ok(())
    }
}

/// As `uname -r` prints it.
pub fn kernel() -> String {
    let system = rustix::system::uname();
    system.release().to_string_lossy().into_owned()
}
