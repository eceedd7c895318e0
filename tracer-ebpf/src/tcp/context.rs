//! Records how connections end, so that a failure can be compared with the other connections to its destination.
//!
//! The functions are global: see [`crate::util`]. They return a [`Context`] as a word.

use aya_ebpf::helpers::{bpf_get_current_task, bpf_ktime_get_ns};
use tracer_common::{
    flow::{Caller, Flow},
    follow_up::{IDLE_NS, REACHED_NS, Reached},
    slots::SLOTS,
    tcp::{Connecting, Context, Destination, Ends, Key},
};

use super::{
    flows, follow_up, paths,
    socket::{is_local, last_packet_ns, try_ends},
};
use crate::{
    layout::*,
    maps::{REACHED, TRIES},
    node,
    ports::PF_EXITING,
    slots::{hash, slot},
    util::{net_cookie, prefetch_at, read, read_fast},
};

/// Decodes a [`Context`] from the word that a function of this file has returned.
#[inline(always)]
pub fn from_word(word: u64) -> Context {
    // SAFETY: any bytes are valid.
    unsafe { core::mem::transmute(word) }
}

#[inline(always)]
fn to_word(context: Context) -> u64 {
    // SAFETY: it has no padding.
    unsafe { core::mem::transmute(context) }
}

/// The hash of a destination, as in [`Destination`].
#[inline(always)]
fn called(ends: &Ends, net_cookie: u64) -> u64 {
    let scope = if is_local(ends) { net_cookie } else { 0 };
    hash(&ends.destination, ends.destination_port, scope)
}

#[inline(always)]
fn note_reached(tag: u64, ktime_ns: u64) {
    if let Some(reached) = slot(&REACHED, tag) {
        *reached = Reached { tag, ktime_ns };
    }
}

/// When this server last accepted a connection; 0 if that is not known.
#[inline(always)]
fn reached(tag: u64) -> u64 {
    let reached = slot(&REACHED, tag).filter(|reached| reached.tag == tag);
    reached.map_or(0, |reached| reached.ktime_ns)
}

/// Prefetches the entries that [`tcp_note_connected`] needs.
#[inline(always)]
pub fn prefetch_connected(key: &Key, ends: &Ends, pid: u32) {
    let tries = follow_up::tries_tag(key.net_cookie, pid, ends.destination_port);
    prefetch_at(&TRIES, tries as u32 % SLOTS);
    prefetch_at(&REACHED, called(ends, key.net_cookie) as u32 % SLOTS);
    flows::prefetch_of_client(key, ends);
}

/// An attempt has succeeded.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_connected(
    sk: u64,
    key: *const Key,
    ends: *const Ends,
    connecting: *const Connecting,
    now_ns: u64,
) -> u64 {
    // SAFETY: the caller passes valid pointers, or null.
    let (Some(key), Some(ends), Some(connecting)) =
        (unsafe { (key.as_ref(), ends.as_ref(), connecting.as_ref()) })
    else {
        return 0;
    };
    let used_since_ns = note_caller(sk, key, ends, now_ns);
    follow_up::note_fallback(key.net_cookie, ends, connecting, now_ns, used_since_ns)
}

/// Returns [`Caller::used_since_ns`].
#[inline(always)]
fn note_caller(sk: u64, key: &Key, ends: &Ends, now_ns: u64) -> u64 {
    note_reached(called(ends, key.net_cookie), now_ns);
    let Some(Flow { caller, .. }) = flows::of_client(sk, key, ends) else {
        return now_ns;
    };
    if caller.connected_ns == 0 || caller.connected_ns + IDLE_NS < now_ns {
        caller.used_since_ns = now_ns;
    }
    (caller.connected_ns, caller.failed) = (now_ns, 0);
    caller.used_since_ns
}

/// [`Caller::connected_ns`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_last_connected(sk: u64) -> u64 {
    flows::known_of_client(sk).map_or(0, |flow| flow.caller.connected_ns)
}

