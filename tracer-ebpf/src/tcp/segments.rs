//! Passes each TCP segment with data, and each reset, to the exchange of its socket.

use aya_ebpf::bindings::__sk_buff;
use tracer_common::exchange::{flag, segment::advance, since};

use super::{
    exchanges::{at, find, now, tcp_adopt, tcp_follow},
    flows::{self, tcp_save},
    headers::{OF_SERVER, tcp_read_segment},
    life::unacknowledged,
    protocol_errors,
    socket::{ESTABLISHED, has_fields},
};
use crate::{
    layout::*,
    packet::Segment,
    sets::NOWHERE,
    util::{is_active, prefetch, read_fast},
};

/// A packet that is sent again so many milliseconds after the last new data has had its first timeout. An earlier one may only
/// have met a delayed acknowledgement, and later ones repeat the same loss.
const FIRST_TIMEOUT_MS: core::ops::Range<u32> = 190..400;

/// Records a segment. `SENT` is true if it leaves its socket, and false if it arrives. Inlined, because a function call
/// would take as long as the whole body.
#[inline(always)]
pub fn note<const SENT: bool>(skb: *mut __sk_buff, segment: Segment) -> Option<()> {
    if segment.len == 0 || !is_active() || FOLLOWS_CALLS.load() == 0 {
        return None;
    }
    let sk = read_fast::<u64>(skb as u64, OFF_SK_BUFF_SK.load())?;
    let mut place = find(sk);
    if place == NOWHERE as u32 {
        place = follow_late(sk)?;
    }
    let exchange = at(place)?;
    prefetch(exchange, 64);
    let is_of_server = exchange.has(flag::SERVER) == SENT;
    if exchange.has(flag::ENDED) {
        exchange.note_late(is_of_server, segment.len, now());
        if SENT && !is_of_server && has_fields() {
            let unread = read_fast::<u32>(sk, OFF_TCP_SOCK_RCV_NXT.load())?
                .wrapping_sub(read_fast(sk, OFF_TCP_SOCK_COPIED_SEQ.load())?);
            exchange.note_late_send(unread);
        }
        return None;
    }
    let next = if SENT {
        &mut exchange.next_sent
    } else {
        &mut exchange.next_received
    };
    let unsaved = &mut exchange.unsaved;
    let Some(gap) = advance(next, segment.end, segment.len) else {
        if SENT {
            unsaved.resent += 1;
            if FIRST_TIMEOUT_MS.contains(&since(now(), exchange.active_at)) {
                let caller = &mut flows::at(tcp_save(sk, place as u64) as u32)?.caller;
                caller.timeouts = caller.timeouts.wrapping_add(1);
            }
        } else if is_of_server {
            // It may fill a gap, so the answer has not stopped.
            exchange.heard_at = now();
        }
        return None;
    };
    if SENT {
        unsaved.packets += 1;
        unsaved.sent += segment.len as u64;
        // Data that completes the handshake passes the hook with the listener as its socket.
        if is_of_server && exchange.turns == 0 && !exchange.has(flag::WAITING) {
            tcp_adopt(sk, place as u64, 0);
        }
    } else {
        unsaved.received += segment.len as u64;
    }
    let len = segment.len as u64 | (is_of_server as u64 * OF_SERVER);
    let is_read = READS_HEADERS.load() != 0
        && exchange.wants_headers(is_of_server, segment.len)
        && tcp_read_segment(skb, place as u64, len, gap as u64) != 0;
    if !is_read {
        exchange.skip_segment(is_of_server, segment.len, now());
    }
    if is_of_server {
        exchange.end_reply(segment.len, segment.is_pushed);
    }
    if READS_HEADERS.load() != 0 && exchange.reader.has_new_error() {
        protocol_errors::count(sk, place as u64, tcp_save(sk, place as u64));
    }
    Some(())
}

/// Notes a reset before its socket gets it, because the tracepoint for that has no packet. `ack`: its ACK flag. Global: see
/// [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_reset(skb: *mut __sk_buff, ack: u64) -> u64 {
    let _ = note_reset(skb as u64, ack != 0); // only established connections have an exchange
    0
}

#[inline(always)]
fn note_reset(skb: u64, has_ack: bool) -> Option<()> {
    if !is_active() || !has_fields() {
        return None;
    }
    let sk = read_fast::<u64>(skb, OFF_SK_BUFF_SK.load())?;
    at(find(sk))?.note_reset(has_ack, unacknowledged(sk)?);
    Some(())
}

#[inline(always)]
fn follow_late(sk: u64) -> Option<u32> {
    // A raw socket may carry TCP too.
    if read_fast::<u8>(sk, OFF_SOCK_STATE.load())? as u32 != ESTABLISHED
        || read_fast::<u16>(sk, OFF_SOCK_TYPE.load())? != crate::socket::SOCK_STREAM
    {
        return None;
    }
    let place = tcp_follow(sk);
    tcp_adopt(sk, place, 0);
    Some(place as u32)
}
