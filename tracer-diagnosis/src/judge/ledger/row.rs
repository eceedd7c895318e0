//! The figures of one row, and how calls are booked into them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use crate::symptoms::count::{Count, sum};

/// The correction for the calls of an earlier pod with the name that was asked for.
pub(super) const EARLIER_POD: &str = "earlier-pod";
/// The correction for a mesh proxy's copy of a call.
pub(super) const COUNTED_TWICE: &str = "counted-twice";

/// The other end of a pod's calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Peer {
    /// A DNS server. `None` for all of them together.
    Dns(Option<SocketAddr>),
    /// The address that it called over TCP. `None` if no event or flow has it.
    Server(Option<SocketAddr>),
    /// A client as the server's node sees it, and the server's port. That is 0 for all ports together.
    Client(IpAddr, u16),
}

/// The calls between two ends in the window.
#[derive(Debug, Default)]
pub struct Row {
    /// All calls, by the kernel's counters. It is the sum of the columns, unless findings claim more failures than those have.
    pub seen: u64,
    /// Those that got an answer, or needed none.
    pub served: u64,
    /// Connects and requests that are open.
    pub waiting: u64,
    /// Failures that are no failed calls, by the name of the fact that shows it.
    pub corrected: BTreeMap<&'static str, u64>,
    /// Failures that a user has declared as expected.
    pub expected: u64,
    /// The other calls that have failed or were given up.
    pub failed: u64,
    /// The part of `failed` that is in no finding.
    pub unexplained: u64,
    /// True if there may have been more calls.
    pub is_cut: bool,
    /// The lookups, or the connections and failed connects. A connection may carry many calls.
    pub(super) attempts: u64,
    /// The calls that were not served, and are in no column yet.
    pub(super) rest: u64,
}

/// Where calls go that were not served.
#[derive(Clone, Copy)]
pub(super) enum Column {
    Open,
    Corrected(&'static str),
    Expected,
    Failed,
    /// Failed, and in no finding.
    Unexplained,
}

impl From<Count> for Row {
    fn from(count: Count) -> Self {
        Self {
            seen: count.counted,
            served: count.served,
            attempts: count.attempts,
            rest: count.seen.saturating_sub(count.served),
            ..Self::default()
        }
    }
}

impl Row {
    /// The sum of all columns but `served`.
    pub fn unserved(&self) -> u64 {
        sum(self
            .corrected
            .values()
            .copied()
            .chain([self.waiting, self.expected, self.failed]))
    }

    /// Puts up to so many of the remaining calls into a column.
    pub(super) fn book(&mut self, column: Column, count: u64) {
        let count = count.min(self.rest);
        self.rest -= count;
        match column {
            _ if count == 0 => {}
            Column::Open => self.waiting += count,
            Column::Corrected(name) => *self.corrected.entry(name).or_default() += count,
            Column::Expected => self.expected += count,
            Column::Failed => self.failed += count,
            Column::Unexplained => {
                self.failed += count;
                self.unexplained += count;
            }
        }
    }

    /// Takes up to so many of the remaining calls out of the row, because the question is not about them.
    pub(super) fn forget(&mut self, count: u64) {
        let count = count.min(self.rest);
        self.rest -= count;
        self.seen = self.seen.saturating_sub(count);
    }
}
