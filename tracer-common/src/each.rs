//! Single calls that work, for `tracer calls --each --for`. The programs report them only until the time in the map
//! `EACH_UNTIL`, in a ring and within a budget of their own. So they never displace the record of a failure.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use crate::{
    dns::Failure,
    event::Header,
    tcp::{Dialogue, Ends},
};

/// Most records in a second of one container. A client's connection takes two, and a lookup one.
pub const CLIENT_RATE: u32 = 1_000;
/// The same for the node.
pub const NODE_RATE: u32 = 2_000;
/// Size of the ring: 0.2 s of the largest records at [`NODE_RATE`].
pub const RING_BYTES: u32 = 256 << 10;
/// Containers with a [`Budget`] of their own. The others have only the node's.
pub const CLIENTS: u32 = 4_096;
/// Bytes that are kept of the records in an answer to a query for addresses.
pub const RECORDS_LEN: usize = 256;

/// [`Header::kind`] of a [`Connection`].
pub const KIND_CONNECTION: u16 = 1;
/// [`Header::kind`] of an [`Answer`].
pub const KIND_ANSWER: u16 = 2;

/// Value of the map `EACH_BUDGETS`, by [`crate::dns::Key`]. The key of zeros has the node's.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Budget {
    /// Calls without a record, because of the rate or a full ring.
    pub left_out: u64,
    /// The second of `CLOCK_MONOTONIC` that `used` belongs to.
    pub second: u32,
    /// Records in that second. Approximate if CPUs race.
    pub used: u32,
    /// Inode of the network namespace.
    pub netns: u32,
    /// Not 0: nobody has asked for this container's calls.
    pub is_muted: u32,
}

/// Bits of [`Connection::step`]. Without [`step::OPENED`] and [`step::HALF`], the connection's outcome is final.
pub mod step {
    /// A client has connected.
    pub const OPENED: u32 = 1;
    /// One end has closed, and the outcome depends on what follows.
    pub const HALF: u32 = 1 << 1;
    /// The end has an event too.
    pub const HAS_EVENT: u32 = 1 << 2;
    /// It was reset.
    pub const RESET: u32 = 1 << 3;
    /// The kernel has given it up.
    pub const TIMED_OUT: u32 = 1 << 4;
    /// The current process closes it.
    pub const BY_PROCESS: u32 = 1 << 5;
    /// The record is not the one that stands for its call.
    pub const NO_CALL: u32 = OPENED | HALF | HAS_EVENT;
}

/// A connection begins or ends.
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Connection {
    /// Common part.
    pub header: Header,
    /// Its addresses.
    pub ends: Ends,
    /// See [`step`].
    pub step: u32,
    /// Milliseconds since its last data.
    pub idle_ms: u32,
    /// Bytes that this end has written, even if they have not left yet. A client's SYN and an earlier FIN count as one each.
    pub written: u64,
    /// Its requests and answers.
    pub dialogue: Dialogue,
}

/// A lookup has got its answer in time, and that is no error.
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Answer {
    /// In the form of a slow lookup.
    pub lookup: Failure,
    /// Bytes of the message that are in this packet.
    pub len: u32,
    /// How many records answer the question; 0 unless it asks for addresses.
    pub count: u32,
    /// The bytes after the question, as far as the message goes.
    pub records: [u8; RECORDS_LEN],
}
