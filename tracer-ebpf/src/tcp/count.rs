//! Attempts that ended, and the destinations where they failed.

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    ClientMap,
    peers::{self, Kind},
    quota::{Share, place},
    tcp::{
        AttemptsKey, AttemptsValue, Connecting, Destination, DestinationValue, Ends, Key, Outcome,
        REDIRECTED_NS, Value,
    },
};

use super::{
    context,
    counters::{client, node},
    each, follow_up,
    proxy::is_proxied,
    report::{End, redirected, send_record},
    silence,
    socket::{has_sent, is_local, last_packet_ns, owner, try_ends},
};
use crate::{
    layout::*,
    log::log,
    maps::{ATTEMPTS, DESTINATIONS},
    peer, quota,
    util::{add, add_to_both, read_fast},
};

/// How long a client must have waited before its timeout counts against the destination. Nanoseconds.
const PATIENCE_NS: u64 = 150_000_000;

/// Counts an attempt that succeeded. Not inlined: it needs its own stack frame.
#[inline(never)]
pub fn succeeded(sk: u64, connecting: &Connecting) -> u64 {
    let _ = try_succeeded(sk, connecting); // the socket cannot be read
    0
}

/// Counts an attempt that failed.
#[inline(never)]
pub fn ended(sk: u64, outcome: Outcome, connecting: &Connecting) -> u64 {
    let _ = try_ended(sk, outcome, connecting); // as above
    0
}

/// Returns the client's counters.
#[inline(always)]
fn count_result(key: &Key, netns: u32, outcome: Outcome) -> Option<&'static mut Value> {
    log!("connect ended: outcome {}, netns {}", outcome as u8, netns);
    let value = client(key, netns)?;
    let node = node()?;
    add_to_both(
        [&mut value.counts.results, &mut node.results],
        outcome as usize,
        1,
    );
    Some(value)
}

#[inline(always)]
fn try_succeeded(sk: u64, connecting: &Connecting) -> Option<()> {
    let (key, netns) = owner(sk)?;
    let mut ends = Ends::default();
    try_ends(sk, &mut ends)?;
    context::prefetch_connected(&key, &ends, connecting.pid);
    let value = count_result(&key, netns, Outcome::Established)?;
    each::opened(sk, connecting);
    if silence::is_silent_port(ends.destination_port) {
        silence::watch(sk, place(&key));
    }
    if is_proxied(sk, &ends) {
        add(&mut value.counts.proxied, 1);
        add(&mut node()?.proxied, 1);
        context::tcp_note_proxied(sk, &raw const key, &raw const ends);
    } else {
        if !quota::is_empty(Share::Destinations) {
            answered(&ends, key.net_cookie);
        }
        let now_ns = last_packet_ns(sk);
        context::tcp_note_connected(sk, &raw const key, &raw const ends, connecting, now_ns);
    }
    // If the start of the attempt was not seen, its duration is unknown.
    if read_fast::<u32>(sk, OFF_TCP_SOCK_TOTAL_RETRANS.load())? > 0 && connecting.started_ns != 0 {
        let end = End::of(sk, Outcome::Established, &ends);
        add(&mut value.counts.slow, 1);
        add(&mut node()?.slow, 1);
        send_record(&key, &ends, None, &end, connecting);
    }
    None
}

#[inline(always)]
fn try_ended(sk: u64, outcome: Outcome, connecting: &Connecting) -> Option<()> {
    let (key, netns) = owner(sk)?;
    let value = count_result(&key, netns, outcome)?;
    let mut ends = Ends::default();
    try_ends(sk, &mut ends)?;
    let mut to = destination(&ends, key.net_cookie);
    let is_redirected = redirected(&ends, connecting.started_ns, &mut to);
    let mut end = End::of(sk, outcome, &ends);
    if has_sent(sk) {
        end.context = context::from_word(context::tcp_note_failed(
            sk,
            &raw const key,
            &raw const ends,
            &raw const to,
            connecting.started_ns,
        ));
        count_for_peer(&ends, place(&key));
        // A destination that other clients reach does not count as unreachable.
        if !is_impatient(outcome, connecting) && end.context.others_connect == 0 {
            failed(&key, &to, value, is_redirected);
        }
    }
    let backend = (is_redirected != 0).then_some(&to);
    if send_record(&key, &ends, backend, &end, connecting) != 0 {
        let port = ends.destination_port as u64;
        let worked_ns = context::tcp_last_connected(sk);
        follow_up::tcp_await_fallback(sk, key.net_cookie, port, connecting, worked_ns);
    }
    None
}

