//! Reads a packet's conntrack entry to find the original destination. Also detects packets that conntrack dropped because it
//! could not create an entry.
//!
//! `sk_buff._nfct` points at a `struct nf_conn` with `enum ip_conntrack_info` in its low three bits
//! (include/linux/skbuff.h). The entry belongs to the namespace that the packet is in now: the kernel removes it from the
//! packet when the packet enters another namespace.

use core::ffi::c_void;

use aya_ebpf::{
    EbpfContext as _,
    helpers::{
        bpf_get_current_task,
        generated::{bpf_get_smp_processor_id, bpf_loop},
    },
    macros::raw_tracepoint,
    programs::RawTracePointContext,
};
use tracer_common::{
    dns::{Detail, Server},
    drops::{Refusals, RefusalsKey, ThisCpu},
};

use crate::{
    layout::*,
    maps::{CONNTRACK_REFUSALS, POD_ADDRESSES, THIS_CPU},
    util::{net_cookie, read, read_fast},
};

/// `IP_CT_ESTABLISHED`, `IP_CT_NEW`.
const ESTABLISHED: u64 = 0;
const NEW: u64 = 2;
/// `IP_CT_ESTABLISHED_REPLY`: this and higher values mean the reply direction (nf_conntrack_common.h).
const REPLY: u64 = 3;
/// `IP_CT_RELATED_REPLY`.
const RELATED_REPLY: u64 = 4;
/// `IPS_SRC_NAT`: the original direction's source is translated.
const SRC_NAT: u64 = 1 << 4;
/// `IPS_DST_NAT`: the original direction's destination is translated (nf_conntrack_common.h).
const DST_NAT: u64 = 1 << 5;

/// The destination that a packet had when it left its socket, if it was translated since. DNAT in OUTPUT comes before the
/// egress hook, and its reversal before the ingress hook.
#[inline(always)]
pub fn original_destination(packet: u64, family: u16, server: &mut Server) -> bool {
    try_original_destination(packet, family, server).is_some()
}

#[inline(always)]
fn try_original_destination(packet: u64, family: u16, server: &mut Server) -> Option<()> {
    if OFF_SK_BUFF_NFCT.load() == ABSENT || OFF_NF_CONN_STATUS.load() == ABSENT {
        return None;
    }
    let nfct = read_fast::<u64>(packet, OFF_SK_BUFF_NFCT.load())?;
    let (connection, info) = (nfct & !7, nfct & 7);
    if connection == 0 || info >= REPLY {
        return None;
    }
    if read_fast::<u64>(connection, OFF_NF_CONN_STATUS.load())? & DST_NAT == 0 {
        return None;
    }
    // Unused bytes of the tuple are zero; an IPv4 address is in the first word.
    server.address = read(connection, OFF_NF_CONN_ORIGINAL_DESTINATION.load())?;
    server.port = u16::from_be(read(connection, OFF_NF_CONN_ORIGINAL_PORT.load())?);
    server.family = family;
    Some(())
}

/// Replaces the destination of a packet that leaves its socket with the one that the socket gave it. Unlike
/// [`original_destination`], it also undoes IPVS, and the translations of answers.
#[inline(always)]
pub fn restore_destination(packet: u64, to: &mut Server) -> Option<()> {
    if OFF_SK_BUFF_NFCT.load() == ABSENT || OFF_NF_CONN_STATUS.load() == ABSENT {
        return None;
    }
    let nfct = read_fast::<u64>(packet, OFF_SK_BUFF_NFCT.load())?;
    let (address, port) = if nfct & 7 < REPLY {
        (
            OFF_NF_CONN_ORIGINAL_DESTINATION.load(),
            OFF_NF_CONN_ORIGINAL_PORT.load(),
        )
    } else {
        (
            OFF_NF_CONN_REPLY_DESTINATION.load(),
            OFF_NF_CONN_REPLY_DESTINATION_PORT.load(),
        )
    };
    to.address = read_fast(nfct & !7, address)?;
    to.port = u16::from_be(read_fast(nfct & !7, port)?);
    Some(())
}

/// Client and server of an answer that is translated on its way out, with the addresses that the server sees.
#[inline(always)]
pub fn ends_of_answer(packet: u64, family: u16) -> Option<(Server, Server)> {
    if OFF_SK_BUFF_NFCT.load() == ABSENT || OFF_NF_CONN_STATUS.load() == ABSENT {
        return None;
    }
    let nfct = read_fast::<u64>(packet, OFF_SK_BUFF_NFCT.load())?;
    let (connection, info) = (nfct & !7, nfct & 7);
    if connection == 0 || !matches!(info, REPLY | RELATED_REPLY) {
        return None;
    }
    if read_fast::<u64>(connection, OFF_NF_CONN_STATUS.load())? & (SRC_NAT | DST_NAT) == 0 {
        return None;
    }
    let client = Server {
        address: read(connection, OFF_NF_CONN_REPLY_DESTINATION.load())?,
        port: u16::from_be(read(connection, OFF_NF_CONN_REPLY_DESTINATION_PORT.load())?),
        family,
    };
    let server = Server {
        address: read(connection, OFF_NF_CONN_REPLY_SOURCE.load())?,
        port: u16::from_be(read(connection, OFF_NF_CONN_REPLY_SOURCE_PORT.load())?),
        family,
    };
    Some((client, server))
}

