//! Counts and reports the errors found in protocol headers. This code also runs in the packet programs, which have little
//! stack left.
//!
//! The functions with C linkage are global: see [`crate::util`].

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    Hook, event,
    exchange::{flag, since},
    protocol::{
        ERRORS as LEN, Tally,
        error::{CLASSES, Error, Kind},
    },
    tcp::{Failure, Outcome},
};

use super::{
    counters::{client, node},
    exchanges, flows, inspect,
    socket::try_ends,
};
use crate::{
    maps::{ERROR_SETS, ERRORS},
    ring,
    sets::{Cache, NOWHERE, clear, oldest},
    slots::mix,
    util::{add, hide_from_verifier},
};

/// The least time between two events for the same error of a flow. Milliseconds.
const EVENT_PAUSE_MS: u32 = 1000;

const CACHE: Cache<Tally> = Cache {
    sets: &ERROR_SETS,
    values: &ERRORS,
    len: LEN,
};

/// Counts and reports the new error of the exchange at `place`. `flow` is the place of its flow.
#[inline(always)]
pub fn count(sk: u64, place: u64, flow: u64) -> u64 {
    match tcp_tally_error(place, flow) {
        0 => 0,
        errors => tcp_report_error(sk, flow, errors),
    }
}

/// Returns the number of errors that the event must report; 0 if no event is due.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_tally_error(place: u64, flow: u64) -> u64 {
    tally(place as u32, flow as u32).unwrap_or_default() as u64
}

#[inline(always)]
fn tally(place: u32, flow_place: u32) -> Option<u32> {
    let exchange = exchanges::at(place)?;
    let errors = exchange.reader.new_errors as u64;
    let error = exchange.reader.take_error()?;
    let tally = CACHE.at(tcp_find_tally(flow_place as u64, error.0 as u64) as u32)?;
    let flow = flows::at(flow_place)?;
    let class = error.class().map_or(CLASSES as u64, |class| class as u64);
    let class = hide_from_verifier(class, place as u64);
    if class < CLASSES as u64 {
        tcp_count_class(
            flow_place as u64,
            (exchange.flags & flag::SERVER) as u64,
            class,
            errors,
        );
    } else if error.0 != Error::new(Kind::StreamCancelled, 0).0
        && flow.counts.answers != 0
        && (tally.reported_at == 0 || since(flow.answered_at, tally.reported_at) != 0)
    {
        // A client that also gets answers has only abandoned a spare connection.
        tally.reported_at = flow.used_at;
        return None;
    }
    add(&mut tally.count, errors);
    if tally.reported != 0 && flow.used_at.wrapping_sub(tally.reported_at) < EVENT_PAUSE_MS {
        return None;
    }
    let (count, before) = (tally.count as u32, tally.reported);
    (tally.reported, tally.reported_at) = (count, flow.used_at);
    Some(since(count, before))
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_count_class(flow: u64, side: u64, class: u64, errors: u64) -> u64 {
    count_class(
        flow as u32,
        side as usize * CLASSES + class as usize,
        errors,
    )
    .is_some() as u64
}

#[inline(always)]
fn count_class(flow: u32, index: usize, errors: u64) -> Option<()> {
    let flow = flows::at(flow)?;
    let key = flow.owner;
    let (own, node) = (&mut client(&key, flow.netns)?.counts, node()?);
    add(own.errors.as_flattened_mut().get_mut(index)?, errors);
    add(node.errors.as_flattened_mut().get_mut(index)?, errors);
    Some(())
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_find_tally(flow: u64, error: u64) -> u64 {
    find(flow as u32, error as u32).map_or(NOWHERE, u64::from)
}

#[inline(always)]
fn find(flow: u32, error: u32) -> Option<u32> {
    let created_ns = flows::at(flow)?.created_ns;
    let tag = mix(mix(0, created_ns), (flow as u64) << 32 | error as u64);
    let mut places = CACHE.places(tag)?;
    if let Some(place) = places.find() {
        return Some(place);
    }
    let now = exchanges::now();
    let age = |place: u32| {
        CACHE
            .at(place)
            .map_or(0, |tally| since(now, tally.reported_at))
    };
    let place = places.claim(|set| oldest(LEN, set, age));
    let tally = CACHE.at(place)?;
    clear(tally);
    (tally.flow, tally.flow_created_ns, tally.error) = (flow, created_ns, error);
    // SAFETY: the helper has no precondition.
    tally.created_ns = unsafe { bpf_ktime_get_ns() };
    Some(place)
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_report_error(sk: u64, flow: u64, errors: u64) -> u64 {
    report(sk, flow as u32, errors as u32).is_some() as u64
}

#[inline(always)]
fn report(sk: u64, flow: u32, errors: u32) -> Option<()> {
    let flow = flows::at(flow)?;
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let mut entry = ring::reserve_spare::<Failure>(Hook::Tcp, now_ns)?;
    // SAFETY: the ring has reserved this memory, and it is cleared first.
    let record = unsafe { &mut *entry.as_mut_ptr() };
    clear(record);
    let header = &mut record.header;
    (header.kind, header.version) = (event::KIND_CONNECT_FAILURE, event::VERSION);
    (header.netns, header.ktime_ns) = (flow.netns, now_ns);
    (header.net_cookie, header.cgroup_id) = (flow.owner.net_cookie, flow.owner.cgroup_id);
    (record.outcome, record.context.via_proxy) = (Outcome::Error as u8, flow.via_proxy);
    record.dialogue.errors = errors;
    try_ends(sk, &mut record.ends);
    inspect::describe(sk, &mut record.dialogue);
    entry.submit(0);
    Some(())
}
