//! Hook `neigh`: creations of neighbour entries, and those the kernel refused.
//!
//! Raw tracepoint `neigh_create`, since 5.3 (include/trace/events/neigh.h, the same to 6.18):
//! `TP_PROTO(struct neigh_table *tbl, struct net_device *dev, const void *pkey,
//!           const struct neighbour *n, bool exempt_from_gc)`.
//! `n` is NULL if the kernel refused the entry: neigh_alloc() found the table full, or had no memory (net/core/neighbour.c,
//! ___neigh_create). A BTF tracepoint would not work, because the verifier assumes that its `n` is never NULL and deletes
//! the check.
//!
//! A refusal is counted for the node at once. To count it for a pod, it waits in `REFUSED` until the packet that needed the
//! entry is dropped on this CPU, because that packet shows the sender (`drops.rs` calls [`attribute_refusal`]).

use aya_ebpf::{
    EbpfContext as _,
    bindings::BPF_NOEXIST,
    helpers::{bpf_ktime_get_ns, generated::bpf_jiffies64},
    macros::raw_tracepoint,
    programs::RawTracePointContext,
};
use tracer_common::{
    AF_INET, ClientMap, Hook, event, family_index,
    neigh::{
        EvictedKey, ForwardedKey, Key, Overflow, PEAK_SECONDS, REFUSED_NS, THRASH_NS, Value,
        WANTED_BY_KERNEL, WANTED_BY_POD, WANTED_BY_SOURCE,
    },
    quota::ByAddress,
};

use crate::{
    layout::*,
    log::log,
    maps::{
        DROPS_WATCHED, EVICTED, FORCED, NEIGH, NEIGH_FORWARDED, NEIGH_LAST_FULL, NEIGH_NODE,
        NEIGH_PEAK, POD_ADDRESSES, REFUSED,
    },
    node, quota, ring,
    util::{add, compare_exchange, is_active, net_cookie, read},
};

const SECOND_NS: u64 = 1_000_000_000;

#[raw_tracepoint(tracepoint = "neigh_create")]
pub fn neigh_create(ctx: RawTracePointContext) -> i32 {
    if is_active() {
        let _ = try_neigh_create(&ctx); // nothing to do about a table of another family
    }
    0
}

/// The result of a creation.
enum Creation {
    Created,
    TableFull,
    NoMemory,
}

#[inline(always)]
fn try_neigh_create(ctx: &RawTracePointContext) -> Option<()> {
    // If an earlier refusal still waits on this CPU, no packet was dropped because of it.
    attribute_refusal(WANTED_BY_KERNEL, &[0; 4], &PendingRefusal::NOBODY, true);

    let table: u64 = ctx.arg(0);
    let device: u64 = ctx.arg(1);
    let primary_key: u64 = ctx.arg(2);
    let neighbour: u64 = ctx.arg(3);
    // A bool in a 64-bit slot: only the low byte is defined.
    let exempt = ctx.arg::<u64>(4) & 0xff != 0;

    let family = read::<u32>(table, OFF_NEIGH_TABLE_FAMILY.load())? as u16;
    let index = family_index(family)?;
    let entries = read::<u32>(table, OFF_NEIGH_TABLE_GC_ENTRIES.load())?;
    let limit = read::<u32>(table, OFF_NEIGH_TABLE_GC_THRESH3.load())?;
    let fate = if neighbour != 0 {
        Creation::Created
    } else if exempt || !was_full(table, entries, limit) {
        Creation::NoMemory
    } else {
        Creation::TableFull
    };
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    note_peak(index, now_ns, entries);

    let net = read::<u64>(device, OFF_NET_DEVICE_ND_NET.load())?;
    if !node::has_net(net) {
        // Any collection that this creation forced also belongs to another node.
        // SAFETY: a per-CPU array's value, written by the tracing programs of this CPU only.
        unsafe { *FORCED.get_ptr_mut(index)? = 0 };
        return None;
    }
    let net_cookie = net_cookie(net)?;
    let netns = read::<u32>(net, OFF_NET_NS_INUM.load())?;
    let ifindex = read::<u32>(device, OFF_NET_DEVICE_IFINDEX.load())?;
    let destination = address(family, primary_key);

    // SAFETY: array values; the counters are only added to atomically.
    let node = unsafe { &mut *NEIGH_NODE.get_ptr_mut(index)? };
    let key = Key {
        net_cookie,
        family: family as u32,
        _pad: 0,
    };
    let value = client(key, netns)?;
    // Charges the entries that were just removed by a collection that this creation forced.
    // SAFETY: a per-CPU array's value, written by the tracing programs of this CPU only.
    let forced = unsafe { &mut *FORCED.get_ptr_mut(index)? };
    if *forced != 0 {
        add(&mut node.forced_gc, *forced);
        add(&mut value.counts.forced_gc, *forced);
        *forced = 0;
    }
    match fate {
        Creation::Created => {
            add(&mut node.created, 1);
            add(&mut value.counts.created, 1);
            if was_evicted(net_cookie, ifindex, family, destination, now_ns) {
                add(&mut node.recreated, 1);
                add(&mut value.counts.recreated, 1);
            }
        }
        Creation::NoMemory => {
            add(&mut node.no_memory, 1);
            add(&mut value.counts.no_memory, 1);
        }
        Creation::TableFull => {
            log!("neighbour table full: family {}, netns {}", family, netns);
            add(&mut node.table_full, 1);
            if let Some(last) = NEIGH_LAST_FULL.get_ptr_mut(index) {
                // SAFETY: an array's value; either CPU's time will do.
                unsafe { *last = now_ns };
            }
            // SAFETY: a per-CPU array's value; the time, which makes it valid, is written last.
            let refused = unsafe { &mut *REFUSED.get_ptr_mut(0)? };
            refused.net_cookie = net_cookie;
            refused.destination = destination;
            refused.device = read(device, OFF_NET_DEVICE_NAME.load()).unwrap_or_default();
            refused.ifindex = ifindex;
            refused.family = family as u32;
            refused.netns = netns;
            refused.entries = entries;
            refused.limit = limit;
            let ktime_ns: *mut u64 = &mut refused.ktime_ns;
            // SAFETY: a valid place.
            unsafe { ktime_ns.write_volatile(now_ns) };
            // SAFETY: an array's value.
            let is_seen = DROPS_WATCHED
                .get_ptr(0)
                .is_some_and(|watched| unsafe { *watched != 0 });
            if !is_seen {
                attribute_refusal(WANTED_BY_POD, &[0; 4], &PendingRefusal::NOBODY, true);
            }
        }
    }
    Some(())
}

