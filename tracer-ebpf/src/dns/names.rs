//! Reports answers to user space, which follows each name through its search list.
//!
//! While its lookups succeed, a client costs one record a second, and one for each question in 4 s. After an answer without an
//! address, all its answers are reported for a minute, because the next name of the search list may have one. User space then mutes
//! the names that a successful search tries first, because a record adds a sixth to the cost of a lookup.

use core::hint::black_box;

use aya_ebpf::{
    bindings::{
        __sk_buff, BPF_RB_AVAIL_DATA, BPF_RB_FORCE_WAKEUP, BPF_RB_NO_WAKEUP, BPF_RINGBUF_HDR_SZ,
    },
    helpers::{bpf_get_current_task, generated::bpf_skb_load_bytes},
    programs::SkBuffContext,
};
use tracer_common::dns::{
    AnswerHead, AnsweredLookup, Endpoint, Key, LONG_MESSAGE, LONG_QUESTION, LOST, Lookup, Muted,
    NAMES_BYTES, Outcome, QUESTION_LEN, Reply, Reporting, SHORT_MESSAGE, SHORT_QUESTION, SKIPPED,
    TYPE_A, TYPE_AAAA,
};

use super::{
    counters::known_client,
    message::{Answer, HEADER},
};
use crate::{
    layout::{OFF_TASK_TGID, STREAM_MESSAGES},
    maps::{MUTED, NAMES, NAMES_MISSED},
    packet::{self, RawContext as _},
    util::{add, hide_from_verifier, read_fast},
};

/// Converts nanoseconds to approximate seconds (1.07 s).
const SECOND_SHIFT: u32 = 30;
/// For this many seconds after an answer without an address, all answers are reported.
const ALL_FOR: u64 = 60;
/// Converts seconds to the periods in which each question is reported once.
const PERIOD_SHIFT: u32 = 2;
/// Once this many bytes wait, records no longer have the whole message.
const BUSY: u64 = NAMES_BYTES as u64 / 4;
/// User space is woken each time that this many more bytes wait in the ring. A wakeup costs more than a whole lookup.
const WAKE_AT: u64 = NAMES_BYTES as u64 / 8;
/// Once this many bytes wait, the rest of the ring is reserved for clients with few answers.
const NEARLY_FULL: u64 = NAMES_BYTES as u64 / 4 * 3;
/// The records per second that a client may send while the ring is that full.
const FEW: u16 = 100;
const TYPE_CNAME: u16 = 5;

#[repr(C)]
struct Record<const WORDS: usize> {
    head: AnswerHead,
    question: [u64; WORDS],
}

/// Flags in the word that also holds the reply and, in its upper half, the address.
const WAKES: u64 = 1 << 8;
const CONTINUED: u64 = 1 << 16;

/// Reports the answer to a lookup. `is_stray`: it came from an address that was not asked. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn dns_report(
    skb: *mut __sk_buff,
    answer: *const Answer,
    lookup: *const Lookup,
    now_ns: u64,
    is_stray: u64,
) -> u64 {
    // SAFETY: the caller passes valid pointers, or null.
    if let (Some(answer), Some(lookup)) = (unsafe { answer.as_ref() }, unsafe { lookup.as_ref() }) {
        let ctx = &SkBuffContext::of(skb);
        let _ = try_report(ctx, answer, lookup, now_ns, is_stray != 0); // not to be reported
    }
    0
}

#[inline(always)]
fn try_report(
    ctx: &SkBuffContext,
    answer: &Answer,
    lookup: &Lookup,
    now_ns: u64,
    is_stray: bool,
) -> Option<()> {
    let kind = question_type(lookup)?;
    if !is_stray && kind != TYPE_A && kind != TYPE_AAAA {
        return None;
    }
    let client = known_client(lookup.key)?;
    let state = &mut client.reporting;
    let second = now_ns >> SECOND_SHIFT;
    let was_all = second < state.all_until;
    // The usual answers. An IPv6 address is reported, because an empty answer for IPv4 may follow.
    let usual = if kind == TYPE_A {
        Outcome::NoError
    } else {
        Outcome::NoData
    };
    let is_usual = answer.outcome == usual as u8 && answer.is_truncated == 0;
    // Each period uses other bits of the hash, so that two questions do not always share their bit.
    let period = (second >> PERIOD_SHIFT) as u8;
    let bit = 1 << (lookup.question_hash >> (16 + 6 * (period & 7)) & 63);
    if state.period != period {
        (state.period, state.reported) = (period, 0);
    }
    if state.reported & bit == 0 {
        state.reported |= bit;
    } else if !was_all && !is_stray && is_usual && second == state.second {
        return None;
    }
    // A DNS server only forwards individual names from its clients' searches. Checked last, because other CPUs write that count.
    let server = &answer.server;
    if !is_stray
        && client.counts.received != 0
        && !Endpoint::is_loopback(server.family, &server.address)
    {
        return None;
    }
    let (reply, address) = if is_stray {
        (Reply::Stray, 0)
    } else {
        reply(ctx, answer, lookup.question_len as u32)
    };
    let lacks_address = reply == Reply::NxDomain || kind == TYPE_A && reply != Reply::Address;
    let mut wakes = is_stray;
    if lacks_address && state.all_until != second + ALL_FOR {
        state.all_until = second + ALL_FOR;
        // User space reads the process's resolv.conf while it still runs.
        wakes |= !was_all;
    }
    if reply == Reply::NxDomain && was_all && is_muted(lookup, now_ns) {
        state.muted += 1;
        return None;
    }
    // Packed into one word. The verifier's paths merge here.
    let facts = reply as u64
        | (wakes as u64 * WAKES)
        | (was_all as u64 * CONTINUED)
        | (address as u64) << 32;
    let facts = hide_from_verifier(facts, now_ns);
    send(ctx, state, (answer, lookup), now_ns, facts);
    Some(())
}

