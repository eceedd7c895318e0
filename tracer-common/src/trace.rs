//! Traces: for a short time, the programs report each place at which the packets of given calls appear.
//!
//! The calls of one [`Filter`] are divided into lanes by the client's port. A lane is either recorded completely or closed.
//! So a busy client gives a sample, and in an open lane a missing sighting proves that the packet was not there.

use zerocopy::{FromBytes, Immutable, KnownLayout};

use crate::programs::Attachment;

/// The programs. They are attached only during a trace, and never pinned.
pub const PROGRAMS: [(&str, Attachment); 5] = [
    ("trace_drop", Attachment::Tracepoint("kfree_skb")),
    ("trace_deliver", Attachment::Ingress),
    ("trace_in", Attachment::Tracepoint("netif_receive_skb")),
    ("trace_out", Attachment::Tracepoint("net_dev_start_xmit")),
    ("trace_send", Attachment::Egress),
];

/// Their maps. They are never pinned either, because they hold sequence numbers.
pub const MAPS: [&str; 8] = [
    "TRACE_COUNTS",
    "TRACE_FILTERS",
    "TRACE_OPAQUE",
    "TRACE_OPEN",
    "TRACE_REPLIES",
    "TRACE_RING",
    "TRACE_SEEN",
    "TRACE_ENDS",
];

/// Most filters of all traces together. Each has a slot.
pub const SLOTS: u32 = 256;
/// Lanes of a slot. It is a prime, because Linux gives even ports to connects.
pub const LANES: u16 = 61;
/// A lane closes after so many records.
pub const LANE_RECORDS: u64 = 1 << 14;
/// Entries of the arrays `TRACE_ENDS` and `TRACE_SEEN`, which keep other traffic away from the hash maps.
pub const BUCKETS: u32 = 4096;

/// The records of each lane of a slot.
pub type Counts = [u64; 64];

/// The lane of a client's port.
#[inline(always)]
pub const fn lane(port: u16) -> u8 {
    (port % LANES) as u8
}

/// The entry of a number in an array of [`BUCKETS`].
#[inline(always)]
pub const fn bucket(number: u32) -> u32 {
    number.wrapping_mul(0x9e37_79b1) >> (32 - BUCKETS.ilog2())
}

/// Kinds of packets.
pub mod kind {
    /// SYN, SYN-ACK, and the reset that refuses a SYN.
    pub const CONNECT: u8 = 1;
    /// A UDP datagram, which is read as a DNS message.
    pub const LOOKUP: u8 = 2;
    /// Any other TCP segment.
    pub const SEGMENT: u8 = 3;
}

/// Where a packet is seen.
pub mod point {
    /// It leaves a socket.
    pub const SENT: u8 = 0;
    /// A device transmits it.
    pub const OUT: u8 = 1;
    /// A device has received it.
    pub const IN: u8 = 2;
    /// It reaches a socket.
    pub const DELIVERED: u8 = 3;
    /// The kernel drops it.
    pub const DROPPED: u8 = 4;
}

/// Flags of a TCP header.
pub mod flag {
    /// The sender has no more data.
    pub const FIN: u8 = 1;
    /// It opens a connection.
    pub const SYN: u8 = 2;
    /// It resets one.
    pub const RST: u8 = 4;
}

/// The packets of one kind between a client and a server. IPv4 addresses are mapped into IPv6, in network byte order.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Filter {
    /// All zeros for any client.
    pub client: [u32; 4],
    /// The server's address.
    pub server: [u32; 4],
    /// 0 in `TRACE_FILTERS`.
    pub client_port: u16,
    /// The server's port.
    pub server_port: u16,
    /// See [`kind`].
    pub kind: u32,
}

impl Filter {
    /// Its entry in `TRACE_ENDS`, whatever the client's port is.
    #[inline(always)]
    pub const fn bucket(&self) -> u32 {
        let server =
            self.server[3].swap_bytes() ^ (self.server_port as u32) << 16 ^ self.kind << 12;
        bucket(server.wrapping_add(self.client[3].swap_bytes().wrapping_mul(0x85eb_ca6b)))
    }
}

/// What is read of a packet's headers.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, Immutable, KnownLayout)]
pub struct Headers {
    /// In the form of [`Filter`].
    pub source: [u32; 4],
    /// In the same form.
    pub destination: [u32; 4],
    /// TCP's sequence number, or the DNS id.
    pub sequence: u32,
    /// TCP's acknowledgement number, or a hash of the DNS question.
    pub acknowledged: u32,
    /// Of TCP or UDP.
    pub source_port: u16,
    /// Of TCP or UDP.
    pub destination_port: u16,
    /// Bytes of the IP packet.
    pub size: u16,
    /// Bytes after the TCP or UDP header.
    pub payload: u16,
    /// The IP protocol.
    pub protocol: u8,
    /// The time to live, or hop limit.
    pub ttl: u8,
    /// See [`flag`].
    pub flags: u8,
    /// See [`kind`]. 0 for other protocols.
    pub kind: u8,
}

/// One packet at one place. The ring `TRACE_RING` holds nothing else.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, Immutable, KnownLayout)]
pub struct Record {
    /// Of the network namespace. 0 for a dropped packet without a device or a socket.
    pub net_cookie: u64,
    /// The packet of the call.
    pub packet: Headers,
    /// The tunnel's packet around it. Its protocol is 0 if there is none.
    pub outer: Headers,
    /// The device's name, up to the first NUL.
    pub device: [u8; 16],
    /// Its kind as `ip link` names it, up to the first NUL. Empty for a network card.
    pub device_kind: [u8; 16],
    /// Its index.
    pub device_index: u32,
    /// Inode of the network namespace.
    pub netns: u32,
    /// The packet's mark, which routing rules may read.
    pub mark: u32,
    /// The kernel's reason for a drop, or `u32::MAX`.
    pub reason: u32,
    /// The destination MAC address at a device, or zeros.
    pub mac: [u8; 6],
    /// See [`point`].
    pub point: u8,
    /// Unused.
    pub _pad: u8,
}
