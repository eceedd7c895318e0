//! The connects of one container to one address that have failed or still wait. Successful connects never touch this. Like a
//! [flow](crate::flow), an entry may be evicted, so no metric depends on it.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use crate::{
    exchange::since,
    tcp::{Key, RESULTS},
};

/// Length of the map `CONNECTS`.
pub const CONNECTS: u32 = 4096;

/// A connect counts as waiting after so many milliseconds.
pub const WAITING_MS: u32 = 1_000;
/// It is overdue after so many, and gets an event. Linux has sent four SYNs or more by then.
pub const OVERDUE_MS: u32 = 10_000;
/// The event is repeated after so many, so that a verdict has the connect for as long as it waits.
pub const AGAIN_MS: u32 = 15_000;
/// Most events of one entry at each look. [`Waiting::overdue`] has the number of connects.
pub const EVENTS_AT_ONCE: u32 = 4;

/// Bits of [`crate::tcp::Connecting::flags`].
pub mod flag {
    /// It is counted in [`super::Waiting::all`].
    pub const WAITING: u16 = 1;
    /// It is counted in [`super::Waiting::overdue`].
    pub const OVERDUE: u16 = 2;
    /// Its process has connected to the same port in the other address family meanwhile (Happy Eyeballs, RFC 8305).
    pub const OVERTAKEN: u16 = 4;
}

/// The connects that wait, at the last look.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Waiting {
    /// When that was: `CLOCK_MONOTONIC` milliseconds, which wrap around.
    pub looked_at: u32,
    /// Those that have waited for [`WAITING_MS`].
    pub all: u32,
    /// Those that have waited for [`OVERDUE_MS`].
    pub overdue: u32,
    /// The longest wait, milliseconds.
    pub longest_ms: u32,
    /// The events of this look.
    pub events: u32,
}

/// Value of the map `CONNECTS`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Connects {
    /// The hash of owner, address and port.
    pub tag: u64,
    /// When the entry was made, `CLOCK_MONOTONIC` nanoseconds; 0: it is free.
    pub created_ns: u64,
    /// The owner of the sockets.
    pub owner: Key,
    /// The other end, network byte order; IPv4 in the first word.
    pub address: [u32; 4],
    /// Inode of the owner's network namespace.
    pub netns: u32,
    /// `AF_INET` or `AF_INET6`.
    pub family: u16,
    /// The server's port, host byte order.
    pub port: u16,
    /// Those that have ended, by [`crate::tcp::Outcome`]. Successes are not counted.
    pub results: [u64; RESULTS],
    /// When the entry was last changed, as the times of [`crate::exchange`].
    pub used_at: u32,
    /// See there.
    pub waiting: Waiting,
}

/// What a pod's own entries are taken to be older by. Milliseconds.
const EVICTED_FIRST_MS: u32 = 60_000;

impl Connects {
    /// Of the entries in a full set, the one with the highest rank makes room for a new one of this network namespace. A port
    /// scan thus mostly evicts its own.
    #[inline(always)]
    pub const fn eviction_rank(&self, now: u32, netns: u32) -> u32 {
        since(now, self.used_at) + (self.netns == netns) as u32 * EVICTED_FIRST_MS
    }
}
