//! How lookups end: by an answer that arrived, by the deadline, or by another question.

use core::hint::{black_box, cold_path};

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    Hook,
    dns::{
        ARRIVED_NS, AnsweredLookup, Cause, Counts, Detail, Drop, Failure, Key, Lookup, LookupKey,
        Outcome, SlotKey as _, Value, bucket,
    },
    event, peers, quota,
};

use super::{
    counters::{client, known_client, node},
    endpoints, servers,
    slots::WAITING,
};
use crate::{
    layout::DNS_SLOW_NS,
    maps::{ANSWERED_LOOKUPS, LAST_ANSWER},
    peer, ring,
    util::{add, add_to_both, hide_from_verifier, prefetch_at},
};

/// Ends the lookup of the previous answer on this CPU, which is now known not to have been dropped. `IS_SHORT`: the
/// caller is a short path.
#[inline(always)]
pub fn count_arrived<const IS_SHORT: bool>() {
    let Some(answered) = LAST_ANSWER.get_ptr_mut(0) else {
        return;
    };
    // SAFETY: as in `answers::try_take`.
    let answered = unsafe { &mut *answered };
    if answered.packet == 0 {
        return;
    }
    answered.packet = 0;
    let key = answered.key;
    if IS_SHORT && end_plain(&key).is_some() {
        return;
    }
    cold_path();
    if let Some(lookup) = WAITING.find(&key) {
        // SAFETY: as in `lookups::follow`.
        let lookup = unsafe { &mut *lookup };
        // A lookup with an error answer waits for a better answer, until `dns_age` ends it.
        let may_improve = Outcome::is_error(lookup.outcome) && WAITING.may_linger();
        if lookup.answered_ns != 0 && !may_improve {
            end_answered(&key, lookup);
        }
    }
}

/// Ends a lookup in the first slot of its set, if its answer was prompt, complete and no error. Otherwise it changes nothing.
#[inline(always)]
fn end_plain(key: &LookupKey) -> Option<()> {
    let slot = WAITING.first_slot(key.set())?;
    let taken_ns = slot.taken_by(key)?;
    // SAFETY: an array's value. If another lookup takes the slot meanwhile, the release fails.
    let lookup = unsafe { &(*slot.0).value };
    // A lookup took its slot at its start. Without an answer, the difference is negative.
    let (outcome, waited_ns) = (lookup.outcome, lookup.answered_ns.wrapping_sub(taken_ns));
    let is_plain = outcome <= NX_DOMAIN
        && waited_ns < DNS_SLOW_NS.load()
        && lookup.is_noted == 0
        && !lookup.seen.was_resent()
        && !lookup.seen.was_truncated();
    if !is_plain {
        return None;
    }
    let server = servers::place(lookup);
    let (value, node) = (known_client(lookup.key)?, node()?);
    if slot.release(taken_ns) {
        servers::count_answered(server, waited_ns);
        add_to_both(
            [&mut value.counts.outcomes, &mut node.outcomes],
            outcome as usize,
            1,
        );
        count_duration(value, node, waited_ns);
    }
    Some(())
}

#[inline(always)]
fn count_duration(value: &mut Value, node: &mut Counts, waited_ns: u64) {
    let bucket = bucket(waited_ns);
    if bucket < node.buckets.len() {
        add(&mut value.counts.buckets[bucket], 1);
        add(&mut node.buckets[bucket], 1);
    }
    add(&mut value.counts.duration_ns, waited_ns);
    add(&mut node.duration_ns, waited_ns);
}

/// Ends a lookup whose answer has arrived.
#[inline(always)]
pub fn end_answered(key: &LookupKey, lookup: &Lookup) {
    end(key, lookup, lookup.outcome as u32, lookup.answered_ns);
}

/// Ends a lookup. Its server's counters are found here, because [`dns_end`] has no stack left for that.
#[inline(always)]
pub fn end(key: &LookupKey, lookup: &Lookup, outcome: u32, now_ns: u64) {
    dns_end(key, lookup, outcome, now_ns, servers::place(lookup));
}

