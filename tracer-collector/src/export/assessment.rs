//! What the diagnosis knows about the counted failures. With it, alerts on counters agree with `tracer why`.

use std::collections::{BTreeMap, BTreeSet};

use tracer_common::peers::Kind;

/// Failures of the last window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The failures that the verdict on the node leaves out.
    pub harmless: u64,
    /// All of them.
    pub all: u64,
}

impl Tally {
    /// Adds other failures.
    pub fn add(&mut self, other: Self) {
        self.harmless = self.harmless.saturating_add(other.harmless);
        self.all = self.all.saturating_add(other.all);
    }

    /// The share that is harmless, 0 to 1.
    pub fn harmless_ratio(self) -> f64 {
        self.harmless as f64 / self.all.max(1) as f64
    }
}

/// The failures of the last window. Anything without a failure in that window has no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assessment {
    /// Of the whole node.
    pub node: BTreeMap<Kind, Tally>,
    /// By the peer's name in the metrics.
    pub peers: BTreeMap<(Kind, String), Tally>,
    /// Failed connects by `NS/NAME` of the client and `ip:port` of the dead endpoint.
    pub dead_endpoints: BTreeMap<(String, String), Tally>,
    /// `ip:port` of dead endpoints, each with `NS/NAME` of a Service that its clients called.
    pub services: BTreeSet<(String, String)>,
}
