//! Adds the figures of connections to those of their [`Flow`]. Not atomically, which would cost more than the rest: two CPUs
//! that add in the same instant lose one count.

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    exchange::{Exchange, flag, since},
    flow::{FLOWS as LEN, Flow},
    tcp::{Ends, Key},
};

use super::{
    exchanges::{self, NOWHERE},
    paths::MINMAX_VALUE,
    proxy::is_proxied,
    socket::{is_accepted, owner, try_ends},
};
use crate::{
    layout::*,
    maps::{FLOW_SETS, FLOWS},
    sets::{Places, clear, oldest},
    slots::{hash, mix},
    util::{prefetch, read_fast},
};

/// A full set evicts a flow of the same network namespace, unless another has been idle for this much longer. So a pod with
/// very many peers mostly evicts its own. Milliseconds.
const OWN_FIRST_MS: u32 = 60_000;

#[inline(always)]
pub fn at(place: u32) -> Option<&'static mut Flow> {
    // SAFETY: an array's value, in which all bit patterns are valid.
    FLOWS.get_ptr_mut(place).map(|of| unsafe { &mut *of })
}

/// The place of the flow that a connection has last used.
#[inline(always)]
pub fn known(exchange: &Exchange) -> Option<u32> {
    Places::of(&FLOW_SETS, LEN, exchange.flow)
        .filter(|_| exchange.flow != 0)?
        .find()
}

/// Saves the figures of the exchange at this place, and returns the place of its flow. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_save(sk: u64, place: u64) -> u64 {
    save(sk, place as u32).map_or(NOWHERE, u64::from)
}

/// The same without a call.
#[inline(always)]
pub fn save(sk: u64, place: u32) -> Option<u32> {
    let exchange = exchanges::at(place)?;
    let is_new = exchange.flow == 0;
    if is_new {
        let mut ends = Ends::default();
        try_ends(sk, &mut ends)?;
        exchange.flow = tag(&owner(sk)?.0, &ends, exchange.has(flag::SERVER));
    }
    let place = known(exchange).unwrap_or_else(|| tcp_new_flow(sk, exchange.flow) as u32);
    let flow = at(place)?;
    prefetch(flow, 0);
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

/// Makes the flow of a socket, and returns its place. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_new_flow(sk: u64, tag: u64) -> u64 {
    new_flow(sk, tag).map_or(NOWHERE, u64::from)
}

#[inline(always)]
fn new_flow(sk: u64, tag: u64) -> Option<u32> {
    let (key, netns) = owner(sk)?;
    let now = exchanges::now();
    let age = |of: &mut Flow| since(now, of.used_at) + (of.netns == netns) as u32 * OWN_FIRST_MS;
    let place = Places::of(&FLOW_SETS, LEN, tag)?
        .claim(|first| oldest(first, |place| at(place).map_or(0, age)));
    let flow = at(place)?;
    clear(flow);
    (flow.owner, flow.netns) = (key, netns);
    let mut ends = Ends::default();
    try_ends(sk, &mut ends)?;
    let is_server = is_accepted(sk);
    (flow.address, flow.family) = (ends.destination, ends.family);
    (flow.port, flow.is_server) = (server_port(&ends, is_server), is_server as u8);
    flow.via_proxy = (!is_server && is_proxied(sk, &ends)) as u8;
    // SAFETY: the helper has no precondition.
    flow.created_ns = unsafe { bpf_ktime_get_ns() };
    Some(place)
}
