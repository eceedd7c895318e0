//! Stores the connection attempts in progress. Each socket has one slot in a small array. If that is taken, the attempt goes
//! into a hash map, which costs several times as much and has a quota for each client.

use aya_ebpf::bindings::BPF_NOEXIST;
use tracer_common::{
    quota::Share,
    tcp::{CONNECTING_SLOTS, Connecting, ConnectingSlot},
};

use super::counters::node;
use crate::{
    maps::{CONNECTING, CONNECTING_PLACES},
    quota,
    slots::mix,
    util::{add, compare_exchange},
};

#[inline(always)]
fn slot(sk: u64) -> Option<&'static mut ConnectingSlot> {
    let slot = CONNECTING_PLACES.get_ptr_mut(mix(0, sk) as u32 % CONNECTING_SLOTS)?;
    // SAFETY: an array's value, in which all bit patterns are valid.
    Some(unsafe { &mut *slot })
}

/// The attempt of a socket.
#[inline(always)]
pub fn of(sk: u64) -> Option<&'static mut Connecting> {
    let slot = slot(sk)?;
    if slot.socket == sk {
        return Some(&mut slot.connecting);
    }
    // SAFETY: a map's value that only this socket's programs write.
    CONNECTING
        .get_ptr_mut(&sk)
        .map(|attempt| unsafe { &mut *attempt })
}

/// Stores an attempt. `None` if the map is full or the client has used up its quota.
#[inline(always)]
pub fn insert(sk: u64, attempt: &Connecting) -> Option<()> {
    let slot = slot(sk)?;
    // An entry that is there already belongs to an attempt whose end was not seen.
    if slot.socket == sk {
        slot.connecting = *attempt;
        return Some(());
    }
    if !quota::is_empty(Share::Connecting)
        && let Some(there) = CONNECTING.get_ptr_mut(&sk)
    {
        // SAFETY: as in `of`.
        quota::release(unsafe { there.replace(*attempt) }.quota, Share::Connecting);
        quota::acquire(attempt.quota, Share::Connecting);
        return Some(());
    }
    // SAFETY: a word of an array's value.
    if unsafe { compare_exchange(&raw mut slot.socket, 0, sk) } == 0 {
        slot.connecting = *attempt;
    } else if quota::may_acquire(attempt.quota, Share::Connecting)
        && CONNECTING.insert(&sk, attempt, BPF_NOEXIST as u64).is_ok()
    {
        quota::acquire(attempt.quota, Share::Connecting);
    } else {
        return None;
    }
    if let Some(node) = node() {
        add(&mut node.begun, 1);
    }
    Some(())
}

/// Moves the attempt of a socket to `to`. False if it has none, and `None` if another program has just taken it.
#[inline(always)]
pub fn take(sk: u64, to: &mut Connecting) -> Option<bool> {
    let slot = slot(sk)?;
    if slot.socket == sk {
        *to = slot.connecting;
        // SAFETY: as in `insert`.
        if unsafe { compare_exchange(&raw mut slot.socket, sk, 0) } != sk {
            return None;
        }
    } else if let Some(entry) = CONNECTING.get_ptr(&sk) {
        // SAFETY: a map's value; entries outlive the program's RCU section.
        *to = unsafe { *entry };
        CONNECTING.remove(&sk).ok()?;
        quota::release(to.quota, Share::Connecting);
    } else {
        return Some(false);
    }
    add(&mut node()?.over, 1);
    Some(true)
}