/// A neighbour's address, network byte order; IPv4 in the first word.
#[inline(always)]
pub fn address(family: u16, primary_key: u64) -> [u32; 4] {
    let mut address = [0u32; 4];
    if family == AF_INET {
        address[0] = read(primary_key, 0).unwrap_or_default();
    } else {
        address = read(primary_key, 0).unwrap_or_default();
    }
    address
}

/// A forced collection within this many jiffies (0.25 s to 2.5 s, depending on CONFIG_HZ) counts as caused by this creation.
const RECENT_TICKS: u64 = 250;

/// True if neigh_alloc() has just refused an entry because the table was full, and not for lack of memory. In a full table,
/// `gc_entries` is at the limit; or, if another CPU has freed entries since, a forced collection has just ended. Neither is
/// true if memory ran out below the limit.
#[inline(always)]
fn was_full(table: u64, entries: u32, limit: u32) -> bool {
    if entries >= limit {
        return true;
    }
    let Some(last_flush) = read::<u64>(table, OFF_NEIGH_TABLE_LAST_FLUSH.load()) else {
        return false;
    };
    // SAFETY: the helper has no precondition.
    let now = unsafe { bpf_jiffies64() };
    now.wrapping_sub(last_flush) < RECENT_TICKS
}

#[inline(always)]
pub fn note_peak(index: u32, now_ns: u64, entries: u32) {
    let second = now_ns / SECOND_NS;
    let slot = index * PEAK_SECONDS + (second % PEAK_SECONDS as u64) as u32;
    if let Some(peak) = NEIGH_PEAK.get_ptr_mut(slot) {
        // SAFETY: a per-CPU array's value, written by this program only.
        let peak = unsafe { &mut *peak };
        if peak.second != second {
            peak.second = second;
            peak.entries = entries as u64;
        } else if peak.entries < entries as u64 {
            peak.entries = entries as u64;
        }
    }
}

/// True if a forced collection removed the same entry within the last seconds (`THRASH_NS`).
#[inline(always)]
fn was_evicted(net_cookie: u64, ifindex: u32, family: u16, address: [u32; 4], now_ns: u64) -> bool {
    let key = EvictedKey {
        net_cookie,
        ifindex,
        family: family as u32,
        address,
    };
    match EVICTED.get_ptr(&key) {
        // SAFETY: a map's value.
        Some(at) => now_ns.wrapping_sub(unsafe { *at }) < THRASH_NS,
        None => false,
    }
}

