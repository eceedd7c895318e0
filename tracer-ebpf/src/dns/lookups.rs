//! Matches a query with the lookup that it belongs to, or starts a new lookup.

use core::hint::black_box;

use aya_ebpf::{
    bindings::__sk_buff,
    helpers::{bpf_get_current_task, bpf_ktime_get_ns, generated::bpf_skb_load_bytes},
    programs::SkBuffContext,
};
use tracer_common::{
    ClientMap,
    dns::{
        AnsweredLookup, Endpoint, Key, Lookup, LookupKey, Outcome, QUESTION_LEN, RESENT_NS, Seen,
        Server, SlotKey as _, Value,
    },
};

use super::{
    counters::{client, node},
    end::{end, find_answered},
    endpoints,
    message::HEADER,
    packets,
    question::{bounded_len, len_of},
    sends,
    slots::{Claim, WAITING, publish},
    socket::Socket,
};
use crate::{
    layout::*,
    maps::{EXPIRED, LOOKUP_ZERO, REFUSED_QUERY},
    packet::{self, RawContext as _},
    ring,
    util::{add, read_fast, task_name},
};

const EEXIST: i32 = -17;

/// A query, as read from its packet.
#[repr(C)]
#[derive(Default)]
pub struct Query {
    /// Hash of the question.
    pub question: u64,
    /// The server asked, before any translation.
    pub server: Server,
    pub id: u16,
    /// The packet's source port, host byte order.
    pub source_port: u16,
    /// Where the message begins in the packet.
    pub start: u32,
    /// The number of packets on the wire that it becomes (UDP_SEGMENT); 0 and 1 both mean one.
    pub segments: u16,
    /// Not 0: it is sent over TCP.
    pub over_tcp: u8,
    /// The number of its additional records: at most 3.
    pub additional: u8,
}

/// Handles any query. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn dns_ask(skb: *mut __sk_buff, query: *const Query) -> u64 {
    let ctx = &SkBuffContext::of(skb);
    // SAFETY: the caller passes a valid pointer, or null.
    if let Some(query) = unsafe { query.as_ref() }
        && let Some(socket) = Socket::of(ctx)
    {
        let _ = try_ask(ctx, &socket, query); // on failure, the query is counted but not followed
    }
    0
}

#[inline(always)]
fn try_ask(ctx: &SkBuffContext, socket: &Socket, query: &Query) -> Option<()> {
    let endpoint = if query.over_tcp != 0 {
        0
    } else {
        endpoint(ctx, query, socket.key.net_cookie)
    };
    let key = follow::<true>(socket, query, endpoint, |to| copy_question(ctx, query, to))?;
    // Only UDP packets are tracked, because a dropped TCP segment is retransmitted.
    if query.over_tcp == 0 {
        packets::note(packets::address(ctx), &key, false);
        if endpoint != 0 {
            endpoints::note(endpoint, query.source_port, &key);
        }
    }
    Some(())
}

/// Copies the question of a query from its packet.
#[inline(always)]
pub fn copy_question(ctx: &SkBuffContext, query: &Query, to: &mut [u8; QUESTION_LEN]) {
    let start = query.start + HEADER;
    let len = bounded_len(start, ctx.len());
    if len > 0 {
        // SAFETY: the field holds QUESTION_LEN bytes, and `len` is no more.
        unsafe { bpf_skb_load_bytes(ctx.raw().cast(), start, to.as_mut_ptr().cast(), len) };
    }
}

/// Hash of the client's address, port and id as the query's packet has them; 0 if they cannot be read. Not inlined: it
/// needs its own stack frame.
#[inline(never)]
pub fn endpoint(ctx: &SkBuffContext, query: &Query, net_cookie: u64) -> u64 {
    // black_box: otherwise LLVM would make the caller read the packet's bounds and pass them as numbers.
    let ctx = &SkBuffContext::of(black_box(ctx.raw()));
    let Some(address) = packet::address(ctx, query.server.family, false) else {
        return 0;
    };
    Endpoint {
        net_cookie: if Endpoint::is_loopback(query.server.family, &address) {
            net_cookie
        } else {
            0
        },
        address,
        port: query.source_port,
        id: query.id,
    }
    .hash()
}

