//! What is known of a dropped packet, in the form that rules compare.

use std::net::SocketAddr;

use tracer_common::drops::ARP;

use super::rules::{Base, family};
use crate::host::netlink::octets;

/// Bytes, each of which may be unknown.
pub type Bytes = Vec<Option<u8>>;

/// The way of a packet through the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// To one of its sockets.
    In,
    /// From one device to another.
    Through,
    /// From one of its sockets.
    Out,
}

impl Way {
    /// The netfilter hooks on this way (`enum nf_inet_hooks`).
    pub(super) const fn hooks(self) -> &'static [u32] {
        match self {
            Self::In => &[0, 1],
            Self::Through => &[0, 2, 4],
            Self::Out => &[3, 4],
        }
    }
}

/// A packet of TCP, UDP, ICMPv6 or ARP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    /// Its sender.
    pub source: SocketAddr,
    /// The destination after any translation.
    pub destination: SocketAddr,
    /// The destination before translation.
    pub called: SocketAddr,
    /// Number of the IP protocol, or [`ARP`].
    pub protocol: u8,
    /// True for a TCP SYN.
    pub opens: bool,
    /// True if its connection has had an answer.
    pub is_established: bool,
    /// Its way.
    pub way: Way,
    /// Index and name of the device on which it arrived.
    pub input: Option<(u32, String)>,
    /// Index and name of the device on which it would leave.
    pub output: Option<(u32, String)>,
}

/// Bits of a connection's state, for nftables and iptables alike.
const ESTABLISHED: u32 = 2;
const NEW: u32 = 8;
const SYN: u8 = 2;
const ICMPV6: u8 = 58;
const NEIGHBOUR_SOLICITATION: u8 = 135;
/// `NFPROTO_INET`.
const BOTH_FAMILIES: u8 = 1;

pub fn known(bytes: &[u8]) -> Bytes {
    bytes.iter().copied().map(Some).collect()
}

impl Packet {
    /// `NFPROTO_IPV4` or `NFPROTO_IPV6`.
    pub(super) const fn family(&self) -> u8 {
        if self.source.is_ipv4() { 2 } else { 10 }
    }

    /// True if the packet passes through this chain, in a table of the family `of_table`.
    pub(super) fn meets(&self, of_table: u8, chain: &Base) -> bool {
        let is_of_link = matches!(self.protocol, ARP | ICMPV6);
        let mut own = self.input.iter().chain(&self.output);
        match of_table {
            family::BRIDGE => is_of_link,
            // Both families have the hooks 0 and 1, for the two directions.
            family::ARP | family::NETDEV => {
                (self.protocol == ARP || is_of_link && of_table == family::NETDEV)
                    && chain.hook == u32::from(self.way == Way::Out)
                    && (chain.devices.is_empty()
                        || own.any(|(_, name)| chain.devices.contains(name)))
            }
            _ => {
                self.protocol != ARP
                    && [BOTH_FAMILIES, self.family()].contains(&of_table)
                    && self.way.hooks().contains(&chain.hook)
            }
        }
    }

    /// The type of its Ethernet frame.
    pub(super) const fn frame_type(&self) -> u16 {
        (match self.protocol {
            ARP => libc::ETH_P_ARP,
            _ if self.source.is_ipv4() => libc::ETH_P_IP,
            _ => libc::ETH_P_IPV6,
        }) as u16
    }

    /// Its state in connection tracking. `None` for a TCP packet that may be invalid.
    pub(super) fn state(&self) -> Option<u32> {
        if self.is_established {
            Some(ESTABLISHED)
        } else {
            (self.opens || i32::from(self.protocol) == libc::IPPROTO_UDP).then_some(NEW)
        }
    }

    /// The IP header, or all of an ARP packet.
    pub(super) fn network_header(&self) -> Bytes {
        if self.protocol == ARP {
            let mut header = known(&[0, 1, 8, 0, 6, 4, 0]);
            header.push(None);
            for end in [self.source, self.destination] {
                header.extend([None; 6].into_iter().chain(known(&octets(end.ip()))));
            }
            return header;
        }
        let (protocol, addresses) = if self.source.is_ipv4() {
            (9, 12)
        } else {
            (6, 8)
        };
        let mut header = vec![None; addresses];
        header[protocol] = Some(self.protocol);
        for end in [self.source, self.destination] {
            header.extend(known(&octets(end.ip())));
        }
        header
    }

    /// The header that follows the IP header.
    pub(super) fn transport_header(&self) -> Bytes {
        if matches!(self.protocol, ARP | ICMPV6) {
            let is_solicitation = self.protocol == ICMPV6 && self.destination.ip().is_multicast();
            return vec![is_solicitation.then_some(NEIGHBOUR_SOLICITATION)];
        }
        let ports = [self.source, self.destination].map(|end| end.port().to_be_bytes());
        let mut header = known(ports.as_flattened());
        header.resize(13, None);
        header.push(self.opens.then_some(SYN));
        header
    }
}