/// The counters of a namespace and family. If the map is full, the counters of the rest key.
#[inline(always)]
pub fn client(key: Key, netns: u32) -> Option<&'static mut Value> {
    if let Some(value) = NEIGH.get_ptr_mut(&key) {
        // SAFETY: entries are removed only long after the end of their namespace.
        return Some(unsafe { &mut *value });
    }
    new_client(key, netns)
}

/// Not inlined, because the new value takes a large part of the stack.
#[inline(never)]
fn new_client(key: Key, netns: u32) -> Option<&'static mut Value> {
    let fresh = Value {
        netns,
        ..Default::default()
    };
    // EEXIST is fine: another CPU has inserted the key first.
    let _ = NEIGH.insert(&key, &fresh, BPF_NOEXIST as u64);
    let value = NEIGH.get_ptr_mut(&key).or_else(|| {
        ring::count_full(ClientMap::Neigh);
        NEIGH.get_ptr_mut(&Key::rest(key.family as u16))
    })?;
    // SAFETY: as above.
    Some(unsafe { &mut *value })
}

/// The refused entry that a packet on this CPU needed.
#[repr(C)]
pub struct PendingRefusal {
    pub net_cookie: u64,
    pub ifindex: u32,
    pub family: u32,
    /// The neighbour's address.
    pub destination: [u32; 4],
    /// Address of the `struct net` to charge; 0 means the device's namespace. For a forwarded packet, this is the namespace
    /// that it came from, if that is known.
    pub owner: u64,
    /// Family of a forwarded packet's source.
    pub source_family: u32,
    /// Explicit padding, because the verifier requires every byte to be initialised.
    _pad: u32,
}

impl PendingRefusal {
    /// Used when no packet was dropped.
    const NOBODY: Self = Self {
        net_cookie: 0,
        ifindex: 0,
        family: 0,
        destination: [0; 4],
        owner: 0,
        source_family: 0,
        _pad: 0,
    };
}

/// The refusal that waits on this CPU for its packet, if there is one.
#[inline(always)]
pub fn pending_refusal() -> Option<PendingRefusal> {
    let refused = REFUSED.get_ptr(0)?;
    // SAFETY: a per-CPU array's value.
    let refused = unsafe { &*refused };
    if refused.ktime_ns == 0 {
        return None;
    }
    Some(PendingRefusal {
        net_cookie: refused.net_cookie,
        ifindex: refused.ifindex,
        family: refused.family,
        destination: refused.destination,
        ..PendingRefusal::NOBODY
    })
}

/// Attributes the refusal that waits on this CPU, if there is one:
/// - to the device's namespace;
/// - to the kernel, if no packet was dropped because of it, or only a solicitation;
/// - to the source of a forwarded packet.
///
/// `is_sure`: the packet was dropped because it had no neighbour entry (`NEIGH_CREATEFAIL`, 5.18), so it belongs to the last
/// refusal. A packet that was dropped without a reason belongs to it only if that happened at once. Otherwise the refusal
/// keeps waiting, and the result is `false`.
#[inline(always)]
pub fn attribute_refusal(
    wanted_by: u32,
    source: &[u32; 4],
    waiting: &PendingRefusal,
    is_sure: bool,
) -> bool {
    let Some(refused) = REFUSED.get_ptr_mut(0) else {
        return false;
    };
    // SAFETY: a per-CPU array's value.
    let ktime: *mut u64 = unsafe { &raw mut (*refused).ktime_ns };
    // SAFETY: as above; a softirq may interrupt this code and take the refusal.
    let ktime_ns = unsafe { ktime.read_volatile() };
    if ktime_ns == 0 {
        return false;
    }
    // SAFETY: the helper has no precondition.
    if !is_sure && unsafe { bpf_ktime_get_ns() }.wrapping_sub(ktime_ns) >= REFUSED_NS {
        return false;
    }
    // Only the program that resets the time to 0 charges the refusal.
    // SAFETY: a word of a map's value.
    match unsafe { compare_exchange(ktime, ktime_ns, 0) } {
        there if there == ktime_ns => {}
        // SAFETY: as above. 1 means that the kernel lacks the instruction: see [`compare_exchange`].
        1 => unsafe { ktime.write_volatile(0) },
        _ => return false,
    }
    charge(wanted_by, source, waiting, ktime_ns);
    true
}

/// Not inlined: it has several callers, and needs its own stack frame.
#[inline(never)]
fn charge(wanted_by: u32, source: &[u32; 4], waiting: &PendingRefusal, ktime_ns: u64) -> u64 {
    let _ = try_charge(wanted_by, source, waiting, ktime_ns); // without the maps there is nothing to count
    0
}

