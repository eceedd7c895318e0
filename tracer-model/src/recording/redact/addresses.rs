//! Pseudonyms for IP addresses. They keep the family, the class (loopback, link-local, multicast), and which addresses
//! share a /24 or a /64. Networks and hosts are numbered in the order in which they occur.

use std::{
    collections::HashMap,
    hash::Hash,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// 240.0.0.0/4 is reserved, so nobody takes a pseudonym for a real host. It has a million /24, more than the events of a
/// recording have addresses.
const V4_UNICAST: u32 = 0xf000_0000;
/// 239.0.0.0/8.
const V4_MULTICAST: u32 = 0xef00_0000;
/// 2001:db8::/32, for documentation.
const V6_UNICAST: u64 = 0x2001_0db8 << 32;
/// fe80::/64.
const V6_LINK_LOCAL: u64 = 0xfe80 << 48;

/// The pseudonyms of one recording.
#[derive(Default)]
pub(super) struct Addresses {
    v4: Networks<u32, u8>,
    v4_multicast: Networks<u32, u8>,
    v6: Networks<u64, u64>,
    /// The last three bytes, which an address shares with the group at which its neighbours ask for it.
    v6_tails: HashMap<u64, u32>,
}

impl Addresses {
    /// The same for each occurrence of an address, and different for different addresses.
    pub(super) fn pseudonym(&mut self, address: IpAddr) -> IpAddr {
        match address {
            IpAddr::V4(address) => self.v4(address).into(),
            IpAddr::V6(address) => match address.to_ipv4_mapped() {
                Some(mapped) => self.v4(mapped).to_ipv6_mapped().into(),
                None => self.v6(address).into(),
            },
        }
    }

    fn v4(&mut self, address: Ipv4Addr) -> Ipv4Addr {
        let [.., host] = address.octets();
        let is_same_everywhere = address.is_unspecified()
            || address.is_loopback()
            || address.is_link_local()
            || address.is_broadcast()
            || matches!(address.octets(), [224, 0, 0, _]);
        if is_same_everywhere {
            return address;
        }
        let (base, networks) = if address.is_multicast() {
            (V4_MULTICAST, &mut self.v4_multicast)
        } else {
            (V4_UNICAST, &mut self.v4)
        };
        let (network, hosts) = networks.get(address.to_bits() >> 8);
        let host = match host {
            // Often the network itself and its broadcast address.
            0 | 255 => host.into(),
            _ => number(hosts, host),
        };
        Ipv4Addr::from_bits(base | network << 8 | host)
    }

    fn v6(&mut self, address: Ipv6Addr) -> Ipv6Addr {
        let is_well_known_group =
            matches!(address.segments(), [0xff00..=0xffff, 0, 0, 0, 0, 0, 0, _]);
        if address.is_unspecified() || address.is_loopback() || is_well_known_group {
            return address;
        }
        let prefix = (address.to_bits() >> 64) as u64;
        let (network, hosts) = self.v6.get(prefix);
        // Link-local and multicast addresses are replaced too: they can contain a MAC address or part of another address.
        let own = address.to_bits() as u64;
        // Real link-local addresses may be as short as `fe80::2`.
        let first = u32::from(prefix != V6_LINK_LOCAL);
        let tail = number(&mut self.v6_tails, own & 0xff_ffff);
        let host = u64::from(number(hosts, own >> 24) - first) << 24 | u64::from(tail);
        let prefix = if prefix == V6_LINK_LOCAL {
            prefix
        } else if address.is_multicast() || address.is_unicast_link_local() {
            prefix & 0xffff << 48 | u64::from(network)
        } else {
            V6_UNICAST | u64::from(network)
        };
        Ipv6Addr::from_bits(u128::from(prefix) << 64 | u128::from(host))
    }
}

/// The number of each network, and the numbers of its hosts.
#[derive(Default)]
struct Networks<Prefix, Host>(HashMap<Prefix, (u32, HashMap<Host, u32>)>);

impl<Prefix: Eq + Hash, Host> Networks<Prefix, Host> {
    fn get(&mut self, prefix: Prefix) -> (u32, &mut HashMap<Host, u32>) {
        let next = self.0.len() as u32 + 1;
        let (number, hosts) = self.0.entry(prefix).or_insert((next, HashMap::new()));
        (*number, hosts)
    }
}

/// Counts from 1.
fn number<Host: Eq + Hash>(hosts: &mut HashMap<Host, u32>, host: Host) -> u32 {
    let next = hosts.len() as u32 + 1;
    *hosts.entry(host).or_insert(next)
}
