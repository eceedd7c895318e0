//! Looks at the attempts in progress once a second: counts those that wait, and reports those that are overdue. A client
//! without a timeout waits two minutes until its attempt ends.
//!
//! `round` is [`Waiting::looked_at`]. The functions with C linkage are global: see [`crate::util`].

use core::ffi::c_void;

use aya_ebpf::helpers::{bpf_ktime_get_ns, generated::bpf_for_each_map_elem};
use tracer_common::{
    connects::{AGAIN_MS, EVENTS_AT_ONCE, OVERDUE_MS, WAITING_MS, Waiting, flag},
    quota::Share,
    tcp::{CONNECTING_SLOTS, Connecting, Destination, Ends, Outcome},
};

use super::{
    IPPROTO_TCP, connecting, connects,
    counters::client,
    follow_up,
    report::{End, redirected, send_record},
    socket::{SYN_SENT, ends_of, has_sent, owner},
};
use crate::{
    layout::*,
    maps::{CONNECTING, CONNECTING_PLACES},
    quota,
    util::read,
};

/// Looks at the attempts in the array.
#[inline(always)]
pub fn look_at_slots(round: u64) {
    for index in 0..CONNECTING_SLOTS {
        tcp_look_at_slot(round, index);
    }
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_look_at_slot(round: u64, index: u32) -> u64 {
    match CONNECTING_PLACES.get(index).map_or(0, |slot| slot.socket) {
        0 => 0,
        sk => look_at(round, sk),
    }
}

/// Looks at the attempts in the hash map.
#[inline(always)]
pub fn look_at_others(mut round: u64) {
    unsafe extern "C" fn each(
        _map: *mut c_void,
        sk: *const u64,
        _attempt: *mut Connecting,
        round: *mut u64,
    ) -> i64 {
        // SAFETY: the kernel calls with valid pointers.
        unsafe { look_at(*round, *sk) };
        0
    }
    if quota::is_empty(Share::Connecting) {
        return;
    }
    let map: *const c_void = (&raw const CONNECTING).cast();
    let callback: unsafe extern "C" fn(*mut c_void, *const u64, *mut Connecting, *mut u64) -> i64 =
        each;
    // SAFETY: the helper (5.13) calls back with pointers to a key and a value of that map, and with the third argument.
    unsafe {
        bpf_for_each_map_elem(
            map.cast_mut(),
            callback as *mut c_void,
            (&raw mut round).cast(),
            0,
        )
    };
    // Otherwise LLVM merges this call with that in `silence`, and Linux 6.1 refuses one call for two maps.
    // SAFETY: it has no instruction.
    unsafe { core::arch::asm!("", options(nostack)) };
}

/// Looks at the attempt of one socket.
#[inline(always)]
pub fn look_at(round: u64, sk: u64) -> u64 {
    if tcp_count_waiting(round, sk) == 0 {
        return 0;
    }
    tcp_report_waiting(sk)
}

/// Returns 1 if an event is due.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_count_waiting(round: u64, sk: u64) -> u64 {
    count(round as u32, sk).is_some() as u64
}

#[inline(always)]
fn count(round: u32, sk: u64) -> Option<()> {
    // The socket comes first: its attempt is stored before it gets this state. An entry also stays if its end was not seen.
    if read::<u8>(sk, OFF_SOCK_STATE.load())? as u32 != SYN_SENT
        || read::<u16>(sk, OFF_SOCK_PROTOCOL.load())? != IPPROTO_TCP
        || !has_sent(sk)
    {
        return None;
    }
    let attempt = connecting::of(sk)?;
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let waited_ms = (now_ns.checked_sub(attempt.started_ns)? / 1_000_000) as u32;
    let (key, netns) = owner(sk)?;
    let mut ends = Ends::default();
    if ends_of(sk, &mut ends) == 0 {
        return None;
    }
    if waited_ms < OVERDUE_MS {
        follow_up::note_race(key.net_cookie, &ends, attempt);
    }
    if waited_ms < WAITING_MS {
        return None;
    }
    let waiting = &mut connects::of(&key, netns, &ends)?.waiting;
    if waiting.looked_at != round {
        *waiting = Waiting {
            looked_at: round,
            ..Waiting::default()
        };
    }
    attempt.flags |= flag::WAITING;
    waiting.all += 1;
    waiting.longest_ms = waiting.longest_ms.max(waited_ms);
    let due = waited_ms.checked_sub(OVERDUE_MS)? / AGAIN_MS + 1;
    attempt.flags |= flag::OVERDUE;
    waiting.overdue += 1;
    if attempt.reports == due as u16 || waiting.events >= EVENTS_AT_ONCE {
        return None;
    }
    attempt.reports = due as u16;
    waiting.events += 1;
    Some(())
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_report_waiting(sk: u64) -> u64 {
    report(sk).unwrap_or_default()
}

#[inline(always)]
fn report(sk: u64) -> Option<u64> {
    let (key, netns) = owner(sk)?;
    // The record needs the client's entry, and this may be its first connect.
    client(&key, netns)?;
    let mut ends = Ends::default();
    if ends_of(sk, &mut ends) == 0 {
        return None;
    }
    let attempt = connecting::of(sk)?;
    let mut to = Destination::default();
    let backend = (redirected(&ends, attempt.started_ns, &mut to) != 0).then_some(&to);
    let end = End::of(sk, Outcome::Connecting, &ends);
    Some(send_record(&key, &ends, backend, &end, attempt))
}
