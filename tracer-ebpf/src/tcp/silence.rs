//! Requests without an answer on a healthy connection. The kernel counts the bytes that a socket received, and those
//! that the other end acknowledged, so no program has to look at packets or system calls.

use core::ffi::c_void;

use aya_ebpf::helpers::{bpf_ktime_get_ns, generated::bpf_for_each_map_elem};
use tracer_common::{
    ClientMap,
    quota::Share,
    tcp::{Connection, GIVEN_UP_NS, Outcome, REQUEST, UPLOAD},
};

use super::{
    report::count_event,
    socket::{CLOSE, LISTEN},
};
use crate::{
    layout::*,
    maps::CONNECTIONS,
    quota, ring,
    util::{read, read_fast},
};

/// True for the ports of `--silent-port`.
#[inline(always)]
pub fn is_silent_port(port: u16) -> bool {
    SILENT_PORTS.contains(port)
}

/// Starts to watch a connection, for the client with that place in `QUOTAS`. Not inlined: it needs its own stack frame.
#[inline(never)]
pub fn watch(sk: u64, place: u32) -> u64 {
    stop_watching(sk); // removes a stale entry whose end was not seen
    let connection = Connection {
        quota: place,
        ..Connection::default()
    };
    if !quota::may_acquire(place, Share::Connections)
        || CONNECTIONS.insert(&sk, &connection, 0).is_err()
    {
        ring::count_full(ClientMap::Connections);
    } else {
        quota::acquire(place, Share::Connections);
    }
    0
}

/// Stops watching a connection, if it is watched. Not inlined: it needs its own stack frame.
#[inline(never)]
pub fn stop_watching(sk: u64) -> u64 {
    if let Some(connection) = CONNECTIONS.get_ptr(&sk) {
        // SAFETY: a map's value.
        let place = unsafe { (*connection).quota };
        // Only the program that removes it releases its quota.
        if CONNECTIONS.remove(&sk).is_ok() {
            quota::release(place, Share::Connections);
        }
    }
    0
}

/// The nanoseconds that a closing socket has waited for its first answer. `None` if it got an answer, sent no request, is a
/// server's socket, or is not waiting.
#[inline(always)]
pub fn unanswered_for(sk: u64) -> Option<u64> {
    if OFF_TCP_SOCK_MSTAMP.load() == ABSENT
        || OFF_TCP_SOCK_DATA_SEGS_OUT.load() == ABSENT
        || OFF_SOCK_MAX_ACK_BACKLOG.load() == ABSENT
    {
        return None;
    }
    if read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load())? != 0
        || read_fast::<u32>(sk, OFF_TCP_SOCK_DATA_SEGS_OUT.load())? == 0
        || read::<u32>(sk, OFF_SOCK_ERR.load())? != 0
        // Only a server's socket has a backlog limit, which it inherits from the listener.
        || read::<u32>(sk, OFF_SOCK_MAX_ACK_BACKLOG.load())? != 0
    {
        return None;
    }
    // Microseconds of CLOCK_MONOTONIC. `first_tx_mstamp` is when the last acknowledged data was sent, or else the first
    // that is still on its way (net/ipv4/tcp_rate.c). `tcp_mstamp` is the last packet of either end, keepalives included.
    let spoken = match OFF_TCP_SOCK_FIRST_SENT.load() {
        ABSENT => OFF_TCP_SOCK_MSTAMP.load(),
        first_sent => first_sent,
    };
    let spoken_ns = read::<u64>(sk, spoken).filter(|at| *at != 0)? * 1000;
    // SAFETY: the helper has no precondition.
    let waited_ns = unsafe { bpf_ktime_get_ns() }.saturating_sub(spoken_ns);
    (waited_ns >= GIVEN_UP_NS).then_some(waited_ns)
}

/// Checks all connections to the ports of `--silent-port`.
#[inline(always)]
pub fn age() {
    let map: *const c_void = (&raw const CONNECTIONS).cast();
    let callback: unsafe extern "C" fn(
        *mut c_void,
        *const u64,
        *mut Connection,
        *mut c_void,
    ) -> i64 = check;
    // SAFETY: the helper (5.13) calls back with pointers to a key and a value of that map.
    unsafe {
        bpf_for_each_map_elem(
            map.cast_mut(),
            callback as *mut c_void,
            core::ptr::null_mut(),
            0,
        )
    };
}

/// Checks one connection to such a port.
#[inline(always)]
pub fn age_one(sk: u64) {
    if let Some(connection) = CONNECTIONS.get_ptr_mut(&sk) {
        // SAFETY: a map's value; only the ageing program writes these fields.
        let _ = try_check(sk, unsafe { &mut *connection }); // the socket is going away
    }
}

unsafe extern "C" fn check(
    _map: *mut c_void,
    sk: *const u64,
    connection: *mut Connection,
    _context: *mut c_void,
) -> i64 {
    // SAFETY: the kernel calls with valid pointers; only this program writes these fields.
    let (sk, connection) = unsafe { (*sk, &mut *connection) };
    let _ = try_check(sk, connection); // the socket is going away
    0
}

#[inline(always)]
fn try_check(sk: u64, connection: &mut Connection) -> Option<()> {
    // All reads come first and need no helper call, so that the CPU fetches the socket's cache lines together.
    let port = u16::from_be(read_fast(sk, OFF_SOCK_DPORT.load())?);
    let state = read_fast::<u8>(sk, OFF_SOCK_STATE.load())? as u32;
    let received = read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load())?;
    let acked = read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_ACKED.load())?;
    // An earlier agent may have watched other ports. Its entries are useless, and their address may be another socket's by
    // now.
    if !is_silent_port(port) || matches!(state, CLOSE | LISTEN) {
        stop_watching(sk);
        return None;
    }
    if received != connection.received {
        // The new data may answer everything that was sent before this check, so all of that counts as answered.
        connection.received = received;
        connection.answered = acked;
        connection.acked = acked;
        connection.asked_ns = 0;
        connection.reported = 0;
        return None;
    }
    // A client that still sends (an upload) does not wait yet.
    let is_quiet = acked == connection.acked;
    connection.acked = acked;
    // Requests without an acknowledgement show as retransmissions. The SYN counts as one byte.
    let enough = if received == 0 { 2 } else { REQUEST };
    if connection.reported != 0 || acked.wrapping_sub(connection.answered) < enough {
        return None;
    }
    // Only for a connection that waits: reading the clock stalls the CPU until the reads above are done.
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let since_ns = now_ns - connection.looked_ns;
    connection.looked_ns = now_ns;
    if connection.asked_ns == 0 {
        connection.asked_ns = now_ns;
        connection.quiet_ns = 0;
        return None;
    }
    if is_quiet {
        connection.quiet_ns += since_ns;
    } else if acked.wrapping_sub(connection.answered) > UPLOAD {
        connection.quiet_ns = 0;
    }
    if connection.quiet_ns < SILENT_AFTER_NS.load() {
        return None;
    }
    connection.reported = 1;
    count_event(sk, Outcome::Silent, now_ns - connection.asked_ns);
    None
}
