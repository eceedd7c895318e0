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

/// The cache in this thread's network namespace. The addresses that were found `earlier` need no listener, because the
/// cache may be down.
pub fn find(earlier: &[IpAddr]) -> Option<(DnsCache, Vec<IpAddr>)> {
    let all: Vec<InterfaceAddress> = getifaddrs().ok()?.collect();
    let on = |is_device: &dyn Fn(&InterfaceAddress) -> bool| -> Vec<IpAddr> {
        all.iter()
            .filter(|of| is_device(of))
            .filter_map(address)
            .collect()
    };
    for (cache, device) in DEVICES {
        let addresses = on(&|of| of.interface_name == device);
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
    let binds_all = on(&|of| !only_holds_addresses(of)).iter().any(is_served);
    addresses.retain(|of| earlier.contains(of) || !binds_all && is_served(of));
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

/// `None` for those that no pod can ask.
fn address(of: &InterfaceAddress) -> Option<IpAddr> {
    let address = of.address?;
    let v4 = address.as_sockaddr_in().map(|at| IpAddr::from(at.ip()));
    let v6 = address
        .as_sockaddr_in6()
        .filter(|at| !at.ip().is_unicast_link_local());
    v4.or(v6.map(|at| at.ip().into()))
        .filter(|at| !at.is_loopback())
}