#[inline(always)]
fn try_charge(
    wanted_by: u32,
    source: &[u32; 4],
    waiting: &PendingRefusal,
    ktime_ns: u64,
) -> Option<()> {
    // SAFETY: a per-CPU array's value.
    let refused = unsafe { &*REFUSED.get_ptr(0)? };
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let (mut net, mut netns) = (refused.net_cookie, refused.netns);
    if waiting.owner != 0 {
        net = net_cookie(waiting.owner)?;
        netns = read(waiting.owner, OFF_NET_NS_INUM.load())?;
    }
    let is_forwarded = wanted_by == WANTED_BY_SOURCE;
    let sender = if waiting.owner != 0 { net } else { 0 };
    let of_namespace = Key {
        net_cookie: if is_forwarded { sender } else { net },
        family: refused.family,
        _pad: 0,
    };
    let value = if is_forwarded {
        let key = ForwardedKey {
            source: *source,
            net_cookie: refused.net_cookie,
            sender,
            family: refused.family,
            source_family: waiting.source_family,
        };
        // If the map is full, the namespace that the packet came from is charged, or else the rest key.
        match forwarded(&key, netns) {
            Some(value) => value,
            None => client(of_namespace, netns)?,
        }
    } else {
        client(of_namespace, netns)?
    };
    add(&mut value.counts.table_full, 1);
    if wanted_by == WANTED_BY_KERNEL {
        add(&mut value.counts.kernel_full, 1);
        let index = family_index(refused.family as u16)?;
        // SAFETY: a per-CPU array's value, added to atomically.
        add(
            unsafe { &mut (*NEIGH_NODE.get_ptr_mut(index)?).kernel_full },
            1,
        );
    }
    // Unknown sources share the event budget of the namespace that they came from, because a pod can forge any number.
    let voice = if is_forwarded && POD_ADDRESSES.get_ptr(source).is_none() {
        client(of_namespace, netns)?
    } else {
        value
    };
    let mut entry = ring::reserve::<Overflow>(Hook::Neigh, now_ns, &mut voice.event_second)?;
    let record = entry.as_mut_ptr();
    // SAFETY: the ring reserved this memory; every field is written before it is submitted.
    unsafe {
        (*record).header = event::Header {
            kind: event::KIND_NEIGHBOUR_OVERFLOW,
            version: event::VERSION,
            netns,
            ktime_ns,
            net_cookie: net,
            cgroup_id: 0,
            // No process: the current task may be an unrelated one that was interrupted.
            pid: 0,
            _pad: 0,
            comm: [0; 16],
        };
        (*record).refused = *refused;
        (*record).source = *source;
        (*record).wanted_by = wanted_by;
        (*record).source_family = waiting.source_family;
    }
    entry.submit(0);
    Some(())
}

/// The counters of a source of forwarded packets, if the map has capacity for it.
#[inline(always)]
fn forwarded(key: &ForwardedKey, netns: u32) -> Option<&'static mut Value> {
    if let Some(value) = NEIGH_FORWARDED.get_ptr_mut(key) {
        // SAFETY: entries are removed only long after the last packet.
        return Some(unsafe { &mut *value });
    }
    new_forwarded(key, netns)
}

/// Not inlined, for the same reason as [`new_client`].
#[inline(never)]
fn new_forwarded(key: &ForwardedKey, netns: u32) -> Option<&'static mut Value> {
    if quota::admits(ByAddress::Forwarded, &key.source, key.sender, netns) {
        let fresh = Value {
            netns,
            ..Value::default()
        };
        // EEXIST is fine: another CPU has inserted the key first.
        let _ = NEIGH_FORWARDED.insert(key, &fresh, BPF_NOEXIST as u64);
    }
    if let Some(value) = NEIGH_FORWARDED.get_ptr_mut(key) {
        // SAFETY: as above.
        return Some(unsafe { &mut *value });
    }
    if key.sender == 0 {
        ring::count_full(ClientMap::NeighForwarded);
    }
    None
}

/// Not attached: user space runs it on a CPU where a refusal has waited for too long.
#[raw_tracepoint(tracepoint = "neigh_create")]
pub fn neigh_settle(ctx: RawTracePointContext) -> i32 {
    let _ = ctx.as_ptr();
    // A newer refusal may be waiting by now, and it must get its full waiting time.
    let since = REFUSED.get_ptr(0).map_or(0, |refused| {
        // SAFETY: a per-CPU array's value; the helper has no precondition.
        unsafe { bpf_ktime_get_ns().wrapping_sub((*refused).ktime_ns) }
    });
    if since >= REFUSED_NS {
        attribute_refusal(WANTED_BY_KERNEL, &[0; 4], &PendingRefusal::NOBODY, true);
    }
    0
}
