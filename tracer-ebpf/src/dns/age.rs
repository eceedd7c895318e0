//! Ends the lookups that are past their deadline. The programs are not attached: user space runs them.

use core::{ffi::c_void, ptr::null_mut};

use aya_ebpf::{
    EbpfContext as _, helpers::bpf_ktime_get_ns, macros::raw_tracepoint,
    programs::RawTracePointContext,
};
use tracer_common::dns::{
    AGE_MARGIN_NS, ARRIVED_NS, Cause, Detail, Drop, ERROR_STANDS_NS, Ended, Lookup, LookupKey,
    Outcome, SETS, Served, ServedKey, SocketError, WAYS,
};

use super::{
    end::{end, end_answered},
    served,
    slots::{SERVING, WAITING},
};
use crate::{
    layout::DNS_TIMEOUT_NS,
    maps::{EXPIRED, SOCKET_ERRORS},
    scan::{block, blocks},
};

/// Not attached: user space runs it (BPF_PROG_TEST_RUN) to end the lookups past their deadline, and
/// the queries that a server has not answered by then.
#[raw_tracepoint(tracepoint = "neigh_create")]
pub fn dns_age(ctx: RawTracePointContext) -> i32 {
    let _ = ctx.as_ptr();
    for first in blocks(SETS) {
        dns_age_sets(first);
    }
    WAITING.for_each_overflown(age);
    SERVING.for_each_overflown(age_served);
    0
}

/// Not attached: as [`dns_age`], for one lookup or one query at a server, on kernels without bpf_for_each_map_elem. The
/// first argument is not 0 for a query at a server. The others are the words of the key.
#[raw_tracepoint(tracepoint = "neigh_create")]
pub fn dns_age_one(ctx: RawTracePointContext) -> i32 {
    let words = [
        ctx.arg::<u64>(1),
        ctx.arg::<u64>(2),
        ctx.arg::<u64>(3),
        ctx.arg::<u64>(4),
        ctx.arg::<u64>(5),
        ctx.arg::<u64>(6),
    ];
    let key = words.as_ptr();
    if ctx.arg::<u64>(0) != 0 {
        let key: *const ServedKey = key.cast();
        // SAFETY: six words are such a key.
        if let Some((served, taken_ns)) = SERVING.find_taken(unsafe { &*key }) {
            // SAFETY: a map's value.
            unsafe { age_taken(key, served, taken_ns) };
        }
    } else {
        let key: *const LookupKey = key.cast();
        // SAFETY: the first two words are such a key.
        if let Some(lookup) = WAITING.find(unsafe { &*key }) {
            // SAFETY: as bpf_for_each_map_elem would call it.
            unsafe { age(null_mut(), key, lookup, null_mut()) };
        }
    }
    0
}

