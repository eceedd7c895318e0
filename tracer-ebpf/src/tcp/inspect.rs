//! Reads the socket of a connection that may have failed.

use tracer_common::{
    exchange::{Exchange, RELIABLE, flag, judge::socket, since},
    flow::Flow,
    tcp::Dialogue,
};

use super::{exchanges, flows, lost_answer, socket::has_fin};
use crate::{layout::*, util::read_fast};

/// If a client leaves fewer bytes than this unread, they may be session tickets or a closing message.
const LEFTOVER: u32 = 1200;
/// A server that has sent first on two connections in a row is expected to do so again.
const GREETINGS: u8 = 0b11;
/// Answers on other connections within this many milliseconds of a request may have been in flight already.
const IN_FLIGHT_MS: u32 = 1000;

/// True for a server's socket that is still in the accept queue: `accept()` gives it a wait queue (`sock_graft`).
#[inline(always)]
pub fn is_unaccepted(sk: u64) -> bool {
    OFF_SOCK_WAIT_QUEUE.load() != ABSENT && read_fast(sk, OFF_SOCK_WAIT_QUEUE.load()) == Some(0_u64)
}

/// True if a thread sleeps on this socket, in `read()`, `poll()` or `select()`. Wait queue entries of epoll and io_uring do
/// not count, because they stay while the connection is idle. An epoll entry has no `private` (`ep_ptable_queue_proc` in
/// fs/eventpoll.c). An io_uring entry can be recognised only by its function (`__io_queue_proc` in io_uring/poll.c).
#[inline(always)]
fn has_sleeper(sk: u64) -> Option<bool> {
    if OFF_SOCK_WAIT_QUEUE.load() == ABSENT
        || OFF_SOCKET_WQ_HEAD.load() == ABSENT
        || OFF_WAIT_ENTRY_LIST.load() == ABSENT
        || OFF_WAIT_ENTRY_PRIVATE.load() == ABSENT
    {
        return None;
    }
    let queue = read_fast::<u64>(sk, OFF_SOCK_WAIT_QUEUE.load())?;
    let first = read_fast::<u64>(queue, OFF_SOCKET_WQ_HEAD.load())?;
    let entry = first.wrapping_sub(OFF_WAIT_ENTRY_LIST.load() as u64);
    let is_empty = first == queue + OFF_SOCKET_WQ_HEAD.load() as u64;
    if is_empty {
        return Some(false);
    }
    let [private, function] = read_fast::<[u64; 2]>(entry, OFF_WAIT_ENTRY_PRIVATE.load())?;
    Some(private != 0 && !(IO_POLL_WAKE_START.load()..IO_POLL_WAKE_END.load()).contains(&function))
}

/// The bits of [`socket`] for the exchange and the flow at these places. It also sets the flags of the exchange that only
/// the socket shows. `fin`: 1 if a FIN has just arrived. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_inspect(sk: u64, place: u64, flow: u64, fin: u64) -> u64 {
    let Some((exchange, flow)) = exchanges::at(place as u32).zip(flows::at(flow as u32)) else {
        return 0;
    };
    (of_socket(sk, exchange, fin as u32).unwrap_or_default() | of_flow(exchange, flow)) as u64
}

#[inline(always)]
fn of_socket(sk: u64, exchange: &mut Exchange, fin: u32) -> Option<u32> {
    let received = read_fast::<u32>(sk, OFF_TCP_SOCK_RCV_NXT.load())?;
    let unread = received.wrapping_sub(read_fast(sk, OFF_TCP_SOCK_COPIED_SEQ.load())?);
    exchange.flags &= !(flag::HOLE | flag::UNACCEPTED);
    let is_full = OFF_TCP_SOCK_MSS.load() != ABSENT
        && exchange.is_full(read_fast(sk, OFF_TCP_SOCK_MSS.load())?);
    // `sendfile()` may end a whole answer without PSH.
    if !is_full {
        exchange.flags &= !flag::MORE;
    }
    if exchange.has(flag::SERVER) {
        exchange.flags |= is_unaccepted(sk) as u32 * flag::UNACCEPTED;
        let written = read_fast::<u32>(sk, OFF_TCP_SOCK_WRITE_SEQ.load())?;
        // A server closes before its last data has left.
        exchange.reader.reach(written);
        let unacknowledged = written.wrapping_sub(read_fast(sk, OFF_TCP_SOCK_SND_UNA.load())?);
        let is_unread = unread > fin && unread >= exchange.request;
        let unsent = (unacknowledged >= LEFTOVER) as u32 * (socket::ARRIVING | socket::FULL);
        return Some(unsent | (is_unread as u32 * socket::UNREAD));
    }
    // Segments pass unseen while the programs are being replaced.
    exchange.reader.reach(received);
    if unread <= fin && has_sleeper(sk) == Some(true) {
        exchange.flags |= flag::BLOCKED;
    }
    let is_out_of_order = OFF_TCP_SOCK_OUT_OF_ORDER.load() != ABSENT
        && read_fast::<u64>(sk, OFF_TCP_SOCK_OUT_OF_ORDER.load())? != 0;
    if is_out_of_order || lost_answer::lacks_data(sk) == Some(true) {
        exchange.flags |= flag::HOLE;
    }
    Some((is_full as u32 * socket::FULL) | ((unread >= LEFTOVER) as u32 * socket::ARRIVING))
}

#[inline(always)]
fn of_flow(exchange: &Exchange, flow: &Flow) -> u32 {
    let answers = since(flow.answered_at, exchange.asked_at) > IN_FLIGHT_MS;
    ((flow.greetings >= GREETINGS) as u32 * socket::GREETS)
        | (answers as u32 * socket::ANSWERS_OTHERS)
        | ((flow.counts.answers >= RELIABLE as u64) as u32 * socket::HAS_ANSWERED)
        | ((flow.polls != 0) as u32 * socket::POLLED)
}

/// Fills in the record of an established connection.
#[inline(always)]
pub fn describe(sk: u64, dialogue: &mut Dialogue) -> Option<()> {
    let exchange = exchanges::of(sk)?;
    (dialogue.flags, dialogue.ending) = (exchange.flags, exchange.ending);
    let reader = &exchange.reader;
    (dialogue.protocol, dialogue.step, dialogue.answers) =
        (reader.protocol, reader.step, exchange.answers);
    dialogue.error = reader.error * (reader.has_failed() | (dialogue.errors != 0)) as u32;
    dialogue.turns = exchange.turns.min(u16::MAX as u32 - 1) as u16 + 1;
    if exchange.has(flag::WAITING) && exchange.turns != 0 && exchange.bursts == 1 {
        dialogue.pause_ms = since(exchange.asked_at, exchange.before_at);
    } else if !exchange.has(flag::WAITING) && exchange.longest_pause != 0 {
        dialogue.pause_ms = since(exchanges::now(), exchange.active_at);
        dialogue.longest_pause_ms = exchange.longest_pause;
    }
    dialogue.received = read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load())?
        .saturating_sub(has_fin(sk)? as u64);
    dialogue.sent = read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_SENT.load())?
        .saturating_sub(read_fast(sk, OFF_TCP_SOCK_BYTES_RETRANS.load())?);
    // Without a flow, this finds nothing or a free entry.
    dialogue.idle_close_ms = flows::at(flows::find(exchange.flow))?.idle_close_ms;
    Some(())
}
