//! Finds the addresses at which a program on the node answers the pods' lookups.

use std::{net::IpAddr, path::Path};

use nix::{
    ifaddrs::{InterfaceAddress, getifaddrs},
    net::if_::InterfaceFlags,
};
use tracer_model::data_path::DnsCache;

use super::sockets;

/// The devices on which known caches keep their addresses.
const DEVICES: [(DnsCache, &str); 2] = [
    (DnsCache::NodeLocal, "nodelocaldns"),
    (DnsCache::LocalDns, "localdns"),
];
const PORT: u16 = 53;

/// The DNS cache in this thread's network namespace. Addresses in `earlier` count even without a listener, because the cache
/// may be down.
pub fn find(earlier: &[IpAddr]) -> Option<(DnsCache, Vec<IpAddr>)> {
    let all: Vec<InterfaceAddress> = getifaddrs().ok()?.collect();
    let on = |is_device: &dyn Fn(&InterfaceAddress) -> bool| -> Vec<IpAddr> {
        all.iter()
            .filter(|interface| is_device(interface))
            .filter_map(address)
            .collect()
    };
    for (cache, device) in DEVICES {
        let addresses = on(&|interface| interface.interface_name == device);
        if !addresses.is_empty() {
            return Some((cache, addresses));
        }
    }
    let mut addresses = on(&only_holds_addresses);
    if addresses.is_empty() {
        return None;
    }
    let listeners =
        sockets::listeners(Path::new("/proc/thread-self/net"), true).unwrap_or_default();
    let is_served = |address: &IpAddr| listeners.contains(&(*address, PORT).into());
    // Some servers bind each address of the node.
    let binds_all = on(&|interface| !only_holds_addresses(interface))
        .iter()
        .any(is_served);
    addresses.retain(|candidate| earlier.contains(candidate) || !binds_all && is_served(candidate));
    (!addresses.is_empty()).then_some((DnsCache::Other, addresses))
}

/// True for the loopback device and for dummy devices, except those on which IPVS has the addresses of Services.
fn only_holds_addresses(device: &InterfaceAddress) -> bool {
    device
        .flags
        .intersects(InterfaceFlags::IFF_LOOPBACK | InterfaceFlags::IFF_NOARP)
        && !device.flags.contains(InterfaceFlags::IFF_POINTOPOINT)
        && !device.interface_name.starts_with("kube-")
}

/// The interface's IP address. `None` if no pod can send a query to it.
fn address(interface: &InterfaceAddress) -> Option<IpAddr> {
    let address = interface.address?;
    let v4 = address.as_sockaddr_in().map(|at| IpAddr::from(at.ip()));
    let v6 = address
        .as_sockaddr_in6()
        .filter(|at| !at.ip().is_unicast_link_local());
    v4.or(v6.map(|at| at.ip().into()))
        .filter(|at| !at.is_loopback())
}
