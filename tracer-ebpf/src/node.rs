//! Which network namespaces belong to this node, if several nodes share the kernel (kind, k3d, minikube).
//!
//! A namespace belongs to the node that created it. The kernel opens a netlink socket in each new namespace (`net.rtnl`,
//! `rtnetlink_net_init` in net/core/rtnetlink.c), and that socket has the cgroup of the process that created the namespace
//! (`cgroup_sk_alloc`). So a pod counts from its first packet on, before user space knows it.
//!
//! On a node with its own kernel `NODE_NETNS` is 0, and the verifier removes all of this.

use crate::{
    layout::*,
    maps::{POD_ADDRESSES, POD_NAMESPACES},
    packet::kernel::Ip,
    util::{hide_from_verifier, read, read_fast},
};

/// Levels of cgroups that may lie between the node's cgroup and the creator's.
const DEPTH: u32 = 16;

/// True if other nodes may share the kernel.
#[inline(always)]
pub fn is_shared() -> bool {
    NODE_NETNS.load() != 0
}

/// True if this node counts what happens in the namespace (`struct net`).
#[inline(always)]
pub fn has_net(net: u64) -> bool {
    !is_shared() || node_has_net(net) != 0
}

/// As [`has_net`], for the namespace of a socket (`struct sock`). The socket is read only if the kernel is shared.
#[inline(always)]
pub fn has_socket(sk: u64) -> bool {
    !is_shared() || node_has_net(read(sk, OFF_SOCK_NET.load()).unwrap_or_default()) != 0
}

/// As [`has_net`], for a packet (`struct sk_buff`). `receiver` is the socket that got it, or 0.
#[inline(always)]
pub fn has_packet(skb: u64, receiver: u64) -> bool {
    !is_shared() || node_has_packet(skb, receiver) != 0
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn node_has_packet(skb: u64, receiver: u64) -> u64 {
    let of_socket = |sk: u64| read::<u64>(sk, OFF_SOCK_NET.load());
    // A packet in a socket's queue has other data in the place of its device, or 0.
    let of_device = || {
        let device = read::<u64>(skb, OFF_SK_BUFF_DEV.load())?;
        let net = read::<u64>(device, OFF_NET_DEVICE_ND_NET.load())?;
        let loopback = read::<u64>(net, OFF_NET_LOOPBACK_DEV.load())?;
        (read(loopback, OFF_NET_DEVICE_ND_NET.load()) == Some(net)).then_some(net)
    };
    let net = of_socket(receiver)
        .or_else(of_device)
        .or_else(|| of_socket(read(skb, OFF_SK_BUFF_SK.load())?));
    match net {
        Some(net) => node_has_net(net),
        // No namespace is known, for example for a fragment that waited for reassembly.
        None => is_for_pod(skb).unwrap_or_default() as u64,
    }
}

/// True if a pod of this node has the packet's destination address.
#[inline(always)]
fn is_for_pod(skb: u64) -> Option<bool> {
    let destination = Ip::of(skb)?.destination()?;
    Some(POD_ADDRESSES.get_ptr(&destination).is_some())
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn node_has_net(net: u64) -> u64 {
    // Kernels before 6.8 verify a global function even if nothing calls it.
    if !is_shared() {
        return 1;
    }
    let Some(inode) = read_fast::<u32>(net, OFF_NET_NS_INUM.load()) else {
        return 0;
    };
    let is_own = inode == NODE_NETNS.load()
        || was_created_here(net).unwrap_or_else(|| POD_NAMESPACES.get_ptr(&inode).is_some());
    is_own as u64
}

/// `None` if cgroups cannot decide it: the node has no cgroup of its own, or `net_cls` or `net_prio` has replaced the
/// socket's cgroup (before 5.15).
#[inline(always)]
fn was_created_here(net: u64) -> Option<bool> {
    if NODE_CGROUP.load() == 0 {
        return None;
    }
    let socket = read_fast::<u64>(net, OFF_NET_RTNL.load())?;
    // The low bits: see [`crate::socket::cgroup_id`].
    let mut cgroup = read_fast::<u64>(socket, OFF_SOCK_CGROUP.load()).filter(|it| it & 3 == 0)?;
    let mut level = 0;
    while level < DEPTH {
        let parent = read_fast::<u64>(cgroup, OFF_CGROUP_PARENT.load())?;
        if parent == 0 {
            return Some(false);
        }
        let folder = read_fast::<u64>(cgroup, OFF_CGROUP_KN.load())?;
        if read_fast::<u64>(folder, OFF_KERNFS_NODE_ID.load())? == NODE_CGROUP.load() {
            return Some(true);
        }
        cgroup = hide_from_verifier(parent, net);
        level += 1;
    }
    None
}
