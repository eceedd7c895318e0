//! State, ends and owner of a TCP socket.

use aya_ebpf::helpers::{bpf_ktime_get_ns, generated::bpf_jiffies64};
use tracer_common::{
    AF_INET, AF_INET6,
    tcp::{Ends, Key, REQUEST},
};

use crate::{
    layout::*,
    node,
    socket::cgroup_id,
    util::{net_cookie, read, read_fast},
};

// include/net/tcp_states.h
pub const ESTABLISHED: u32 = 1;
pub const SYN_SENT: u32 = 2;
pub const SYN_RECV: u32 = 3;
pub const FIN_WAIT1: u32 = 4;
pub const FIN_WAIT2: u32 = 5;
pub const CLOSE: u32 = 7;
pub const CLOSE_WAIT: u32 = 8;
pub const LAST_ACK: u32 = 9;
pub const LISTEN: u32 = 10;

/// The offset of the value in the first sample of `struct minmax` (include/linux/win_minmax.h).
pub const MINMAX_VALUE: u32 = 4;

/// True if a SYN was sent. If not, the failure has nothing to do with the other end.
#[inline(always)]
pub fn has_sent(sk: u64) -> bool {
    read::<u32>(sk, OFF_TCP_SOCK_SEGS_OUT.load()).unwrap_or(1) > 0
}

/// When the socket last sent or got a packet, `CLOCK_MONOTONIC` nanoseconds. While the kernel handles a packet, that is the
/// current time (`tcp_mstamp_refresh`), and cheaper to read than the clock.
#[inline(always)]
pub fn last_packet_ns(sk: u64) -> u64 {
    if OFF_TCP_SOCK_MSTAMP.load() == ABSENT {
        // SAFETY: the helper has no precondition.
        return unsafe { bpf_ktime_get_ns() };
    }
    read_fast::<u64>(sk, OFF_TCP_SOCK_MSTAMP.load()).unwrap_or_default() * 1000
}

/// True for a server's socket. It is a copy of the listener, so it inherits the limit of the accept queue.
#[inline(always)]
pub fn is_accepted(sk: u64) -> bool {
    OFF_SOCK_MAX_ACK_BACKLOG.load() != ABSENT
        && read_fast::<u32>(sk, OFF_SOCK_MAX_ACK_BACKLOG.load()).is_some_and(|length| length != 0)
}

/// True if the other end's FIN has arrived.
#[inline(always)]
pub fn has_fin(sk: u64) -> Option<bool> {
    /// `SOCK_DONE` (include/net/sock.h).
    const DONE: u64 = 1 << 1;
    Some(read::<u64>(sk, OFF_SOCK_FLAGS.load())? & DONE != 0)
}

/// Both ends of a socket's connection; 0 where they cannot be read. Not inlined: it needs its own stack frame.
#[inline(never)]
pub fn ends_of(sk: u64, ends: &mut Ends) -> u64 {
    try_ends(sk, ends).map_or(0, |()| 1)
}

/// As [`ends_of`], but inlined, because function calls are slow on CPUs that guard each return against speculation.
#[inline(always)]
pub fn try_ends(sk: u64, ends: &mut Ends) -> Option<()> {
    ends.source_port = u16::from_be(read_fast(sk, OFF_INET_SOCK_SPORT.load())?);
    ends.destination_port = u16::from_be(read_fast(sk, OFF_SOCK_DPORT.load())?);
    ends.family = read_fast(sk, OFF_SOCK_FAMILY.load())?;
    if ends.family == AF_INET6 {
        ends.destination = read_fast(sk, OFF_SOCK_V6_DADDR.load())?;
        let [a, b, c, d] = ends.destination;
        if a != 0 || b != 0 || u32::from_be(c) != 0xffff {
            ends.source = read_fast(sk, OFF_SOCK_V6_RCV_SADDR.load())?;
            return Some(());
        }
        // An IPv6 socket that speaks IPv4 (RFC 4291 2.5.5.2).
        ends.destination = [d, 0, 0, 0];
        ends.family = AF_INET;
    } else {
        ends.destination = [read_fast(sk, OFF_SOCK_DADDR.load())?, 0, 0, 0];
    }
    ends.source = [read_fast(sk, OFF_SOCK_RCV_SADDR.load())?, 0, 0, 0];
    Some(())
}