/// Prefetches the slots for the answer to a client's question.
#[inline(always)]
pub fn prefetch_answered(question_hash: u64, client: &Key, id: u16) {
    let place = AnsweredLookup::place(AnsweredLookup::question(question_hash, client), id);
    prefetch_at(&ANSWERED_LOOKUPS, place);
}

/// The slot that holds the answer to this question, or else the one that should take it.
#[inline(always)]
fn answered_slot(question: u64, id: u16) -> Option<*mut AnsweredLookup> {
    let place = AnsweredLookup::place(question, id);
    let first = ANSWERED_LOOKUPS.get_ptr_mut(place)?;
    let second = ANSWERED_LOOKUPS.get_ptr_mut(place ^ 1)?;
    // SAFETY: an array's values.
    let is_first = unsafe { (*first).is_slot_for(&*second, question, id) };
    Some(if is_first { first } else { second })
}

/// The only slot that may hold the answer to this question. It is chosen without a branch, to save the verifier steps.
#[inline(always)]
pub fn find_answered(question: u64, id: u16) -> Option<*const AnsweredLookup> {
    let place = AnsweredLookup::place(question, id);
    // SAFETY: an array's value.
    let difference = unsafe { (*ANSWERED_LOOKUPS.get_ptr(place)?).difference(question, id) };
    let is_other = hide_from_verifier(difference | difference.wrapping_neg(), question) >> 63;
    ANSWERED_LOOKUPS.get_ptr(place ^ is_other as u32)
}

/// Remembers a lookup that was answered without an error. This happens at once, because a lookup on another socket, which
/// this one replaces, may end first. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn dns_remember(key: *const LookupKey, lookup: *const Lookup) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let (Some(key), Some(lookup)) = (unsafe { key.as_ref() }, unsafe { lookup.as_ref() }) else {
        return 0;
    };
    let question = AnsweredLookup::question(lookup.question_hash, &lookup.key);
    if let Some(place) = answered_slot(question, key.id) {
        // This may overwrite another lookup: if its question is asked again, that counts as a new lookup.
        // SAFETY: an array's value.
        unsafe {
            (*place).socket = key.socket;
            (*place).id = AnsweredLookup::id(key.id, lookup.pid);
            (*place).answered_ns = lookup.answered_ns;
            (*place).question = question;
        }
    }
    0
}

/// The time at which another server answered the question of a failed lookup, on another socket; 0 if none did. Not inlined:
/// it needs its own stack frame. Its arguments are numbers, because verifiers before 6.8 lose track of pointers in arguments
/// that LLVM has changed.
#[inline(never)]
fn replaced_ns(socket: u64, id: u64, question: u64, started_ns: u64) -> u64 {
    let Some(answered) = find_answered(question, id as u16) else {
        return 0;
    };
    // SAFETY: an array's value.
    let answered = unsafe { &*answered };
    if answered.replaces(socket, id, question, started_ns) {
        answered.answered_ns
    } else {
        0
    }
}

/// Called when the hook `drops` sees the drop of an answer with this mark
/// ([`LastAnswer::mark`](tracer_common::dns::LastAnswer::mark)). Returns true if it is the last answer that this CPU saw at
/// a socket's filter, and the socket did not get it. It then does not count as an answer.
///
/// The mark proves that it is the same packet, and not a later one in the same memory, which a process could send on
/// purpose.
///
/// A socket that is closed frees packets that arrived but were not read. The kernel gives no reason for these, and before
/// 5.17 it never gives one.
#[inline(always)]
pub fn undo_answer(mark: u64, id: u16, drop: Drop) -> bool {
    // After this hook, the checksum, the socket's own filter or its receive buffer can still drop the packet.
    if !matches!(drop.cause, SOCKET_BUFFER_FULL | DROPPED) {
        return false;
    }
    let Some(answered) = LAST_ANSWER.get_ptr_mut(0) else {
        return false;
    };
    // SAFETY: as in `answers::try_take`.
    let answered = unsafe { &mut *answered };
    if answered.packet != mark || answered.key.id != id {
        return false;
    }
    answered.packet = 0;
    let key = answered.key;
    if let Some(lookup) = WAITING.find(&key) {
        // SAFETY: as in `lookups::follow`.
        let lookup = unsafe { &mut *lookup };
        // SAFETY: the helper has no precondition.
        let age_ns = unsafe { bpf_ktime_get_ns() }.wrapping_sub(lookup.answered_ns);
        if lookup.answered_ns != 0 && (drop.detail != NO_REASON || age_ns <= ARRIVED_NS) {
            lookup.answered_ns = 0;
            lookup.outcome = OK;
            lookup.dropped(true, drop);
        }
    }
    true
}

