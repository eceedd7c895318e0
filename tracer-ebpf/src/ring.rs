//! Sends details of events to user space: at a limited rate, and with every loss counted.

use aya_ebpf::maps::ring_buf::RingBufEntry;
use tracer_common::{ClientMap, Hook};

use crate::{
    layout::EVENT_RATE,
    maps::{MAP_FULL, RATE_WINDOWS, RING, RING_STATS},
    util::{add, sub},
};

const SECOND_NS: u64 = 1_000_000_000;

/// Memory for one record, or `None` (which is counted) if the rate is exceeded or the ring is full.
///
/// A client's first record in a second always passes, so that a flood by one pod does not suppress the events of others.
/// `event_second` stores that second for the client. All other records share the hook's budget.
#[inline(always)]
pub fn reserve<T: 'static>(
    hook: Hook,
    now_ns: u64,
    event_second: &mut u64,
) -> Option<RingBufEntry<T>> {
    let stats = RING_STATS.get_ptr_mut(hook as u32)?;
    // SAFETY: a per-CPU array's value; the counters in it are only added to atomically.
    let stats = unsafe { &mut *stats };
    let second = now_ns / SECOND_NS;
    let is_first = *event_second != second;
    if !is_first {
        let window = RATE_WINDOWS.get_ptr_mut(hook as u32)?;
        // SAFETY: an array's value; a lost update between CPUs lets a few more details through.
        let window = unsafe { &mut *window };
        if window.second != second {
            window.second = second;
            window.used = 0;
        }
        if window.used >= EVENT_RATE.load() {
            add(&mut stats.suppressed, 1);
            return None;
        }
        window.used += 1;
    }
    // The result is checked for null only once. At a second check, the verifiers of 6.1 and earlier would enter the null
    // branch with the entry still reserved, because ring memory is not on their list of types that are never null
    // (kernel/bpf/verifier.c, reg_type_not_null). LLVM does not merge these branches, because `add` is inline assembly.
    if let Some(entry) = RING.reserve::<T>(0) {
        if is_first {
            *event_second = second; // only now: a lost record does not count as the first
        }
        add(&mut stats.sent, 1);
        Some(entry)
    } else {
        add(&mut stats.lost, 1);
        None
    }
}

/// As [`reserve`], for a record that must not suppress others. It passes only while half of the hook's budget is left.
#[inline(always)]
pub fn reserve_spare<T: 'static>(hook: Hook, now_ns: u64) -> Option<RingBufEntry<T>> {
    let (window, mut second) = (RATE_WINDOWS.get(hook as u32)?, now_ns / SECOND_NS);
    if window.second == second && 2 * window.used >= EVENT_RATE.load() {
        return None;
    }
    reserve(hook, now_ns, &mut second)
}

/// Counts a new key that found its map full.
#[inline(always)]
pub fn count_full(map: ClientMap) {
    if let Some(full) = MAP_FULL.get_ptr_mut(map as u32) {
        // SAFETY: a per-CPU array's value, added to atomically.
        add(unsafe { &mut *full }, 1);
    }
}

/// Corrects the count for a record that was discarded after [`reserve`] counted it as sent.
#[inline(always)]
pub fn unsend(hook: Hook) {
    if let Some(stats) = RING_STATS.get_ptr_mut(hook as u32) {
        // SAFETY: a per-CPU array's value, added to atomically.
        sub(unsafe { &mut (*stats).sent }, 1);
    }
}
