//! The maps of traces. User space empties them when the last trace ends.

use aya_ebpf::{
    bindings::BPF_F_NO_PREALLOC,
    macros::map,
    maps::{Array, HashMap, RingBuf},
};
use tracer_common::trace::{BUCKETS, Counts, Filter, SLOTS};

/// The slot of each filter.
#[map]
pub static TRACE_FILTERS: HashMap<Filter, u32> = HashMap::with_max_entries(SLOTS, 0);

/// The lanes of traced connections, by their addresses after NAT, which are the addresses that replies arrive with.
#[map]
pub static TRACE_REPLIES: HashMap<Filter, u32> = HashMap::with_max_entries(8192, BPF_F_NO_PREALLOC);

/// Not 0 in the bucket of each key of `TRACE_FILTERS` and `TRACE_REPLIES`.
#[map]
pub static TRACE_ENDS: Array<u64> = Array::with_max_entries(BUCKETS, 0);

/// The latest traced packets: the identity in the upper half, the direction and the lane in the lower.
#[map]
pub static TRACE_SEEN: Array<u64> = Array::with_max_entries(BUCKETS, 0);

/// For each slot, a bit for each lane that user space wants.
#[map]
pub static TRACE_OPEN: Array<u64> = Array::with_max_entries(SLOTS, 0);

/// The number of records in each lane of a slot. A lane that loses a record gets a count above its limit, which closes it.
#[map]
pub static TRACE_COUNTS: Array<Counts> = Array::with_max_entries(SLOTS, 0);

/// Not 0 once a device has carried a packet that may hide a traced one, as with IPsec.
#[map]
pub static TRACE_OPAQUE: Array<u64> = Array::with_max_entries(1, 0);

#[map]
pub static TRACE_RING: RingBuf = RingBuf::with_byte_size(512 << 10, 0);
