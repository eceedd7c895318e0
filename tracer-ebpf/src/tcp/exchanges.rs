//! Keeps an [`Exchange`] for each end of the connections in use.
//!
//! The functions with C linkage are global: see [`crate::util`].

use aya_ebpf::helpers::generated::bpf_jiffies64;
use tracer_common::exchange::{EXCHANGES as LEN, Exchange, flag};

use super::socket::{age_ms, has_fields, is_accepted};
use crate::{
    layout::*,
    maps::{EXCHANGE_SETS, EXCHANGES, EXCHANGES_LOST},
    node,
    sets::{Cache, NOWHERE, Tagged, clear, oldest},
    util::{add, read_fast},
};

const CACHE: Cache<Exchange> = Cache {
    sets: &EXCHANGE_SETS,
    values: &EXCHANGES,
    len: LEN,
};

impl Tagged for Exchange {
    #[inline(always)]
    fn tag(&self) -> u64 {
        self.socket
    }
}

/// The current time in milliseconds, for [`tracer_common::exchange`]. The verifier replaces the helper call with one read.
#[inline(always)]
pub fn now() -> u32 {
    // The length of a jiffy in 65,536ths of a millisecond, computed without a division.
    let jiffy = (JIFFY_NS.load() * 4295) >> 16;
    // SAFETY: the helper has no precondition.
    (unsafe { bpf_jiffies64() }.wrapping_mul(jiffy) >> 16) as u32
}

#[inline(always)]
pub fn at(place: u32) -> Option<&'static mut Exchange> {
    CACHE.at(place)
}

/// The place of a socket's exchange; [`NOWHERE`] if it has none.
#[inline(always)]
pub fn find(sk: u64) -> u32 {
    CACHE.find(sk, tcp_search_exchange)
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_search_exchange(sk: u64) -> u64 {
    CACHE.search(sk)
}

#[inline(always)]
pub fn of(sk: u64) -> Option<&'static mut Exchange> {
    at(find(sk))
}

/// Frees the entry of a socket.
#[inline(always)]
pub fn forget(sk: u64) -> Option<()> {
    let place = find(sk);
    at(place)?.socket = 0;
    CACHE.places(sk)?.free(place);
    Some(())
}

/// Starts to follow a connection, and returns its place.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_follow(sk: u64) -> u64 {
    follow(sk).map_or(NOWHERE, u64::from)
}

/// As [`tcp_follow`], but inlined.
#[inline(always)]
pub fn follow(sk: u64) -> Option<u32> {
    if sk == 0 || !has_fields() || !node::has_socket(sk) {
        return None;
    }
    let mut flags = 0;
    let place = CACHE.places(sk)?.claim(|set| {
        flags = flag::CROWDED;
        tcp_evict(set as u64) as u32
    });
    let exchange = at(place)?;
    clear(exchange);
    exchange.socket = sk;
    exchange.flags = flags | (is_accepted(sk) as u32 * flag::SERVER);
    exchange.active_at = now();
    exchange.next_received = read_fast(sk, OFF_TCP_SOCK_RCV_NXT.load())?;
    Some(place)
}

/// Chooses the place to evict from a full set, and counts the eviction if that connection is still open.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_evict(set: u64) -> u64 {
    let now = now();
    let place = oldest(LEN, set as u32, |place| {
        tcp_eviction_rank(place as u64, now as u64) as u32
    });
    if let Some(exchange) = at(place).filter(|evicted| !evicted.has(flag::ENDED))
        && let Some(count) = EXCHANGES_LOST.get_ptr_mut(exchange.is_protected(now) as u32)
    {
        // SAFETY: a per-CPU array's value, added to atomically.
        add(unsafe { &mut *count }, 1);
    }
    place as u64
}

/// Global, so that the verifier walks its branches once, and not for each combination of places.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_eviction_rank(place: u64, now: u64) -> u64 {
    at(place as u32).map_or(0, |exchange| exchange.eviction_rank(now as u32) as u64)
}

/// Fills in the exchange from the socket's counters, for segments that were not seen. That happens if the connection is
/// older than the agent or was evicted, or if the packet programs do not run.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_adopt(sk: u64, place: u64, fin: u64) -> u64 {
    adopt(sk, place as u32, fin).is_some() as u64
}

#[inline(always)]
fn adopt(sk: u64, place: u32, fin: u64) -> Option<()> {
    let exchange = at(place)?;
    // A FIN counts as one byte, and so does a client's SYN.
    let received = read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load())?.saturating_sub(fin);
    let acked = read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_ACKED.load())?;
    let received_ms = age_ms(sk, OFF_ICSK_LAST_RECEIVED.load())?;
    let quiet = received_ms.min(age_ms(sk, OFF_TCP_SOCK_LAST_SENT.load())?);
    exchange.active_at = now().wrapping_sub(quiet);
    if exchange.has(flag::SERVER) {
        exchange.adopt(received, acked);
    } else {
        exchange.adopt(acked.saturating_sub(1), received);
    }
    Some(())
}
