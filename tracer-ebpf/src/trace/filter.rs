//! Decides whether a packet is traced, and follows it through NAT.

use tracer_common::trace::{Filter, Headers, LANE_RECORDS, bucket, lane};

use super::maps::*;
use crate::util::add;

/// A lane is encoded as a number: the slot, then six bits for the lane within the slot. These flags may be set too.
const REQUEST: u32 = 1 << 16;
const FOUND: u32 = 1 << 17;

/// Identifies a packet by fields that NAT does not change.
#[inline(always)]
fn identity(packet: &Headers) -> u32 {
    (packet.sequence ^ (packet.payload as u32) << 16) | 1 << 31
}

/// The lane of a packet that was traced a moment ago.
#[inline(always)]
fn seen(packet: &Headers) -> Option<u32> {
    let entry = *TRACE_SEEN.get(bucket(identity(packet)))?;
    ((entry >> 32) as u32 == identity(packet)).then_some(entry as u32)
}

/// True if a filter for this client or for any client may have these ends.
#[inline(always)]
fn has_ends(key: Filter) -> bool {
    let is_set = |filter: Filter| {
        TRACE_ENDS
            .get(filter.bucket())
            .is_some_and(|mark| *mark != 0)
    };
    is_set(key)
        || is_set(Filter {
            client: [0; 4],
            ..key
        })
}

/// False for nearly all packets that are not traced.
#[inline(always)]
pub fn may_match(packet: &Headers) -> bool {
    has_ends(connection(packet, true))
        || has_ends(connection(packet, false))
        || seen(packet).is_some()
}

#[inline(always)]
fn connection(packet: &Headers, is_request: bool) -> Filter {
    let (from, to) = (
        (packet.source, packet.source_port),
        (packet.destination, packet.destination_port),
    );
    let ((client, client_port), (server, server_port)) =
        if is_request { (from, to) } else { (to, from) };
    Filter {
        client,
        server,
        client_port,
        server_port,
        kind: packet.kind as u32,
    }
}

/// The open lanes that want a packet: the lane of its client's filter, the lane of a filter for any client, and the lane
/// that the packet had before NAT. Each is 0 if there is no such open lane.
#[derive(Default)]
#[repr(C)]
pub struct Lanes([u32; 3]);

impl Lanes {
    /// `None` if there are none.
    #[inline(always)]
    fn of(packet: &Headers) -> Option<Self> {
        let mut lanes = [0, 0, trace_open(seen(packet).unwrap_or_default())];
        for (is_request, direction) in [(true, REQUEST), (false, 0)] {
            let mut key = connection(packet, is_request);
            if !has_ends(key) {
                continue;
            }
            // SAFETY: values of maps, which are copied at once.
            unsafe {
                if !is_request && let Some(lane) = TRACE_REPLIES.get(&key) {
                    lanes[2] = trace_open(*lane);
                }
                let rest = FOUND | direction | lane(key.client_port) as u32;
                key.client_port = 0;
                if let Some(slot) = TRACE_FILTERS.get(&key) {
                    lanes[0] = trace_open(*slot << 6 | rest);
                }
                key.client = [0; 4];
                if let Some(slot) = TRACE_FILTERS.get(&key) {
                    lanes[1] = trace_open(*slot << 6 | rest);
                }
            }
        }
        (lanes[0] | lanes[1] | lanes[2] != 0).then_some(Self(lanes))
    }

    /// Counts a record, and remembers the packet. `None` if its replies cannot be followed.
    #[inline(always)]
    fn follow(&self, packet: &Headers) -> Option<()> {
        let lane = match self.0 {
            [0, 0, lane] | [0, lane, _] | [lane, ..] => lane,
        };
        trace_count(lane, 1);
        // SAFETY: an array's value, which is written at once.
        unsafe {
            *TRACE_SEEN.get_ptr_mut(bucket(identity(packet)))? =
                (identity(packet) as u64) << 32 | lane as u64
        };
        if self.0[0] | self.0[1] == 0 && lane & REQUEST != 0 {
            let key = connection(packet, true);
            // SAFETY: an array's value. All writers store the same value.
            unsafe { *TRACE_ENDS.get_ptr_mut(key.bucket())? = 1 };
            TRACE_REPLIES.insert(&key, &(lane & !REQUEST), 0).ok()?;
        }
        Some(())
    }

    /// Closes these lanes: once a sighting is lost, they prove nothing.
    #[inline(always)]
    pub fn close(&self) {
        for lane in self.0 {
            trace_count(lane, LANE_RECORDS);
        }
    }
}

/// Finds the lanes of a packet. 0 if it has none. Global, which also keeps its keys out of the caller's stack frame.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn trace_lanes(packet: *const Headers, to: *mut Lanes) -> u64 {
    // SAFETY: the caller's variables.
    let (Some(packet), Some(to)) = (unsafe { (packet.as_ref(), to.as_mut()) }) else {
        return 0;
    };
    Lanes::of(packet).map(|lanes| *to = lanes).is_some() as u64
}

/// Calls [`Lanes::follow`]. Global, for the same reason as [`trace_lanes`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn trace_follow(packet: *const Headers, lanes: *const Lanes) -> u64 {
    // SAFETY: the caller's variables.
    let (Some(packet), Some(lanes)) = (unsafe { (packet.as_ref(), lanes.as_ref()) }) else {
        return 0;
    };
    lanes.follow(packet).is_some() as u64
}

#[inline(always)]
fn records(lane: u32) -> Option<&'static mut u64> {
    if lane & FOUND == 0 {
        return None;
    }
    // SAFETY: an array's value, which is only added to atomically.
    let counts = unsafe { &mut *TRACE_COUNTS.get_ptr_mut((lane & 0xffff) >> 6)? };
    counts.get_mut(lane as usize & 63)
}

/// The lane if it is open, else 0. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn trace_open(lane: u32) -> u32 {
    let is_open = records(lane).is_some_and(|records| *records < LANE_RECORDS)
        && TRACE_OPEN
            .get((lane & 0xffff) >> 6)
            .is_some_and(|wanted| wanted >> (lane & 63) & 1 != 0);
    if is_open { lane } else { 0 }
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn trace_count(lane: u32, more: u64) -> u64 {
    records(lane).map(|records| add(records, more)).is_some() as u64
}
