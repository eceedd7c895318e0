//! The server's side: queries that reach a socket on a DNS port, and how the server answers them.

use aya_ebpf::{
    EbpfContext as _,
    helpers::{bpf_ktime_get_ns, generated::bpf_jiffies64},
    programs::SkBuffContext,
};
use tracer_common::{
    ClientMap,
    dns::{AGE_MARGIN_NS, Key, LookupKey, Outcome, Served, ServedKey, Server, SlotKey as _},
    slots::{PROMPT_NS, slow_dns_server},
};

use super::{
    counters::{client, node},
    message::Header,
    names, packets,
    slots::{Claim, SERVING, WAITING, publish},
    socket::Socket,
};
use crate::{
    conntrack,
    layout::{DNS_TIMEOUT_NS, JIFFY_NS},
    packet::Carrier,
    ring,
    slots::write_note,
    util::{add, has_shortcuts},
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

/// A query reaches a server's socket. Not inlined: it needs its own stack frame.
#[inline(never)]
pub fn received(ctx: &SkBuffContext, carrier: &Carrier, header: &Header) -> u64 {
    let _ = try_received(ctx, carrier, header); // an unreadable query is not followed
    0
}

#[inline(always)]
fn try_received(ctx: &SkBuffContext, carrier: &Carrier, header: &Header) -> Option<()> {
    let socket = Socket::of(ctx)?;
    let key = ServedKey {
        net_cookie: socket.key.net_cookie,
        client: carrier.address(ctx, false)?,
        server: Server {
            address: carrier.address(ctx, true)?,
            port: carrier.destination_port,
            family: carrier.family,
        },
        client_port: carrier.source_port,
        id: header.id,
    };
    SERVING.prefetch(key.set());
    SERVING.prefetch_count(key.set());
    let value = client(socket.key, socket.netns)?;
    add(&mut value.counts.received, 1);
    add(&mut node()?.received, 1);
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let is_first = has_shortcuts() && SERVING.is_unused(key.set());
    let claim = match is_first.then(|| SERVING.claim_first(&key)).flatten() {
        Some(first) => Claim::Slot(first),
        None if is_repeated(SERVING.find(&key), now_ns) => return Some(()),
        None => SERVING.claim(&key),
    };
    let packet = packets::address(ctx);
    let is_followed = match claim {
        Claim::Slot(place) => {
            // SAFETY: an array's value that only this program has claimed.
            unsafe { (*place).value = first_copy(&key, socket.key.cgroup_id, packet, now_ns) };
            publish(place, &key, now_ns);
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
fn first_copy(key: &ServedKey, cgroup_id: u64, packet: u64, now_ns: u64) -> Served {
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
pub fn answered(ctx: &SkBuffContext, carrier: &Carrier, header: &Header) -> u64 {
    try_answered(ctx, carrier, header).unwrap_or_default() // an unreadable answer is not followed
}

#[inline(always)]
fn try_answered(ctx: &SkBuffContext, carrier: &Carrier, header: &Header) -> Option<u64> {
    let socket = Socket::of(ctx)?;
    let (client_end, server) = match conntrack::ends_of_answer(ctx.as_ptr() as u64, carrier.family)
    {
        Some(ends) => ends,
        None => (
            Server {
                address: carrier.address(ctx, true)?,
                port: carrier.destination_port,
                family: carrier.family,
            },
            Server {
                address: carrier.address(ctx, false)?,
                port: carrier.source_port,
                family: carrier.family,
            },
        ),
    };
    let key = ServedKey {
        net_cookie: socket.key.net_cookie,
        client: client_end.address,
        server,
        client_port: client_end.port,
        id: header.id,
    };
    SERVING.prefetch(key.set());
    // If the client is on this node, this CPU needs its lookup next.
    WAITING.prefetch(LookupKey::set_of(key.client_port, key.id));
    // An answer without a received query is ignored here. The client's side counts it as unmatched.
    let (served, taken_ns) = SERVING.fast().find_taken(&key)?;
    // SAFETY: as in `is_repeated`.
    let served = unsafe { &*served };
    if served.lookup.socket != 0 {
        packets::note(packets::address(ctx), &served.lookup, true);
    }
    let value = client(served.key, socket.netns)?;
    let node = node()?;
    names::note_server(
        &mut value.reporting,
        &served.key,
        &client_end,
        served.received_ns,
    );
    dns_note_duration(socket.netns, served.received_jiffies);
    // One answer ends all copies of the query, because some servers answer a repeated query only once. A second answer finds
    // no entry.
    let (copies, received_jiffies) = (served.waiting, served.received_jiffies);
    if !SERVING.fast().remove(&key, taken_ns) {
        return None; // only the program that removes the entry counts it
    }
    // black_box: LLVM checks one register and indexes with another.
    let outcome = core::hint::black_box(header.outcome() as usize);
    if outcome < Outcome::SERVED.len() {
        add(&mut value.counts.served[outcome], copies);
        add(&mut node.served[outcome], copies);
    }
    Some(received_jiffies)
}

/// Records that a server was slow to answer. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_note_duration(netns: u32, received_jiffies: u64) -> u64 {
    // SAFETY: the helper has no precondition.
    let jiffies = unsafe { bpf_jiffies64() }.wrapping_sub(received_jiffies);
    let is_slow = (jiffies + 1).wrapping_mul(JIFFY_NS.load()) > PROMPT_NS;
    if is_slow {
        write_note(slow_dns_server(netns), 0);
    }
    is_slow as u64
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
