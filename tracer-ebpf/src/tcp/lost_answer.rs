//! Detects data that a server has sent, and that never arrived. The server's acknowledgement of the client's FIN carries the
//! sequence number of its next byte, and the kernel keeps that in `snd_wl1` (net/ipv4/tcp_input.c, `tcp_ack_update_window`).
//! So the client's socket alone shows the loss.

use super::socket::{FIN_WAIT1, age_ms, has_fields};
use crate::{
    layout::*,
    util::{read, read_fast},
};

/// Less data than this fits into one packet on any path that can carry IPv6.
const LARGE: i32 = 1200;
/// TCP repairs a single loss within this many milliseconds.
const STALLED_MS: u32 = 500;

/// The nanoseconds that a client waited for missing data, if it has closed its connection and [`lacks_data`]; otherwise 0.
/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_lost_answer(sk: u64) -> u64 {
    waited_ms(sk).unwrap_or_default() as u64 * 1_000_000
}

/// True if more than a small packet is missing. Inlined, so that a healthy connection needs no function call.
#[inline(always)]
pub fn lacks_data(sk: u64) -> Option<bool> {
    if !has_fields() || OFF_TCP_SOCK_SND_WL1.load() == ABSENT {
        return None;
    }
    let sent = read_fast::<u32>(sk, OFF_TCP_SOCK_SND_WL1.load())?;
    let missing = sent.wrapping_sub(read_fast(sk, OFF_TCP_SOCK_RCV_NXT.load())?) as i32;
    Some(missing >= LARGE)
}

#[inline(always)]
fn waited_ms(sk: u64) -> Option<u32> {
    if read::<u8>(sk, OFF_SOCK_STATE.load())? as u32 != FIN_WAIT1
        // Only a server's socket has a backlog limit, which it inherits from the listener.
        || read::<u32>(sk, OFF_SOCK_MAX_ACK_BACKLOG.load())? != 0
        // The request may be repeated once, because its acknowledgement was lost with the answer. More than that
        // means that small packets are lost too.
        || read::<u32>(sk, OFF_TCP_SOCK_TOTAL_RETRANS.load())? > 1
    {
        return None;
    }
    let received_ms = age_ms(sk, OFF_ICSK_LAST_RECEIVED.load())?;
    let waited_ms = received_ms.min(age_ms(sk, OFF_TCP_SOCK_LAST_SENT.load())?);
    (waited_ms >= STALLED_MS).then_some(waited_ms)
}
