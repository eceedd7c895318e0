//! Counts the datagrams that are not DNS in [`crate::peer_sums`]. The packets come from [`crate::cgroup_skb`].
//!
//! Those of the kernel's tunnels never get here: a tunnel takes its packets before the socket's filter runs
//! (`udp_queue_rcv_one_skb`, net/ipv4/udp.c), and the packets that it sends do not belong to its socket
//! (`BPF_CGROUP_RUN_PROG_INET_EGRESS`, include/linux/bpf-cgroup.h).

pub mod errors;

use core::hint::cold_path;

use aya_ebpf::{bindings::__sk_buff, programs::SkBuffContext};
use tracer_common::{
    dns::{self, Server},
    peer_sums::{
        Key, Kind,
        index::{RECEIVED, SENT},
    },
};

use crate::{
    conntrack,
    layout::*,
    packet::{self, RawContext as _, is_dns_port},
    peer_sums,
    socket::SOCK_DGRAM,
    tcp::socket::owner,
    util::{add, hide_from_verifier, is_active, read_fast},
};

/// Linux assigns client ports from this number up, unless the client or `net.ipv4.ip_local_port_range` chooses others.
const CLIENT_PORTS: u16 = 32_768;

/// A socket and the other end of its datagram.
struct Ends {
    sk: u64,
    owner: dns::Key,
    netns: u32,
    port: u16,
    peer: Server,
}

impl Ends {
    /// Takes the result of [`pack`]. `None` for DNS, and for the socket of another node.
    #[inline(always)]
    fn of(sk: u64, [low, high, ports]: [u64; 3]) -> Option<Self> {
        let port = (ports >> 32) as u16;
        let peer = Server {
            address: [low, low >> 32, high, high >> 32].map(|word| word as u32),
            port: ports as u16,
            family: (ports >> 16) as u16,
        };
        if is_dns_port(port) || is_dns_port(peer.port) {
            return None;
        }
        let (owner, netns) = owner(sk)?;
        let owner = dns::Key {
            cgroup_id: hide_from_verifier(owner.cgroup_id, sk),
            net_cookie: owner.net_cookie,
        };
        Some(Self {
            sk,
            owner,
            netns,
            port,
            peer,
        })
    }

    #[inline(always)]
    fn as_client(&self) -> Key {
        Key::new(self.owner, self.netns, Kind::Client, &self.peer)
    }

    #[inline(always)]
    fn as_server(&self) -> Key {
        let port = self.port;
        let client = Server { port, ..self.peer };
        Key::new(self.owner, self.netns, Kind::Server, &client)
    }

    /// The key for the side that the socket is on: the client is the end that has sent first.
    #[inline(always)]
    fn key(&self, is_sent: bool) -> Key {
        if self.is_server(is_sent) {
            self.as_server()
        } else {
            self.as_client()
        }
    }

    #[inline(always)]
    fn is_server(&self, is_sent: bool) -> bool {
        if peer_sums::has(&self.as_client()) {
            return false;
        }
        if peer_sums::has(&self.as_server()) || peer_sums::has(&self.as_server().merged()) {
            return true;
        }
        // Earlier datagrams may have passed before the programs were attached, so the socket and the ports count too.
        let is_connected =
            read_fast::<u16>(self.sk, OFF_SOCK_DPORT.load()).is_some_and(|to| to != 0);
        !is_connected && (!is_sent || self.port < CLIENT_PORTS && self.peer.port >= CLIENT_PORTS)
    }
}

/// A peer and the socket's own port as numbers, so that the functions which take them stay global on the oldest kernels.
#[inline(always)]
fn pack(port: u16, peer: &Server) -> [u64; 3] {
    let [a, b, c, d] = peer.address.map(u64::from);
    let ports = (port as u64) << 32 | (peer.family as u64) << 16 | peer.port as u64;
    [a | b << 32, c | d << 32, ports]
}

/// A datagram leaves its socket. Global, like the next functions: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn udp_leaves(skb: *mut __sk_buff) -> u64 {
    parse::<true>(&SkBuffContext::of(skb)).unwrap_or_default()
}

/// A datagram arrives at its socket.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn udp_arrives(skb: *mut __sk_buff) -> u64 {
    parse::<false>(&SkBuffContext::of(skb)).unwrap_or_default()
}

#[inline(always)]
fn parse<const IS_SENT: bool>(ctx: &SkBuffContext) -> Option<u64> {
    if FOLLOWS_CALLS.load() == 0 {
        return None;
    }
    // Parsed again, because values that stay alive in the caller would multiply the verifier's paths through the DNS code.
    let carrier = packet::carrier::<IS_SENT>(ctx, |_| (), |_| ()).filter(|of| !of.over_tcp)?;
    let skb = ctx.raw();
    let sk = read_fast::<u64>(skb as u64, OFF_SK_BUFF_SK.load())?;
    let mut peer = Server {
        address: carrier.address(ctx, IS_SENT)?,
        port: carrier.source_port,
        family: carrier.family,
    };
    let mut port = carrier.destination_port;
    // Netfilter comes before the hook in both directions, so only a packet that leaves differs from the socket's view.
    if IS_SENT {
        (peer.port, port) = (port, read_fast(sk, OFF_SOCK_NUM.load())?);
        let _ = conntrack::restore_destination(skb as u64, &mut peer); // most pods do not track connections
    }
    let [low, high, ports] = pack(port, &peer);
    let bytes = ctx.len().wrapping_sub(carrier.message) as u64;
    // SAFETY: the verifier knows the context's fields.
    let size = unsafe { (*skb).gso_size } as u16 as u64;
    let packet = (IS_SENT as u64) << 48 | size << 32 | bytes;
    Some(udp_count(sk, low, high, ports, packet))
}

/// `packet`, from the highest bit: whether it is sent, the size of each datagram if it has several (16), and its payload (32).
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn udp_count(sk: u64, low: u64, high: u64, ports: u64, packet: u64) -> u64 {
    count(sk, [low, high, ports], packet).is_some() as u64
}

#[inline(always)]
fn count(sk: u64, ends: [u64; 3], packet: u64) -> Option<()> {
    // A raw socket gets copies of the packets for other sockets.
    if !is_active() || read_fast::<u16>(sk, OFF_SOCK_TYPE.load())? != SOCK_DGRAM {
        return None;
    }
    let ends = Ends::of(sk, ends)?;
    let (is_sent, bytes) = (packet >> 48 != 0, packet as u32);
    // With UDP_SEGMENT and UDP_GRO, the number of datagrams is not always set, but their size is.
    let datagrams = match (packet >> 32) as u16 {
        0 => 1,
        size => bytes.div_ceil(size as u32),
    };
    let datagrams = hide_from_verifier(datagrams as u64, sk);
    let known = peer_sums::current(ends.as_client().tag());
    let sums = match known.or_else(|| peer_sums::current(ends.as_server().tag())) {
        Some(sums) => sums,
        None => {
            cold_path();
            peer_sums::sums(peer_sums::place(&ends.key(is_sent)), datagrams)?
        }
    };
    if is_sent {
        add(&mut sums.0[SENT], datagrams);
        add(&mut sums.0[SENT + 1], bytes as u64);
    } else {
        add(&mut sums.0[RECEIVED], datagrams);
        add(&mut sums.0[RECEIVED + 1], bytes as u64);
    }
    Some(())
}