/// Counts a query of a socket, and returns the key of its lookup, if that is pending. When a new lookup begins, `copy`
/// writes the question's bytes into it. With `MAY_END`, it also ends the finished or replaced lookups that it finds.
/// Programs that have no stack left for that leave them to `dns_age`.
#[inline(always)]
pub fn follow<const MAY_END: bool>(
    socket: &Socket,
    query: &Query,
    endpoint: u64,
    copy: impl FnOnce(&mut [u8; QUESTION_LEN]),
) -> Option<LookupKey> {
    if query.over_tcp == 0 {
        sends::note(socket.sk);
    }
    let value = client(socket.key, socket.netns)?;
    let node = node()?;
    if query.segments > 1 {
        // Only the first segment is followed.
        let segments = query.segments as u64;
        add(&mut value.counts.queries, segments);
        add(&mut node.queries, segments);
        add(&mut value.counts.untracked, segments - 1);
        add(&mut node.untracked, segments - 1);
    } else {
        add(&mut value.counts.queries, 1);
        add(&mut node.queries, 1);
    }

    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let mut key = LookupKey {
        socket: if socket.cookie == 0 {
            socket.stand_in()
        } else {
            socket.cookie
        },
        id: query.id,
        slot: 0,
        port: socket.port,
        _pad: 0,
    };
    let mut free = None;
    // Slot 0 is checked last, so that it is chosen if both are free: it is the cheaper one.
    let mut slot = 2;
    while slot > 0 {
        slot -= 1;
        key.slot = slot;
        match WAITING.find(&key) {
            None => free = Some(slot),
            Some(lookup) => {
                // SAFETY: a map's value. A concurrent reader may see a lookup that has just ended; the removal below
                // resolves that race.
                let lookup = unsafe { &mut *lookup };
                let same = lookup.question_hash == query.question;
                if lookup.answered_ns != 0 {
                    // Answered, but not counted yet.
                    if same && !lookup.expired(now_ns, DNS_TIMEOUT_NS.load()) {
                        if Outcome::is_error(lookup.outcome) {
                            // The client does not accept the error: another answer may come.
                            lookup.answered_ns = 0;
                            lookup.asked(query.server);
                            return Some(key);
                        }
                        return None; // asked again: see `asked_again`
                    }
                    if MAY_END {
                        end(&key, lookup, lookup.outcome as u32, lookup.answered_ns);
                        free = Some(slot);
                    }
                } else if lookup.started_ns == 0 || !lookup.expired(now_ns, DNS_TIMEOUT_NS.load()) {
                    if lookup.started_ns == 0 || same {
                        // A repeated query, perhaps to another server: it counts as a query, but not as a new lookup.
                        if now_ns.saturating_sub(lookup.started_ns) >= RESENT_NS
                            && lookup.started_ns != 0
                        {
                            lookup.seen.resent();
                        }
                        lookup.asked(query.server);
                        if lookup.endpoint == 0 {
                            lookup.endpoint = endpoint; // its earlier query was refused
                        }
                        return Some(key);
                    }
                    if MAY_END {
                        // Another question under the same id: nobody waits for the old one any more.
                        end(&key, lookup, Outcome::Timeout as u32, now_ns);
                        free = Some(slot);
                    }
                }
            }
        }
    }

    let Some(slot) = free else {
        return untracked(value);
    };
    key.slot = slot;
    if asked_again(&key, query.question, &socket.key, now_ns)
        || query.over_tcp != 0 && has_expired(&key, query.question)
    {
        return None;
    }
    if socket.cookie != 0
        && refused_lately(now_ns)
        && WAITING.may_overflow(value.counts.waiting() - 1) // the count includes the refused lookup
        && move_refused(socket.stand_in(), query, &key, now_ns, endpoint)
    {
        return Some(key);
    }
    let lookup = match WAITING.claim(&key) {
        Claim::Slot(place) => {
            // SAFETY: an array's value that only this program has claimed. Once it is published, no other program touches it
            // while `started_ns` is 0.
            let lookup = unsafe { &mut (*place).value };
            lookup.clear();
            publish(place, key.claim_mark(), now_ns);
            lookup
        }
        // Another CPU just started the very same lookup.
        Claim::AlreadyClaimed => return Some(key),
        // The client's quota keeps capacity in the overflow map for other clients. It is checked only here, because the
        // client's counts of started and ended lookups are in the caches of other CPUs.
        Claim::NoneFree if !WAITING.may_overflow(value.counts.waiting()) => {
            return untracked(value);
        }
        Claim::NoneFree => {
            let zero = LOOKUP_ZERO.get_ptr(0)?;
            // SAFETY: an array's value that nobody writes.
            match WAITING.put_overflow(&key, unsafe { &*zero }) {
                Ok(()) => {}
                Err(EEXIST) => return Some(key), // as above
                Err(_) => {
                    ring::count_full(ClientMap::Pending);
                    return untracked(value);
                }
            }
            // SAFETY: a map's value; as above.
            unsafe { &mut *WAITING.overflow_value(&key)? }
        }
    };
    describe(lookup, socket, query, endpoint, copy);
    add(&mut value.counts.started, 1);
    add(&mut node.started, 1);
    let started: *mut u64 = &mut lookup.started_ns;
    // SAFETY: a valid place; volatile, so that it is written last.
    unsafe { started.write_volatile(now_ns) };
    Some(key)
}

