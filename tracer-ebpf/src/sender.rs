//! Finds the namespace that a packet came from. The source address cannot show it, because a pod can forge that.
//!
//! `sk_buff.skb_iif` is the device on which the packet arrived (net/core/dev.c, __netif_receive_skb_core). If that device is
//! a bridge, netfilter knows the port, provided that it sees bridged traffic (`br_netfilter`, which most networks with a
//! bridge require). The device is one end of a pair (veth, netkit). The kernel's structures show which namespace has the
//! other end.

use crate::{
    layout::*,
    maps::TABLES,
    node,
    util::{hide_from_verifier, read},
};

/// `NETDEV_HASHENTRIES`, which has never changed (include/linux/netdevice.h).
const BUCKETS: u32 = 1 << 8;
/// The maximum number of devices that are checked in one bucket. A node with 1,000 devices has four in each.
const CHAIN: u32 = 16;
/// `SKB_EXT_ALIGN_VALUE` (net/core/skbuff.c).
const EXTENSION_UNIT: u64 = 8;

/// `LOOPBACK_IFINDEX` (include/net/flow.h): the first device of each namespace.
const LOOPBACK: u32 = 1;

/// The offset of the source address in an Ethernet header.
const ETHERNET_SOURCE: u32 = 6;

/// Where a packet came from: the address of a namespace, with a flag in its lowest bit.
#[derive(Clone, Copy)]
pub struct Sender(u64);

impl Sender {
    #[inline(always)]
    pub fn of(skb: u64) -> Self {
        Self(sender_net(skb))
    }

    /// Address of the namespace, a `struct net`. 0 if it is unknown, is outside this node, or is the node's own namespace,
    /// which forwards the packets of others.
    #[inline(always)]
    pub const fn net(self) -> u64 {
        self.0 & !1
    }

    /// See [`tracer_common::drops::Key::has_foreign_mac`].
    #[inline(always)]
    pub const fn has_foreign_mac(self) -> bool {
        self.0 & 1 != 0
    }
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn sender_net(skb: u64) -> u64 {
    find(skb)
        .filter(|sender| !is_host(sender.net()) && node::has_net(sender.net()))
        .map_or(0, |sender| sender.0)
}

/// True if it is the node's own namespace, or if that is not known.
#[inline(always)]
pub fn is_host(net: u64) -> bool {
    let inode = read::<u32>(net, OFF_NET_NS_INUM.load()).unwrap_or_default();
    // SAFETY: an array's value.
    let host = TABLES
        .get_ptr(0)
        .map_or(0, |table| unsafe { (*table).init_netns });
    host == 0 || inode == 0 || inode == host || inode == NODE_NETNS.load()
}

#[inline(always)]
fn find(skb: u64) -> Option<Sender> {
    if OFF_NET_DEV_INDEX_HEAD.load() == ABSENT {
        return None;
    }
    let ifindex = match bridge_port(skb) {
        Some(port) if port != 0 => port,
        _ => read(skb, OFF_SK_BUFF_SKB_IIF.load())?,
    };
    if ifindex == 0 {
        return None;
    }
    let device = read::<u64>(skb, OFF_SK_BUFF_DEV.load())?;
    let net = read::<u64>(device, OFF_NET_DEVICE_ND_NET.load())?;
    if ifindex == LOOPBACK {
        return Some(Sender(net));
    }
    let buckets = read::<u64>(net, OFF_NET_DEV_INDEX_HEAD.load())?;
    let mut node = read::<u64>(buckets, (ifindex & (BUCKETS - 1)) * 8)?;
    let mut i = 0;
    while i < CHAIN {
        if node == 0 {
            return None;
        }
        let device = node.wrapping_sub(OFF_NET_DEVICE_INDEX_HLIST.load() as u64);
        if read(device, OFF_NET_DEVICE_IFINDEX.load()) == Some(ifindex) {
            let peer = other_end(device)?;
            let net = read::<u64>(peer, OFF_NET_DEVICE_ND_NET.load())?;
            return Some(Sender(net | sender_mac_differs(skb, peer) & 1));
        }
        node = hide_from_verifier(read(node, 0)?, skb);
        i += 1;
    }
    None
}

/// 1 if the packet's source MAC address is not that of the device. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn sender_mac_differs(skb: u64, device: u64) -> u64 {
    mac_differs(skb, device).unwrap_or_default() as u64
}

#[inline(always)]
fn mac_differs(skb: u64, device: u64) -> Option<bool> {
    let address = |base: u64, offset: u32| Some(u64::from_le(read(base, offset)?) << 16);
    let own = address(read(device, OFF_NET_DEVICE_ADDRESS.load())?, 0)?;
    let head = read::<u64>(skb, OFF_SK_BUFF_HEAD.load())?;
    let header = head + read::<u16>(skb, OFF_SK_BUFF_MAC_HEADER.load())? as u64;
    // netkit has no addresses in its usual mode.
    Some(own != 0 && own != address(header, ETHERNET_SOURCE)?)
}

/// The other device of a pair. The private data of each begins with a pointer to the other (`struct veth_priv`,
/// `struct netkit`). Other kinds of device have a pointer to themselves there (macvlan, ipvlan, bond, WireGuard).
#[inline(always)]
fn other_end(device: u64) -> Option<u64> {
    let peer = read::<u64>(device, NET_DEVICE_SIZE.load())?;
    (peer != device && read(peer, NET_DEVICE_SIZE.load()) == Some(device)).then_some(peer)
}

/// Index of the bridge port on which the packet arrived, as netfilter records it (`struct nf_bridge_info`).
#[inline(always)]
fn bridge_port(skb: u64) -> Option<u32> {
    let id = SKB_EXT_BRIDGE_NF.load();
    if id == ABSENT || read::<u8>(skb, OFF_SK_BUFF_ACTIVE_EXTENSIONS.load())? & (1 << (id & 7)) == 0
    {
        return None;
    }
    let extensions = read::<u64>(skb, OFF_SK_BUFF_EXTENSIONS.load())?;
    let at = read::<u8>(extensions, OFF_SKB_EXT_OFFSET.load() + id)?;
    let info = extensions + at as u64 * EXTENSION_UNIT;
    if OFF_NF_BRIDGE_INFO_PHYSINIF.load() != ABSENT {
        return read(info, OFF_NF_BRIDGE_INFO_PHYSINIF.load());
    }
    // Kernels before 6.8 store the device instead of its index, unless the change was backported to them.
    let device = read::<u64>(info, OFF_NF_BRIDGE_INFO_PHYSINDEV.load())?;
    read(device, OFF_NET_DEVICE_IFINDEX.load())
}
