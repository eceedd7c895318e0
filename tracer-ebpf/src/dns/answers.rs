//! Matches an answer with the lookup that waits for it.

use aya_ebpf::{bindings::__sk_buff, helpers::bpf_ktime_get_ns, programs::SkBuffContext};
use tracer_common::dns::{LATE_NS, LastAnswer, Lookup, LookupKey, Outcome};

use super::{
    counters::{client, node},
    each::dns_each,
    end::{count_arrived, dns_remember, end_answered},
    message::Answer,
    names::dns_report,
    packets,
    slots::WAITING,
    socket::Socket,
};
use crate::{
    conntrack, each,
    layout::DNS_TIMEOUT_NS,
    maps::{EXPIRED, LAST_ANSWER},
    packet::RawContext as _,
    util::add,
};

/// An answer reaches a socket. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn dns_take(skb: *mut __sk_buff, answer: *const Answer) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    if let Some(answer) = unsafe { answer.as_ref() } {
        let _ = try_take(&SkBuffContext::of(skb), answer); // an unreadable packet is not an answer
    }
    0
}

#[inline(always)]
fn try_take(ctx: &SkBuffContext, answer: &Answer) -> Option<()> {
    let socket = Socket::of(ctx)?;
    count_arrived::<false>();
    let packet = ctx.raw() as u64;
    let server = &answer.server;
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let mut key = LookupKey {
        socket: socket.cookie,
        id: answer.id,
        slot: 0,
        port: answer.port,
        _pad: 0,
    };
    // Either slot may still hold an expired lookup that has not been removed yet. A lookup that still waits takes priority.
    let mut over = None;
    let mut slot = 0;
    while slot < 2 {
        key.slot = slot;
        if let Some(lookup) = WAITING.find(&key) {
            // SAFETY: as in `lookups::follow`.
            let lookup = unsafe { &mut *lookup };
            // An answer that arrived before a lookup began does not belong to it. That can happen if this CPU was delayed
            // after it read the time.
            let is_same =
                (1..=now_ns).contains(&lookup.started_ns) && answer.fits(lookup.question_hash);
            let fits =
                is_same && (lookup.was_asked(server) || conntrack::may_be_translated(packet));
            let waits = fits && !lookup.expired(now_ns, DNS_TIMEOUT_NS.load());
            if lookup.answered_ns != 0 && !(waits && Outcome::is_error(lookup.outcome)) {
                // The lookup already has an answer. This one is unmatched, unless it fits the other slot.
                end_answered(&key, lookup);
            } else if waits {
                return accept(ctx, answer, &key, lookup, now_ns);
            } else if fits && lookup.marks & Lookup::LATE == 0 {
                over = Some(lookup);
            } else if is_same && !fits {
                dns_report(ctx.raw(), answer, lookup, now_ns, 1);
            }
        }
        slot += 1;
    }
    if let Some(lookup) = over {
        lookup.marks |= Lookup::LATE;
        return late(&socket);
    }
    key.slot = 0;
    if let Some(expired) = EXPIRED.get_ptr(&key) {
        // SAFETY: a map's value; torn reads of an evicted entry would make one answer unmatched.
        let expired = unsafe { *expired };
        let fits = answer.fits(expired.question_hash) && now_ns < expired.deadline_ns + LATE_NS;
        if fits && EXPIRED.remove(&key).is_ok() {
            return late(&socket);
        }
    }
    if answer.over_tcp != 0 {
        return None; // a later segment of a long answer may look like a new answer
    }
    add(&mut client(socket.key, socket.netns)?.counts.unmatched, 1);
    add(&mut node()?.unmatched, 1);
    Some(())
}

/// Gives a lookup its answer. That is counted later, if the kernel does not drop it after this hook: see `count_arrived`.
#[inline(always)]
pub fn accept(
    ctx: &SkBuffContext,
    answer: &Answer,
    key: &LookupKey,
    lookup: &mut Lookup,
    now_ns: u64,
) -> Option<()> {
    lookup.answered(answer.outcome, &answer.server, now_ns);
    if answer.is_truncated != 0 {
        lookup.seen.truncated();
    }
    if !Outcome::is_error(answer.outcome) {
        dns_remember(key, lookup);
    }
    dns_report(ctx.raw(), answer, lookup, now_ns, 0);
    if each::is_on() {
        dns_each(ctx.raw(), answer, lookup);
    }
    // SAFETY: a per-CPU array's value; answers come in softirqs, which do not interrupt each other.
    let answered = unsafe { &mut *LAST_ANSWER.get_ptr_mut(0)? };
    answered.key = *key;
    answered.packet = LastAnswer::mark(packets::address(ctx), &answer.server, key.port);
    Some(())
}

#[inline(always)]
fn late(socket: &Socket) -> Option<()> {
    add(&mut client(socket.key, socket.netns)?.counts.late, 1);
    add(&mut node()?.late, 1);
    Some(())
}
