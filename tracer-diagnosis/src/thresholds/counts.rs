//! How many failures, or which share of the calls, mean something.

/// Fewer failures than this prove no cause, and make no node sick if their share is below [`SMALL_SHARE`] too.
pub const FEW: u64 = 5;
/// Retries hide a [`FEW`] failures if they are less than this share of the attempts.
pub const SMALL_SHARE: f64 = 0.01;
/// So many failures of the same kind are a pattern. Fewer may be chance.
pub const PATTERN: usize = 3;
/// From this share of the attempts on, users notice many failures. They then matter more than a warning, and even if they are
/// over at once.
pub const OUTAGE_SHARE: f64 = 0.05;
/// From this share of failed calls on, retries no longer help a client, nor does its cache help a DNS server.
pub const MOST_CALLS: f64 = 0.5;
/// From this share on, a count is that of all calls. Two counts of the same calls have windows that differ by a few seconds, and
/// random choice between two replicas seldom gives one so many.
pub const NEARLY_ALL: f64 = 0.9;
/// A share means something from so many answers or entries on. A quiet node reaches any share with one or two.
pub const ENOUGH_FOR_SHARE: u64 = 20;
/// So many failures stand for all: the latest for their pace, and those that the agent has looked up for their cause.
pub const SAMPLE: usize = 10;
/// The standard deviations for a confidence of 95 %, with which two groups of calls are compared.
pub const CONFIDENCE_Z: f64 = 1.96;
/// If a pod fails in the same way at so many servers, that is one finding.
pub const MANY_SERVERS: usize = 20;
/// A client that fails at so many ports of one host looks for open ones. An application calls a few.
pub const SCANNED_PORTS: usize = 20;
/// The same for a client of which only dropped packets are known. A person tries fewer ports, and a scan that gets no answers
/// is slow.
pub const BLOCKED_SCAN_PORTS: usize = 4;
/// A scanner tries a port at most so often. An application keeps trying.
pub const SCANNER_TRIES: usize = 2;

/// True if the part is at least half of the whole. Evidence for half of a client's failures explains the others too,
/// because not every packet has an event.
pub const fn is_most(part: u64, whole: u64) -> bool {
    part > 0 && part >= whole.div_ceil(2)
}

/// The share of a part, or 0 if the whole is 0.
pub fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 {
        0.0
    } else {
        part as f64 / whole as f64
    }
}
/// Source ports count as the reason for failures if chance would divide them as cleanly less often than this.
pub const PORTS_BY_CHANCE: f64 = 0.001;