/// Ends a lookup. Only the program that removes it counts it: all other removals fail.
///
/// Not inlined: it has several callers, and needs its own stack frame. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_end(
    key: *const LookupKey,
    lookup: *const Lookup,
    outcome: u32,
    now_ns: u64,
    server: u64,
) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    if let (Some(key), Some(lookup)) = (unsafe { key.as_ref() }, unsafe { lookup.as_ref() }) {
        let facts = outcome as u8 as u64 | server << SERVER_SHIFT;
        let _ = try_end(key, lookup, facts, now_ns); // without the maps there is nothing to count
    }
    0
}

/// `given`: the outcome, and the place of the server's counters.
#[inline(always)]
fn try_end(key: &LookupKey, lookup: &Lookup, given: u64, now_ns: u64) -> Option<()> {
    let key = *key;
    // Read only once, and after the caller's reads. If another lookup has taken this place since, its start is later than
    // the end of this lookup.
    // SAFETY: a map's value.
    let started_ns = unsafe { (&raw const lookup.started_ns).read_volatile() };
    if started_ns == 0 {
        return None;
    }
    let mut waited_ns = now_ns.checked_sub(started_ns)?;
    if lookup.is_noted != 0 {
        endpoints::remove(lookup.endpoint, &key);
    }
    let mut outcome = given as u8;
    let mut is_slow = false;
    if is_failure(outcome) {
        let replaced_ns = replaced_ns(
            key.socket,
            AnsweredLookup::id(key.id, lookup.pid),
            AnsweredLookup::question(lookup.question_hash, &lookup.key),
            started_ns,
        );
        if replaced_ns != 0 {
            // The client has its answer, and had to wait for it.
            outcome = ABANDONED;
            waited_ns = replaced_ns.saturating_sub(started_ns);
            is_slow = waited_ns >= DNS_SLOW_NS.load();
        }
    } else if outcome != ABANDONED {
        is_slow = lookup.seen.was_resent() || waited_ns >= DNS_SLOW_NS.load();
    }
    let cause = if is_failure(outcome) && outcome < TIMEOUT {
        Cause::Server as u8
    } else if lookup.drop_reason != 0 {
        lookup.drop_cause
    } else if outcome < TIMEOUT && !lookup.seen.was_resent() {
        Cause::Server as u8 // the server was slow
    } else {
        Cause::NoAnswer as u8
    };
    // Packed into one word, because the stack is full. The verifier's paths merge here.
    let mut facts = outcome as u64 | (cause as u64) << 8 | (quota::place(&lookup.key) as u64) << 32;
    facts |= given >> SERVER_SHIFT << SERVER_SHIFT;
    if is_slow {
        facts |= SLOW;
    }
    if lookup.seen.was_truncated() {
        facts |= TRUNCATED;
    }
    let facts = hide_from_verifier(facts, now_ns);
    let waited_ns = hide_from_verifier(waited_ns, now_ns);
    let value = client(lookup.key, lookup.netns)?;
    let server = lookup.decisive_server();
    let peer = peers::Key {
        address: server.address,
        family: server.family,
        kind: peers::Kind::Dns as u16,
    };

    if is_failure(facts as u8) || facts & SLOW != 0 {
        // The rate limit applies to the time of sending.
        // SAFETY: the helper has no precondition.
        let sent_ns = unsafe { bpf_ktime_get_ns() };
        let record = ring::reserve::<Failure>(Hook::Dns, sent_ns, &mut value.event_second);
        if let Some(mut record) = record {
            // Written before the removal, because another lookup may reuse the entry's memory right after it.
            fill(
                record.as_mut_ptr(),
                &key,
                lookup,
                facts as u8,
                (facts >> 8) as u8,
                waited_ns,
                now_ns,
            );
            if !WAITING.remove(&key, started_ns) {
                record.discard(0);
                ring::unsend(Hook::Dns);
                return None;
            }
            record.submit(0);
        } else if !WAITING.remove(&key, started_ns) {
            return None;
        }
    } else if !WAITING.remove(&key, started_ns) {
        return None;
    }

    // Looked up only now, to save stack: when `dns_egress` calls this function, it may use only 128 bytes.
    let node = node()?;
    let outcome = facts as u8;
    // Computed again for each use, because verifiers before 6.8 follow paths on which two checks of one number contradict
    // each other.
    let cause = || black_box((facts >> 8) as u8 as usize);
    if !add_to_both(
        [&mut value.counts.outcomes, &mut node.outcomes],
        outcome as usize,
        1,
    ) {
        let more = usize::from(outcome != ABANDONED);
        add_to_both(
            [&mut value.counts.more_outcomes, &mut node.more_outcomes],
            more,
            1,
        );
    }
    if facts & SLOW != 0 {
        add_to_both([&mut value.counts.slow, &mut node.slow], cause(), 1);
    }
    if facts & TRUNCATED != 0 {
        add(&mut value.counts.truncated, 1);
        add(&mut node.truncated, 1);
    }
    if is_failure(outcome) && add_to_both([&mut value.counts.causes, &mut node.causes], cause(), 1)
    {
        peer::count_here(&peer, peers::Kind::Dns, 1, (facts >> 32) as u16 as u32);
    }
    if (facts as u8) < TIMEOUT {
        count_duration(value, node, waited_ns);
    }
    servers::dns_count_at_server(facts >> SERVER_SHIFT, facts as u8 as u64, waited_ns);
    Some(())
}

