//! Lookups and DNS servers.

use std::time::Duration;

use tracer_common::slots::PROMPT_NS;

/// A name that gets an address within so many seconds was only late, as when a client starts just before its server.
pub const NAME_LATE: f64 = 10.0;
/// The same as [`NAME_LATE`] for a Service that exists: its pods may be starting, and CoreDNS remembers NXDOMAIN for up to 30
/// s.
pub const NXDOMAIN_CACHED: f64 = 35.0;
/// A name resolves again if no lookup has failed for so many seconds. One answer may come between two failures.
pub const NAME_STAYS_RESOLVED: f64 = 3.0;
/// One query goes round [`PATTERN`](super::PATTERN) times within this time. A server that probes itself waits a second
/// between its tries.
pub const DNS_LOOP_ROUNDS: Duration = Duration::from_millis(300);
/// Seconds within which a prompt DNS server answers. The kernel's programs count slow answers by the same limit.
pub const PROMPT_ANSWER: f64 = PROMPT_NS as f64 / 1e9;
/// If new lookups reach the failing backend too, the chance that this many for each other backend all miss it is below 2 %.
pub const NEW_LOOKUPS_PER_BACKEND: usize = 6;
/// A ceiling must describe the answers of each second this many times as well as random loss does. At the same load in every
/// second, a server that drops each third query would otherwise pass for one with a limit.
pub const CEILING_FITS_BETTER: f64 = 2.0;
/// Seconds. An application notices a lookup that takes this long.
pub const SLOW_LOOKUP: f64 = 1.0;
/// Most bytes of an answer over UDP without EDNS (RFC 1035).
pub const PLAIN_DNS_BYTES: u16 = 512;