/// Which address [`affected`] found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Affected {
    /// Conntrack does not know the address.
    Unknown,
    /// The sender's address, before translation.
    Sender,
    /// The client's address, because the packet is an answer to that client.
    Asker,
}

/// Finds the address that is affected when a packet cannot reach this neighbour (network byte order, IPv4 in the first
/// word):
/// - the client, if the packet is an answer and its client is both a pod of this node and the neighbour itself;
/// - otherwise the sender, before translation.
///
/// ICMP errors about a connection (`IP_CT_RELATED`) come from neither end, so their sender is unknown.
#[inline(always)]
pub fn affected(packet: u64, neighbour: &[u32; 4], source: &mut [u32; 4]) -> Affected {
    if OFF_SK_BUFF_NFCT.load() == ABSENT || OFF_NF_CONN_STATUS.load() == ABSENT {
        return Affected::Unknown;
    }
    let mut affected = Affected::Sender;
    let nfct = read::<u64>(packet, OFF_SK_BUFF_NFCT.load()).unwrap_or_default();
    let (connection, info) = (nfct & !7, nfct & 7);
    let address = match info {
        _ if connection == 0 => None,
        ESTABLISHED | NEW => read(connection, OFF_NF_CONN_ORIGINAL_SOURCE.load()),
        REPLY => {
            let asker = read::<[u32; 4]>(connection, OFF_NF_CONN_ORIGINAL_SOURCE.load());
            let is_pods = |asker: &[u32; 4]| POD_ADDRESSES.get_ptr(asker).is_some();
            if asker.is_some_and(|asker| is_same(&asker, neighbour) && is_pods(&asker)) {
                affected = Affected::Asker;
                asker
            } else {
                read(connection, OFF_NF_CONN_REPLY_SOURCE.load())
            }
        }
        _ => None,
    };
    let Some(address) = address else {
        return Affected::Unknown;
    };
    *source = address;
    affected
}

/// True if two addresses are equal.
#[inline(always)]
pub fn is_same(one: &[u32; 4], other: &[u32; 4]) -> bool {
    (one[0] ^ other[0]) | (one[1] ^ other[1]) | (one[2] ^ other[2]) | (one[3] ^ other[3]) == 0
}

/// The client of the connection that a packet belongs to, in either direction, as conntrack first saw it.
#[inline(always)]
pub fn origin(packet: u64, family: u16) -> Option<Origin> {
    if OFF_SK_BUFF_NFCT.load() == ABSENT || OFF_NF_CONN_STATUS.load() == ABSENT {
        return None;
    }
    let nfct = read::<u64>(packet, OFF_SK_BUFF_NFCT.load())?;
    let (connection, info) = (nfct & !7, nfct & 7);
    if connection == 0 {
        return None;
    }
    Some(Origin {
        client: Server {
            address: read(connection, OFF_NF_CONN_ORIGINAL_SOURCE.load())?,
            port: u16::from_be(read(connection, OFF_NF_CONN_ORIGINAL_SOURCE_PORT.load())?),
            family,
        },
        asked: Server {
            address: read(connection, OFF_NF_CONN_ORIGINAL_DESTINATION.load())?,
            port: u16::from_be(read(connection, OFF_NF_CONN_ORIGINAL_PORT.load())?),
            family,
        },
        is_original: info < REPLY,
        is_established: info == ESTABLISHED || info == REPLY,
    })
}

/// The client that opened a connection.
pub struct Origin {
    pub client: Server,
    /// The destination that the client asked for.
    pub asked: Server,
    /// True for packets from the client.
    pub is_original: bool,
    /// True if an answer was seen before.
    pub is_established: bool,
}

/// True if the packet is a reply of a connection that conntrack tracks, and the layout of `struct nf_conn` is unknown. An
/// answer from another address than the one asked is then assumed to be translated.
#[inline(always)]
pub fn may_be_translated(packet: u64) -> bool {
    if OFF_SK_BUFF_NFCT.load() == ABSENT || OFF_NF_CONN_STATUS.load() != ABSENT {
        return false;
    }
    let nfct = read::<u64>(packet, OFF_SK_BUFF_NFCT.load()).unwrap_or_default();
    nfct & !7 != 0 && matches!(nfct & 7, REPLY | RELATED_REPLY)
}

