//! Keeps a [`Flow`] for each pod and peer, and adds the figures of connections to it. The additions are not atomic, because
//! that would cost more than all the rest. If two CPUs add at the same instant, one count is lost.

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    exchange::{Exchange, flag},
    flow::{FLOWS as LEN, Flow},
    tcp::{Ends, Key},
};

use super::{
    exchanges,
    proxy::is_proxied,
    socket::{MINMAX_VALUE, is_accepted, owner, try_ends},
};
use crate::{
    layout::*,
    maps::{FLOW_SETS, FLOWS},
    sets::{Cache, NOWHERE, Tagged, clear, oldest},
    slots::{hash, mix},
    util::{prefetch, prefetch_at, read_fast},
};

const CACHE: Cache<Flow> = Cache {
    sets: &FLOW_SETS,
    values: &FLOWS,
    len: LEN,
};

impl Tagged for Flow {
    #[inline(always)]
    fn tag(&self) -> u64 {
        self.tag
    }
}

#[inline(always)]
pub fn at(place: u32) -> Option<&'static mut Flow> {
    CACHE.at(place)
}

/// The place of the flow with this tag; [`NOWHERE`] if there is none.
#[inline(always)]
pub fn find(tag: u64) -> u32 {
    CACHE.find(tag, tcp_search_flow)
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_search_flow(tag: u64) -> u64 {
    CACHE.search(tag)
}

/// The flow of a client's socket, which has this owner and these ends. It is made if there is none.
#[inline(always)]
pub fn of_client(sk: u64, owner: &Key, ends: &Ends) -> Option<&'static mut Flow> {
    let tag = tag(owner, ends, false);
    let mut place = find(tag);
    if place == NOWHERE as u32 {
        place = tcp_new_flow(sk, tag) as u32;
    }
    let flow = at(place)?;
    flow.used_at = exchanges::now();
    Some(flow)
}

/// Prefetches the entry that [`of_client`] needs.
#[inline(always)]
pub fn prefetch_of_client(owner: &Key, ends: &Ends) {
    prefetch_at(&FLOWS, CACHE.first(tag(owner, ends, false)));
}

/// As [`of_client`], but only if the flow exists. Creating one takes more stack than some callers have left.
#[inline(always)]
pub fn known_of_client(sk: u64) -> Option<&'static mut Flow> {
    let mut ends = Ends::default();
    try_ends(sk, &mut ends)?;
    at(find(tag(&owner(sk)?.0, &ends, false)))
}

/// Saves the figures of the exchange at this place, and returns the place of its flow. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_save(sk: u64, place: u64) -> u64 {
    save(sk, place as u32).map_or(NOWHERE, u64::from)
}

/// As [`tcp_save`], but inlined.
#[inline(always)]
pub fn save(sk: u64, place: u32) -> Option<u32> {
    let exchange = exchanges::at(place)?;
    let is_new = exchange.flow == 0;
    if is_new {
        let mut ends = Ends::default();
        try_ends(sk, &mut ends)?;
        exchange.flow = tag(&owner(sk)?.0, &ends, exchange.has(flag::SERVER));
    }
    let mut place = find(exchange.flow);
    if place == NOWHERE as u32 {
        place = tcp_new_flow(sk, exchange.flow) as u32;
        tcp_note_proxy(sk, place as u64);
    }
    let flow = at(place)?;
    prefetch(flow, 64);
    prefetch(flow, 128);
    flow.used_at = exchanges::now();
    if is_new {
        note_connection(sk, exchange, flow);
    }
    flow.protocols |= ((exchange.turns != 0) as u8) << (exchange.reader.protocol & 7);
    let (unsaved, counts) = (&exchange.unsaved, &mut flow.counts);
    if unsaved.answers != 0 {
        counts.answers += unsaved.answers as u64;
        flow.answered_at = exchange.heard_at;
        flow.polls = flow.polls >> 1 | (exchange.flags & flag::POLLS) as u16;
    }
    counts.answer_ms += unsaved.answer_ms as u64;
    counts.sent += unsaved.sent;
    counts.received += unsaved.received;
    counts.packets += unsaved.packets as u64;
    counts.resent += unsaved.resent as u64;
    clear(&mut exchange.unsaved);
    Some(place)
}

#[inline(always)]
fn note_connection(sk: u64, exchange: &Exchange, flow: &mut Flow) {
    if exchange.has(flag::GREETED) {
        flow.greetings = flow.greetings << 1 | 1;
    } else if exchange.request != 0 && !exchange.has(flag::ADOPTED) {
        flow.greetings = 0;
    }
    if OFF_TCP_SOCK_SHORTEST_RTT.load() != ABSENT
        && let Some(us @ ..0x1000_0000) =
            read_fast::<u32>(sk, OFF_TCP_SOCK_SHORTEST_RTT.load() + MINMAX_VALUE)
    {
        flow.round_trip_us = match flow.round_trip_us {
            0 => us,
            mean => (3 * mean + us) / 4,
        };
    }
}

#[inline(always)]
fn server_port(ends: &Ends, is_server: bool) -> u16 {
    if is_server {
        ends.source_port
    } else {
        ends.destination_port
    }
}

#[inline(always)]
fn tag(owner: &Key, ends: &Ends, is_server: bool) -> u64 {
    let scope = mix(
        mix(is_server as u64, owner.net_cookie << 1),
        owner.cgroup_id,
    );
    hash(&ends.destination, server_port(ends, is_server), scope)
}

/// Notes in the flow at this place whether the socket's connection goes through a proxy. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_note_proxy(sk: u64, place: u64) -> u64 {
    let mut ends = Ends::default();
    if let Some(flow) = try_ends(sk, &mut ends).and_then(|()| at(place as u32)) {
        flow.via_proxy = (flow.is_server == 0 && is_proxied(sk, &ends)) as u8;
    }
    0
}

/// Makes the flow of a socket, and returns its place. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_new_flow(sk: u64, tag: u64) -> u64 {
    new_flow(sk, tag).map_or(NOWHERE, u64::from)
}

#[inline(always)]
fn new_flow(sk: u64, tag: u64) -> Option<u32> {
    let (key, netns) = owner(sk)?;
    let is_server = is_accepted(sk);
    let rank = |place: u32| tcp_flow_rank(place as u64, netns as u64, is_server as u64) as u32;
    let place = CACHE.places(tag)?.claim(|set| oldest(LEN, set, rank));
    let flow = at(place)?;
    clear(flow);
    (flow.tag, flow.owner, flow.netns) = (tag, key, netns);
    let mut ends = Ends::default();
    try_ends(sk, &mut ends)?;
    (flow.address, flow.family) = (ends.destination, ends.family);
    (flow.port, flow.is_server) = (server_port(&ends, is_server), is_server as u8);
    // SAFETY: the helper has no precondition.
    flow.created_ns = unsafe { bpf_ktime_get_ns() };
    Some(place)
}

/// Global, so that the verifier walks its branches once, and not for each combination of places.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_flow_rank(place: u64, netns: u64, is_server: u64) -> u64 {
    let rank = |flow: &mut Flow| flow.eviction_rank(exchanges::now(), netns as u32, is_server != 0);
    at(place as u32).map_or(0, rank) as u64
}
