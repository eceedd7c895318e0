//! Counts the failed connects of each container by the address that it called.
//!
//! The functions with C linkage are global: see [`crate::util`].

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    connects::{CONNECTS as LEN, Connects, flag},
    tcp::{Ends, Key},
};

use super::{
    exchanges,
    socket::{owner, try_ends},
};
use crate::{
    maps::{CONNECT_SETS, CONNECTS},
    sets::{Cache, NOWHERE, clear, oldest},
    slots::{hash, mix},
    util::{add, hide_from_verifier},
};

const CACHE: Cache<Connects> = Cache {
    sets: &CONNECT_SETS,
    values: &CONNECTS,
    len: LEN,
};

/// The entry of this client for this destination. It is made if there is none.
#[inline(always)]
pub fn of(key: &Key, netns: u32, ends: &Ends) -> Option<&'static mut Connects> {
    CACHE.at(tcp_find_connects(key, ends, netns) as u32)
}

/// Counts a connect that has failed with this [`tracer_common::tcp::Outcome`].
#[inline(always)]
pub fn count(connects: &mut Connects, outcome: u64) {
    let index = hide_from_verifier(outcome, connects.tag) as usize;
    if let Some(result) = connects.results.get_mut(index) {
        add(result, 1);
    }
}

/// An attempt has failed, or has succeeded after it was counted as waiting. `flags`: those of its
/// [`tracer_common::tcp::Connecting`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_end_connect(sk: u64, outcome: u64, flags: u64) -> u64 {
    end(sk, outcome, flags as u16).is_some() as u64
}

#[inline(always)]
fn end(sk: u64, outcome: u64, flags: u16) -> Option<()> {
    let (key, netns) = owner(sk)?;
    let mut ends = Ends::default();
    try_ends(sk, &mut ends)?;
    let connects = of(&key, netns, &ends)?;
    // Otherwise it would both wait and have failed until the next look.
    let (waiting, was) = (&mut connects.waiting, |bit: u16| (flags & bit != 0) as u32);
    waiting.all = waiting.all.saturating_sub(was(flag::WAITING));
    waiting.overdue = waiting.overdue.saturating_sub(was(flag::OVERDUE));
    if outcome != 0 {
        count(connects, outcome);
    }
    Some(())
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_find_connects(key: *const Key, ends: *const Ends, netns: u32) -> u64 {
    // SAFETY: the caller passes valid pointers, or null.
    let (Some(key), Some(ends)) = (unsafe { (key.as_ref(), ends.as_ref()) }) else {
        return NOWHERE;
    };
    find(key, ends, netns).map_or(NOWHERE, u64::from)
}

#[inline(always)]
fn find(key: &Key, ends: &Ends, netns: u32) -> Option<u32> {
    let scope = mix(mix(0, key.net_cookie), key.cgroup_id);
    let tag = hash(&ends.destination, ends.destination_port, scope);
    let rank = |place: u32| tcp_connects_rank(place as u64, netns as u64) as u32;
    let place = CACHE.places(tag)?.claim(|set| oldest(LEN, set, rank));
    let connects = CACHE.at(place)?;
    if connects.tag != tag {
        clear(connects);
        (connects.tag, connects.owner, connects.netns) = (tag, *key, netns);
        (connects.address, connects.family) = (ends.destination, ends.family);
        connects.port = ends.destination_port;
        // SAFETY: the helper has no precondition.
        connects.created_ns = unsafe { bpf_ktime_get_ns() };
    }
    connects.used_at = exchanges::now();
    Some(place)
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_connects_rank(place: u64, netns: u64) -> u64 {
    let rank = |connects: &mut Connects| connects.eviction_rank(exchanges::now(), netns as u32);
    CACHE.at(place as u32).map_or(0, rank) as u64
}
