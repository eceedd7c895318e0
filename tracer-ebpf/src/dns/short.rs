//! The short paths for the four passes of a lookup that succeeds: the query leaves its client and reaches its server, and the
//! answer leaves the server and reaches the client.
//!
//! A short path handles only the usual case, in the first slot of a set. Otherwise it counts nothing for the packet, and returns
//! [`NOT_SHORT`]. The general path then handles it. `docs/dev/benchmarks.md` has the cost of each step.
//!
//! The functions with C linkage are global: see [`crate::util`].

use aya_ebpf::{
    bindings::__sk_buff,
    helpers::{bpf_ktime_get_ns, generated::bpf_jiffies64},
    programs::SkBuffContext,
};
use tracer_common::dns::{
    LookupKey, Outcome, SlotKey as _,
    sample::{ANSWER, AT_SERVER},
};

use super::{
    answers::accept,
    counters::{known_client, node},
    end::{count_arrived, prefetch_answered},
    endpoints,
    lookups::{Query, asked_again, copy_question, describe, endpoint, refused_lately},
    message::{Answer, Message},
    packets, samples, sends, served,
    slots::{SERVING, WAITING, publish},
    socket::{CGROUP, NAMESPACE, Socket},
};
use crate::{layout::DNS_TIMEOUT_NS, packet::RawContext as _, util::add};

/// The packet is for the general path.
pub const NOT_SHORT: u64 = 0;
/// The packet is handled.
pub const DONE: u64 = 1;
/// The packet is handled, and user space may want a sample of it.
const TO_SAMPLE: u64 = 2;

/// Cache lines to prefetch: for a lookup with a typical question, and for a query at a server.
const LOOKUP_LINES: usize = 3;
const SERVED_LINES: usize = 2;

/// Declares the global function of a pass.
macro_rules! pass {
    ($name:ident, $argument:ty, $body:path) => {
        #[unsafe(no_mangle)]
        #[inline(never)]
        pub extern "C" fn $name(skb: *mut __sk_buff, argument: *const $argument) -> u64 {
            // SAFETY: the caller passes a valid pointer, or null.
            let argument = unsafe { argument.as_ref() };
            let done = argument.and_then(|argument| $body(&SkBuffContext::of(skb), argument));
            done.unwrap_or(NOT_SHORT)
        }
    };
}

pass!(dns_short_ask, Query, ask);
pass!(dns_short_receive, Message, receive);
pass!(dns_short_reply, Message, reply);
pass!(dns_short_take, Answer, take);

#[inline(always)]
fn done(socket: &Socket, flags: u8, asked_at: u64) -> u64 {
    if samples::is_unwanted(socket.key.net_cookie, flags, asked_at) {
        DONE
    } else {
        TO_SAMPLE
    }
}

/// A query over UDP begins a lookup.
#[inline(always)]
fn ask(ctx: &SkBuffContext, query: &Query) -> Option<u64> {
    let socket = Socket::of(ctx).filter(|_| query.segments <= 1)?;
    let set = LookupKey::set_of(socket.port, query.id);
    let slot = WAITING.first_slot(set)?;
    slot.prefetch(LOOKUP_LINES);
    packets::prefetch_place(packets::address(ctx));
    // Nothing can be stored under a cookie that the socket has only just got.
    if !socket.is_new {
        prefetch_answered(query.question, &socket.key, query.id);
        WAITING.prefetch_count(set);
    }
    let endpoint = endpoint(ctx, query, socket.key.net_cookie);
    let (counts, node) = (&mut known_client(socket.key)?.counts, node()?);
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let key = LookupKey {
        socket: socket.cookie,
        id: query.id,
        slot: 0,
        port: socket.port,
        _pad: 0,
    };
    let mark = key.claim_mark();
    // The order matters: an answer is remembered before its slot is freed, and another thread may send the same query meanwhile.
    let may_repeat = !socket.is_new
        && (!WAITING.is_unused(set)
            || asked_again(&key, query.question, &socket.key, now_ns)
            || !WAITING.has_only_first(set));
    if may_repeat || refused_lately(now_ns) || !slot.claim(&key, mark) {
        return None;
    }
    add(&mut counts.queries, 1);
    add(&mut counts.started, 1);
    add(&mut node.queries, 1);
    add(&mut node.started, 1);
    // SAFETY: an array's value that only this program has claimed.
    let lookup = unsafe { &mut (*slot.0).value };
    lookup.clear();
    lookup.started_ns = now_ns;
    describe(lookup, &socket, query, endpoint, |to| {
        copy_question(ctx, query, to);
    });
    publish(slot.0, mark, now_ns);
    sends::note(socket.sk);
    packets::note(packets::address(ctx), &key, false);
    // With the socket's own port, the packet leads to this slot.
    if query.source_port != key.port && endpoint != 0 {
        endpoints::note(endpoint, query.source_port, &key);
    }
    Some(done(&socket, 0, 0))
}

