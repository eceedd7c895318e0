//! Addresses of pods that the API server does not show: not yet, or no longer.

use std::net::IpAddr;

use super::policy::Peer;

/// True if a pod of the cluster may have the address. `pod` is the address of an existing pod. It is needed because many
/// networks give pods public addresses, which then share a prefix.
pub(super) fn may_be_pods(address: IpAddr, pod: IpAddr) -> bool {
    match (address, pod) {
        (IpAddr::V4(address), IpAddr::V4(pod)) => {
            let [first, second, ..] = address.octets();
            // 100.64.0.0/10 and 198.18.0.0/15, which some clouds use for pods.
            let is_shared = first == 100 && second & 0xc0 == 64;
            let is_for_tests = first == 198 && second & 0xfe == 18;
            address.is_private() || is_shared || is_for_tests || first == pod.octets()[0]
        }
        (IpAddr::V6(address), IpAddr::V6(pod)) => {
            address.is_unique_local() || address.segments()[..2] == pod.segments()[..2]
        }
        _ => true,
    }
}

/// Classifies a client that is not a known pod by the nodes' pod ranges. `pod` is the address that the client called.
/// `node_of` returns the node that has an address in its range.
pub(super) fn by_range(
    client: IpAddr,
    pod: IpAddr,
    node_of: impl Fn(IpAddr) -> Option<String>,
) -> Peer {
    let Some(own) = node_of(pod).filter(|_| client.is_ipv4() == pod.is_ipv4()) else {
        return Peer::Unknown;
    };
    let (two_before, is_link_local) = match client {
        IpAddr::V4(at) => (
            IpAddr::V4(at.to_bits().wrapping_sub(2).into()),
            at.is_link_local(),
        ),
        IpAddr::V6(at) => (
            IpAddr::V6(at.to_bits().wrapping_sub(2).into()),
            at.is_unicast_link_local(),
        ),
    };
    match node_of(client) {
        None if !is_link_local => Peer::Other,
        // A node's tunnel and bridge have the first two addresses of its range. Calls through its node ports come from these
        // addresses.
        Some(node) if node != own && node_of(two_before).as_ref() != Some(&node) => Peer::Node,
        _ => Peer::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_show_clients_outside_and_tunnels_of_other_nodes() {
        let node_of = |at: IpAddr| Some(at.to_string().strip_prefix("10.244.")?[..1].to_owned());
        let peer = |client: &str, pod: &str| {
            by_range(client.parse().unwrap(), pod.parse().unwrap(), node_of)
        };
        assert!(matches!(peer("172.30.0.10", "10.244.2.8"), Peer::Other));
        assert!(matches!(peer("10.244.1.0", "10.244.2.8"), Peer::Node));
        for client in ["10.244.1.2", "10.244.2.1", "169.254.1.1", "fd00::1"] {
            assert!(matches!(peer(client, "10.244.2.8"), Peer::Unknown));
        }
        // The network plugin ignores the ranges.
        assert!(matches!(peer("172.30.0.10", "172.30.5.8"), Peer::Unknown));
    }

    #[test]
    fn only_addresses_far_from_all_pods_are_outside_of_the_cluster() {
        let is_possible =
            |address: &str, pod: &str| may_be_pods(address.parse().unwrap(), pod.parse().unwrap());
        for (address, pod, expected) in [
            ("10.244.1.7", "10.244.2.8", true),
            ("172.31.0.7", "10.244.2.8", true),
            ("100.127.0.1", "10.244.2.8", true),
            ("198.19.0.1", "10.244.2.8", true),
            ("100.128.0.1", "10.244.2.8", false),
            ("203.0.113.7", "10.244.2.8", false),
            ("203.0.113.7", "203.9.0.1", true),
            ("fd00:1::7", "2001:db8::1", true),
            ("2001:db8:5::7", "2001:db8::1", true),
            ("2001:db9::7", "2001:db8::1", false),
        ] {
            assert_eq!(is_possible(address, pod), expected, "{address} {pod}");
        }
    }
}
