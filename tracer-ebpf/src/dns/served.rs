//! The server's side: queries that reach a socket on a DNS port, and how the server answers them.

use core::hint::cold_path;

use aya_ebpf::{
    EbpfContext as _,
    helpers::{
        bpf_ktime_get_ns,
        generated::{bpf_jiffies64, bpf_ktime_get_coarse_ns},
    },
    programs::SkBuffContext,
};
use tracer_common::{
    ClientMap,
    dns::{
        AGE_MARGIN_NS, Endpoint, Key, LookupKey, Outcome, Served, ServedKey, Server, SlotKey as _,
        Value,
    },
    slots::{PROMPT_NS, slow_dns_server},
};

use super::{
    counters::{client, node},
    message::Message,
    names, packets,
    slots::{Claim, SERVING, publish},
    socket::{CGROUP, NAMESPACE, Socket},
};
use crate::{
    conntrack,
    layout::{DNS_TIMEOUT_NS, JIFFY_NS},
    packet, ring,
    slots::write_note,
    util::{add, add_to_both, has_shortcuts},
};

const EEXIST: i32 = -17;

/// The placeholder for the lookup of a client that is not on this node.
const NOT_LOCAL: LookupKey = LookupKey {
    socket: 0,
    id: 0,
    slot: 0,
    port: 0,
    _pad: 0,
};

/// One end of a packet.
#[inline(always)]
fn end_of(ctx: &SkBuffContext, message: &Message, is_destination: bool) -> Option<Server> {
    Some(Server {
        address: packet::address(ctx, message.family, is_destination)?,
        port: if is_destination {
            message.destination_port
        } else {
            message.source_port
        },
        family: message.family,
    })
}

#[inline(always)]
fn key(socket: &Socket, (client, server): (Server, Server), id: u16) -> ServedKey {
    ServedKey {
        net_cookie: socket.key.net_cookie,
        client: client.address,
        server,
        client_port: client.port,
        id,
    }
}

/// The key of a query that reaches this socket.
#[inline(always)]
pub fn key_of_query(ctx: &SkBuffContext, socket: &Socket, message: &Message) -> Option<ServedKey> {
    let ends = (end_of(ctx, message, false)?, end_of(ctx, message, true)?);
    Some(key(socket, ends, message.id))
}

/// The key of the query whose answer leaves this socket.
#[inline(always)]
pub fn key_of_answer(ctx: &SkBuffContext, socket: &Socket, message: &Message) -> Option<ServedKey> {
    let ends = match conntrack::ends_of_answer(ctx.as_ptr() as u64, message.family) {
        Some(ends) => ends,
        None => (end_of(ctx, message, true)?, end_of(ctx, message, false)?),
    };
    Some(key(socket, ends, message.id))
}

/// The time of the kernel's last tick, which is exact enough for a deadline and much cheaper than the clock. The time identifies
/// a slot's entry, so this adds up to 66 µs from those bits of the key's mark that do not choose the slot. Only for the short path:
/// Linux 5.10 lacks the helper.
#[inline(always)]
pub fn now_ns(mark: u64) -> u64 {
    if !has_shortcuts() {
        return 0;
    }
    // SAFETY: the helper has no precondition.
    unsafe { bpf_ktime_get_coarse_ns() + (mark >> 32 & 0xffff) }
}

/// A query reaches a server's socket. Not inlined: it needs its own stack frame.
#[inline(never)]
pub fn received(ctx: &SkBuffContext, message: &Message) -> u64 {
    let _ = try_received(ctx, message); // an unreadable query is not followed
    0
}

#[inline(always)]
fn try_received(ctx: &SkBuffContext, message: &Message) -> Option<()> {
    let socket = Socket::with::<CGROUP>(ctx)?;
    let key = key_of_query(ctx, &socket, message)?;
    let value = client(socket.key, socket.netns)?;
    add(&mut value.counts.received, 1);
    add(&mut node()?.received, 1);
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    if is_repeated(SERVING.find(&key), now_ns) {
        return Some(());
    }
    let packet = packets::address(ctx);
    let is_followed = match SERVING.claim(&key) {
        Claim::Slot(place) => {
            // SAFETY: an array's value that only this program has claimed.
            unsafe { (*place).value = first_copy(&key, socket.key.cgroup_id, packet, now_ns) };
            publish(place, key.claim_mark(), now_ns);
            true
        }
        // Another CPU handles a copy of the same query right now. Its entry may not be visible yet.
        Claim::AlreadyClaimed => is_repeated(SERVING.find(&key), now_ns),
        // A quota applies, as for lookups. The count already includes this query.
        Claim::NoneFree if !SERVING.may_overflow(value.counts.serving() - 1) => false,
        Claim::NoneFree => match put_overflow(&key, socket.key.cgroup_id, packet, now_ns) as i32 {
            0 => true,
            // As above.
            EEXIST if is_repeated(SERVING.find(&key), now_ns) => true,
            _ => {
                ring::count_full(ClientMap::Served);
                false
            }
        },
    };
    if !is_followed {
        add(&mut value.counts.served_untracked, 1);
        add(&mut node()?.served_untracked, 1);
    }
    Some(())
}

