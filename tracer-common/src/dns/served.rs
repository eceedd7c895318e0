//! Queries that wait for a server on this node.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use super::{counters::Key, lookup::LookupKey, server::Server};

/// A query that a server has not answered yet: key of the map `SERVED`. Without the socket, because some
/// servers answer from another one.
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct ServedKey {
    /// Cookie of the server's namespace.
    pub net_cookie: u64,
    /// Network byte order; IPv4 in the first word.
    pub client: [u32; 4],
    /// The address asked.
    pub server: Server,
    /// Host byte order.
    pub client_port: u16,
    /// Transaction id, host byte order.
    pub id: u16,
}

/// Value of the map `SERVED`, and of a place in `SERVED_NEAR`.
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Served {
    /// The server, by which it is counted.
    pub key: Key,
    /// When the last of them arrived, `CLOCK_MONOTONIC` nanoseconds; 0 while the entry is being
    /// filled.
    pub received_ns: u64,
    /// Copies of the query that wait for an answer each.
    pub waiting: u64,
    /// The client's lookup, if the client is on this node; else all 0.
    pub lookup: LookupKey,
    /// When the first copy came, in jiffies, which are cheaper to read than the clock. 0 if an earlier release wrote it.
    pub received_jiffies: u64,
    /// Up to the next line of the cache.
    pub _line: [u64; 2],
}
