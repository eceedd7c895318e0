//! Looks at the open connections once a second: adds their figures to their flows, and reports those that have stalled.

use aya_ebpf::{helpers::bpf_ktime_get_ns, macros::raw_tracepoint, programs::RawTracePointContext};
use tracer_common::{
    exchange::{
        EXCHANGES, flag,
        judge::{Socket, Stall},
        since,
    },
    flow::Open,
    slots::{WAYS, place},
    tcp::{Outcome, SILENT_RUN},
};

use super::{
    exchanges,
    flows::{self, tcp_save},
    inspect::tcp_inspect,
    outcome::{event, word},
    report::count_event,
    silence::is_silent_port,
    socket::{ESTABLISHED, FIN_WAIT2, MINMAX_VALUE},
};
use crate::{
    layout::*,
    maps::EXCHANGE_SETS,
    scan::{block, blocks},
    util::read,
};

/// A connection without data for this many milliseconds is idle, unless it is waiting.
const IDLE_MS: u32 = 60_000;
/// A waiting connection is checked for this long.
const WATCHED_MS: u32 = 3_600_000;
/// A connection's socket is read during this interval after its last data. Later, it is read only if it looked suspect.
const PAUSE_MS: core::ops::Range<u32> = 50..5_000;
/// A connection counts as waiting after this long without data.
const WAITING_MS: u32 = 1_000;
/// A stall is reported again after this time, so that a verdict has it for as long as it lasts.
const AGAIN_MS: u32 = 15_000;
/// A round-trip time counts for this many microseconds after it was measured: two looks.
const FRESH_US: u64 = 2_000_000;

/// Not attached: user space runs it. Its argument is [`Open::looked_at`].
#[raw_tracepoint(tracepoint = "inet_sock_set_state")]
pub fn tcp_watch(ctx: RawTracePointContext) -> i32 {
    let round = ctx.arg(0);
    for first in blocks(EXCHANGES / WAYS) {
        tcp_watch_sets(round, first);
    }
    0
}

/// Checks the block of sets that begins at `first`. Global, like the next functions: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_watch_sets(round: u64, first: u32) -> u64 {
    for set in block(first) {
        let Some(sockets) = EXCHANGE_SETS.get(set) else {
            break;
        };
        for way in 0..WAYS {
            let sk = sockets[way as usize];
            if sk != 0 {
                tcp_watch_socket(round, sk, place(EXCHANGES, set, way) as u64);
            }
        }
    }
    0
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_watch_socket(round: u64, sk: u64, place: u64) -> u64 {
    let stall = look(round as u32, sk, place).and_then(event);
    stall.map_or(0, |(outcome, waited_ns)| {
        count_event(sk, outcome, waited_ns)
    })
}

#[inline(always)]
fn look(round: u32, sk: u64, place: u64) -> Option<u64> {
    let (exchange, now) = (exchanges::at(place as u32)?, exchanges::now());
    if exchange.socket != sk {
        return None; // another connection has taken the place
    }
    let quiet = since(now, exchange.active_at);
    let is_suspect = exchange.has(flag::SUSPECT);
    if exchange.has(flag::ENDED) || quiet >= if is_suspect { WATCHED_MS } else { IDLE_MS } {
        return None;
    }
    // Pings count as packets, but not as data. An acknowledgement may come several looks after its data.
    let is_in_use = exchange.unsaved.packets != 0 || quiet < PAUSE_MS.end;
    let flow_place = tcp_save(sk, place);
    if is_in_use {
        tcp_time_flow(sk, flow_place);
    }
    let flow = flows::at(flow_place as u32)?;
    if flow.open.looked_at != round {
        flow.open = Open {
            looked_at: round,
            ..Open::default()
        };
    }
    flow.open.all += 1;
    exchange.listed = 1;
    if exchange.has(flag::WAITING) && quiet >= WAITING_MS {
        flow.open.waiting += 1;
        exchange.listed = 2;
        flow.open.longest_ms = flow.open.longest_ms.max(quiet);
    }
    let is_due = is_suspect
        || exchange.turns == 0 && flow.greetings != 0
        || PAUSE_MS.contains(&quiet) && !exchange.has(flag::SERVER) && exchange.may_block();
    is_due.then(|| tcp_stall(sk, place, flow_place))
}

