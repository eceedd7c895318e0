//! A count over the window.

use std::collections::VecDeque;

/// The kernel's clock counts nanoseconds.
pub const SECOND_NS: u64 = 1_000_000_000;

/// What happened, by second.
#[derive(Debug, Default)]
pub struct Recent {
    seconds: VecDeque<(u64, u64)>,
    /// All that was ever added.
    pub total: u64,
    /// When the first of it happened.
    pub first_ns: u64,
    /// When the last did.
    pub last_ns: u64,
}

impl Recent {
    /// Adds what happened at that time.
    pub fn add(&mut self, at_ns: u64, count: u64) {
        if self.total == 0 {
            self.first_ns = at_ns;
        }
        self.total += count;
        self.last_ns = self.last_ns.max(at_ns);
        match self.seconds.back_mut() {
            Some((second, sum)) if *second >= at_ns / SECOND_NS => *sum += count,
            _ => self.seconds.push_back((at_ns / SECOND_NS, count)),
        }
    }

    /// Takes over another count.
    pub fn absorb(&mut self, other: &Self) {
        for (second, count) in &other.seconds {
            self.add((second * SECOND_NS).max(other.first_ns), *count);
        }
    }

    /// Forgets what happened before, and returns the rest.
    pub fn since(&mut self, from_ns: u64) -> u64 {
        let old = self
            .seconds
            .partition_point(|(second, _)| *second < from_ns / SECOND_NS);
        self.seconds.drain(..old);
        self.seconds.iter().map(|(_, count)| count).sum()
    }
}
