//! Compares a load with and without a tool. The speed of a virtual machine changes within seconds, so only two consecutive
//! runs are divided by each other.

use anyhow::Result;
use serde::Serialize;
use tests::bench::Spread;

/// The results of the runs with one tool, and of the run without it right before or after each.
pub struct Pairs<T> {
    pub with: Vec<T>,
    without: Vec<T>,
}

impl<T> Pairs<T> {
    pub const fn new() -> Self {
        Self {
            with: Vec::new(),
            without: Vec::new(),
        }
    }

    /// Adds a pair. The argument of `run` is true for the run with the tool. The order alternates, so that a trend of the
    /// machine favours neither.
    pub fn measure(&mut self, mut run: impl FnMut(bool) -> Result<T>) -> Result<()> {
        if self.with.len().is_multiple_of(2) {
            self.without.push(run(false)?);
            self.with.push(run(true)?);
        } else {
            self.with.push(run(true)?);
            self.without.push(run(false)?);
        }
        Ok(())
    }

    /// Compares one rate of the results.
    pub fn compare(&self, rate: impl Fn(&T) -> f64) -> Comparison {
        let pairs = self.with.iter().zip(&self.without);
        Comparison {
            rate: Spread::of(self.with.iter().map(&rate)),
            without: Spread::of(self.without.iter().map(&rate)),
            ratio: Spread::of(pairs.map(|(with, without)| rate(with) / rate(without))),
        }
    }
}

/// What a tool does to one rate.
#[derive(Clone, Copy, Serialize)]
pub struct Comparison {
    /// In a second, with the tool.
    pub rate: Spread,
    pub without: Spread,
    pub ratio: Spread,
}
