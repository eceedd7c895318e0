//! Records what happens at a port, so that the event of a later drop at that port can include it.
//!
//! The functions are global: see [`crate::util`].

use aya_ebpf::helpers::{bpf_get_current_task, bpf_ktime_get_ns};
use tracer_common::drops::PortHistory;

use crate::{
    layout::*,
    slots::Topic,
    util::{net_cookie, read},
};

/// A bit of `task_struct.flags` (include/linux/sched.h). The kernel sets it before it closes the files of a process.
pub const PF_EXITING: u32 = 4;
/// Marks an exit status in a note.
const EXITED: u64 = 1 << 16;
/// `sk_stamp` until the first datagram is read (`SK_DEFAULT_STAMP` of include/net/sock.h).
const NEVER_READ: i64 = -1_000_000_000;
/// `SOCK_RCVTSTAMP`. With this flag or with `SO_TIMESTAMPING`, the application gets the timestamp and `sk_stamp` does not
/// change.
const WANTS_STAMPS: u64 = 1 << 11;

#[inline(always)]
fn write(topic: Topic, sk: u64, value: u64) -> Option<()> {
    let cookie = net_cookie(read(sk, OFF_SOCK_NET.load())?)?;
    let port = u16::from_be(read(sk, OFF_INET_SOCK_SPORT.load())?);
    topic.write(cookie, port, value);
    Some(())
}

/// The current process closes a TCP listener.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn ports_note_closed(sk: u64) -> u64 {
    // SAFETY: the helper has no precondition.
    let task = unsafe { bpf_get_current_task() };
    let is_exiting = OFF_TASK_FLAGS.load() != ABSENT
        && OFF_TASK_EXIT_CODE.load() != ABSENT
        && read::<u32>(task, OFF_TASK_FLAGS.load()).is_some_and(|flags| flags & PF_EXITING != 0);
    let status = if is_exiting {
        read::<u32>(task, OFF_TASK_EXIT_CODE.load()).map_or(0, |code| EXITED | code as u16 as u64)
    } else {
        0
    };
    write(Topic::ClosedPort, sk, status).is_some() as u64
}

/// A UDP socket has lost a datagram.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn ports_note_full(sk: u64) -> u64 {
    let is_never_read = OFF_SOCK_STAMP.load() != ABSENT
        && OFF_SOCK_FLAGS.load() != ABSENT
        && OFF_SOCK_STAMP_FLAGS.load() != ABSENT
        && read(sk, OFF_SOCK_STAMP.load()) == Some(NEVER_READ)
        && read::<u64>(sk, OFF_SOCK_FLAGS.load()).is_some_and(|flags| flags & WANTS_STAMPS == 0)
        && read::<u16>(sk, OFF_SOCK_STAMP_FLAGS.load()) == Some(0);
    write(Topic::FullPort, sk, is_never_read as u64).is_some() as u64
}

/// The [`PortHistory`] of a port in this `struct net`, as a word.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn ports_history(net: u64, port: u64, is_tcp: u64) -> u64 {
    let Some(cookie) = net_cookie(net) else {
        return 0;
    };
    let mut history = PortHistory::default();
    if is_tcp == 0 {
        let note = Topic::FullPort.read(cookie, port as u16);
        history.is_never_read = note.map_or(0, |note| note.value as u8);
    } else if let Some(note) = Topic::ClosedPort.read(cookie, port as u16) {
        // SAFETY: the helper has no precondition.
        let age_ms = unsafe { bpf_ktime_get_ns() }.saturating_sub(note.ktime_ns) / 1_000_000;
        history.closed_ms = age_ms.min(u32::MAX as u64 - 1) as u32 + 1;
        history.exit_status = note.value as u16;
        history.exited = (note.value / EXITED) as u8;
    }
    // SAFETY: it has no padding.
    unsafe { core::mem::transmute(history) }
}
