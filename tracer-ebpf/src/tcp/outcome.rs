//! Counts the outcome of each end of a connection, once: when it leaves ESTABLISHED, or at its very end if one side has only
//! closed its half.
//!
//! The functions with C linkage are global: see [`crate::util`].

use tracer_common::{
    each::step,
    ending::{ENDINGS, Ending},
    exchange::{
        Exchange, flag,
        judge::{Socket, socket},
        since,
    },
    flow::Flow,
    protocol::Protocol,
    tcp::Outcome,
};

use super::{
    context,
    counters::{client, node},
    each,
    exchanges::{self, tcp_adopt, tcp_follow},
    flows,
    inspect::tcp_inspect,
    protocol_errors,
};
use crate::{
    layout::*,
    sets::NOWHERE,
    util::{add, read_fast},
};

/// Bits that describe how a connection ends, in addition to [`socket::RESET`] and [`socket::TIMED_OUT`].
pub mod how {
    /// The other end has ended it.
    pub const BY_PEER: u32 = 1 << 16;
    /// The closing end has, or may have, closed only its half.
    pub const HALF: u32 = 1 << 17;
    /// No other program has counted the outcome, so the exchange is created if it is missing.
    pub const FIRST: u32 = 1 << 18;
}

/// A connection that ends within this many milliseconds of its last data was not idle.
const AT_ONCE_MS: u32 = 100;

/// Decodes a [`word`]: the event to report for a connection, and the nanoseconds that its client has waited.
#[inline(always)]
pub fn event(word: u64) -> Option<(Outcome, u64)> {
    const CLOSED: u8 = Outcome::Closed as u8;
    const STALLED: u8 = Outcome::Stalled as u8;
    const UNREAD: u8 = Outcome::Unread as u8;
    let outcome = match word as u8 {
        0 => return None,
        CLOSED => Outcome::Closed,
        STALLED => Outcome::Stalled,
        UNREAD => Outcome::Unread,
        _ => Outcome::Unanswered,
    };
    Some((outcome, (word >> 32) * 1_000_000))
}

/// The word for [`event`].
#[inline(always)]
pub fn word(outcome: Outcome, waited_ms: u32) -> u64 {
    (waited_ms as u64) << 32 | outcome as u64
}

/// Counts the outcome, unless it is already counted or not final yet. Returns a word for [`event`].
#[inline(always)]
pub fn conclude(sk: u64, how: u32) -> u64 {
    let is_due = exchanges::of(sk).map_or(how & how::FIRST != 0, |exchange| {
        !exchange.has(flag::ENDED) && (how & how::HALF == 0 || !exchange.has(flag::CLOSING))
    });
    if is_due {
        tcp_conclude(sk, how as u64)
    } else {
        0
    }
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_conclude(sk: u64, how: u64) -> u64 {
    let word = try_conclude(sk, how as u32).unwrap_or_default();
    if crate::each::is_on() {
        tcp_each_end(sk, how, word);
    }
    word
}

/// Reports the connection as a single call.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_each_end(sk: u64, how: u64, word: u64) -> u64 {
    const RESET_BY_PEER: u32 = how::BY_PEER | socket::RESET;
    let (how, Some(exchange)) = (how as u32, exchanges::of(sk)) else {
        return 0;
    };
    let has_event = word != 0 || how & RESET_BY_PEER == RESET_BY_PEER;
    // All other ends happen in a softirq, where the current task is unrelated.
    let is_by_process = how & (how::FIRST | how::BY_PEER | socket::TIMED_OUT) == how::FIRST;
    let steps = (!exchange.has(flag::ENDED) as u32 * step::HALF)
        | (has_event as u32 * step::HAS_EVENT)
        | (is_by_process as u32 * step::BY_PROCESS);
    each::closed(sk, how, steps);
    0
}

