//! Reads a dropped DNS packet from kernel memory, and finds the lookup it belongs to.

use tracer_common::{
    AF_INET,
    dns::{Endpoint, LastAnswer, Lookup, LookupKey, ServedKey, Server},
};

use super::skb::{IPPROTO_UDP, device_net_cookie, ip_of};
use crate::{
    conntrack,
    dns::{self, FROM_PACKET, Refused, slots::SERVING},
    layout::*,
    packet::{
        is_dns_port,
        kernel::{self, Ip, header_at, linear_end},
    },
    util::{net_cookie, read},
};

const UDP_HEADER: u32 = 8;
const DNS_HEADER: u32 = 12;
/// The value of `mac_header` before the packet has reached a device (include/linux/skbuff.h, skb_mac_header_was_set).
const NO_MAC_HEADER: u16 = !0;
/// Bytes of a question that are compared.
const COMPARED: u64 = 16;

/// A dropped datagram, parsed as DNS. If it is not DNS, no lookup will match it.
#[repr(C)]
#[derive(Default)]
pub struct Datagram {
    /// Addresses in kernel memory.
    network: u64,
    udp: u64,
    pub family: u16,
    pub id: u16,
    source_port: u16,
    destination_port: u16,
    pub is_answer: bool,
    /// Explicit padding, because the verifier requires every byte to be initialised.
    _pad: [u8; 7],
}

impl Datagram {
    /// Reads the packet. In a tunnel (VXLAN, IPIP, GRE), reads the inner packet if that is known to be DNS.
    #[inline(always)]
    pub fn of(skb: u64) -> Option<Self> {
        let mut datagram = Self::default();
        let mut found = datagram.fill(skb, false);
        if dns::packets::is_known(skb) && (found == 0 || datagram.by_packet(skb).is_none()) {
            found = datagram.fill(skb, true);
            if found == 0 || datagram.by_packet(skb).is_none() {
                found = datagram.fill(skb, false); // the stored entry belongs to an earlier packet
            }
        }
        (found != 0).then_some(datagram)
    }

    /// 0 where there is no datagram.
    #[inline(always)]
    fn fill(&mut self, skb: u64, inner: bool) -> u64 {
        drops_datagram(self, skb, inner as u32)
    }

    #[inline(always)]
    fn try_fill(&mut self, skb: u64, inner: bool) -> Option<()> {
        let ip = if inner {
            // In a tunnel the packet's protocol may be Ethernet.
            Ip::at(header_at(skb, OFF_SK_BUFF_INNER_NETWORK_HEADER.load())?)?
        } else {
            ip_of(skb)?
        };
        if ip.protocol()? != IPPROTO_UDP || ip.is_later_fragment()? {
            return None;
        }
        let udp = ip.next();
        if udp + (UDP_HEADER + DNS_HEADER) as u64 > linear_end(skb)? {
            return None;
        }
        let [source, destination] = read::<[u16; 2]>(udp, 0)?;
        let [id, flags] = read::<[u16; 2]>(udp, UDP_HEADER)?;
        self.is_answer = u16::from_be(flags) & 0x8000 != 0;
        self.id = u16::from_be(id);
        self.source_port = u16::from_be(source);
        self.destination_port = u16::from_be(destination);
        (self.network, self.family) = (ip.at, ip.family());
        self.udp = udp;
        Some(())
    }

    /// Source or destination address, network byte order; IPv4 in the first word.
    #[inline(always)]
    pub fn address(&self, destination: bool) -> Option<[u32; 4]> {
        kernel::address(self.network, self.family == AF_INET, destination)
    }

    /// Mark of an answer; see [`dns::undo_answer`].
    #[inline(always)]
    pub fn mark(&self, skb: u64) -> Option<u64> {
        let server = Server {
            address: self.address(false)?,
            port: self.source_port,
            family: self.family,
        };
        Some(LastAnswer::mark(skb, &server, self.destination_port))
    }

    /// True if the packet comes from a server that was asked. Not inlined: it needs its own stack frame.
    #[inline(never)]
    pub fn is_from_server(&self, lookup: &Lookup) -> bool {
        self.address(false).is_some_and(|address| {
            lookup.was_asked(&Server {
                address,
                port: self.source_port,
                family: self.family,
            })
        })
    }

    /// True if the packet belongs to that lookup. The entry stored under the packet's address may belong to an earlier
    /// packet. NAT may change the port, and a server may change the case of letters. A packet with both changes is not
    /// recognised.
    #[inline(always)]
    pub fn is_of(&self, key: &LookupKey, lookup: &Lookup) -> bool {
        let port = if self.is_answer {
            self.destination_port
        } else {
            self.source_port
        };
        port == key.port || self.asks_as(lookup)
    }

    /// Finds the lookup by the packet's `sk_buff`. This works anywhere on the node, and also after NAT, because a query
    /// keeps the `sk_buff` with which it left the client, and an answer the one with which it left the server.
    #[inline(always)]
    pub fn by_packet(&self, skb: u64) -> Option<LookupKey> {
        let key = dns::packets::lookup(skb, self.id, self.is_answer)?;
        // The entry may belong to an earlier packet at the same address, from another socket.
        if !self.is_answer
            && self.was_never_sent(skb)
            && let Some(sk) = read::<u64>(skb, OFF_SK_BUFF_SK.load())
            && read(sk, OFF_SOCK_COOKIE.load()) != Some(key.socket)
        {
            return None;
        }
        Some(key)
    }