#[inline(always)]
fn tag(lookup: &Lookup) -> u64 {
    AnsweredLookup::question(lookup.question_hash, &lookup.key)
}

#[inline(always)]
fn is_muted(lookup: &Lookup, now_ns: u64) -> bool {
    let tag = tag(lookup);
    let muted = MUTED.get(Muted::place(tag));
    muted.is_some_and(|muted| muted.tag == tag && now_ns < muted.until_ns)
}

#[inline(always)]
pub fn question_type(lookup: &Lookup) -> Option<u16> {
    // black_box: LLVM checks one register and indexes with another.
    let at = black_box((lookup.question_len as usize).wrapping_sub(4));
    if at >= QUESTION_LEN - 4 {
        return None;
    }
    Some((lookup.question[at] as u16) << 8 | lookup.question[at + 1] as u16)
}

/// What the answer means for its client, and its first record if that is an IPv4 address.
#[inline(always)]
fn reply(ctx: &SkBuffContext, answer: &Answer, question_len: u32) -> (Reply, u32) {
    const NO_ERROR: u8 = Outcome::NoError as u8;
    const NO_DATA: u8 = Outcome::NoData as u8;
    const NX_DOMAIN: u8 = Outcome::NxDomain as u8;
    match answer.outcome {
        NO_ERROR => {}
        NO_DATA => return (Reply::Empty, 0),
        NX_DOMAIN => return (Reply::NxDomain, 0),
        _ => return (Reply::Error, 0),
    }
    if answer.records == 0 {
        // If lookups over TCP are not seen, the client may have got an address there.
        let is_seen = STREAM_MESSAGES.load() != 0;
        return (
            if is_seen {
                Reply::Truncated
            } else {
                Reply::Address
            },
            0,
        );
    }
    // The record begins with a pointer to the question's name, or with that name.
    let mut at = answer.start + HEADER + question_len;
    let first: u8 = packet::load(ctx, at).unwrap_or_default();
    at += if first >= 0xc0 { 2 } else { question_len - 4 };
    // The read starts two bytes before the end of the name, so that the address is one whole word.
    let Some([kind, _, _, last]) = packet::load::<[u32; 4]>(ctx, at - 2) else {
        return (Reply::Address, 0);
    };
    match u32::from_be(kind) as u16 {
        TYPE_A => (Reply::Address, last),
        TYPE_CNAME if answer.records == 1 => (Reply::Alias, 0),
        _ => (Reply::Address, 0),
    }
}

#[inline(always)]
fn send(
    ctx: &SkBuffContext,
    state: &mut Reporting,
    (answer, lookup): (&Answer, &Lookup),
    now_ns: u64,
    mut facts: u64,
) {
    if state.second != now_ns >> SECOND_SHIFT {
        state.second = now_ns >> SECOND_SHIFT;
        state.used = 0;
    }
    let waiting = NAMES.query(BPF_RB_AVAIL_DATA as u64);
    let is_skipped = waiting >= NEARLY_FULL && {
        state.used = state.used.saturating_add(1);
        state.used > FEW
    };
    if is_skipped {
        count(SKIPPED);
        if state.is_skipping != 0 {
            return;
        }
        state.is_skipping = 1;
        facts = Reply::Gap as u64;
    } else if state.is_skipping != 0 {
        state.is_skipping = 0;
        facts &= !CONTINUED;
    }
    let has_message =
        facts as u8 == Reply::Address as u8 && waiting < BUSY && answer.has_question != 0;
    let words = if !has_message {
        if lookup.question_len as usize <= 8 * SHORT_QUESTION {
            SHORT_QUESTION
        } else {
            LONG_QUESTION
        }
    } else if ctx.len() <= answer.start + HEADER + 8 * SHORT_MESSAGE as u32 {
        SHORT_MESSAGE
    } else {
        LONG_MESSAGE
    };
    let size = size_of::<AnswerHead>() + 8 * words + BPF_RINGBUF_HDR_SZ as usize;
    // Without a branch: 1 if this record crosses a multiple of `WAKE_AT`.
    facts |= (waiting % WAKE_AT + size as u64) / WAKE_AT * WAKES;
    let facts = hide_from_verifier(facts, now_ns);
    let of = (answer, lookup);
    match hide_from_verifier(words as u64, now_ns) as usize {
        SHORT_QUESTION => write::<SHORT_QUESTION, false>(ctx, state, of, now_ns, facts),
        LONG_QUESTION => write::<LONG_QUESTION, false>(ctx, state, of, now_ns, facts),
        SHORT_MESSAGE => write::<SHORT_MESSAGE, true>(ctx, state, of, now_ns, facts),
        _ => write::<LONG_MESSAGE, true>(ctx, state, of, now_ns, facts),
    }
}

