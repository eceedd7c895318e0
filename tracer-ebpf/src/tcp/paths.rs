//! Losses and round-trip times by the address that clients call. A connection adds its figures at its end. One that lasts
//! also adds them when it sends something again.

use tracer_common::{
    slots::{PATH_SLOTS, Path},
    tcp::Ends,
};

use super::socket::{is_local, last_packet_ns};
use crate::{
    layout::*,
    maps::PATHS,
    slots::{Topic, hash},
    util::read_fast,
};

/// An open connection adds at least so many segments at once. It adds only after a loss, which would otherwise weigh too
/// much.
pub const SAMPLE: u64 = 200;
/// An address loses its slot to another after this time without a sample. Nanoseconds.
const IDLE_NS: u64 = 60_000_000_000;
/// Where the value is in the first sample of `struct minmax` (include/linux/win_minmax.h).
pub const MINMAX_VALUE: u32 = 4;

/// Adds what this socket has sent since it last did, if that is at least so many segments. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn tcp_note_path(sk: u64, ends: *const Ends, least: u64) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let ends = unsafe { ends.as_ref() };
    ends.and_then(|ends| try_note(sk, ends, least as u32))
        .is_some() as u64
}

/// The same without a call.
#[inline(always)]
pub fn try_note(sk: u64, ends: &Ends, least: u32) -> Option<()> {
    if OFF_TCP_SOCK_DUPLICATES.load() == ABSENT
        || OFF_TCP_SOCK_SHORTEST_RTT.load() == ABSENT
        || OFF_TCP_SOCK_DATA_SEGS_OUT.load() == ABSENT
        || OFF_TCP_SOCK_BYTES_RETRANS.load() == ABSENT
        || OFF_SOCK_MAX_ACK_BACKLOG.load() == ABSENT
        || is_local(ends)
    {
        return None;
    }
    let mut segments = read_fast::<u32>(sk, OFF_TCP_SOCK_DATA_SEGS_OUT.load())?;
    let mut resent = read_fast::<u32>(sk, OFF_TCP_SOCK_TOTAL_RETRANS.load())?;
    // It counts SYNs too, which a server with a full queue drops.
    if resent != 0 && read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_RETRANS.load())? == 0 {
        resent = 0;
    }
    if resent != 0 {
        // Not a server's socket, and not one whose other end has fallen silent.
        if read_fast::<u32>(sk, OFF_SOCK_MAX_ACK_BACKLOG.load())? != 0
            || read_fast::<u8>(sk, OFF_ICSK_RETRANSMITS.load())? > 1
        {
            return None;
        }
        resent = resent.saturating_sub(read_fast(sk, OFF_TCP_SOCK_DUPLICATES.load())?);
        let total = (segments as u64) << 32 | resent as u64;
        let note = Topic::Sampled.read(sk, ends.source_port);
        let before = note.map_or(0, |note| note.value);
        segments = segments.saturating_sub((before >> 32) as u32);
        resent = resent.saturating_sub(before as u32);
        if segments < least {
            return None;
        }
        if least != 0 {
            Topic::Sampled.write(sk, ends.source_port, total);
        }
    }
    let round_trip_us = read_fast::<u32>(sk, OFF_TCP_SOCK_SHORTEST_RTT.load() + MINMAX_VALUE)?;
    if round_trip_us == u32::MAX {
        return None;
    }
    let tag = hash(&ends.destination, 0, 0);
    // SAFETY: an array's value, in which all bit patterns are valid.
    let path = unsafe { &mut *PATHS.get_ptr_mut(tag as u32 % PATH_SLOTS)? };
    let now_ns = last_packet_ns(sk).max(path.ktime_ns);
    if path.tag != tag {
        if path.tag != 0 && now_ns < path.ktime_ns + IDLE_NS {
            return None;
        }
        *path = Path {
            tag,
            address: ends.destination,
            family: ends.family as u64,
            ..Path::default()
        };
    }
    path.ktime_ns = now_ns;
    path.segments += segments as u64;
    path.resent += resent as u64;
    path.samples += 1;
    path.round_trips_us += round_trip_us as u64;
    Some(())
}
