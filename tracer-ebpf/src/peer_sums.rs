//! Finds and makes the entries of [`tracer_common::peer_sums`].
//!
//! The functions with C linkage are global: see [`crate::util`]. They take only numbers, so they stay global on the oldest
//! kernels.

use core::hint::black_box;

use aya_ebpf::helpers::generated::bpf_jiffies64;
use tracer_common::{
    dns,
    peer_sums::{Entry, Key, PEER_SUMS as LEN, PERIOD_BITS, Sums, second_tag},
    quota,
    slots::WAYS,
};

use crate::{
    layout::{FOLLOWS_CALLS, JIFFY_NS},
    maps::{PEER_QUOTAS, PEER_SUM_SETS, PEER_SUMS, PEER_SUMS_LOST},
    sets::{Cache, NOWHERE, Tagged, clear, oldest},
    util::{add, compare_exchange, hide_from_verifier},
};

const CACHE: Cache<Entry> = Cache {
    sets: &PEER_SUM_SETS,
    values: &PEER_SUMS,
    len: LEN,
};

/// An entry of this age, in periods, has been idle for a whole one.
const EVICTABLE: u64 = 2;
/// An entry of this age is as good as a free place. Reusing those keeps the used part of the map small.
const FORGOTTEN: u64 = 8;

impl Tagged for Entry {
    #[inline(always)]
    fn tag(&self) -> u64 {
        self.tag
    }
}

#[inline(always)]
fn period() -> u64 {
    // SAFETY: the helper has no precondition.
    unsafe { bpf_jiffies64() }.wrapping_mul(JIFFY_NS.load()) >> PERIOD_BITS
}

/// The counters of a tag, if they are in its first place and were used in this period, which is the usual case.
#[inline(always)]
pub fn current(tag: u64) -> Option<&'static mut Sums> {
    let entry = CACHE.at(CACHE.first(tag))?;
    (entry.tag == tag && entry.period == period()).then_some(&mut entry.sums)
}

/// True if this key has an entry.
#[inline(always)]
pub fn has(key: &Key) -> bool {
    peer_sums_search(key.tag()) != NOWHERE
}

/// The place that counts for this key: its own, or a merged one. If there is none, [`sums`] counts the loss.
#[inline(always)]
pub fn place(key: &Key) -> u64 {
    let (owner, [low, high]) = (key.owner, key.address);
    peer_sums_place(owner.cgroup_id, owner.net_cookie, low, high, key.details)
}

/// The counters at a place. Without a place, `calls` count as lost.
#[inline(always)]
pub fn sums(place: u64, calls: u64) -> Option<&'static mut Sums> {
    if let Some(entry) = CACHE.at(place as u32) {
        return Some(&mut entry.sums);
    }
    // SAFETY: an array's value, added to atomically.
    add(unsafe { &mut *PEER_SUMS_LOST.get_ptr_mut(0)? }, calls);
    None
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn peer_sums_place(
    cgroup_id: u64,
    net_cookie: u64,
    low: u64,
    high: u64,
    details: u64,
) -> u64 {
    // Not in the callers, whose stack frames would grow.
    if FOLLOWS_CALLS.load() == 0 {
        return NOWHERE;
    }
    let mut key = Key {
        owner: dns::Key {
            cgroup_id,
            net_cookie,
        },
        address: [low, high],
        details,
    };
    let tag = key.tag();
    if current(tag).is_some() {
        return CACHE.first(tag) as u64;
    }
    for _ in 0..3 {
        if let Some(place) = find_or_make(&key) {
            return place;
        }
        key = key.merged();
    }
    NOWHERE
}

#[inline(always)]
fn find_or_make(key: &Key) -> Option<u64> {
    let quota = quota::place(&key.owner) as u64;
    let place = peer_sums_search(key.tag());
    if let Some(entry) = CACHE.at(place as u32) {
        if entry.period != period() {
            if peer_sums_admit(quota, key.details) == 0 {
                return None;
            }
            entry.period = period();
        }
        return Some(place);
    }
    if peer_sums_admit(quota, key.details) == 0 {
        return None;
    }
    let mut place = peer_sums_claim(key.tag());
    if place == NOWHERE {
        place = peer_sums_claim(second_tag(key.tag()));
    }
    CACHE.at(place as u32)?.key = *key;
    Some(place)
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn peer_sums_search(tag: u64) -> u64 {
    match CACHE.search(tag) {
        NOWHERE => CACHE.search(second_tag(tag)),
        place => place,
    }
}

/// Counts one more entry for this period, and returns 0 if that is above the limit. `details`: [`Key::details`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn peer_sums_admit(quota: u64, details: u64) -> u64 {
    let key = Key {
        details,
        ..Key::default()
    };
    let Some((share, limit)) = key.limit() else {
        return 1;
    };
    let Some(quota) = PEER_QUOTAS.get_ptr_mut(quota as u32) else {
        return 1;
    };
    // SAFETY: an array's value. If two CPUs write at once, the container gets one entry more.
    let quota = unsafe { &mut *quota };
    let now = period() as u32;
    if quota.period != now {
        clear(quota);
        quota.period = now;
    }
    match quota.used.get_mut(black_box(share)) {
        Some(used) if *used < limit => {
            *used += 1;
            1
        }
        _ => 0,
    }
}

/// Gives a tag an empty entry in its set, unless all are in use.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn peer_sums_claim(tag: u64) -> u64 {
    claim(tag).map_or(NOWHERE, u64::from)
}

#[inline(always)]
fn claim(tag: u64) -> Option<u32> {
    let rank = |place: u32| {
        let used = CACHE.at(place).map_or(u64::MAX, |entry| entry.period);
        let age = period().saturating_sub(used).min(FORGOTTEN);
        // Of equally old ones, the first.
        hide_from_verifier(age, used) as u32 * WAYS + (WAYS - 1 - place / (LEN / WAYS))
    };
    let place = oldest(LEN, CACHE.first(tag), rank);
    let entry = CACHE.at(place)?;
    let (used, now) = (entry.period, period());
    if now.saturating_sub(used) < EVICTABLE {
        return None;
    }
    // SAFETY: an aligned word of an array's value.
    match unsafe { compare_exchange(&raw mut entry.period, used, now) } {
        // The kernel lacks the instruction. If two CPUs claim this place at once, their first counts may be mixed.
        1 => entry.period = now,
        found if found != used => return None,
        _ => {}
    }
    clear(&mut entry.sums);
    entry.generation += 1;
    entry.tag = tag;
    CACHE.places(tag)?.take(place);
    Some(place)
}
