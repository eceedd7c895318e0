//! The socket at this end of a packet, and its owner.

use aya_ebpf::{
    EbpfContext as _,
    helpers::generated::{bpf_get_socket_cookie, bpf_skb_cgroup_id},
    programs::SkBuffContext,
};
use tracer_common::dns::{Key, KnownSocket};

use crate::{
    layout::*,
    maps::SOCKETS,
    node,
    packet::RawContext as _,
    socket::{SOCK_DGRAM, SOCK_STREAM},
    util::{net_cookie, read_direct, read_fast},
};

/// For [`Socket::with`]: only the network namespace.
pub const NAMESPACE: u8 = 0;
/// Also the cgroup.
pub const CGROUP: u8 = 1;
/// Also the cookie and the port.
const IDENTITY: u8 = 2;

/// The socket at this end of the packet.
pub struct Socket {
    pub key: Key,
    /// Inode of its namespace.
    pub netns: u32,
    /// The socket's cookie; 0 if it has none yet.
    pub cookie: u64,
    /// True if the socket got its cookie with this packet, so that no lookup or answer can be stored under that cookie.
    pub is_new: bool,
    /// Address of its `struct sock`.
    pub sk: u64,
    /// The socket's local port, host byte order.
    pub port: u16,
}

impl Socket {
    /// Identifies a socket that has no cookie: its address, with the port in the low bits, because another socket with
    /// another port may soon use the same memory.
    #[inline(always)]
    pub fn stand_in(&self) -> u64 {
        self.sk ^ self.port as u64
    }

    /// `None` for a raw socket, because raw sockets get copies of packets for other sockets, and for [a proxy's](is_of_proxy).
    #[inline(always)]
    pub fn of(ctx: &SkBuffContext) -> Option<Self> {
        Self::with::<{ CGROUP | IDENTITY }>(ctx)
    }

    /// As [`Self::of`], but only the network namespace and these parts are sure to be set. Each read has a cost.
    #[inline(always)]
    pub fn with<const PARTS: u8>(ctx: &SkBuffContext) -> Option<Self> {
        let can_read_directly = CAST_TYPE.load() != 0
            && OFF_SOCK_COOKIE.load() != ABSENT
            && OFF_SOCK_NUM.load() != ABSENT
            && OFF_SOCK_CGROUP.load() != ABSENT
            && OFF_CGROUP_KN.load() != ABSENT
            && OFF_KERNFS_NODE_ID.load() != ABSENT
            && OFF_NET_NET_COOKIE.load() != ABSENT;
        if can_read_directly {
            Self::read::<PARTS>(ctx)
        } else {
            Self::cached(ctx)
        }
    }

    /// Reads the socket from kernel memory, which is faster than a helper call and the cache.
    #[inline(always)]
    fn read<const PARTS: u8>(ctx: &SkBuffContext) -> Option<Self> {
        let sk: u64 = read_direct(ctx.as_ptr() as u64, OFF_SK_BUFF_SK.load());
        if sk == 0 || !is_followed(read_direct(sk, OFF_SOCK_TYPE.load())) {
            return None;
        }
        let net: u64 = read_direct(sk, OFF_SOCK_NET.load());
        let netns: u32 = read_direct(net, OFF_NET_NS_INUM.load());
        if !node::has_net(net) || is_of_proxy(sk, net) {
            return None;
        }
        let mut socket = Self {
            key: Key {
                cgroup_id: 0,
                net_cookie: read_direct(net, OFF_NET_NET_COOKIE.load()),
            },
            netns,
            cookie: 0,
            is_new: false,
            sk,
            port: 0,
        };
        if PARTS & CGROUP != 0 {
            let cgroup: u64 = read_direct(sk, OFF_SOCK_CGROUP.load());
            let cgroup_node: u64 = read_direct(cgroup, OFF_CGROUP_KN.load());
            socket.key.cgroup_id = read_direct(cgroup_node, OFF_KERNFS_NODE_ID.load());
        }
        if PARTS & IDENTITY != 0 {
            socket.port = read_direct(sk, OFF_SOCK_NUM.load());
            socket.cookie = read_direct(sk, OFF_SOCK_COOKIE.load());
            socket.is_new = socket.cookie == 0;
            if socket.is_new {
                // The helper assigns a cookie on its first call.
                // SAFETY: the helper takes the context.
                socket.cookie = unsafe { bpf_get_socket_cookie(ctx.raw().cast()) };
            }
        }
        Some(socket)
    }

