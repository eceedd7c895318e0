//! What comes before and after a failed connection. It shows whether an application was harmed.
//!
//! The kernel keeps that in arrays, in the slot that a hash of the key selects. Another key may take the slot, and two CPUs
//! may write at once. So these are hints for the diagnosis, and no counter depends on them being complete.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use crate::{event, tcp::Ends};

/// A client that falls back begins its next attempt within this time. Nanoseconds.
pub const FALLBACK_NS: u64 = 250_000_000;

/// How long a connection of another client shows that a destination can be reached. Nanoseconds.
pub const REACHED_NS: u64 = 10_000_000_000;

/// A client that has not connected to a destination for this long no longer uses it. Nanoseconds.
pub const IDLE_NS: u64 = 300_000_000_000;

/// The last connection to an address and port, from any client: value of the map `REACHED`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Reached {
    /// Hash of the key.
    pub tag: u64,
    /// `CLOCK_MONOTONIC`, nanoseconds.
    pub ktime_ns: u64,
}

/// The last attempts of one process at one port, of any host: value of the map `TRIES`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Tries {
    /// Hash of the key.
    pub tag: u64,
    /// When one last failed, `CLOCK_MONOTONIC` nanoseconds.
    pub failed_ns: u64,
    /// The address of its `struct sock`.
    pub failed_socket: u64,
    /// [`crate::flow::Caller::connected_ns`] of its destination.
    pub worked_ns: u64,
    /// Failures that may still get a [`FollowUp`].
    pub open: u64,
    /// When the last successful attempt began.
    pub started_ns: u64,
    /// When it succeeded.
    pub connected_ns: u64,
    /// Its ends.
    pub ends: Ends,
}

/// A connection that its client has just closed without an answer: value of the map `GIVEN_UP`.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct GivenUp {
    /// Hash of the client's address and port.
    pub tag: u64,
    /// The sequence number that the client expected next.
    pub next_byte: u32,
    /// Keeps the layout free of padding.
    pub _pad: u32,
}

/// What has followed a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Next {
    /// The process has connected to the same port, maybe of another address.
    Connected = 0,
    /// The same, but not because of the failure: the process had not read the error yet, or it has used both addresses
    /// while both worked.
    ConnectedAnyway = 1,
    /// The server's application closed an unanswered connection together with its acknowledgement of the client's FIN.
    /// Linux delays that acknowledgement by 40 ms or more.
    ServerClosed = 2,
    /// The server is on this node, and had read all data when the client gave up.
    RequestRead = 3,
    /// The server is on this node, and had not.
    RequestUnread = 4,
    /// The server's acknowledgement of the FIN shows that it has sent an answer, which has not arrived.
    AnswerLost = 5,
    /// The server closed after that acknowledgement, without an answer. The record lacks the server's address and port.
    ServerClosedLate = 6,
}

impl Next {
    /// All, by number.
    pub const ALL: [Self; 7] = [
        Self::Connected,
        Self::ConnectedAnyway,
        Self::ServerClosed,
        Self::RequestRead,
        Self::RequestUnread,
        Self::AnswerLost,
        Self::ServerClosedLate,
    ];
}

/// Ring record: an addition to a [`crate::tcp::Failure`] of the last moments. It is no event of its own.
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct FollowUp {
    /// Common part. After a failed attempt, `net_cookie` and `pid` are those of the process.
    pub header: event::Header,
    /// When the successful attempt began, `CLOCK_MONOTONIC` nanoseconds.
    pub started_ns: u64,
    /// When the process had last begun a successful attempt at this port before; 0: not known.
    pub previous_ns: u64,
    /// Of the successful attempt, or of the unanswered connection as the reporting end sees it.
    pub ends: Ends,
    /// [`Next`].
    pub next: u8,
    /// Keeps the layout free of padding.
    pub _pad: [u8; 7],
}