#[inline(always)]
fn try_conclude(sk: u64, mut how: u32) -> Option<u64> {
    let mut place = exchanges::find(sk) as u64;
    if place == NOWHERE {
        place = tcp_follow(sk);
    }
    let exchange = exchanges::at(place as u32)?;
    let fin = (how & (how::BY_PEER | how::HALF) == how::BY_PEER | how::HALF) as u64;
    if !exchange.has(flag::CLOSING) {
        if exchange.turns | exchange.request == 0 && has_carried_data(sk, fin) == Some(true) {
            tcp_adopt(sk, place, fin);
        }
        if exchange.reader.protocol >= Protocol::Tls as u8 || how & socket::RESET != 0 {
            how = tcp_first_close(sk, place, how as u64) as u32;
        } else if exchange.has(flag::SERVER) != (how & how::BY_PEER != 0) {
            exchange.flags |= flag::BY_SERVER;
        }
    }
    let flow_place = flows::save(sk, place as u32)? as u64;
    if exchange.reader.has_new_error() {
        protocol_errors::count(sk, place, flow_place);
    }
    let flow = flows::at(flow_place as u32)?;
    // Most connections end right after their answer, and need no look at the socket.
    let is_plain = !exchange.has(flag::WAITING | flag::MORE | flag::BLOCKED)
        && how & socket::TIMED_OUT == 0
        && (how & socket::RESET == 0 || exchange.turns == 0)
        && !exchange.reader.lacks_body()
        && !exchange.reader.is_only_handshake()
        && (exchange.turns != 0 || flow.greetings == 0)
        && since(flow.used_at, exchange.active_at) < AT_ONCE_MS;
    let mut word = 0;
    if is_plain {
        exchange.ending = if exchange.turns == 0 {
            Ending::Unused
        } else {
            Ending::Answered
        } as u16;
    } else {
        let shown = tcp_inspect(sk, place, flow_place, fin);
        word = tcp_judge(place, flow_place, shown | how as u64);
    }
    if how & how::HALF != 0 && may_change(exchange) {
        exchange.flags |= flag::CLOSING;
        return None;
    }
    exchange.flags |= flag::ENDED;
    if exchange.listed != 0 {
        let open = &mut flow.open;
        open.all = open.all.saturating_sub(1);
        open.waiting = open.waiting.saturating_sub(exchange.listed as u32 - 1);
    }
    let key = flow.owner;
    let (counts, node) = (&mut client(&key, flow.netns)?.counts, node()?);
    let (side, ending) = (
        (exchange.flags & flag::SERVER) as usize,
        // A connection that may have been answered counts as answered.
        exchange.ending as usize * !exchange.has(flag::UNSURE) as usize,
    );
    if ending < ENDINGS {
        add(&mut counts.endings[side][ending], 1);
        add(&mut node.endings[side][ending], 1);
        flow.counts.endings[ending] += 1;
    }
    flow.counts.ended_by_server += exchange.has(flag::BY_SERVER) as u64;
    if ending == Ending::Closed as usize || ending == Ending::Reset as usize {
        flow.counts.lost_later += (exchange.answers != 0) as u64;
        flow.counts.lost_ms += since(flow.used_at, exchange.active_at) as u64;
    }
    if is_plain && !exchange.has(flag::ADOPTED) {
        settle(sk, exchange, flow);
    }
    Some(word)
}

/// Uses the protocol's state to decide which end has closed the connection, and why. Returns `how`, adjusted accordingly.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_first_close(sk: u64, place: u64, how: u64) -> u64 {
    first_close(sk, place, how as u32).map_or(how, u64::from)
}

#[inline(always)]
fn first_close(sk: u64, place: u64, how: u32) -> Option<u32> {
    let (exchange, now) = (exchanges::at(place as u32)?, exchanges::now());
    exchange.close(exchange.has(flag::SERVER) != (how & how::BY_PEER != 0), now);
    if exchange.has(flag::SERVER) && how & how::BY_PEER == 0 && exchange.turns == 0 {
        let unread = read_fast::<u32>(sk, OFF_TCP_SOCK_RCV_NXT.load())?
            .wrapping_sub(read_fast(sk, OFF_TCP_SOCK_COPIED_SEQ.load())?);
        exchange
            .reader
            .server_leaves(exchange.request.wrapping_sub(unread));
    }
    Some(match exchange.closer(now) {
        Some(true) => how & !socket::RESET,
        Some(false) => how & !how::HALF,
        // TLS has no half-close without an alert. Java's NIO shuts a socket down before it closes it.
        None if exchange.reader.is(Protocol::Tls) && how & how::BY_PEER == 0 => how & !how::HALF,
        None => how,
    })
}

