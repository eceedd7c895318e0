//! Arrays that are used as lossy hash tables. They take no lock and allocate nothing, so successful connections can write to
//! them.

use aya_ebpf::maps::Array;

use crate::maps::SLOTS;

/// Adds a word to a hash.
#[inline(always)]
pub fn mix(hash: u64, word: u64) -> u64 {
    let hash = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    hash ^ hash >> 32
}

/// The hash of an address and a port. `scope`: what else belongs to the key.
#[inline(always)]
pub fn hash(address: &[u32; 4], port: u16, scope: u64) -> u64 {
    let [a, b, c, d] = address.map(u64::from);
    mix(
        mix(mix(mix(1, scope), port as u64), a << 32 | b),
        c << 32 | d,
    )
}

/// The slot for a hash. It may hold another key.
#[inline(always)]
#[expect(
    clippy::mut_from_ref,
    reason = "a map's values are shared with other CPUs anyway"
)]
pub fn slot<T>(map: &Array<T>, hash: u64) -> Option<&mut T> {
    // SAFETY: an array's value, in which all bit patterns are valid.
    map.get_ptr_mut(hash as u32 % SLOTS)
        .map(|value| unsafe { &mut *value })
}