/// Fills in a new lookup that was cleared, except for its start.
#[inline(always)]
pub fn describe(
    lookup: &mut Lookup,
    socket: &Socket,
    query: &Query,
    endpoint: u64,
    copy: impl FnOnce(&mut [u8; QUESTION_LEN]),
) {
    lookup.key = socket.key;
    lookup.question_hash = query.question;
    lookup.endpoint = endpoint;
    if query.question != 0 {
        copy(&mut lookup.question);
        lookup.question_len = len_of(query.question);
    }
    lookup.netns = socket.netns;
    (lookup.server, lookup.servers_len) = (query.server, 1);
    lookup.seen = Seen::new(query.over_tcp != 0);
    lookup.marks = query.additional << 1;
    // A query leaves a socket in the context of the process that sends it.
    // SAFETY: the helper has no precondition.
    let task = unsafe { bpf_get_current_task() };
    lookup.pid = read_fast(task, OFF_TASK_TGID.load()).unwrap_or_default();
    lookup.comm = task_name(task);
}

#[inline(always)]
fn untracked(value: &mut Value) -> Option<LookupKey> {
    add(&mut value.counts.untracked, 1);
    add(&mut node()?.untracked, 1);
    None
}

/// True if this question was answered under the same socket and id, before the deadline. Then it is one more query, and
/// no new lookup: musl asks all servers, and may get one's answer before it asks the next. Not inlined, so that it has
/// its own stack frame.
#[inline(never)]
pub fn asked_again(key: &LookupKey, question: u64, client: &Key, now_ns: u64) -> bool {
    // black_box: LLVM would pass the fields of the key one by one, and kernels accept only five arguments.
    let key = black_box(key);
    let question = AnsweredLookup::question(question, client);
    // SAFETY: an array's value. A torn read, like a place that another lookup has taken, only counts one lookup too many.
    find_answered(question, key.id).is_some_and(|answered| unsafe {
        (*answered).matches(key, question, now_ns, DNS_TIMEOUT_NS.load())
    })
}

/// True if this question was asked on the same connection, and got no answer in time: the kernel sends the segment again,
/// even if the client has given up. Not inlined: it needs its own stack frame.
#[inline(never)]
fn has_expired(key: &LookupKey, question: u64) -> bool {
    let key = LookupKey { slot: 0, ..*key };
    EXPIRED
        .get_ptr(&key)
        // SAFETY: a map's value. A torn read only counts one lookup too many.
        .is_some_and(|expired| unsafe { (*expired).question_hash == question })
}

/// True if netfilter refused a query whose lookup may still wait.
#[inline(always)]
pub fn refused_lately(now_ns: u64) -> bool {
    let Some(last) = REFUSED_QUERY.get_ptr(0) else {
        return false;
    };
    // SAFETY: an array's value.
    let last = unsafe { *last };
    last != 0 && now_ns.wrapping_sub(last) < DNS_TIMEOUT_NS.load()
}

/// A socket gets its cookie when it first reaches the hook. So a lookup whose first query was refused waits under the
/// socket's address. When the query is repeated, this function moves the lookup to the key `to`. Not inlined: it needs its
/// own stack frame.
#[inline(never)]
fn move_refused(address: u64, query: &Query, to: &LookupKey, now_ns: u64, endpoint: u64) -> bool {
    let mut from = LookupKey {
        socket: address,
        slot: 0,
        ..*to
    };
    while from.slot < 2 {
        if let Some(lookup) = WAITING.find(&from) {
            // SAFETY: as in `follow`.
            let lookup = unsafe { &mut *lookup };
            if lookup.started_ns != 0
                && lookup.question_hash == query.question
                && !lookup.expired(now_ns, DNS_TIMEOUT_NS.load())
            {
                let started_ns = lookup.started_ns;
                lookup.asked(query.server);
                lookup.endpoint = endpoint;
                return match WAITING.put_overflow(to, lookup) {
                    Ok(()) if WAITING.remove(&from, started_ns) => true,
                    Ok(()) => {
                        WAITING.remove(to, started_ns); // it ended meanwhile
                        false
                    }
                    Err(error) => error == EEXIST, // another CPU moved it
                };
            }
        }
        from.slot += 1;
    }
    false
}
