//! Hook `tcp`: connection attempts and how they ended, and what became of established connections.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use crate::{
    counters::Counters,
    ending::{ENDINGS, Ending},
    event,
    protocol::error::CLASSES,
};

/// Whose connections: the client's socket. All 0: the rest key, charged when the map is full.
pub use crate::dns::Key;

/// What happened to a connection. The first five are the ends of an attempt, and index
/// [`Counts::results`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Outcome {
    /// The other end answered the SYN.
    Established = 0,
    /// It refused by a reset or an ICMP port unreachable. The client gets ECONNREFUSED.
    Refused = 1,
    /// SYNs went unanswered until the kernel or the application gave up.
    Timeout = 2,
    /// A router or this node reported that there is no route, or no such host.
    Unreachable = 3,
    /// Another error, or no SYN could be sent.
    Other = 4,
    /// The other end reset an established connection.
    Reset = 5,
    /// The other end of an established connection has fallen silent.
    Silent = 6,
    /// The client gave up an established connection while it waited for an answer.
    Unanswered = 7,
    /// A client gave up before this server had read its request. It has records, but no counter.
    Unread = 8,
    /// The server closed an established connection before its answer.
    Closed = 9,
    /// An open connection has stalled. It has a record every 15 s, and no counter.
    Stalled = 10,
    /// A header has shown an error: see [`Dialogue::error`]. Each flow has at most one record a second for each error.
    Error = 11,
    /// An attempt still waits for an answer. It has a record every 15 s, and is counted only when it ends.
    Connecting = 12,
}

impl Outcome {
    /// All, by number.
    pub const ALL: [Self; 13] = [
        Self::Established,
        Self::Refused,
        Self::Timeout,
        Self::Unreachable,
        Self::Other,
        Self::Reset,
        Self::Silent,
        Self::Unanswered,
        Self::Unread,
        Self::Closed,
        Self::Stalled,
        Self::Error,
        Self::Connecting,
    ];

    /// The ends of an attempt, by number.
    pub const RESULTS: [Self; RESULTS] = [
        Self::Established,
        Self::Refused,
        Self::Timeout,
        Self::Unreachable,
        Self::Other,
    ];

    /// Label value in metrics and events.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Established => "established",
            Self::Refused => "refused",
            Self::Timeout => "timeout",
            Self::Unreachable => "unreachable",
            Self::Other => "other",
            Self::Reset => "reset",
            Self::Silent => "silent",
            Self::Unanswered => "unanswered",
            Self::Unread => "unread",
            Self::Closed => "closed",
            Self::Stalled => "stalled",
            Self::Error => "error",
            Self::Connecting => "connecting",
        }
    }
}

/// Ends that an attempt can have.
pub const RESULTS: usize = 5;

/// Timeouts of the retransmission timer in a row, without an answer, after which the other end is
/// taken to be silent: at least 1.4 s after the first, when ordinary loss has been repaired.
pub const SILENT_RUN: u8 = 3;

/// How long after its last data a client must close a connection to have given up waiting. Nanoseconds.
pub const GIVEN_UP_NS: u64 = 150_000_000;

/// How long a request must have waited in its server's socket when the client closes, to count as unread. Milliseconds.
pub const UNREAD_MS: u32 = 300;

/// Ports on which a request must be answered (`--silent-port`), at most.
pub const MAX_SILENT_PORTS: usize = 8;

/// Bytes that count as a request, on a connection that has answered before. Messages that need no answer (a window update,
/// an end of a stream, with TLS around it) are shorter.
pub const REQUEST: u64 = 64;

/// Bytes without an answer beyond which a client that goes on sending uploads, and does not wait.
pub const UPLOAD: u64 = 65_536;

/// How long after its last failure a destination behind a redirection counts as unreachable: its answers cannot be
/// distinguished from those of the address that the client asked for. Nanoseconds.
pub const REDIRECTED_NS: u64 = 60_000_000_000;

