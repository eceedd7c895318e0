//! A row of the ledger in a verdict.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

/// The calls of the window between one caller and one server. `seen` is the sum of `served`, `waiting`, `corrected`, `expected` and `failed`.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Calls {
    /// The node that has counted them.
    pub node: String,
    /// `NS/NAME`, or an address if only the server's node sees the calls. Empty if no pod is known.
    pub caller: String,
    /// `dns` for all lookups of the caller. Else the address that was called, or `NS/NAME` of the server. `null` if it is not known.
    pub server: Option<String>,
    /// Lookups, failed connects and requests, by the kernel's counters. A connection without a request counts as one.
    pub seen: u64,
    /// Those that got an answer, or needed none.
    pub served: u64,
    /// Open connects and requests.
    pub waiting: u64,
    /// Failures that are no failed calls, by the name of the fact that shows it, such as `address-fallback`.
    pub corrected: BTreeMap<&'static str, u64>,
    /// Failures that a user has declared as expected.
    pub expected: u64,
    /// The other calls that have failed or were given up.
    pub failed: u64,
    /// The part of `failed` that is in no finding.
    pub unexplained: u64,
    /// True if there may have been more calls, because answers to lookups were sampled or lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sampled: bool,
}