const SOCKET_BUFFER_FULL: u8 = Cause::SocketBufferFull as u8;
const DROPPED: u8 = Cause::Dropped as u8;
const NO_REASON: u8 = Detail::NoReason as u8;
const OK: u8 = Outcome::NoError as u8;
const NO_DATA: u8 = Outcome::NoData as u8;
const NX_DOMAIN: u8 = Outcome::NxDomain as u8;
const TIMEOUT: u8 = Outcome::Timeout as u8;
const ABANDONED: u8 = Outcome::Abandoned as u8;

/// Flags in the word that also holds the outcome and the cause.
const SLOW: u64 = 1 << 16;
const TRUNCATED: u64 = 1 << 17;
/// From this bit on, that word has the place of the server's counters. No place has all 16 bits set.
const SERVER_SHIFT: u32 = 48;

#[inline(always)]
fn is_failure(outcome: u8) -> bool {
    !matches!(outcome, OK | NO_DATA | NX_DOMAIN | ABANDONED)
}

#[inline(always)]
pub fn fill(
    record: *mut Failure,
    key: &LookupKey,
    lookup: &Lookup,
    outcome: u8,
    cause: u8,
    waited_ns: u64,
    now_ns: u64,
) {
    // SAFETY: the ring reserved this memory; every field is written.
    unsafe {
        (*record).header = event::Header {
            kind: event::KIND_DNS_FAILURE,
            version: event::VERSION,
            netns: lookup.netns,
            ktime_ns: now_ns,
            net_cookie: lookup.key.net_cookie,
            cgroup_id: lookup.key.cgroup_id,
            pid: lookup.pid,
            _pad: 0,
            comm: lookup.comm,
        };
        (*record).waited_ns = waited_ns;
        (*record).server = *lookup.decisive_server();
        (*record).id = key.id;
        (*record).outcome = outcome;
        (*record).cause = cause;
        // An error answer is unrelated to any packet that was dropped before it.
        let is_error = Outcome::is_error(outcome);
        (*record).drop_reason = if is_error { 0 } else { lookup.drop_reason };
        (*record).question_len = lookup.question_len;
        (*record).drop_detail = if is_error { 0 } else { lookup.drop_detail };
        (*record).seen = lookup.seen;
        (*record).client_port = key.port;
        (*record)._pad = [0; 4];
        // Ring memory cannot overlap a map's value, so this avoids `memmove`, which copies byte by byte.
        (&raw mut (*record).question).copy_from_nonoverlapping(&raw const lookup.question, 1);
    }
}
