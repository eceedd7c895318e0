//! Resets that this node sends, and why (`enum sk_rst_reason`, 6.11). If the receiver is on this node too, its event shows
//! the reason.
//!
//! `tcp_send_reset(const struct sock *sk, const struct sk_buff *skb, const enum sk_rst_reason reason)`
//! (include/trace/events/tcp.h). `skb` is the segment that the reset answers; NULL if the node ends the connection itself.

use aya_ebpf::{
    EbpfContext as _, helpers::bpf_ktime_get_ns, macros::raw_tracepoint,
    programs::RawTracePointContext,
};
use tracer_common::tcp::{Ends, RESET_NS, ResetKey, ResetSent};

use super::socket::ends_of;
use crate::{
    layout::*,
    maps::RESETS_SENT,
    node,
    packet::kernel::Ip,
    socket::is_whole,
    util::{is_active, read},
};

#[raw_tracepoint(tracepoint = "tcp_send_reset")]
pub fn tcp_reset_sent(ctx: RawTracePointContext) -> i32 {
    if ARG_RESET_REASON.load() != ABSENT && is_active() {
        let _ = try_note(&ctx); // the receiver's event has no reason then
    }
    0
}

#[inline(always)]
fn try_note(ctx: &RawTracePointContext) -> Option<()> {
    let (sk, skb): (u64, u64) = (ctx.arg(0), ctx.arg(1));
    if !node::has_packet(skb, sk) {
        return None;
    }
    // Read through memory, as in the hook `drops`.
    let reason = read::<u32>(ctx.as_ptr() as u64, ARG_RESET_REASON.load() * 8)?;
    note(sk, skb, reason)
}

/// An established connection ends. If that is because its application closes it with unread data, a reset follows
/// (`__tcp_close` in net/ipv4/tcp.c). The tracepoint fires only after a receiver on this node has got that reset, so the
/// reason is noted here. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_unread(sk: u64) -> u64 {
    /// `SHUTDOWN_MASK` (include/net/sock.h).
    const CLOSED: u8 = 3;
    if RESET_ABORT_ON_CLOSE.load() != ABSENT
        && OFF_TCP_SOCK_RCV_NXT.load() != ABSENT
        && OFF_TCP_SOCK_COPIED_SEQ.load() != ABSENT
        && read(sk, OFF_SOCK_SHUTDOWN.load()) == Some(CLOSED)
        && read::<u32>(sk, OFF_TCP_SOCK_RCV_NXT.load()) != read(sk, OFF_TCP_SOCK_COPIED_SEQ.load())
        && node::has_socket(sk)
    {
        let _ = note(sk, 0, RESET_ABORT_ON_CLOSE.load()); // the receiver's event has no reason then
    }
    0
}

/// Records a reset for the sender of `skb`, or, if `skb` is 0, for the other end of the socket.
#[inline(always)]
fn note(sk: u64, skb: u64, reason: u32) -> Option<()> {
    let mut to = ResetKey::default();
    if skb != 0 {
        sender_of(skb, &mut to)?;
    } else if is_whole(sk) {
        let mut ends = Ends::default();
        if ends_of(sk, &mut ends) == 0 {
            return None;
        }
        to.address = ends.destination;
        to.port = ends.destination_port as u32;
    }
    let sent = ResetSent {
        // SAFETY: the helper has no precondition.
        ktime_ns: unsafe { bpf_ktime_get_ns() },
        reason: reason as u64,
    };
    let _ = RESETS_SENT.insert(&to, &sent, 0); // if full, evicts the least recently used entry
    Some(())
}

/// Reads the source address and port of this segment.
#[inline(always)]
fn sender_of(skb: u64, sender: &mut ResetKey) -> Option<()> {
    let ip = Ip::of(skb)?;
    sender.address = ip.source()?;
    sender.port = u16::from_be(read(ip.next(), 0)?) as u32;
    Some(())
}

/// Why a connection was reset, if this node has just reset it: the kernel's reason number plus 1; otherwise 0. Not inlined:
/// it needs its own stack frame.
#[inline(never)]
pub fn reason_for(ends: &Ends) -> u64 {
    let to = ResetKey {
        address: ends.source,
        port: ends.source_port as u32,
    };
    let Some(sent) = RESETS_SENT.get_ptr(&to) else {
        return 0;
    };
    // SAFETY: a map's value; the helper has no precondition.
    let (sent, now_ns) = unsafe { (*sent, bpf_ktime_get_ns()) };
    if now_ns.wrapping_sub(sent.ktime_ns) < RESET_NS {
        sent.reason + 1
    } else {
        0
    }
}