    /// Reads the socket from the map `SOCKETS`, for kernels on which each read is a helper call.
    #[inline(always)]
    fn cached(ctx: &SkBuffContext) -> Option<Self> {
        // SAFETY: the verifier knows the context's fields; the helper takes the context.
        let (port, cookie) = unsafe {
            let common = (*ctx.raw()).__bindgen_anon_2.sk;
            if common.is_null() {
                return None;
            }
            ((*common).src_port, bpf_get_socket_cookie(ctx.raw().cast()))
        };
        let mut socket = Self {
            key: Key::default(),
            netns: 0,
            cookie,
            is_new: false,
            sk: 0,
            port: port as u16,
        };
        (identify(ctx, &mut socket) != 0).then_some(socket)
    }
}

#[inline(always)]
fn is_followed(socket_type: u16) -> bool {
    matches!(socket_type, SOCK_DGRAM | SOCK_STREAM)
}

/// True for a socket with which Cilium's DNS proxy repeats a pod's query. The pod's own lookup has the same answer, and counts.
#[inline(always)]
fn is_of_proxy(sk: u64, net: u64) -> bool {
    /// `MagicMarkHostMask` and `MagicMarkEgress` of Cilium. The other bits have the pod's identity.
    const KIND: u32 = 0x0f00;
    const EGRESS_PROXY: u32 = 0x0b00;
    OFF_SOCK_MARK.load() != ABSENT
        && read_fast::<u32>(sk, OFF_SOCK_MARK.load()).unwrap_or_default() & KIND == EGRESS_PROXY
        && dns_is_host(net) != 0
}

/// A pod may mark its sockets too. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_is_host(net: u64) -> u64 {
    crate::sender::is_host(net) as u64
}

/// Fills in the owner of the socket with that cookie. The result is cached, which saves each packet six reads of kernel
/// memory and helper calls. 0 if the socket is not followed. Not inlined: it needs its own stack frame.
#[inline(never)]
fn identify(ctx: &SkBuffContext, socket: &mut Socket) -> u64 {
    u64::from(try_identify(ctx, socket).is_some())
}

#[inline(always)]
fn try_identify(ctx: &SkBuffContext, socket: &mut Socket) -> Option<()> {
    if socket.cookie == 0 {
        return None; // the packet has no socket of its own
    }
    let place = SOCKETS.get_ptr_mut(KnownSocket::place(socket.cookie))?;
    // SAFETY: an array's value. The checksum reveals a copy that was made while another CPU wrote the value.
    let known = unsafe { *place };
    if known.is_of(socket.cookie, BUILD.load()) {
        socket.key = known.key;
        socket.netns = known.netns;
        socket.sk = known.sk;
        return Some(());
    }
    let sk = read_fast::<u64>(ctx.as_ptr() as u64, OFF_SK_BUFF_SK.load())?;
    let net = read_fast::<u64>(sk, OFF_SOCK_NET.load())?;
    let kind = read_fast::<u16>(sk, OFF_SOCK_TYPE.load())?;
    if !is_followed(kind) || !node::has_net(net) || is_of_proxy(sk, net) {
        return None;
    }
    socket.key = Key {
        // SAFETY: the helper takes the context.
        cgroup_id: unsafe { bpf_skb_cgroup_id(ctx.raw()) },
        net_cookie: net_cookie(net)?,
    };
    socket.netns = read_fast(net, OFF_NET_NS_INUM.load())?;
    socket.sk = sk;
    let known = KnownSocket::new(socket.cookie, sk, socket.key, socket.netns, BUILD.load());
    // SAFETY: an array's value.
    unsafe { *place = known };
    Some(())
}