/// Counters of one client, and of the node. Added to atomically: exact in every context.
#[repr(C)]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout,
)]
#[cfg_attr(
    feature = "user",
    derive(serde::Serialize, serde::Deserialize),
    serde(default)
)]
pub struct Counts {
    /// Attempts ended, by [`Outcome`].
    pub results: [u64; RESULTS],
    /// Segments sent again on established connections.
    pub retransmits: u64,
    /// Established connections that the other end reset.
    pub resets: u64,
    /// Times that the other end of an established connection fell silent.
    pub silent: u64,
    /// Connections given up by their client, this one, while it waited for an answer.
    pub unanswered: u64,
    /// Failed attempts whose destination is not followed, because the map is full.
    pub untracked: u64,
    /// Attempts that `CONNECTING` or `CONNECTING_NEAR` got. Of the node only.
    pub begun: u64,
    /// Of those, the ones that left it.
    pub over: u64,
    /// Attempts that succeeded only after the SYN was sent again, which takes a second or more.
    pub slow: u64,
    /// Established attempts that a proxy in the client's own pod accepted in place of the server.
    pub proxied: u64,
    /// Established connections that have ended: as a client and as a server, by [`crate::ending::Ending`].
    pub endings: [[u64; ENDINGS]; 2],
    /// Error answers and failed handshakes: as a client and as a server, by [`crate::protocol::error::Class`].
    pub errors: [[u64; CLASSES]; 2],
}

impl Counters for Counts {}

impl Counts {
    /// Attempts in progress that fit into those maps. Of the node only.
    pub fn under_way(&self) -> u64 {
        self.begun.saturating_sub(self.over)
    }

    /// Attempts ended.
    pub fn ended(&self) -> u64 {
        self.results.iter().sum()
    }

    /// Ends of established connections whose outcome is a failure.
    pub fn failed_endings(&self) -> u64 {
        let all = self
            .endings
            .iter()
            .flat_map(|of| of.iter().zip(Ending::ALL));
        all.filter_map(|(n, of)| of.is_failure().then_some(n)).sum()
    }

    /// Attempts that count in a share of failures. A proxy's own attempt stands for those that it has accepted.
    pub fn calls(&self) -> u64 {
        self.ended().saturating_sub(self.proxied).max(self.failed())
    }

    /// Of those, the ones that failed.
    pub fn failed(&self) -> u64 {
        self.ended() - self.results[Outcome::Established as usize]
    }
}

/// Value of the map `TCP`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Value {
    /// The counters.
    pub counts: Counts,
    /// Second of `CLOCK_MONOTONIC` in which this client last sent a record.
    pub event_second: u64,
    /// Inode of the namespace, for display.
    pub netns: u32,
    /// Keeps the layout free of padding.
    pub _pad: u32,
}

/// Both ends of a connection. A v4-mapped IPv6 socket's are IPv4.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Ends {
    /// Own address, network byte order; IPv4 in the first word.
    pub source: [u32; 4],
    /// The other end's.
    pub destination: [u32; 4],
    /// `AF_INET` or `AF_INET6`.
    pub family: u16,
    /// Own port, host byte order; 0 where none was chosen yet.
    pub source_port: u16,
    /// The other end's.
    pub destination_port: u16,
    /// Keeps the layout free of padding.
    pub _pad: u16,
}

/// An attempt under way: value of the map `CONNECTING`, by the address of its `struct sock`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Connecting {
    /// `CLOCK_MONOTONIC`, nanoseconds.
    pub started_ns: u64,
    /// Process that asked.
    pub pid: u32,
    /// Error that the socket got, before an application took it; 0: none.
    pub error: u32,
    /// Its name, NUL-padded.
    pub comm: [u8; 16],
    /// Whose share of `CONNECTING` it is of: a place of the map `QUOTAS`.
    pub quota: u32,
    /// See [`crate::connects::flag`].
    pub flags: u16,
    /// The number of the last report that it waits.
    pub reports: u16,
}

/// Length of the map `CONNECTING_NEAR`: small enough to stay in the CPU's cache.
pub const CONNECTING_SLOTS: u32 = 64;

/// Value of that map.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct ConnectingSlot {
    /// The address of the `struct sock`; 0: the slot is free.
    pub socket: u64,
    /// Its attempt.
    pub connecting: Connecting,
}

/// A connection to a port where requests must be answered: value of the map `TALKING`, by the
/// address of its `struct sock`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Connection {
    /// When the request was first seen that has no answer, `CLOCK_MONOTONIC` nanoseconds; 0: none
    /// waits.
    pub asked_ns: u64,
    /// When it was last looked at, likewise.
    pub looked_ns: u64,
    /// For how long since then nothing more was sent either, nanoseconds.
    pub quiet_ns: u64,
    /// Bytes received when it was last looked at (`tcp_sock.bytes_received`).
    pub received: u64,
    /// Bytes that the other end had acknowledged when some were last received
    /// (`tcp_sock.bytes_acked`).
    pub answered: u64,
    /// The same when it was last looked at.
    pub acked: u64,
    /// Not 0: this silence is already reported.
    pub reported: u32,
    /// Whose share of `TALKING` it is of: a place of the map `QUOTAS`.
    pub quota: u32,
}