/// A query reaches a server for the first time.
#[inline(always)]
fn receive(ctx: &SkBuffContext, message: &Message) -> Option<u64> {
    let socket = Socket::with::<CGROUP>(ctx)?;
    let key = served::key_of_query(ctx, &socket, message)?;
    let (set, mark) = (key.set(), key.claim_mark());
    let slot = SERVING.first_slot(set)?;
    slot.prefetch(SERVED_LINES);
    SERVING.prefetch_count(set);
    let (counts, node) = (&mut known_client(socket.key)?.counts, node()?);
    let now_ns = served::now_ns(mark);
    if !SERVING.has_only_first(set) || !slot.claim(&key, mark) {
        return None;
    }
    add(&mut counts.received, 1);
    add(&mut node.received, 1);
    let entry = served::first_copy(&key, socket.key.cgroup_id, packets::address(ctx), now_ns);
    // SAFETY: an array's value that only this program has claimed.
    unsafe { (*slot.0).value = entry };
    publish(slot.0, mark, now_ns);
    Some(done(&socket, AT_SERVER, 0))
}

/// A server answers a query.
#[inline(always)]
fn reply(ctx: &SkBuffContext, message: &Message) -> Option<u64> {
    let socket = Socket::with::<NAMESPACE>(ctx)?;
    let key = served::key_of_answer(ctx, &socket, message)?;
    let slot = SERVING.first_slot(key.set())?;
    slot.prefetch(SERVED_LINES);
    let taken_ns = slot.taken_by(&key)?;
    // SAFETY: an array's value.
    let entry = unsafe { &(*slot.0).value };
    let (value, asked_at) = (known_client(entry.key)?, entry.received_jiffies);
    // The general path has the time of the query for a sample.
    if done(&socket, AT_SERVER | ANSWER, asked_at) != DONE {
        return None;
    }
    served::end(
        ctx,
        &key,
        entry,
        value,
        (socket.netns, message.outcome),
        || slot.release(taken_ns),
    );
    Some(DONE)
}

/// The first answer to a lookup comes in time, from a server that was asked, and is no error.
#[inline(always)]
fn take(ctx: &SkBuffContext, answer: &Answer) -> Option<u64> {
    let slot = WAITING.first_slot(LookupKey::set_of(answer.port, answer.id))?;
    let socket = Socket::of(ctx)?;
    slot.prefetch(LOOKUP_LINES);
    prefetch_answered(answer.question, &socket.key, answer.id);
    count_arrived::<true>();
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let key = LookupKey {
        socket: socket.cookie,
        id: answer.id,
        slot: 0,
        port: answer.port,
        _pad: 0,
    };
    slot.taken_by(&key)?;
    // SAFETY: as in `lookups::follow`.
    let lookup = unsafe { &mut (*slot.0).value };
    let waited_ns = now_ns.wrapping_sub(lookup.started_ns);
    let is_plain = !Outcome::is_error(answer.outcome)
        && lookup.answered_ns == 0
        && lookup.started_ns != 0
        && waited_ns <= DNS_TIMEOUT_NS.load()
        && lookup.question_hash == answer.question
        && lookup.was_asked(&answer.server);
    if !is_plain {
        return None;
    }
    // No later than the query: a jiffy has over 2^19 ns, and the count of jiffies may have lagged then.
    // SAFETY: the helper has no precondition.
    let asked_at = unsafe { bpf_jiffies64() }.wrapping_sub((waited_ns >> 19) + 32);
    accept(ctx, answer, &key, lookup, now_ns);
    Some(done(&socket, ANSWER, asked_at))
}
