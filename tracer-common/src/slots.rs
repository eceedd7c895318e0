//! Arrays that are used as lossy hash tables. They take no lock and allocate nothing, so successful connections can write to
//! them. Another key may take a slot, and two CPUs may write at once: no counter depends on them.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// Length of most of these arrays.
pub const SLOTS: u32 = 8192;

/// Places that a key may have in the caches of connections and flows.
pub const WAYS: u32 = 4;
/// The tags at those places; 0: free.
pub type Set = [u64; WAYS as usize];

/// A place in a cache of this length. The first places of all sets come first, then the second ones, so that a cache with few
/// entries uses few pages.
#[inline(always)]
pub const fn place(len: u32, set: u32, way: u32) -> u32 {
    set + way * (len / WAYS)
}

/// Adds a word to a hash.
#[inline(always)]
pub const fn mix(hash: u64, word: u64) -> u64 {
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

/// Something about a socket or a port that may explain a later failure: value of the map `NOTES`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Note {
    /// Hash of the key.
    pub tag: u64,
    /// When it was written, `CLOCK_MONOTONIC` nanoseconds.
    pub ktime_ns: u64,
    /// Depends on the key.
    pub value: u64,
}

/// A DNS server that takes longer for an answer gets a note. Nanoseconds.
pub const PROMPT_NS: u64 = 250_000_000;

/// The tag of that note. `netns`: the inode of the server's network namespace.
#[inline(always)]
pub const fn slow_dns_server(netns: u32) -> u64 {
    mix(mix(53, netns as u64), 0)
}

/// The address that a pod last called when another BPF program connected its socket to a backend: value of the map
/// `TRANSLATIONS`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Translation {
    /// Hash of the backend, with the cookie of the client's network namespace.
    pub tag: u64,
    /// When, `CLOCK_MONOTONIC_COARSE` nanoseconds.
    pub ktime_ns: u64,
    /// Network byte order; IPv4 in the first word.
    pub address: [u32; 4],
    /// Host byte order.
    pub port: u32,
    /// `AF_INET` or `AF_INET6`.
    pub family: u32,
}
