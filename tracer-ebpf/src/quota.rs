//! Counts the entries that each client has in the shared maps; see [`tracer_common::quota`].

use aya_ebpf::{bindings::BPF_NOEXIST, maps::HashMap};
use tracer_common::{
    ClientMap,
    quota::{ALL, ByAddress, Share, is_claimed, is_within_quota},
};

use crate::{
    maps::{POD_ADDRESSES, QUOTAS, QUOTAS_RETURNED, UNKNOWN_SOURCES, UNKNOWN_SOURCES_PRESENT},
    ring,
    util::{add, sub},
};

#[inline(always)]
fn at(place: u32) -> Option<&'static mut [u64; 8]> {
    // SAFETY: an array's value, added to atomically.
    QUOTAS
        .get_ptr_mut(place)
        .map(|quota| unsafe { &mut (*quota).0 })
}

/// The number of entries at a place of `QUOTAS`: those created, minus those that user space has deleted.
/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn quota_held(place: u32, share: u32) -> u64 {
    held(place, share)
}

#[inline(always)]
fn held(place: u32, share: u32) -> u64 {
    let (Some(taken), Some(returned)) = (QUOTAS.get_ptr(place), QUOTAS_RETURNED.get_ptr(place))
    else {
        return 0;
    };
    let share = core::hint::black_box(share as usize);
    // SAFETY: arrays' values.
    let (taken, returned) = unsafe { (&(*taken).0, &(*returned).0) };
    if share < taken.len() {
        taken[share].wrapping_sub(returned[share])
    } else {
        0
    }
}

/// True if the map has no entries.
#[inline(always)]
pub fn is_empty(share: Share) -> bool {
    // If the map never had an entry, the first check saves the read of `QUOTAS_RETURNED`.
    at(ALL).is_some_and(|all| all[share.map()] == 0) || held(ALL, share.map() as u32) == 0
}

/// True if the clients of a place may have one more entry.
#[inline(always)]
pub fn may_acquire(place: u32, share: Share) -> bool {
    let left = share
        .capacity()
        .wrapping_sub(quota_held(ALL, share.map() as u32));
    is_within_quota(quota_held(place, share as u32), left, share.capacity())
}

/// Inserts an entry if the key has none and the client's quota allows it. For maps whose entries user space deletes. A full
/// map is counted in `MAP_FULL`; an exhausted quota is not.
#[inline(always)]
pub fn enter<K, V>(
    (map, name): (&HashMap<K, V>, ClientMap),
    key: &K,
    fresh: &V,
    place: u32,
    share: Share,
) {
    if map.get_ptr(key).is_some() || !may_acquire(place, share) {
        return;
    }
    if map.insert(key, fresh, BPF_NOEXIST as u64).is_ok() {
        acquire(place, share);
    } else if map.get_ptr(key).is_none() {
        // If the key exists, another CPU has inserted it first, which is fine.
        ring::count_full(name);
    }
}

/// Counts one more entry.
#[inline(always)]
pub fn acquire(place: u32, share: Share) {
    if let (Some(mine), Some(all)) = (at(place), at(ALL)) {
        add(&mut mine[share as usize], 1);
        add(&mut all[share.map()], 1);
    }
}

/// Counts one entry less.
#[inline(always)]
pub fn release(place: u32, share: Share) {
    if let (Some(mine), Some(all)) = (at(place), at(ALL)) {
        sub(&mut mine[share as usize], 1);
        sub(&mut all[share.map()], 1);
    }
}

/// True if this map may get a new entry for an address:
/// - The address of a pod of this node is always admitted, unless the packet came from another pod's namespace.
/// - Any other address counts as an unknown source, and is admitted until the limit of unknown sources is reached.
///
/// `sender` and `netns` are as in [`is_claimed`].
#[inline(always)]
pub fn admits(map: ByAddress, address: &[u32; 4], sender: u64, netns: u32) -> bool {
    if let Some(owner) = POD_ADDRESSES.get_ptr(address)
        // SAFETY: a map's value.
        && !is_claimed(unsafe { *owner }, sender, netns)
    {
        return true;
    }
    let (Some(entered), Some(seen)) = (
        UNKNOWN_SOURCES.get_ptr_mut(map as u32),
        UNKNOWN_SOURCES_PRESENT.get_ptr(map as u32),
    ) else {
        return false;
    };
    // SAFETY: arrays' values.
    let (entered, seen) = unsafe { (&mut *entered, *seen) };
    if seen.present + entered.wrapping_sub(seen.entered) >= map.max_unknown_sources() {
        return false;
    }
    add(entered, 1);
    true
}
