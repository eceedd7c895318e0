//! What the connections of one pod to one peer have in common. It is evidence for verdicts: an entry may be evicted, so no
//! counter depends on it.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use crate::{counters::Counters, ending::ENDINGS, tcp::Key};

/// Length of the map `FLOWS`.
pub const FLOWS: u32 = 8192;

/// The counters of a flow.
#[repr(C)]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout,
)]
pub struct Counts {
    /// Bytes that the pod has sent.
    pub sent: u64,
    /// Bytes that it has received.
    pub received: u64,
    /// Its packets with new data.
    pub packets: u64,
    /// Requests that got an answer.
    pub answers: u64,
    /// The sum of their waits, milliseconds.
    pub answer_ms: u64,
    /// Connections that the server has ended first.
    pub ended_by_server: u64,
    /// Connections that have ended, by [`crate::ending::Ending`].
    pub endings: [u64; ENDINGS],
    /// Packets that the pod has sent again.
    pub resent: u64,
    /// Connections that the server has closed or reset at a request, after it had answered an earlier one.
    pub lost_later: u64,
    /// The sum of the times from each request to such a close or reset, first requests included. Milliseconds.
    pub lost_ms: u64,
}

impl Counters for Counts {}

/// The open connections of a flow, at the last look.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Open {
    /// When that was: `CLOCK_MONOTONIC` milliseconds, which wrap around.
    pub looked_at: u32,
    /// Those that wait, or were used in the last minute.
    pub all: u32,
    /// Those that have waited for a second or more.
    pub waiting: u32,
    /// The longest wait, milliseconds.
    pub longest_ms: u32,
}

/// How the last calls of a client ended.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Caller {
    /// When the first attempt succeeded after a pause of [`crate::follow_up::IDLE_NS`], `CLOCK_MONOTONIC` nanoseconds.
    pub used_since_ns: u64,
    /// When an attempt last succeeded; 0: never.
    pub connected_ns: u64,
    /// When the first attempt began that has failed since.
    pub failing_ns: u64,
    /// Attempts that have failed since.
    pub failed: u16,
    /// The last series of connections that had received data when they ended: its length.
    pub answered: u16,
    /// Connections that were given up without an answer since that series.
    pub unanswered: u16,
    /// Keeps the layout free of padding.
    pub _pad: u16,
}

/// What a client's connections show of the path to their server.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Path {
    /// Segments with data.
    pub segments: u64,
    /// Those that were sent again, unless the other end reported that it got them twice.
    pub resent: u64,
    /// How often a connection has added to these figures.
    pub samples: u64,
    /// The sum of those connections' shortest round-trip times, microseconds.
    pub round_trips_us: u64,
}

impl Counters for Path {}

/// Value of the map `FLOWS`. A connect needs only its first cache line.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Flow {
    /// The hash of owner, side, address and port.
    pub tag: u64,
    /// All 0 if the pod is the server.
    pub caller: Caller,
    /// When something was last added, as the times of [`crate::exchange`].
    pub used_at: u32,
    /// When an answer last came, likewise.
    pub answered_at: u32,
    /// For how long the last connection had been idle that the server closed after a pause; 0: none. Milliseconds.
    pub idle_close_ms: u32,
    /// A moving mean of the connections' shortest round-trip times, microseconds; 0: not known.
    pub round_trip_us: u32,
    /// One bit for each of the last connections in a row on which the server spoke first.
    pub greetings: u8,
    /// One bit for each [`crate::protocol::Protocol`] in which the server has answered.
    pub protocols: u8,
    /// How long the last client had waited that gave up, milliseconds.
    pub gave_up_ms: u16,
    /// Not 0: the pod is the server.
    pub is_server: u8,
    /// Not 0: a proxy in the client's own pod has accepted the connections.
    pub via_proxy: u8,
    /// Not 0: one of the last nine connections with answers has had one that took as long as a long poll.
    pub polls: u16,
    /// The owner of the sockets.
    pub owner: Key,
    /// The other end, network byte order; IPv4 in the first word.
    pub address: [u32; 4],
    /// When the entry was made, `CLOCK_MONOTONIC` nanoseconds; 0: it is free.
    pub created_ns: u64,
    /// Inode of the owner's network namespace.
    pub netns: u32,
    /// `AF_INET` or `AF_INET6`.
    pub family: u16,
    /// The server's port, host byte order.
    pub port: u16,
    /// See there.
    pub open: Open,
    /// See there.
    pub counts: Counts,
    /// All 0 if the pod is the server.
    pub path: Path,
    /// When something was last added to that, `CLOCK_MONOTONIC` nanoseconds; 0: never.
    pub sampled_ns: u64,
}

const _: () = assert!(size_of::<Flow>() == 5 * 64);
