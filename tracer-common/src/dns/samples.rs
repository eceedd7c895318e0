//! Samples of DNS queries and of the headers of their answers, at clients and at servers. With them, user space compares what
//! fails with what works.
//!
//! User space sets a period and a limit. In each period, the first queries of each network namespace are reported. So a sample
//! has no holes, which would hide a rate, and a busy pod cannot displace a quiet one.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use super::{counters::Key, hash::MIX, server::Server};

/// Size of the ring `SAMPLES`: about 1,400 queries with their answers.
pub const SAMPLES_BYTES: u32 = 1 << 19;
/// Bytes of a question in a sample. Queries with a longer one are left out.
pub const SAMPLED_QUESTION: usize = 192;
/// Network namespaces are spread over so many entries of the map `SAMPLED`. One more entry counts the lost records.
pub const SHARES: u32 = 256;

/// Value of the map `SAMPLING`, which user space writes.
#[repr(C)]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout,
)]
pub struct Sampling {
    /// The number of the period. 0: nothing is reported.
    pub period: u32,
    /// Most queries of a share in this period.
    pub limit: u32,
    /// Not 0: only shares with a DNS server are reported.
    pub is_for_servers: u32,
}

/// Value of the map `SAMPLED`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Sampled {
    /// The period in which it was last used.
    pub period: u64,
    /// The queries in that period.
    pub queries: u64,
    /// The last period in which a server got a query.
    pub served: u64,
    /// When it had its last query of that period, in jiffies; 0: it may have more.
    pub full_at: u64,
}

/// The entry of a network namespace in the map `SAMPLED`.
#[inline(always)]
pub const fn share_of(net_cookie: u64) -> u32 {
    (net_cookie.wrapping_mul(MIX) >> 56) as u32
}

/// The bits of [`Sample::flags`].
pub mod sample {
    /// It is an answer.
    pub const ANSWER: u8 = 1;
    /// The socket is the server's.
    pub const AT_SERVER: u8 = 1 << 1;
    /// It is sent over TCP.
    pub const OVER_TCP: u8 = 1 << 2;
    /// The answer is truncated.
    pub const TRUNCATED: u8 = 1 << 3;
    /// The share is nearly used up, so the next queries may be missing.
    pub const LAST: u8 = 1 << 4;
    /// More messages follow in this segment, which have no record.
    pub const MORE: u8 = 1 << 5;
}

/// A record of the ring `SAMPLES`. That of a query goes on with [`SAMPLED_QUESTION`] bytes.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Sample {
    /// When it passed the socket, `CLOCK_MONOTONIC` nanoseconds.
    pub ktime_ns: u64,
    /// The owner of that socket.
    pub key: Key,
    /// Inode of its network namespace.
    pub netns: u32,
    /// The process that sends a query; else 0.
    pub pid: u32,
    /// The client's end, as the packet has it.
    pub client: Server,
    /// The server's end.
    pub server: Server,
    /// Transaction id.
    pub id: u16,
    /// Bytes of the message.
    pub len: u16,
    /// See [`sample`].
    pub flags: u8,
    /// The [`Outcome`](super::Outcome) of an answer.
    pub outcome: u8,
    /// Keeps the layout free of padding.
    pub _pad: [u8; 2],
}