    /// Finds the lookup by the client's address, port and id. This is for packets that were copied on their way, and for
    /// answers from a server on another host. The caller must confirm the result with [`Self::asks_as`].
    #[inline(always)]
    pub fn by_endpoint(&self, skb: u64) -> Option<LookupKey> {
        let address = self.address(self.is_answer)?;
        let endpoint = Endpoint {
            net_cookie: if Endpoint::is_loopback(self.family, &address) {
                device_net_cookie(skb)?
            } else {
                0
            },
            address,
            port: if self.is_answer {
                self.destination_port
            } else {
                self.source_port
            },
            id: self.id,
        };
        let key = dns::endpoints::find(endpoint.hash(), endpoint.port, self.id)?;
        (key.id == self.id).then_some(key)
    }

    /// True if its question begins like the lookup's. Two namespaces may have the same address.
    #[inline(always)]
    pub fn asks_as(&self, lookup: &Lookup) -> bool {
        let length = lookup.question_len as u64;
        let question = &raw const lookup.question as u64;
        let Some(ours) = read::<[u64; 2]>(question, 0) else {
            return false;
        };
        let Some(theirs) = read::<[u64; 2]>(self.udp, UDP_HEADER + DNS_HEADER) else {
            return false;
        };
        let length = if length < COMPARED { length } else { COMPARED };
        let (first, second) = if length > 8 {
            (8, length - 8)
        } else {
            (length, 0)
        };
        length > 0
            && (ours[0] ^ theirs[0]) & low_bytes(first) == 0
            && (ours[1] ^ theirs[1]) & low_bytes(second) == 0
    }

    /// True if the packet is in the namespace of the socket that sent it. If it was refused there, the egress hook, which
    /// comes after netfilter, never saw it.
    #[inline(always)]
    pub fn was_never_sent(&self, skb: u64) -> bool {
        let Some(sk) = read::<u64>(skb, OFF_SK_BUFF_SK.load()) else {
            return false;
        };
        if sk == 0 {
            return false;
        }
        // An incoming packet may already have the receiver's socket (udp_v4_early_demux).
        let own = read::<u16>(sk, OFF_SOCK_NUM.load());
        if own == Some(self.destination_port) && own != Some(self.source_port) {
            return false;
        }
        // 0 stands for `None`, because no namespace has that cookie. (LLVM compares the contents of two `Option`s even if
        // they are `None`, and verifiers before 6.3 reject reads of uninitialised memory.)
        let own = read::<u64>(sk, OFF_SOCK_NET.load()).and_then(net_cookie);
        let own = own.unwrap_or_default();
        // In OUTPUT the packet may have no device yet.
        match device_net_cookie(skb).unwrap_or_default() {
            0 => own != 0,
            device => own == device,
        }
    }

    /// True if the packet has not reached a device yet. If netfilter refuses such a packet, the egress hook, which comes
    /// after POSTROUTING, never saw it. Any entry under its address belongs to an earlier packet, perhaps of the same query.
    #[inline(always)]
    pub fn is_before_device(skb: u64) -> bool {
        read(skb, OFF_SK_BUFF_MAC_HEADER.load()) == Some(NO_MAC_HEADER)
    }

    /// The lookup of an answer that never left its server; `Some(None)` if the lookup of its query was not known.
    #[inline(always)]
    pub fn by_server(&self, skb: u64) -> Option<Option<LookupKey>> {
        let sk = read::<u64>(skb, OFF_SK_BUFF_SK.load())?;
        let net = read::<u64>(sk, OFF_SOCK_NET.load())?;
        let key = ServedKey {
            net_cookie: net_cookie(net)?,
            client: self.address(true)?,
            server: Server {
                address: self.address(false)?,
                port: self.source_port,
                family: self.family,
            },
            client_port: self.destination_port,
            id: self.id,
        };
        // SAFETY: a map's value.
        let lookup = unsafe { (*SERVING.find(&key)?).lookup };
        Some((lookup.socket != 0).then_some(lookup))
    }

    /// Counts a query that never left, if it was for a DNS port, and returns the key of its lookup.
    #[inline(always)]
    pub fn refused(&self, skb: u64) -> Option<LookupKey> {
        let mut server = Server::default();
        let redirected = conntrack::original_destination(skb, self.family, &mut server);
        if !redirected {
            server.port = self.destination_port;
        }
        if !is_dns_port(server.port) {
            return None;
        }
        if !redirected {
            server.address = self.address(true)?;
            server.family = self.family;
        }
        let length = u16::from_be(read(self.udp, 4)?) as u32;
        let header = read::<[u16; 5]>(self.udp, UDP_HEADER + 2)?.map(u16::from_be);
        if length < UDP_HEADER + DNS_HEADER || !dns::is_query(header) {
            return None;
        }
        dns::refused::<FROM_PACKET>(&Refused {
            sk: read(skb, OFF_SK_BUFF_SK.load())?,
            id: self.id,
            server,
            has_question: header[1] != 0,
            start: self.udp + (UDP_HEADER + DNS_HEADER) as u64,
            len: length - UDP_HEADER - DNS_HEADER,
        })
    }
}

/// Reads a datagram; 0 where there is none. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn drops_datagram(datagram: *mut Datagram, skb: u64, inner: u32) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let Some(datagram) = (unsafe { datagram.as_mut() }) else {
        return 0;
    };
    datagram.try_fill(skb, inner != 0).map_or(0, |()| 1)
}

/// A mask of the first `n` bytes in memory, at most 8.
#[inline(always)]
fn low_bytes(n: u64) -> u64 {
    if n >= 8 { !0 } else { (1 << (8 * n)) - 1 }
}