/// Why conntrack dropped a packet; `None` if a netfilter rule may have dropped it instead. Conntrack increments a counter
/// (`struct ip_conntrack_stat`) on the CPU that then drops the packet, and this function looks for that change. So it must
/// be called for every packet that netfilter drops.
#[inline(always)]
pub fn why_refused(net: u64) -> Option<Detail> {
    if OFF_NET_CT_STAT.load() == ABSENT {
        return None;
    }
    // SAFETY: a per-CPU array's value, written before the hook was attached.
    let cpu = unsafe { &*THIS_CPU.get_ptr(0)? };
    if cpu.ready == 0 {
        return None;
    }
    let key = refusals_key(net)?;
    let now = refusals(net, cpu)?;
    let before = match CONNTRACK_REFUSALS.get_ptr(&key) {
        // SAFETY: a map's value, which belongs to this CPU.
        Some(before) => unsafe { *before },
        // The namespace had no refusals when the hook was attached, or did not exist yet.
        None => Refusals::default(),
    };
    let insert_failed = now.insert_failed != before.insert_failed;
    if !insert_failed && now.dropped == before.dropped {
        return None;
    }
    let _ = CONNTRACK_REFUSALS.insert(&key, &now, 0); // if full, evicts the least recently used entry
    // A lost race increments both counters (nf_ct_resolve_clash).
    Some(if insert_failed {
        Detail::ConntrackInsertFailed
    } else {
        Detail::ConntrackTableFull
    })
}

#[inline(always)]
fn refusals_key(net: u64) -> Option<RefusalsKey> {
    Some(RefusalsKey {
        net_cookie: net_cookie(net)?,
        // SAFETY: the helper has no precondition.
        cpu: u64::from(unsafe { bpf_get_smp_processor_id() }),
    })
}

/// Conntrack's counters of refused packets in a namespace, on this CPU.
#[inline(always)]
fn refusals(net: u64, cpu: &ThisCpu) -> Option<Refusals> {
    let stat = read::<u64>(net, OFF_NET_CT_STAT.load())?;
    let stat = stat.wrapping_add(cpu.offset);
    Some(Refusals {
        dropped: read(stat, OFF_CONNTRACK_STAT_DROP.load())?,
        insert_failed: read(stat, OFF_CONNTRACK_STAT_INSERT_FAILED.load())?,
    })
}

/// The maximum number of namespaces that one run visits.
const MAX_NAMESPACES: u32 = 1 << 14;

/// Not attached: user space runs it on each CPU before it attaches `kfree_skb`, to record the initial values of conntrack's
/// counters.
#[raw_tracepoint(tracepoint = "kfree_skb")]
pub fn conntrack_begin(ctx: RawTracePointContext) -> i32 {
    let _ = ctx.as_ptr();
    let _ = try_begin(); // on failure, netfilter drops get no detail
    0
}

#[inline(always)]
fn try_begin() -> Option<()> {
    // Computes this CPU's offset for per-CPU data from one of our own maps: the address of the value on this CPU, minus the
    // per-CPU pointer that all CPUs share (`struct bpf_array.pptrs`).
    let cpu = THIS_CPU.get_ptr_mut(0)?;
    // SAFETY: a per-CPU array's value. Writing the pointers to memory and reading them back turns them into numbers.
    let (own, map) = unsafe {
        (&raw mut (*cpu).own).write_volatile(cpu as u64);
        (&raw mut (*cpu).map).write_volatile(&raw const THIS_CPU as u64);
        (
            (&raw const (*cpu).own).read_volatile(),
            (&raw const (*cpu).map).read_volatile(),
        )
    };
    let everywhere = read::<u64>(map, OFF_BPF_ARRAY_PPTRS.load())?;
    // SAFETY: the helper has no precondition.
    let task = unsafe { bpf_get_current_task() };
    let nsproxy = read::<u64>(task, OFF_TASK_NSPROXY.load())?;
    let mut walk = Namespaces {
        cpu: ThisCpu {
            offset: own.wrapping_sub(everywhere),
            ready: 1,
            own: 0,
            map: 0,
        },
        first: read(nsproxy, OFF_NSPROXY_NET_NS.load())?,
        net: 0,
    };
    walk.net = walk.first;
    let callback: unsafe extern "C" fn(u32, *mut c_void) -> i64 = step;
    // SAFETY: the helper (5.17) calls back with a pointer to `walk`.
    unsafe {
        bpf_loop(
            MAX_NAMESPACES,
            callback as *mut c_void,
            (&raw mut walk).cast(),
            0,
        );
        (&raw mut (*cpu).offset).write_volatile(walk.cpu.offset);
        (&raw mut (*cpu).ready).write_volatile(1);
    }
    Some(())
}

/// A walk through the kernel's list of namespaces.
struct Namespaces {
    cpu: ThisCpu,
    first: u64,
    net: u64,
}

unsafe extern "C" fn step(_index: u32, walk: *mut c_void) -> i64 {
    // SAFETY: `walk` is what bpf_loop was given.
    let walk = unsafe { &mut *walk.cast::<Namespaces>() };
    if let Some(refusals) = refusals(walk.net, &walk.cpu)
        && (refusals.dropped | refusals.insert_failed) != 0
        && let Some(key) = refusals_key(walk.net)
    {
        let _ = CONNTRACK_REFUSALS.insert(&key, &refusals, 0); // if full, evicts the least recently used entry
    }
    // The list's head is not part of a namespace, so the values read at that step belong to no namespace.
    let Some(next) = read::<u64>(walk.net, OFF_NET_LIST.load()) else {
        return 1;
    };
    walk.net = next.wrapping_sub(OFF_NET_LIST.load() as u64);
    i64::from(walk.net == walk.first)
}