/// Checks the block of sets that begins at `first`. Global, like the next two functions: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_age_sets(first: u32) -> u64 {
    for set in block(first) {
        if !WAITING.is_unused(set) || !SERVING.is_unused(set) {
            for way in 0..WAYS {
                dns_age_lookup(set + way * SETS);
                dns_age_query(set + way * SETS);
            }
        }
    }
    0
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_age_lookup(index: u32) -> u64 {
    if let Some((slot, _)) = WAITING.taken_at(index) {
        // SAFETY: as bpf_for_each_map_elem would call it.
        unsafe {
            let key = (*slot).key;
            age(
                null_mut(),
                &raw const key,
                &raw mut (*slot).value,
                null_mut(),
            );
        }
    }
    0
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_age_query(index: u32) -> u64 {
    if let Some((slot, taken_ns)) = SERVING.taken_at(index) {
        // SAFETY: an array's value.
        unsafe { age_taken(&raw const (*slot).key, &raw mut (*slot).value, taken_ns) };
    }
    0
}

unsafe extern "C" fn age_served(
    _map: *mut c_void,
    key: *const ServedKey,
    served: *mut Served,
    _context: *mut c_void,
) -> i64 {
    // SAFETY: the kernel calls with valid pointers.
    unsafe { age_taken(key, served, 0) };
    0
}

/// # Safety
///
/// The pointers are valid.
#[inline(always)]
unsafe fn age_taken(key: *const ServedKey, served: *mut Served, taken_ns: u64) {
    // SAFETY: the helper has no precondition; the caller's pointers.
    let (now_ns, key, served) = unsafe { (bpf_ktime_get_ns(), *key, *served) };
    let _ = served::expire(&key, &served, taken_ns, now_ns); // not expired yet, or another program has ended it
}

unsafe extern "C" fn age(
    _map: *mut c_void,
    key: *const LookupKey,
    lookup: *mut Lookup,
    _context: *mut c_void,
) -> i64 {
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    // SAFETY: the kernel calls with valid pointers.
    let (key, lookup) = unsafe { (*key, &mut *lookup) };
    let timeout_ns = DNS_TIMEOUT_NS.load();
    let answered_ns = lookup.answered_ns;
    if answered_ns != 0 {
        if answered_ns < lookup.started_ns {
            // The answer belonged to the previous lookup in this place. Clear it, or nothing could end this lookup.
            lookup.answered_ns = 0;
        } else if now_ns > answered_ns + stands_ns(lookup.outcome) {
            end_answered(&key, lookup);
        }
        return 0;
    }
    if let Some(error) = socket_error(&key, lookup)
        && now_ns > error.ktime_ns + ERROR_STANDS_NS
    {
        if lookup.drop_reason == 0 {
            lookup.dropped(
                false,
                Drop {
                    reason: error.error as u16,
                    cause: meaning(error.error) as u8,
                    detail: Detail::SendError as u8,
                },
            );
        }
        let over_ns = if error.ktime_ns > lookup.started_ns {
            error.ktime_ns
        } else {
            lookup.started_ns
        };
        end(&key, lookup, Outcome::Unreachable as u32, over_ns);
        return 0;
    }
    if lookup.started_ns == 0 || !lookup.expired(now_ns, timeout_ns + AGE_MARGIN_NS) {
        return 0;
    }
    if lookup.marks & Lookup::LATE == 0 {
        // If the map is full, the least recently used lookup is evicted, and a late answer to it counts as unmatched.
        let _ = EXPIRED.insert(&LookupKey { slot: 0, ..key }, &ended(lookup), 0);
    }
    // A server answered with an error, and no other server answered after it.
    let outcome = if Outcome::is_error(lookup.outcome) {
        lookup.outcome
    } else {
        Outcome::Timeout as u8
    };
    // The lookup ends at its deadline, however late user space runs this program.
    let deadline_ns = lookup.started_ns + timeout_ns;
    end(&key, lookup, outcome as u32, deadline_ns);
    0
}

/// How long after an answer its lookup may still change. Nanoseconds.
#[inline(always)]
fn stands_ns(outcome: u8) -> u64 {
    if Outcome::is_error(outcome) {
        ERROR_STANDS_NS
    } else {
        ARRIVED_NS
    }
}

/// The two queries of one call to the resolver are sent within this time. Nanoseconds. If the error for the first query
/// interrupts glibc's `sendmmsg`, it sends the second by itself, and may wait for a CPU in between. A throttled container may
/// wait for 100 ms.
const SAME_CALL_NS: u64 = 200_000_000;

/// The ICMP error that the lookup's socket got.
#[inline(always)]
fn socket_error(key: &LookupKey, lookup: &Lookup) -> Option<SocketError> {
    // SAFETY: a map's value.
    let error = unsafe { *SOCKET_ERRORS.get_ptr(&{ key.socket })? };
    // A resolver that gets the error for one query gives up the other too, which it may have sent just after the error came.
    (lookup.started_ns != 0 && error.ktime_ns + SAME_CALL_NS > lookup.started_ns).then_some(error)
}

/// What an ICMP error means (include/uapi/asm-generic/errno.h).
#[inline(always)]
fn meaning(error: u64) -> Cause {
    match error {
        111 => Cause::PortUnreachable, // ECONNREFUSED
        _ => Cause::NoRoute,
    }
}

#[inline(always)]
fn ended(lookup: &Lookup) -> Ended {
    Ended {
        deadline_ns: lookup.started_ns + DNS_TIMEOUT_NS.load(),
        question_hash: lookup.question_hash,
    }
}
