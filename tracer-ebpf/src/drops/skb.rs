//! Reads a packet (`struct sk_buff`) from kernel memory.

use tracer_common::drops::{AT_ITS_DESTINATION, Reason};

use crate::{
    layout::*,
    maps::POD_ADDRESSES,
    packet::kernel::{Ip, header_at, linear_end, network_header},
    util::{net_cookie, read, read_fast},
};

pub const ETH_P_IP: u16 = 0x0800;
pub const ETH_P_IPV6: u16 = 0x86dd;
pub const IPPROTO_UDP: u8 = 17;
const IPPROTO_IPIP: u8 = 4;
/// IPv6 encapsulated in another IP packet.
const IPPROTO_IPV6: u8 = 41;
const IPPROTO_GRE: u8 = 47;
/// Port of IPsec in UDP (RFC 3948).
const IPSEC_NAT_TRAVERSAL: u16 = 4500;

/// The namespace that the packet is in: its device's, or its socket's where it has no device yet.
#[inline(always)]
pub fn net(skb: u64) -> Option<u64> {
    match read::<u64>(skb, OFF_SK_BUFF_DEV.load())? {
        0 => read(read(skb, OFF_SK_BUFF_SK.load())?, OFF_SOCK_NET.load()),
        device => read(device, OFF_NET_DEVICE_ND_NET.load()),
    }
}

/// True if a packet that is freed with this reason may have been sent. Drivers such as vmxnet3 and xen-netfront free every sent
/// packet like a drop, so a drop without a reason proves nothing for a whole frame at a card.
#[inline(always)]
pub fn may_be_sent(skb: u64, reason: u32) -> bool {
    (ARG_DROP_REASON.load() == ABSENT || reason == REASON_UNSPECIFIED.load())
        && drops_at_card(skb) != 0
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn drops_at_card(skb: u64) -> u64 {
    is_frame_at_card(skb).unwrap_or_default() as u64
}

#[inline(always)]
fn is_frame_at_card(skb: u64) -> Option<bool> {
    if OFF_SK_BUFF_DATA.load() == ABSENT || OFF_NET_DEVICE_LINK_OPS.load() == ABSENT {
        return None;
    }
    // Only on its way out does a packet begin before its network header. Only virtual devices have a kind.
    Some(
        read_fast::<u64>(skb, OFF_SK_BUFF_DATA.load())? < network_header(skb)?
            && read::<u64>(
                read(skb, OFF_SK_BUFF_DEV.load())?,
                OFF_NET_DEVICE_LINK_OPS.load(),
            )? == 0,
    )
}

/// True if the dropped packet was only a copy of one that is meant for another pod.
#[inline(always)]
pub fn is_copy(skb: u64, meaning: Reason) -> bool {
    meaning.is_failure == AT_ITS_DESTINATION && drops_at_destination(skb) == 0
}

/// Not 0 if the packet is in the namespace of the pod that has its destination address. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn drops_at_destination(skb: u64) -> u64 {
    is_at_destination(skb).unwrap_or_default() as u64
}

#[inline(always)]
fn is_at_destination(skb: u64) -> Option<bool> {
    let destination = ip_of(skb)?.destination()?;
    // SAFETY: a map's value.
    let owner = unsafe { *POD_ADDRESSES.get_ptr(&destination)? };
    Some(owner == read::<u32>(net(skb)?, OFF_NET_NS_INUM.load())?)
}

/// The packet's IP header, if its protocol is IP.
#[inline(always)]
pub fn ip_of(skb: u64) -> Option<Ip> {
    let protocol = u16::from_be(read(skb, OFF_SK_BUFF_PROTOCOL.load())?);
    matches!(protocol, ETH_P_IP | ETH_P_IPV6).then(|| Ip::of(skb))?
}

/// The packet's route: a `struct dst_entry`, the beginning of a `struct rt6_info` for IPv6.
#[inline(always)]
pub fn route(skb: u64) -> Option<u64> {
    // The low two bits are flags (include/linux/skbuff.h, SKB_DST_PTRMASK).
    Some(read::<u64>(skb, OFF_SK_BUFF_DST.load())? & !3)
}

/// Cookie of the namespace of the packet's device.
#[inline(always)]
pub fn device_net_cookie(skb: u64) -> Option<u64> {
    let device = read::<u64>(skb, OFF_SK_BUFF_DEV.load())?;
    let net = read::<u64>(device, OFF_NET_DEVICE_ND_NET.load())?;
    net_cookie(net)
}

/// The inner IP header of a packet that this node has encapsulated for a tunnel (VXLAN, Geneve, IPIP, GRE). `outer` is the
/// outer header. The inner header of a packet that arrived encapsulated is not known.
#[inline(always)]
pub fn tunnelled(skb: u64, outer: Ip) -> Option<Ip> {
    let protocol = outer.protocol()?;
    if !matches!(
        protocol,
        IPPROTO_UDP | IPPROTO_IPIP | IPPROTO_IPV6 | IPPROTO_GRE
    ) {
        return None;
    }
    // IPsec packets are marked in the same way, but their content cannot be read.
    if protocol == IPPROTO_UDP && u16::from_be(read::<u16>(outer.next(), 2)?) == IPSEC_NAT_TRAVERSAL
    {
        return None;
    }
    // The offset is 0 without encapsulation. After decapsulation, it points at the packet's own header.
    let inner = header_at(skb, OFF_SK_BUFF_INNER_NETWORK_HEADER.load())?;
    if inner < outer.next() || inner + 20 > linear_end(skb)? {
        return None;
    }
    Ip::at(inner)
}
