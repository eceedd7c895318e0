//! Where and when a failure happened, as the kernel reports it.

use std::{net::IpAddr, time::Instant};

/// Origin of a failure, as the kernel reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    /// cgroup2 ID of the socket. `None` if the failure belongs to a device, not to a socket.
    pub cgroup_id: Option<u64>,
    /// Cookie of the network namespace. 0 is the key of everything that did not fit into the kernel's map.
    pub net_cookie: u64,
    /// Inode of that network namespace.
    pub netns: u32,
    /// Source address of a packet without a socket. It determines the owner, unless `is_forwarded` or `sender` leads to a
    /// pod.
    pub source: Option<IpAddr>,
    /// True if the network namespace was forwarding the packet. If the namespace is a pod's, the packet counts for that pod,
    /// whatever its source address, because the cluster does not know what is behind a pod (a nested container, a virtual
    /// machine).
    pub is_forwarded: bool,
    /// The network namespace that the packet came out of, unless it is the host's. If it is a pod's, the packet counts
    /// for this pod, because a pod can send from any address.
    pub sender: Option<NetworkNamespace>,
    /// True if `sender` may only have inherited the interface index of the pod that sent the packet.
    pub is_sender_doubtful: bool,
}

impl Identity {
    /// The identity of a socket or, without a cgroup, of a device.
    pub const fn local(cgroup_id: Option<u64>, net_cookie: u64, netns: u32) -> Self {
        Self {
            cgroup_id,
            net_cookie,
            netns,
            source: None,
            is_forwarded: false,
            sender: None,
            is_sender_doubtful: false,
        }
    }
}

/// A network namespace, as the kernel identifies it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct NetworkNamespace {
    /// Never reused. 0: there is no namespace.
    pub cookie: u64,
    /// Reused. 0: not known.
    pub inode: u32,
}

/// The node's own network namespace.
#[derive(Clone, Copy, Debug)]
pub enum Host {
    /// The kernel's first namespace (`init_net`), by its cookie.
    Cookie(u64),
    /// The namespace of a node that shares the kernel with other nodes, by its inode. The inode is not reused while the node
    /// runs.
    Inode(u32),
}

impl Host {
    /// True if the failure happened in this namespace.
    pub(super) const fn has(self, identity: &Identity) -> bool {
        match self {
            Self::Cookie(cookie) => cookie == identity.net_cookie,
            Self::Inode(inode) => inode == identity.netns,
        }
    }
}

/// The time range in which something happened. Both ends are included.
#[derive(Clone, Copy, Debug)]
pub struct When {
    /// The earliest possible moment. `None`: there is no limit.
    pub from: Option<Instant>,
    /// The latest possible moment.
    pub to: Instant,
}

impl When {
    /// True if the range begins at this moment or earlier.
    pub(super) fn reaches_back_to(self, moment: Instant) -> bool {
        self.from.is_none_or(|from| from <= moment)
    }

    /// Exactly at this moment.
    pub fn at(moment: Instant) -> Self {
        Self {
            from: Some(moment),
            to: moment,
        }
    }
}
