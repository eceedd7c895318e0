//! Reads a socket (`struct sock`), for all hooks.

use crate::{
    layout::*,
    util::{read, read_fast},
};

/// The root's id in cgroup2.
const ROOT: u64 = 1;

/// The cgroup2 id of a socket's owner. Before 5.15, a value with a low bit set is not a pointer, but data of the cgroup v1
/// controllers. Such a value means the root cgroup, and so does a null pointer (include/linux/cgroup-defs.h,
/// sock_cgroup_ptr).
#[inline(always)]
pub fn cgroup_id(sk: u64) -> u64 {
    read_fast::<u64>(sk, OFF_SOCK_CGROUP.load())
        .filter(|cgroup| cgroup & 3 == 0)
        .and_then(|cgroup| read_fast::<u64>(cgroup, OFF_CGROUP_KN.load()))
        .and_then(|node| read_fast(node, OFF_KERNFS_NODE_ID.load()))
        .unwrap_or(ROOT)
}

/// `SOCK_STREAM` (include/linux/net.h).
pub const SOCK_STREAM: u16 = 1;
/// `SOCK_DGRAM` (include/linux/net.h).
pub const SOCK_DGRAM: u16 = 2;

/// False for raw sockets: they get copies of packets for other sockets. Not inlined, so that it has its own stack frame.
#[inline(never)]
pub fn is_datagram(sk: u64) -> bool {
    read(sk, OFF_SOCK_TYPE.load()) == Some(SOCK_DGRAM)
}

/// `TCP_TIME_WAIT` and `TCP_NEW_SYN_RECV` (include/net/tcp_states.h).
const TIME_WAIT: u8 = 6;
const NEW_SYN_RECV: u8 = 12;

/// True for a full `struct sock`. Before and after a connection, the kernel uses shorter structures instead.
#[inline(always)]
pub fn is_whole(sk: u64) -> bool {
    read::<u8>(sk, OFF_SOCK_STATE.load())
        .is_some_and(|state| !matches!(state, TIME_WAIT | NEW_SYN_RECV))
}

/// The last packet in the socket's queue of errors.
#[inline(always)]
pub fn last_icmp(sk: u64) -> Option<u64> {
    let queue = sk + OFF_SOCK_ERROR_QUEUE_TAIL.load() as u64; // its member `prev`
    let tail = read::<u64>(queue, 0)?;
    // In an empty queue, `prev` points at the queue's head, which begins with `next`, right before `prev`.
    (tail != 0 && tail + 8 != queue).then_some(tail)
}
