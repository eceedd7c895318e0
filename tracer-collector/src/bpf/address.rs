//! Addresses as the eBPF programs write them, and the names of their families.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use tracer_common::AF_INET;
use zerocopy::IntoBytes as _;

/// An address in network byte order; IPv4 in the first word.
pub fn address(family: u16, words: [u32; 4]) -> IpAddr {
    let mut bytes = [0; 16];
    bytes.copy_from_slice(words.as_bytes());
    if family == AF_INET {
        Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3]).into()
    } else {
        Ipv6Addr::from(bytes).into()
    }
}

/// The inverse of [`address`].
pub fn words(address: IpAddr) -> [u32; 4] {
    let mut words = [0; 4];
    match address {
        IpAddr::V4(address) => words.as_mut_bytes()[..4].copy_from_slice(&address.octets()),
        IpAddr::V6(address) => words.as_mut_bytes().copy_from_slice(&address.octets()),
    }
    words
}

/// Label values of both families, by index.
pub const FAMILY_NAMES: [&str; 2] = ["ipv4", "ipv6"];

#[cfg(test)]
mod tests {
    use tracer_common::AF_INET6;

    use super::*;

    #[test]
    fn addresses_are_in_network_byte_order() {
        for (family, text) in [(AF_INET, "10.1.2.3"), (AF_INET6, "fd00::1:2:3")] {
            let ip: IpAddr = text.parse().unwrap();
            assert_eq!(address(family, words(ip)), ip);
        }
        let [first, rest @ ..] = words([10, 1, 2, 3].into());
        assert_eq!((first.to_ne_bytes(), rest), ([10, 1, 2, 3], [0; 3]));
    }
}