#[inline(always)]
fn write<const WORDS: usize, const HAS_MESSAGE: bool>(
    ctx: &SkBuffContext,
    state: &mut Reporting,
    (answer, lookup): (&Answer, &Lookup),
    now_ns: u64,
    facts: u64,
) {
    let Some(mut entry) = NAMES.reserve::<Record<WORDS>>(0) else {
        return count(LOST);
    };
    let record = entry.as_mut_ptr();
    // SAFETY: the ring reserved this memory, and every field of the head is written. The name and the question are aligned
    // in a lookup, and the question's last word ends within it. User space reads only `len` bytes of a message.
    unsafe {
        let head = &raw mut (*record).head;
        (*head).ktime_ns = now_ns;
        (*head).key = lookup.key;
        (*head).comm = (&raw const lookup.comm).cast::<[u64; 2]>().read();
        (*head).tag = tag(lookup);
        (*head).muted = core::mem::take(&mut state.muted) as u64;
        (*head).netns = lookup.netns;
        (*head).pid = lookup.pid;
        (*head).server = answer.server;
        (*head).address = (facts >> 32) as u32;
        (*head).client_port = answer.port;
        (*head).id = answer.id;
        (*head).question_len = lookup.question_len;
        (*head).reply = facts as u8;
        (*head).is_continued = (facts >> 16) as u8;
        (*head).waited = (now_ns.wrapping_sub(lookup.started_ns) >> 10) as u32;
        (*head).len = ctx.len().wrapping_sub(answer.start) as u16;
        (*head).flags = answer.is_truncated | answer.over_tcp << 1 | lookup.marks >> 1 << 2;
        (*head).records = 0;
        let to = &raw mut (*record).question;
        if HAS_MESSAGE {
            let start = answer.start + HEADER;
            // As in `question::bounded_len`.
            let beyond_first = black_box(ctx.len().wrapping_sub(start + 1));
            let most = 8 * WORDS as u32;
            let len = if beyond_first >= most {
                most
            } else {
                beyond_first + 1
            };
            if bpf_skb_load_bytes(ctx.raw().cast(), start, to.cast(), len) == 0 {
                (*head).records = answer.records.min(255) as u8;
            }
        } else {
            to.copy_from_nonoverlapping((&raw const lookup.question).cast(), 1);
        }
    }
    let wakes = facts & WAKES != 0;
    entry.submit(if wakes {
        BPF_RB_FORCE_WAKEUP
    } else {
        BPF_RB_NO_WAKEUP
    } as u64);
}

/// Reports the current process, which answers a query from its own network namespace, at most once a second.
#[inline(always)]
pub fn note_server(state: &mut Reporting, key: &Key, received_ns: u64) {
    let second = received_ns >> SECOND_SHIFT;
    if state.served_second == second {
        return;
    }
    state.served_second = second;
    let Some(mut entry) = NAMES.reserve::<AnswerHead>(0) else {
        return count(LOST);
    };
    // SAFETY: the helper has no precondition.
    let task = unsafe { bpf_get_current_task() };
    let head = entry.write(AnswerHead::default());
    head.ktime_ns = received_ns;
    head.key = *key;
    head.pid = read_fast(task, OFF_TASK_TGID.load()).unwrap_or_default();
    head.reply = Reply::Served as u8;
    entry.submit(BPF_RB_FORCE_WAKEUP as u64);
}

#[inline(always)]
fn count(index: u32) {
    if let Some(missed) = NAMES_MISSED.get_ptr_mut(index) {
        // SAFETY: a per-CPU array's value, added to atomically.
        add(unsafe { &mut *missed }, 1);
    }
}