/// Not inlined: it needs its own stack frame.
#[inline(never)]
fn count_for_peer(ends: &Ends, client: u32) -> u64 {
    let peer = peers::Key {
        address: ends.destination,
        family: ends.family,
        kind: Kind::Connect as u16,
    };
    peer::count(&peer, Kind::Connect, 1, client)
}

/// True if the client gave up before a distant server could have answered. The attempt then does not count against the
/// destination.
#[inline(always)]
fn is_impatient(outcome: Outcome, connecting: &Connecting) -> bool {
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    matches!(outcome, Outcome::Timeout)
        && connecting.started_ns != 0
        && now_ns - connecting.started_ns < PATIENCE_NS
}

/// The destination has answered. Not inlined: it needs its own stack frame.
#[inline(never)]
fn answered(ends: &Ends, net_cookie: u64) -> u64 {
    let destination = destination(ends, net_cookie);
    if let Some(value) = DESTINATIONS.get_ptr_mut(&destination) {
        // SAFETY: entries are removed only long after their last failure.
        add(unsafe { &mut (*value).answered }, 1);
    }
    0
}

#[inline(always)]
fn destination(ends: &Ends, net_cookie: u64) -> Destination {
    Destination {
        address: ends.destination,
        net_cookie: if is_local(ends) { net_cookie } else { 0 },
        family: ends.family,
        port: ends.destination_port,
        _pad: 0,
    }
}

/// Notes a failed attempt under its destination. Not inlined: it needs its own stack frame.
#[inline(never)]
fn failed(client: &Key, to: &Destination, value: &mut Value, is_redirected: u64) -> u64 {
    let _ = try_failed(client, to, value, is_redirected); // counted as untracked if it gets no entry
    0
}

#[inline(always)]
fn try_failed(client: &Key, to: &Destination, value: &mut Value, is_redirected: u64) -> Option<()> {
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let mut key = AttemptsKey {
        client: *client,
        destination: *to,
        answered: 0,
    };
    let mine = place(client);
    enter(to, mine);
    let Some(at) = DESTINATIONS.get_ptr_mut(to) else {
        return untracked(value);
    };
    // SAFETY: as in `answered`.
    let at = unsafe { &mut *at };
    at.redirected = is_redirected as u32;
    if is_redirected != 0 && now_ns.wrapping_sub(at.last_failed_ns) >= REDIRECTED_NS {
        add(&mut at.answered, 1); // assumed, because a backend's answers are not seen
    }
    at.last_failed_ns = now_ns;
    key.answered = at.answered;
    let fresh = AttemptsValue {
        failed: 0,
        first_ns: now_ns,
    };
    let attempts = (&ATTEMPTS, ClientMap::Attempts);
    quota::enter(attempts, &key, &fresh, mine, Share::Attempts);
    match ATTEMPTS.get_ptr_mut(&key) {
        // SAFETY: as above.
        Some(attempts) => add(unsafe { &mut (*attempts).failed }, 1),
        None => return untracked(value),
    }
    Some(())
}

#[inline(always)]
fn untracked(value: &mut Value) -> Option<()> {
    add(&mut value.counts.untracked, 1);
    add(&mut node()?.untracked, 1);
    None
}

/// Adds a destination, if the map and the client's quota allow it. A port scan thus cannot use up the whole map. Not
/// inlined: it needs its own stack frame.
#[inline(never)]
fn enter(to: &Destination, client: u32) -> u64 {
    let fresh = DestinationValue {
        quota: client,
        ..DestinationValue::default()
    };
    let destinations = (&DESTINATIONS, ClientMap::Destinations);
    quota::enter(destinations, to, &fresh, client, Share::Destinations);
    0
}
