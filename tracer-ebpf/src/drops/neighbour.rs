//! Packets that were dropped because they found no neighbour entry, and the sender that needed it.

use aya_ebpf::helpers::bpf_ktime_get_ns;
use tracer_common::{
    AF_INET6, family_index,
    neigh::{Target, WANTED_BY_KERNEL, WANTED_BY_POD, WANTED_BY_SOURCE},
};

use super::{
    datagram::Datagram,
    skb::{device_net_cookie, ip_of, route, tunnelled},
};
use crate::{
    conntrack::{self, Affected},
    layout::*,
    maps::{FAILED_SOLICITATIONS, NEIGH_LAST_FULL},
    neigh::PendingRefusal,
    sender::Sender,
    util::{net_cookie, read},
};

const IPPROTO_ICMPV6: u8 = 58;
const ND_SOLICITATION: u8 = 135;
/// The ICMPv6 types of neighbour discovery (RFC 4861), from Router Solicitation to Redirect.
const ND_FIRST: u8 = 133;
const ND_LAST: u8 = 137;

/// For this long after a refused neighbour entry, a drop for lack of an entry counts as caused by the full table. The drop
/// follows the refusal on the same CPU, but softirqs may run in between. Nanoseconds.
const TABLE_FULL_NS: u64 = 1_000_000_000;

/// For this long after a solicitation found the table full, drops of packets that waited for its answer count as caused by
/// the full table. The kernel drops them after three solicitations, one per second. Nanoseconds.
const UNSOLICITED_NS: u64 = 5_000_000_000;

/// Instead of a `WANTED_BY_…` constant: the packet was not dropped because of the missing entry.
pub const NOT_WANTED: u32 = u32::MAX;

/// Which of the `WANTED_BY_…` constants applies to the neighbour entry that this packet lacked. For a forwarded packet, it
/// also sets `source`. `is_sure`: as for [`crate::neigh::attribute_refusal`]. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn drops_wanted(
    skb: u64,
    waiting: *mut PendingRefusal,
    source: *mut [u32; 4],
    is_sure: u32,
) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let (Some(waiting), Some(source)) = (unsafe { waiting.as_mut() }, unsafe { source.as_mut() })
    else {
        return NOT_WANTED as u64;
    };
    wanted(skb, waiting, source, is_sure != 0).unwrap_or(NOT_WANTED) as u64
}

/// `None` if the packet is of another family than the entry, or of another device.
#[inline(always)]
fn wanted(
    skb: u64,
    waiting: &mut PendingRefusal,
    source: &mut [u32; 4],
    is_sure: bool,
) -> Option<u32> {
    let device = read::<u64>(skb, OFF_SK_BUFF_DEV.load())?;
    if !is_sure
        && (read(device, OFF_NET_DEVICE_IFINDEX.load()) != Some(waiting.ifindex)
            || device_net_cookie(skb) != Some(waiting.net_cookie))
    {
        return None;
    }
    let ip = ip_of(skb)?;
    let family = ip.family();
    if family as u32 != waiting.family {
        return None;
    }
    let socket = read::<u64>(skb, OFF_SK_BUFF_SK.load())?;
    if family == AF_INET6 && ip.protocol()? == IPPROTO_ICMPV6 {
        let kind = read::<u8>(ip.next(), 0)?;
        if kind == ND_SOLICITATION && socket != 0 {
            let _ = note_failed_solicitation(skb, read(ip.next(), 8)?); // on failure, no packet waits for it
        }
        // Neighbour discovery is charged to the kernel. This includes messages from outside, such as a router advertisement,
        // which the node processes itself.
        if matches!(kind, ND_FIRST..=ND_LAST) {
            return Some(WANTED_BY_KERNEL);
        }
    }
    if socket != 0 {
        // A packet keeps its socket when it leaves the pod, if a BPF datapath bypasses the node's IP stack.
        let net = read::<u64>(socket, OFF_SOCK_NET.load())?;
        if net_cookie(net) != Some(waiting.net_cookie) {
            waiting.owner = net;
        }
        return Some(WANTED_BY_POD);
    }
    waiting.source_family = family as u32;
    if let Some(inner) = tunnelled(skb, ip) {
        // By now, the conntrack entry describes the tunnel between the nodes, and not the inner packet.
        (*source, waiting.source_family) = (inner.source()?, inner.family() as u32);
    } else {
        match conntrack::affected(skb, &waiting.destination, source) {
            Affected::Asker => return Some(WANTED_BY_SOURCE),
            Affected::Sender => {}
            // The neighbour is looked up after POSTROUTING, so the source may be the node's address by now.
            Affected::Unknown => *source = ip.source()?,
        }
    }
    waiting.owner = Sender::of(skb).net();
    Some(WANTED_BY_SOURCE)
}

/// Remembers that the solicitation of `address` found the table full.
#[inline(always)]
fn note_failed_solicitation(skb: u64, address: [u32; 4]) -> Option<()> {
    let target = Target {
        net_cookie: device_net_cookie(skb)?,
        address,
    };
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let _ = FAILED_SOLICITATIONS.insert(&target, &now_ns, 0); // if full, evicts the least recently used entry
    Some(())
}

/// True if the solicitation for this packet's next hop found the neighbour table full.
#[inline(always)]
pub fn solicitation_failed(skb: u64, datagram: &Datagram) -> bool {
    if datagram.family != AF_INET6 {
        return false;
    }
    let last = || {
        let gateway = read::<[u32; 4]>(route(skb)?, OFF_RT6_INFO_GATEWAY.load())?;
        let address = if gateway[0] | gateway[1] | gateway[2] | gateway[3] == 0 {
            datagram.address(true)?
        } else {
            gateway
        };
        let target = Target {
            net_cookie: device_net_cookie(skb)?,
            address,
        };
        // SAFETY: a map's value.
        FAILED_SOLICITATIONS
            .get_ptr(&target)
            .map(|last| unsafe { *last })
    };
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    last().is_some_and(|last| now_ns.wrapping_sub(last) < UNSOLICITED_NS)
}

#[inline(always)]
pub fn table_was_full(family: u16) -> bool {
    let Some(last) = family_index(family).and_then(|index| NEIGH_LAST_FULL.get_ptr(index)) else {
        return false;
    };
    // SAFETY: an array's value; the helper has no precondition.
    let (last, now) = unsafe { (*last, bpf_ktime_get_ns()) };
    last != 0 && now.wrapping_sub(last) < TABLE_FULL_NS
}
