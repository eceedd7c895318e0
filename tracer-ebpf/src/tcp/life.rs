//! What happened on a connection before it failed: how long it was idle, who closed it, and whether its request was read.
//!
//! The functions are global: see [`crate::util`].

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    ending::Ending,
    exchange::flag,
    follow_up::Next,
    tcp::{Pauses, REQUEST, UNREAD_MS},
};

use super::{
    context, exchanges, follow_up,
    socket::{CLOSE, CLOSE_WAIT, ESTABLISHED, LAST_ACK, age_ms, has_fields, has_fin},
};
use crate::{
    layout::*,
    slots::Topic,
    util::{read, read_fast},
};

/// A reset in response to a request arrives within this time. An older note belongs to another socket at the same address.
const CROSSED_NS: u64 = 10_000_000_000;

/// Bytes that this end has written and the other has not acknowledged. A FIN counts as one.
#[inline(always)]
pub fn unacknowledged(sk: u64) -> Option<u32> {
    let written = read_fast::<u32>(sk, OFF_TCP_SOCK_WRITE_SEQ.load())?;
    Some(written.wrapping_sub(read_fast(sk, OFF_TCP_SOCK_SND_UNA.load())?))
}

/// The other end has closed a connection, or the connection is over. Records whether it was answered, and if not, how its
/// server reacts. Returns the nanoseconds for which a request has waited unread, unless an event of its client reports that;
/// otherwise 0.
#[inline(always)]
pub fn note_end(sk: u64, old: u32, new: u32) -> u64 {
    if exchanges::of(sk).is_some_and(|exchange| exchange.has(flag::SETTLED)) {
        return 0;
    }
    tcp_note_end(sk, old as u64, new as u64)
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_note_end(sk: u64, old: u64, new: u64) -> u64 {
    if !has_fields() {
        return 0;
    }
    // Only a server's socket has a backlog limit, which it inherits from the listener.
    let waited_ms = match read_fast::<u32>(sk, OFF_SOCK_MAX_ACK_BACKLOG.load()) {
        Some(0) => client_ends(sk, new as u32),
        Some(_) if old as u32 == ESTABLISHED => server_is_left(sk, new as u32),
        _ => None,
    };
    waited_ms.unwrap_or_default() as u64 * 1_000_000
}

#[inline(always)]
fn client_ends(sk: u64, new: u32) -> Option<u32> {
    if new != CLOSE {
        if unacknowledged(sk)? != 0 {
            Topic::Crossed.write(sk, read(sk, OFF_INET_SOCK_SPORT.load())?, 0);
        }
        return None;
    }
    // A FIN counts as one byte.
    let received = read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load())?;
    let flags = exchanges::of(sk).map_or(0, |exchange| exchange.flags);
    if flags & flag::REPORTED != 0 {
        // With TLS, the server's closing message comes before its FIN, and makes the kernel abort the connection.
        if has_fin(sk) == Some(true) || flags & flag::REACTED != 0 {
            follow_up::tcp_note_reaction(sk, Next::ServerClosed as u64);
        }
    } else if received > 1 {
        context::tcp_note_answered(sk);
    } else if received == 1 && read_fast::<u32>(sk, OFF_TCP_SOCK_DATA_SEGS_OUT.load())? != 0 {
        follow_up::tcp_note_reaction(sk, Next::ServerClosed as u64);
    }
    None
}

#[inline(always)]
fn server_is_left(sk: u64, new: u32) -> Option<u32> {
    let fin = (new == CLOSE_WAIT) as u32;
    let unread = read_fast::<u32>(sk, OFF_TCP_SOCK_RCV_NXT.load())?
        .wrapping_sub(read_fast(sk, OFF_TCP_SOCK_COPIED_SEQ.load())?);
    if let Some(exchange) = exchanges::of(sk)
        && (exchange.ending == Ending::Unaccepted as u16
            || exchange.ending == Ending::GivenUp as u16 && exchange.turns != 0)
    {
        // A closing message may still be unread after a request that was read.
        let is_unread = exchange.has(flag::UNACCEPTED) || unread >= exchange.request + fin;
        let waited_ms = exchange.waited(exchanges::now());
        return (note_read(sk, is_unread) && waited_ms >= UNREAD_MS).then_some(waited_ms);
    }
    if read_fast::<u32>(sk, OFF_TCP_SOCK_DATA_SEGS_OUT.load())? == 0 {
        if read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_RECEIVED.load())? <= fin as u64
            || !note_read(sk, unread > fin)
        {
            return None;
        }
    } else if (unread as u64) < REQUEST
        // A server that keeps sending is not blocked.
        || age_ms(sk, OFF_TCP_SOCK_LAST_SENT.load())? < age_ms(sk, OFF_ICSK_LAST_RECEIVED.load())?
    {
        return None;
    }
    // The server may have closed the connection itself.
    if new == CLOSE && read::<u32>(sk, OFF_SOCK_ERR.load())? == 0 {
        return None;
    }
    age_ms(sk, OFF_ICSK_LAST_RECEIVED.load()).filter(|waited| *waited >= UNREAD_MS)
}

/// Adds to the client's event whether its request was read. Returns true if the request was not read and this node has no
/// such event.
#[inline(always)]
fn note_read(sk: u64, is_unread: bool) -> bool {
    let next = if is_unread {
        Next::RequestUnread
    } else {
        Next::RequestRead
    };
    follow_up::tcp_note_reaction(sk, next as u64) == 0 && is_unread
}

/// The [`Pauses`] of a connection that fails, as a word.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_pauses(sk: u64) -> u64 {
    let mut pauses = Pauses::default();
    let _ = read_pauses(sk, &mut pauses); // unknown pauses stay 0
    // SAFETY: it has no padding.
    unsafe { core::mem::transmute(pauses) }
}

#[inline(always)]
fn read_pauses(sk: u64, pauses: &mut Pauses) -> Option<()> {
    if !has_fields()
        || OFF_TCP_SOCK_LAST_ACKED.load() == ABSENT
        || OFF_TCP_SOCK_FIRST_SENT.load() == ABSENT
        || read::<u32>(sk, OFF_SOCK_MAX_ACK_BACKLOG.load())? != 0
        || unacknowledged(sk)? <= 1
    {
        return None;
    }
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    // The ages of the other end's last packet and of its last data.
    let heard_ms = age_ms(sk, OFF_TCP_SOCK_LAST_ACKED.load())?;
    let data_ms = age_ms(sk, OFF_ICSK_LAST_RECEIVED.load())?;
    let state = read::<u8>(sk, OFF_SOCK_STATE.load())? as u32;
    if matches!(state, CLOSE_WAIT | LAST_ACK) {
        let note = Topic::Crossed.read(sk, read(sk, OFF_INET_SOCK_SPORT.load())?);
        pauses.crossed = note.is_some_and(|note| now_ns < note.ktime_ns + CROSSED_NS) as u8;
        pauses.closed_ms = heard_ms.min(u16::MAX as u32 - 1) as u16 + 1;
        pauses.idle_ms = data_ms.saturating_sub(heard_ms) + 1;
    } else {
        // When the oldest data in flight was sent, in microseconds (net/ipv4/tcp_rate.c).
        let sent_us = read::<u64>(sk, OFF_TCP_SOCK_FIRST_SENT.load())?;
        let request_ms = ((now_ns / 1000).saturating_sub(sent_us) / 1000) as u32;
        pauses.idle_ms = heard_ms.min(data_ms).saturating_sub(request_ms) + 1;
    }
    Some(())
}