/// Where attempts failed: key of the map `DESTINATIONS`.
#[repr(C)]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, FromBytes, IntoBytes, Immutable, KnownLayout,
)]
#[cfg_attr(feature = "user", derive(serde::Serialize, serde::Deserialize))]
pub struct Destination {
    /// Network byte order; IPv4 in the first word.
    pub address: [u32; 4],
    /// Cookie of the namespace for an address that means nothing outside it (loopback,
    /// link-local), else 0.
    pub net_cookie: u64,
    /// `AF_INET` or `AF_INET6`.
    pub family: u16,
    /// Host byte order.
    pub port: u16,
    /// Keeps the layout free of padding.
    pub _pad: u32,
}

/// Value of the map `DESTINATIONS`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct DestinationValue {
    /// How often it has answered since it was entered.
    pub answered: u64,
    /// `CLOCK_MONOTONIC` nanoseconds.
    pub last_failed_ns: u64,
    /// Not 0: clients were redirected to it, so its answers are not seen.
    pub redirected: u32,
    /// Whose share of `DESTINATIONS` it is of: a place of the map `QUOTAS`.
    pub quota: u32,
}

/// Failed attempts of one client to one destination between two answers of it: key of the map
/// `ATTEMPTS`.
#[repr(C)]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, FromBytes, IntoBytes, Immutable, KnownLayout,
)]
#[cfg_attr(feature = "user", derive(serde::Serialize, serde::Deserialize))]
pub struct AttemptsKey {
    /// Whose.
    pub client: Key,
    /// Whereto.
    pub destination: Destination,
    /// [`DestinationValue::answered`] at the time.
    pub answered: u64,
}

/// Value of the map `ATTEMPTS`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct AttemptsValue {
    /// How many.
    pub failed: u64,
    /// The first, `CLOCK_MONOTONIC` nanoseconds.
    pub first_ns: u64,
}

/// A connection that is redirected, as its client knows it: key of the map `BEHIND`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct DnatKey {
    /// The client's address, network byte order; IPv4 in the first word.
    pub client: [u32; 4],
    /// The address that it asked.
    pub asked: [u32; 4],
    /// `AF_INET` or `AF_INET6`.
    pub family: u16,
    /// The client's port, host byte order.
    pub client_port: u16,
    /// The port that it asked.
    pub asked_port: u16,
    /// Keeps the layout free of padding.
    pub _pad: u16,
}

/// Where its last packet that was dropped was redirected to: value of the map `BEHIND`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct DnatBackend {
    /// When, `CLOCK_MONOTONIC` nanoseconds.
    pub ktime_ns: u64,
    /// Network byte order; IPv4 in the first word.
    pub address: [u32; 4],
    /// Host byte order.
    pub port: u16,
    /// Keeps the layout free of padding.
    pub _pad: [u16; 3],
}

/// Ring record: an attempt or a connection failed, or an attempt was slow: then its outcome is
/// [`Outcome::Established`].
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Failure {
    /// Common part.
    pub header: event::Header,
    /// From the first SYN to the end; from the request to now for a server that does not answer; else 0.
    /// Nanoseconds.
    pub waited_ns: u64,
    /// Between whom.
    pub ends: Ends,
    /// Where a packet of it was redirected to that this node dropped; 0: none was seen.
    pub backend: [u32; 4],
    /// The port there; 0: none was seen.
    pub backend_port: u16,
    /// [`Outcome`].
    pub outcome: u8,
    /// Segments that were sent again, at most 255.
    pub retransmits: u8,
    /// [`Gap`].
    pub gap: u8,
    /// Why the other end reset the connection, where that was on this node: the kernel's number (`enum sk_rst_reason`) and
    /// 1; 0: not known.
    pub reset_reason: u8,
    /// The largest packet that the route allows, as the socket knows it; 0: not known.
    pub mtu: u16,
    /// The client's other calls to this destination. The first released programs end the record before it.
    pub context: Context,
    /// Of an established connection.
    pub pauses: Pauses,
    /// Of an attempt.
    pub icmp: Icmp,
    /// Of an established connection.
    pub dialogue: Dialogue,
    /// Of an overdue attempt: the address of the other family to which its process has connected instead; 0: none.
    pub fallback: [u32; 4],
}