/// The entry of a query that has just reached a server in this cgroup, in the packet with this address.
#[inline(always)]
pub fn first_copy(key: &ServedKey, cgroup_id: u64, packet: u64, now_ns: u64) -> Served {
    Served {
        key: Key {
            cgroup_id,
            net_cookie: key.net_cookie,
        },
        received_ns: now_ns,
        waiting: 1,
        lookup: packets::lookup(packet, key.id, false).unwrap_or(NOT_LOCAL),
        // SAFETY: the helper has no precondition.
        received_jiffies: unsafe { bpf_jiffies64() },
        _line: [0; 2],
    }
}

/// Puts a query into the overflow map, and returns 0 or the error. Not inlined: it needs its own stack frame.
#[inline(never)]
fn put_overflow(key: &ServedKey, cgroup_id: u64, packet: u64, now_ns: u64) -> i64 {
    let served = first_copy(key, cgroup_id, packet, now_ns);
    SERVING.put_overflow(key, &served).err().unwrap_or_default() as i64
}

/// True if the query has an entry already: it came again while the server works on it. The copy is added to the entry.
#[inline(always)]
fn is_repeated(entry: Option<*mut Served>, now_ns: u64) -> bool {
    let Some(served) = entry else {
        return false;
    };
    // SAFETY: a map's value.
    let served = unsafe { &mut *served };
    served.received_ns = now_ns;
    add(&mut served.waiting, 1);
    true
}

/// An answer leaves a server's socket. Returns when its query arrived, in jiffies, or else 0. Not inlined: it needs its own
/// stack frame.
#[inline(never)]
pub fn answered(ctx: &SkBuffContext, message: &Message) -> u64 {
    try_answered(ctx, message).unwrap_or_default() // an unreadable answer is not followed
}

#[inline(always)]
fn try_answered(ctx: &SkBuffContext, message: &Message) -> Option<u64> {
    let socket = Socket::with::<NAMESPACE>(ctx)?;
    let key = key_of_answer(ctx, &socket, message)?;
    // An answer without a received query is ignored here. The client's side counts it as unmatched.
    let (served, taken_ns) = SERVING.find_taken(&key)?;
    // SAFETY: as in `is_repeated`.
    let served = unsafe { &*served };
    let (value, received_jiffies) = (client(served.key, socket.netns)?, served.received_jiffies);
    end(
        ctx,
        &key,
        served,
        value,
        (socket.netns, message.outcome),
        || SERVING.remove(&key, taken_ns),
    )?;
    Some(received_jiffies)
}

/// Counts the answer of a server in this network namespace, if `remove` removes the query's entry. Only one program does.
#[inline(always)]
pub fn end(
    ctx: &SkBuffContext,
    key: &ServedKey,
    served: &Served,
    value: &mut Value,
    (netns, outcome): (u32, u64),
    remove: impl FnOnce() -> bool,
) -> Option<()> {
    if served.lookup.socket != 0 {
        packets::note(packets::address(ctx), &served.lookup, true);
    }
    if Endpoint::is_loopback(key.server.family, &key.client) {
        names::note_server(&mut value.reporting, &served.key, served.received_ns);
    }
    // SAFETY: the helper has no precondition.
    let jiffies = unsafe { bpf_jiffies64() }.wrapping_sub(served.received_jiffies);
    if (jiffies + 1).wrapping_mul(JIFFY_NS.load()) > PROMPT_NS {
        cold_path();
        dns_note_slow(netns);
    }
    // One answer ends all copies of the query, because some servers answer a repeated query only once. A second answer finds
    // no entry.
    let (copies, node) = (served.waiting, node()?);
    if !remove() {
        return None;
    }
    add_to_both(
        [&mut value.counts.served, &mut node.served],
        outcome as usize,
        copies,
    );
    Some(())
}

/// Records that a server was slow to answer. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_note_slow(netns: u32) -> u64 {
    write_note(slow_dns_server(netns), 0);
    0
}

/// Ends a query that the server did not answer in time, if it took its place at `taken_ns`. For the program `dns_age`.
#[inline(always)]
pub fn expire(key: &ServedKey, served: &Served, taken_ns: u64, now_ns: u64) -> Option<()> {
    let over_ns = served.received_ns + DNS_TIMEOUT_NS.load() + AGE_MARGIN_NS;
    if now_ns < over_ns {
        return None;
    }
    let (key_of_server, waiting) = (served.key, served.waiting);
    let value = client(key_of_server, 0)?;
    let node = node()?;
    if !SERVING.remove(key, taken_ns) {
        return None;
    }
    add(&mut value.counts.served[Outcome::Timeout as usize], waiting);
    add(&mut node.served[Outcome::Timeout as usize], waiting);
    Some(())
}
