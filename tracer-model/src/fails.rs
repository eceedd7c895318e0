//! The numbers that decide whether failed calls give the state `fails`, or only `warning`. The agent and the judge both use them.

/// So many calls must have failed to be compared with the past. If none had failed before, as many must have been expected then.
pub const FEWEST_FAILED: u64 = 5;
/// So many calls must have been answered to be a past. A client that polls begins with a few requests that get an answer at once.
pub const FEWEST_ANSWERED: u64 = 10;
/// That past must begin so many seconds before the first call that fails. Those that are given up end long after they began.
pub const SHORTEST_PAST: f64 = 5.0;
/// A smaller share of failed calls is no rise, and is only a warning even with a proven cause. Retries usually hide it.
pub const SMALLEST_SHARE: f64 = 0.01;
/// The odds of a failure must be so many times those of the past. So must the wait of an open call.
pub const WORSE: f64 = 3.0;
/// The G-test must exceed this if calls had failed before too. Chance does that in fewer than one in a million tests.
pub const BEYOND_CHANCE: f64 = 25.0;
/// An open call counts as given up after so many seconds at the earliest.
pub const SHORTEST_HANG: f64 = 10.0;
/// A caller keeps trying if so many of its calls have failed in a row.
pub const TRIES: u64 = 3;
/// A peer takes the place of another if its first call is within so many seconds of the other's last.
pub const ROLLOUT: u32 = 300;
/// Connects to a pod that is not ready yet may fail for so many seconds, on top of what its startup probes allow.
pub const POD_STARTS: f64 = 60.0;
/// The same for a new pod that is ready, or of which that is not known. A pod without a readiness probe is ready before it listens.
pub const POD_LISTENS: f64 = 10.0;
/// The same after a pod has ended. DNS keeps its address for 30 s, and gRPC asks again only after another 30 s.
pub const POD_ENDS: f64 = 65.0;