/// The requests and answers of a connection so far.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Dialogue {
    /// Bytes that this end has sent.
    pub sent: u64,
    /// Bytes that it has received.
    pub received: u64,
    /// See [`crate::exchange::flag`].
    pub flags: u32,
    /// For how long it had been idle before the request without an answer, milliseconds; 0 for its first request.
    /// See `longest_pause_ms` if no request waits.
    pub pause_ms: u32,
    /// [`crate::flow::Flow::idle_close_ms`].
    pub idle_close_ms: u32,
    /// [`crate::ending::Ending`], if it has ended.
    pub ending: u16,
    /// Its answers and 1; 0: nothing is known.
    pub turns: u16,
    /// The [`crate::protocol::error::Error`] of this record, or the one that has ended the connection; 0: none.
    pub error: u32,
    /// How many errors a record of [`Outcome::Error`] stands for: itself, and those of its flow since the last one.
    pub errors: u32,
    /// Answers to requests, without greetings and handshakes.
    pub answers: u32,
    /// [`crate::protocol::Protocol`].
    pub protocol: u8,
    /// For TLS: [`crate::protocol::Step`].
    pub step: u8,
    /// [`crate::exchange::Exchange::longest_pause`], if no request waits. `pause_ms` is then the time since the last data.
    pub longest_pause_ms: u16,
}

/// What happened on a client's connection before its last request, which the other end has not acknowledged.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Pauses {
    /// For how long nothing had come from the other end before the request, or before that end closed. Milliseconds and 1;
    /// 0: not known.
    pub idle_ms: u32,
    /// How long ago the other end closed: milliseconds and 1, at most 65,535; 0: it did not.
    pub closed_ms: u16,
    /// Not 0: the request was already on its way then.
    pub crossed: u8,
    /// Keeps the layout free of padding.
    pub _pad: u8,
}

/// The ICMP error "destination unreachable" that an attempt got over IPv4. Linux keeps none for IPv6.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Icmp {
    /// Its sender, network byte order.
    pub sender: u32,
    /// Its code and 1; 0: there was none.
    pub code: u8,
    /// Not 0: the application got `EACCES`, which over IPv6 stands for "administratively prohibited".
    pub is_prohibited: u8,
    /// Keeps the layout free of padding.
    pub _pad: u16,
}

/// A client's other calls to the destination of a failure.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Context {
    /// Of an unanswered connection: [`crate::flow::Caller::answered`].
    pub answered: u16,
    /// Of an unanswered connection: [`crate::flow::Caller::unanswered`]. Of an attempt: [`crate::flow::Caller::failed`].
    pub in_a_row: u16,
    /// Not 0: others have connected to the destination since this client began to fail.
    pub others_connect: u8,
    /// Not 0: the connection was closed because its process ended.
    pub exited: u8,
    /// Not 0: a proxy in the client's own pod had accepted the connection.
    pub via_proxy: u8,
    /// Not 0: another BPF program refused the attempt at the socket.
    pub refused_at_socket: u8,
}

/// What is missing on a connection, as its socket shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Gap {
    /// Nothing is missing.
    None = 0,
    /// The end of the other end's answer has arrived, but not its beginning.
    Received = 1,
    /// The other end has received later segments, but not the first one that it has not acknowledged.
    Sent = 2,
    /// The answer to what this client asked last: the other end reset the connection before.
    Answer = 3,
}

/// To whom this node sent a reset: key of the map `RESETS_SENT`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct ResetKey {
    /// Network byte order; IPv4 in the first word.
    pub address: [u32; 4],
    /// Host byte order.
    pub port: u32,
}

/// Value of the map `RESETS_SENT`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct ResetSent {
    /// `CLOCK_MONOTONIC`, nanoseconds.
    pub ktime_ns: u64,
    /// The kernel's number.
    pub reason: u64,
}

/// A reset that was sent longer ago than this belongs to an earlier connection from the same port. Nanoseconds.
pub const RESET_NS: u64 = 1_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enum_values_match_their_array_indexes() {
        for (i, outcome) in Outcome::ALL.iter().enumerate() {
            assert_eq!(*outcome as usize, i);
        }
        assert_eq!(Outcome::RESULTS[..], Outcome::ALL[..RESULTS]);
    }

    #[test]
    fn every_result_except_established_is_a_failure() {
        let counts = Counts {
            results: [1, 2, 3, 4, 5],
            ..Counts::default()
        };
        assert_eq!((counts.ended(), counts.failed()), (15, 14));
    }

    #[test]
    fn pending_connects_are_started_minus_ended() {
        let counts = Counts {
            begun: 7,
            over: 4,
            ..Counts::default()
        };
        assert_eq!(counts.under_way(), 3);
    }
}
