//! This node's own addresses, for nodes without an API server that knows them.

use std::{collections::BTreeSet, fs, net::IpAddr};

use nix::net::if_::if_nametoindex;

use super::netns;

/// The most addresses that are reported. If a node has more, they belong to its services: load balancers put their addresses
/// on its devices.
const MAX: usize = 8;

/// The addresses of the devices with a default route. The kubelet looks for a node's address there too, unless one is
/// configured.
pub fn of_default_routes() -> Vec<IpAddr> {
    let read = |name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    let (v4, v6) = (read("route"), read("ipv6_route"));
    let devices: BTreeSet<&str> = default_devices(&v4, &v6).collect();
    let indexes: Vec<u32> = (devices.iter())
        .filter_map(|name| if_nametoindex(*name).ok())
        .collect();
    // An alias such as `eth0:1` does not count.
    let is_wanted = |index, label: Option<String>| {
        indexes.contains(&index) && label.is_none_or(|label| devices.contains(&*label))
    };
    let mut addresses = netns::addresses(is_wanted).unwrap_or_default();
    addresses.truncate(MAX);
    addresses
}

/// The devices of default routes in `/proc/net/route` and `/proc/net/ipv6_route`. A default route on `lo` does not
/// count: with it, the kernel refuses everything that it has no route for.
fn default_devices<'a>(v4: &'a str, v6: &'a str) -> impl Iterator<Item = &'a str> {
    let words = |line: &'a str| line.split_ascii_whitespace().collect::<Vec<_>>();
    let v4 = v4.lines().filter_map(move |line| match words(line)[..] {
        [device, "00000000", _, _, _, _, _, "00000000", ..] => Some(device),
        _ => None,
    });
    let v6 = v6.lines().filter_map(move |line| match words(line)[..] {
        [to, "00", _, _, _, _, _, _, _, device] if to.bytes().all(|b| b == b'0') => Some(device),
        _ => None,
    });
    v4.chain(v6).filter(|device| *device != "lo")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices_with_a_default_route_are_found() {
        let v4 = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
                  eth0\t00000000\t010013AC\t0003\t0\t0\t100\t00000000\t0\t0\t0\n\
                  tun0\t00000000\t00000000\t0001\t0\t0\t0\t00000080\t0\t0\t0\n\
                  cni0\t0001F40A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n";
        let zeros = "0".repeat(32);
        let v6 = format!(
            "fd000000000000000000000000000000 40 {zeros} 00 {zeros} 00000100 00000001 00000000 00000001     eth2\n\
             {zeros} 00 {zeros} 00 fe800000000000000000000000000001 00000400 00000001 00000000 00000003     eth1\n\
             {zeros} 00 {zeros} 00 {zeros} ffffffff 00000001 00000000 00200200       lo\n"
        );
        let devices: Vec<&str> = default_devices(v4, &v6).collect();
        assert_eq!(devices, ["eth0", "eth1"]);
    }
}
