//! Losses and round-trip times of the flows of clients. A connection adds its figures when it ends. A long-lived connection
//! also adds them when it retransmits.

use tracer_common::flow::Flow;

use super::{
    flows,
    socket::{MINMAX_VALUE, is_accepted, is_local_address, last_packet_ns},
};
use crate::{layout::*, slots::Topic, util::read_fast};

/// An open connection adds at least this many segments at once. It adds them only after a loss, which would weigh too much
/// in a smaller sample.
const SAMPLE: u32 = 200;

/// An open connection has retransmitted a segment. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_loss(sk: u64) -> u64 {
    if is_accepted(sk) {
        return 0;
    }
    let flow = flows::known_of_client(sk);
    flow.and_then(|flow| note(sk, flow, SAMPLE)).is_some() as u64
}

/// Adds the segments that a client's socket has sent since its last sample, if there are at least `least`.
#[inline(always)]
pub fn note(sk: u64, flow: &mut Flow, least: u32) -> Option<()> {
    if OFF_TCP_SOCK_DUPLICATES.load() == ABSENT
        || OFF_TCP_SOCK_SHORTEST_RTT.load() == ABSENT
        || OFF_TCP_SOCK_DATA_SEGS_OUT.load() == ABSENT
        || OFF_TCP_SOCK_BYTES_RETRANS.load() == ABSENT
        || OFF_SOCK_MAX_ACK_BACKLOG.load() == ABSENT
        || is_local_address(flow.family, &flow.address)
    {
        return None;
    }
    let mut segments = read_fast::<u32>(sk, OFF_TCP_SOCK_DATA_SEGS_OUT.load())?;
    let mut resent = read_fast::<u32>(sk, OFF_TCP_SOCK_TOTAL_RETRANS.load())?;
    // The counter includes SYNs, which a server with a full accept queue drops.
    if resent != 0 && read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_RETRANS.load())? == 0 {
        resent = 0;
    }
    if resent != 0 {
        // The other end has stopped responding.
        if read_fast::<u8>(sk, OFF_ICSK_RETRANSMITS.load())? > 1 {
            return None;
        }
        resent = resent.saturating_sub(read_fast(sk, OFF_TCP_SOCK_DUPLICATES.load())?);
        let total = (segments as u64) << 32 | resent as u64;
        let port: u16 = read_fast(sk, OFF_INET_SOCK_SPORT.load())?;
        let note = Topic::Sampled.read(sk, port);
        let before = note.map_or(0, |note| note.value);
        segments = segments.saturating_sub((before >> 32) as u32);
        resent = resent.saturating_sub(before as u32);
        if segments < least {
            return None;
        }
        if least != 0 {
            Topic::Sampled.write(sk, port, total);
        }
    }
    let round_trip_us = read_fast::<u32>(sk, OFF_TCP_SOCK_SHORTEST_RTT.load() + MINMAX_VALUE)?;
    if round_trip_us == u32::MAX {
        return None;
    }
    flow.sampled_ns = last_packet_ns(sk).max(flow.sampled_ns);
    let path = &mut flow.path;
    path.segments += segments as u64;
    path.resent += resent as u64;
    path.samples += 1;
    path.round_trips_us += round_trip_us as u64;
    Some(())
}
