//! Reads one neighbour entry of a pod. User space runs this program, because netlink shows a pod's entries only
//! to a process inside it, and `/proc` has none for IPv6.

use core::ffi::c_void;

use aya_ebpf::programs::RawTracePointContext;
use tracer_common::neigh::ENTRY_FOUND;

use crate::{
    layout::*,
    netns::net_of_file,
    util::{hide_from_verifier, read},
};

/// `NETDEV_HASHENTRIES`.
const DEVICE_BUCKETS: u32 = 256;
/// The maximum number of devices that are checked in one bucket.
const CHAIN: u32 = 24;
/// The maximum number of entries that are checked. A pod on a bridge may have one for each other pod of its node.
const ENTRIES: u32 = 256;

/// The arguments are a file descriptor of the namespace and its inode number, the index of a device, 1 for IPv6, the two
/// words of the address, and a shift. Returns 32 bits of the entry (see [`ENTRY_FOUND`]), or 0. It is declared without aya's
/// macro, which would discard the result.
#[unsafe(no_mangle)]
#[unsafe(link_section = "raw_tp")]
pub fn neighbour_entry(ctx: *mut c_void) -> u32 {
    let ctx = RawTracePointContext::new(ctx);
    let word = |place: usize| ctx.arg::<u64>(place);
    let entry = net_of_file(word(0) as u32, word(1) as u32)
        .and_then(|net| device(net, word(2) as u32))
        .map(|device| neighbour_find(device, word(3), word(4), word(5)));
    (entry.unwrap_or_default() >> (word(6) & 63)) as u32
}

#[inline(always)]
fn device(net: u64, index: u32) -> Option<u64> {
    let buckets = read::<u64>(net, OFF_NET_DEV_INDEX_HEAD.load())?;
    let mut node = read::<u64>(buckets, index % DEVICE_BUCKETS * 8)?;
    let mut i = 0;
    while i < CHAIN && node != 0 {
        let device = node.wrapping_sub(OFF_NET_DEVICE_INDEX_HLIST.load() as u64);
        if read::<u32>(device, OFF_NET_DEVICE_IFINDEX.load())? == index {
            return Some(device);
        }
        node = hide_from_verifier(read(node, 0)?, net);
        i += 1;
    }
    None
}

/// The first entry of the bucket that `___neigh_lookup_noref` searches (include/net/neighbour.h). The hash function is that
/// of Linux 6.1 and 6.12. On 7.3, it does not find IPv6 entries.
#[inline(always)]
fn bucket(device: u64, is_ipv6: bool, address: [u64; 2]) -> Option<u64> {
    let (of_family, parameters) = if is_ipv6 {
        (OFF_NET_DEVICE_IP6_PTR.load(), OFF_INET6_DEV_ND_PARMS.load())
    } else {
        (OFF_NET_DEVICE_IP_PTR.load(), OFF_IN_DEVICE_ARP_PARMS.load())
    };
    let parameters = read::<u64>(read(device, of_family)?, parameters)?;
    let table = read::<u64>(parameters, OFF_NEIGH_PARMS_TBL.load())?;
    let hashes = read::<u64>(table, OFF_NEIGH_TABLE_NHT.load())?;
    // This is `ndisc_hashfn`. If the last three words are 0, it equals `arp_hashfn`.
    let random: [u32; 4] = read(hashes, OFF_NEIGH_HASH_TABLE_RANDOM.load())?;
    let hash = (address[0] as u32 ^ (device ^ device >> 32) as u32)
        .wrapping_mul(random[0])
        .wrapping_add(((address[0] >> 32) as u32).wrapping_mul(random[1]))
        .wrapping_add((address[1] as u32).wrapping_mul(random[2]))
        .wrapping_add(((address[1] >> 32) as u32).wrapping_mul(random[3]));
    let shift = read::<u32>(hashes, OFF_NEIGH_HASH_TABLE_SHIFT.load())?;
    let bucket = hash >> (32u32.wrapping_sub(shift) & 31);
    let buckets = read::<u64>(hashes, OFF_NEIGH_HASH_TABLE_BUCKETS.load())?;
    read(buckets, bucket.wrapping_mul(8))
}

/// The entry of an address on a device, or 0. Global, like the next function: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn neighbour_find(device: u64, is_ipv6: u64, first: u64, second: u64) -> u64 {
    find(device, is_ipv6, [first, second]).unwrap_or_default()
}

#[inline(always)]
fn find(device: u64, is_ipv6: u64, address: [u64; 2]) -> Option<u64> {
    // Since Linux 6.13, a device has a list of its entries for each family. Its nodes begin with the pointer to the next.
    let lists = OFF_NET_DEVICE_NEIGHBOURS.load();
    let (mut node, link, next) = if lists == ABSENT {
        let first = bucket(device, is_ipv6 != 0, address)?;
        (first, OFF_NEIGHBOUR_NODE.load(), OFF_NEIGHBOUR_NEXT.load())
    } else {
        let link = OFF_NEIGHBOUR_DEVICE_LIST.load();
        (read(device, lists + 8 * is_ipv6 as u32)?, link, link)
    };
    let mut i = 0;
    while i < ENTRIES && node != 0 {
        let neighbour = node.wrapping_sub(link as u64);
        if let entry @ 1.. = neighbour_match(neighbour, device, is_ipv6, address[0], address[1]) {
            return Some(entry);
        }
        node = read(neighbour, next)?;
        i += 1;
    }
    None
}

/// The entry of a `struct neighbour`, or 0 if that is for another device or address.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn neighbour_match(
    neighbour: u64,
    device: u64,
    is_ipv6: u64,
    first: u64,
    second: u64,
) -> u64 {
    entry(neighbour, device, is_ipv6 != 0, [first, second]).unwrap_or_default()
}

#[inline(always)]
fn entry(neighbour: u64, device: u64, is_ipv6: bool, address: [u64; 2]) -> Option<u64> {
    let key = OFF_NEIGHBOUR_PRIMARY_KEY.load();
    let key = if is_ipv6 {
        read::<[u64; 2]>(neighbour, key)?
    } else {
        [read::<u32>(neighbour, key)? as u64, 0]
    };
    let difference = key[0] ^ address[0]
        | key[1] ^ address[1]
        | read::<u64>(neighbour, OFF_NEIGHBOUR_DEV.load())? ^ device;
    if difference != 0 {
        return None;
    }
    let mac = read::<u64>(neighbour, OFF_NEIGHBOUR_MAC.load())? << 16 >> 16;
    let state = read::<u8>(neighbour, OFF_NEIGHBOUR_STATE.load())?;
    Some(ENTRY_FOUND | (state as u64) << 48 | mac)
}