/// A proxy in the client's own pod has accepted its attempt.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_proxied(sk: u64, key: *const Key, ends: *const Ends) -> u64 {
    // SAFETY: the caller passes valid pointers, or null.
    if let (Some(key), Some(ends)) = unsafe { (key.as_ref(), ends.as_ref()) }
        && let Some(flow) = flows::of_client(sk, key, ends)
    {
        flow.via_proxy = 1;
    }
    0
}

/// A server on this node has accepted a connection. Its client may be on another node, or may have connected to a Service.
#[inline(always)]
pub fn note_accepted(sk: u64) -> u64 {
    let mut ends = Ends::default();
    if try_ends(sk, &mut ends).is_none() {
        return 0;
    }
    (ends.destination, ends.destination_port) = (ends.source, ends.source_port);
    let net = read_fast(sk, OFF_SOCK_NET.load()).filter(|net| node::has_net(*net));
    if let Some(cookie) = net.and_then(net_cookie) {
        note_reached(called(&ends, cookie), last_packet_ns(sk));
    }
    0
}

/// An attempt has failed. `to`: where its packets went. `started_ns` is 0 if it is not known.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_failed(
    sk: u64,
    key: *const Key,
    ends: *const Ends,
    to: *const Destination,
    started_ns: u64,
) -> u64 {
    // SAFETY: the caller passes valid pointers, or null.
    let (Some(key), Some(ends), Some(to)) = (unsafe { (key.as_ref(), ends.as_ref(), to.as_ref()) })
    else {
        return 0;
    };
    let Some(Flow { caller, .. }) = flows::of_client(sk, key, ends) else {
        return 0;
    };
    let called = called(ends, key.net_cookie);
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    if caller.failed == 0 {
        caller.failing_ns = if started_ns == 0 { now_ns } else { started_ns };
    }
    caller.failed = caller.failed.saturating_add(1);
    let server = hash(&to.address, to.port, to.net_cookie);
    let mut reached_ns = reached(server);
    // A Service may still answer through its other pods. But then this client would also connect now and then.
    if caller.connected_ns == 0 || now_ns.wrapping_sub(caller.connected_ns) > REACHED_NS {
        reached_ns = reached_ns.max(reached(called));
    }
    let others_connect = reached_ns > caller.failing_ns
        && caller.connected_ns < caller.failing_ns
        && reached_ns + REACHED_NS > now_ns;
    // A client that got through before fails now, so the earlier connections prove nothing any more.
    if caller.failed == 1 && caller.connected_ns != 0 && reached_ns < caller.failing_ns {
        note_reached(server, 0);
        note_reached(called, 0);
    }
    to_word(Context {
        in_a_row: caller.failed,
        others_connect: others_connect as u8,
        ..Context::default()
    })
}

/// A client's connection ends after it has received data.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_answered(sk: u64) -> u64 {
    if let Some(flow) = flows::known_of_client(sk) {
        note_answered(sk, flow);
    }
    0
}

/// As [`tcp_note_answered`], but inlined, for callers that already have the flow.
#[inline(always)]
pub fn note_answered(sk: u64, flow: &mut Flow) -> Option<()> {
    add_answers(&mut flow.caller, 1);
    paths::note(sk, flow, 0)
}

#[inline(always)]
fn add_answers(caller: &mut Caller, answers: u16) {
    if caller.unanswered != 0 {
        (caller.answered, caller.unanswered) = (0, 0);
    }
    caller.answered = caller.answered.saturating_add(answers);
}

/// The current process gives up a connection without an answer. `answers` is the number of answers to its earlier requests.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_unanswered(sk: u64, answers: u64) -> u64 {
    let Some(Flow { caller, .. }) = flows::known_of_client(sk) else {
        return 0;
    };
    if answers != 0 {
        add_answers(caller, answers as u16);
    }
    caller.unanswered = caller.unanswered.saturating_add(1);
    // SAFETY: the helper has no precondition.
    let task = unsafe { bpf_get_current_task() };
    let exited = OFF_TASK_FLAGS.load() != ABSENT
        && read::<u32>(task, OFF_TASK_FLAGS.load()).is_some_and(|flags| flags & PF_EXITING != 0);
    to_word(Context {
        answered: caller.answered,
        in_a_row: caller.unanswered,
        exited: exited as u8,
        ..Context::default()
    })
}