/// Notes the round-trip time of a connection that is in use.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_time_flow(sk: u64, flow: u64) -> u64 {
    time_flow(sk, flow as u32).is_some() as u64
}

#[inline(always)]
fn time_flow(sk: u64, flow: u32) -> Option<()> {
    if OFF_TCP_SOCK_LATEST_RTT.load() == ABSENT
        || OFF_TCP_SOCK_LATEST_RTT_BEGAN.load() == ABSENT
        || OFF_TCP_SOCK_SHORTEST_RTT.load() == ABSENT
    {
        return None;
    }
    let latest = read::<u32>(sk, OFF_TCP_SOCK_LATEST_RTT.load())?;
    let measured_us = read::<u64>(sk, OFF_TCP_SOCK_LATEST_RTT_BEGAN.load())? + latest as u64;
    // Until new data is acknowledged, the latest time is from the connection's previous use.
    // SAFETY: the helper has no precondition.
    if unsafe { bpf_ktime_get_ns() } / 1000 > measured_us + FRESH_US {
        return None;
    }
    let shortest = read::<u32>(sk, OFF_TCP_SOCK_SHORTEST_RTT.load() + MINMAX_VALUE)
        .filter(|us| *us < 0x1000_0000)?;
    flows::at(flow)?.note_round_trips(latest, shortest, (JIFFY_NS.load() / 1000) as u32);
    Some(())
}

/// A word for [`event`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_stall(sk: u64, place: u64, flow: u64) -> u64 {
    stall(sk, place, flow).unwrap_or_default()
}

#[inline(always)]
fn stall(sk: u64, place: u64, flow: u64) -> Option<u64> {
    let exchange = exchanges::at(place as u32)?;
    let state = read::<u8>(sk, OFF_SOCK_STATE.load())? as u32;
    let timeouts = read::<u8>(sk, OFF_ICSK_RETRANSMITS.load())?;
    if !matches!(state, ESTABLISHED | FIN_WAIT2) {
        return None;
    }
    let (flags, now) = (tcp_inspect(sk, place, flow, 0) as u32, exchanges::now());
    if exchange.reported_at != 0 && since(now, exchange.reported_at) < AGAIN_MS {
        return None;
    }
    let socket = Socket { flags, now };
    let began = if exchange.has(flag::WAITING) {
        exchange.asked_at
    } else {
        exchange.active_at
    };
    let waited_ms = since(now, began);
    exchange.flags &= !(flag::HALFWAY | flag::EXPECTED | flag::UNACKNOWLEDGED);
    let outcome = if timeouts != 0 {
        // The start of the retransmissions has already had its own event.
        let is_request = exchange.flags & (flag::SERVER | flag::WAITING) == flag::WAITING;
        if !is_request || timeouts <= SILENT_RUN || waited_ms < AGAIN_MS {
            return None;
        }
        exchange.flags |= flag::UNACKNOWLEDGED;
        Outcome::Stalled
    } else if exchange.has(flag::SERVER) {
        exchange.is_neglected(socket).then_some(Outcome::Unread)?
    } else {
        exchange.flags |= match exchange.stall(socket)? {
            Stall::Halfway => flag::HALFWAY,
            // On these ports, a `silent` event usually covers the first report, and a quiet watch is normal.
            _ if is_silent_port(flows::at(flow as u32)?.port)
                && (!exchange.has(flag::WAITING)
                    || (waited_ms as u64)
                        < SILENT_AFTER_NS.load() / 1_000_000 + AGAIN_MS as u64) =>
            {
                return None;
            }
            Stall::Overdue => flag::EXPECTED,
            Stall::Doubtful => 0,
        };
        Outcome::Stalled
    };
    exchange.reported_at = now;
    Some(word(outcome, waited_ms))
}