/// True if the destination means a different host in each namespace: a loopback or link-local address.
#[inline(always)]
pub fn is_local(ends: &Ends) -> bool {
    is_local_address(ends.family, &ends.destination)
}

/// As [`is_local`], for a single address.
#[inline(always)]
pub fn is_local_address(family: u16, address: &[u32; 4]) -> bool {
    let [a, b, c, d] = address.map(u32::from_be);
    if family == AF_INET {
        return a >> 24 == 127;
    }
    (a | b | c == 0 && d == 1) || a >> 22 == 0xfe80 >> 6
}

/// The owner of a socket, and the inode of its namespace. Only for a full `struct sock`.
#[inline(always)]
pub fn owner(sk: u64) -> Option<(Key, u32)> {
    let net = read_fast::<u64>(sk, OFF_SOCK_NET.load())?;
    let netns = read_fast(net, OFF_NET_NS_INUM.load())?;
    if !node::has_net(net) {
        return None;
    }
    let key = Key {
        cgroup_id: cgroup_id(sk),
        net_cookie: net_cookie(net)?,
    };
    Some((key, netns))
}

/// True if this client has asked for something and still waits for the answer.
#[inline(always)]
pub fn awaits_answer(sk: u64) -> Option<bool> {
    if OFF_TCP_SOCK_DATA_SEGS_OUT.load() == ABSENT
        || OFF_SOCK_MAX_ACK_BACKLOG.load() == ABSENT
        || OFF_ICSK_LAST_RECEIVED.load() == ABSENT
        || OFF_TCP_SOCK_LAST_SENT.load() == ABSENT
        || OFF_TCP_SOCK_WRITE_SEQ.load() == ABSENT
        || OFF_TCP_SOCK_SND_UNA.load() == ABSENT
    {
        return None;
    }
    let state = read::<u8>(sk, OFF_SOCK_STATE.load())? as u32;
    // A socket that this end has closed waits for nothing. Only a server's socket has a backlog limit, which it inherits
    // from the listener.
    if !matches!(state, ESTABLISHED | CLOSE_WAIT)
        || read::<u32>(sk, OFF_SOCK_MAX_ACK_BACKLOG.load())? != 0
        || read::<u32>(sk, OFF_TCP_SOCK_DATA_SEGS_OUT.load())? == 0
    {
        return Some(false);
    }
    if read::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load())? == 0 {
        return Some(true);
    }
    let written = read::<u32>(sk, OFF_TCP_SOCK_WRITE_SEQ.load())?;
    let unacknowledged = written.wrapping_sub(read(sk, OFF_TCP_SOCK_SND_UNA.load())?) as u64;
    if unacknowledged != 0 {
        // Fewer bytes may be the end of a stream that the server has already closed.
        return Some(unacknowledged >= REQUEST);
    }
    let sent = read::<u32>(sk, OFF_TCP_SOCK_LAST_SENT.load())?; // jiffies
    let received = read::<u32>(sk, OFF_ICSK_LAST_RECEIVED.load())?;
    Some(sent.wrapping_sub(received) as i32 > 0)
}

/// True if the kernel has the fields that show what happens on an established connection.
#[inline(always)]
pub fn has_fields() -> bool {
    OFF_SOCK_MAX_ACK_BACKLOG.load() != ABSENT
        && OFF_TCP_SOCK_DATA_SEGS_OUT.load() != ABSENT
        && OFF_TCP_SOCK_RCV_NXT.load() != ABSENT
        && OFF_TCP_SOCK_COPIED_SEQ.load() != ABSENT
        && OFF_TCP_SOCK_WRITE_SEQ.load() != ABSENT
        && OFF_TCP_SOCK_SND_UNA.load() != ABSENT
        && OFF_TCP_SOCK_LAST_SENT.load() != ABSENT
        && OFF_ICSK_LAST_RECEIVED.load() != ABSENT
}

/// Milliseconds since the time in this field of a socket, which is in jiffies.
#[inline(always)]
pub fn age_ms(sk: u64, field: u32) -> Option<u32> {
    // SAFETY: the helper has no precondition.
    let jiffies = (unsafe { bpf_jiffies64() } as u32).wrapping_sub(read(sk, field)?);
    Some((jiffies as u64 * JIFFY_NS.load() / 1_000_000) as u32)
}