/// A reset has come after a FIN.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_late_reset(sk: u64) -> u64 {
    if let Some(exchange) = exchanges::of(sk)
        && exchange.ending <= Ending::Unused as u16
        && !exchange.has(flag::LATE)
    {
        exchange.flags |= flag::AFTER_CLOSE;
    }
    0
}

/// Records an answered connection now, while its flow is at hand. That saves two function calls when the socket finally
/// closes.
#[inline(always)]
fn settle(sk: u64, exchange: &mut Exchange, flow: &mut Flow) -> Option<()> {
    // After a loss, the close may lose packets too, which count for the path.
    if read_fast::<u32>(sk, OFF_TCP_SOCK_TOTAL_RETRANS.load())? != 0 {
        return None;
    }
    exchange.flags |= flag::SETTLED;
    if exchange.turns == 0 || exchange.has(flag::SERVER) {
        return None;
    }
    context::note_answered(sk, flow)
}

#[inline(always)]
fn has_carried_data(sk: u64, fin: u64) -> Option<bool> {
    Some(
        read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load())? > fin
            || read_fast::<u32>(sk, OFF_TCP_SOCK_DATA_SEGS_OUT.load())? != 0,
    )
}

/// True if an answer may still follow the client's FIN, or a request may still follow the server's FIN.
#[inline(always)]
fn may_change(exchange: &Exchange) -> bool {
    if exchange.has(flag::BY_SERVER) {
        let was_idle = since(exchanges::now(), exchange.active_at) >= AT_ONCE_MS;
        !exchange.has(flag::SERVER | flag::WAITING)
            && exchange.ending <= Ending::Unused as u16
            && (exchange.turns == 0 || was_idle)
    } else {
        exchange.ending == Ending::OneWay as u16
    }
}

/// Sets [`Exchange::ending`], and returns a word for [`event`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_judge(place: u64, flow: u64, flags: u64) -> u64 {
    judge(place as u32, flow as u32, flags as u32).unwrap_or_default()
}

#[inline(always)]
fn judge(place: u32, flow: u32, flags: u32) -> Option<u64> {
    let (exchange, now) = (exchanges::at(place)?, exchanges::now());
    let socket = Socket { flags, now };
    let ending = exchange.outcome(socket);
    exchange.ending = ending as u16;
    let mut quiet = since(now, exchange.active_at);
    if !ending.is_failure() {
        if exchange.flags & (flag::BY_SERVER | flag::CLOSING) == flag::BY_SERVER
            && ending == Ending::Answered
            && quiet >= AT_ONCE_MS
        {
            flows::at(flow)?.idle_close_ms = quiet;
        }
        return None;
    }
    let (flow, waited) = (flows::at(flow)?, exchange.waited(now));
    if ending == Ending::GivenUp {
        flow.gave_up_ms = waited.min(u16::MAX as u32) as u16;
    }
    let is_unusual =
        flags & socket::GREETS != 0 || exchange.has(flag::BY_SERVER) && flow.counts.answers != 0;
    if exchange.expects_answer() || is_unusual && exchange.turns == 0 {
        exchange.flags |= flag::EXPECTED;
    }
    if matches!(ending, Ending::Stalled | Ending::CutOff) && exchange.is_halfway(socket) {
        exchange.flags |= flag::HALFWAY;
    }
    if ending == Ending::CutOff && exchange.reader.lacks_body() {
        exchange.flags |= flag::HALFWAY | flag::ASKS;
        // A time limit for the whole answer shows in this wait.
        quiet = since(now, exchange.spoke_at);
    }
    // Resets and timeouts have events of their own.
    if exchange.has(flag::SERVER | flag::CLOSING) || flags & socket::TIMED_OUT != 0 {
        return None;
    }
    if exchange.has(flag::BY_SERVER) {
        return (flags & socket::RESET == 0).then(|| word(Outcome::Closed, quiet));
    }
    if flags & how::HALF != 0 && !exchange.has(flag::BLOCKED | flag::EXPECTED | flag::ASKS) {
        return None;
    }
    exchange.flags |= flag::REPORTED;
    Some(word(Outcome::Unanswered, waited))
}
