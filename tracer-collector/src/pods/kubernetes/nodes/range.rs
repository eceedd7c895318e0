//! Address ranges of the nodes' pods.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// An address range of pods: all addresses that begin with the same bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::pods::kubernetes) struct PodRange {
    pub(super) address: IpAddr,
    bits: u32,
}

impl PodRange {
    pub(in crate::pods::kubernetes) fn parse(text: &str) -> Option<Self> {
        let (address, bits) = text.split_once('/')?;
        let (address, bits): (IpAddr, u32) = (address.parse().ok()?, bits.parse().ok()?);
        let most = if address.is_ipv4() { 32 } else { 128 };
        (bits <= most).then_some(Self { address, bits })
    }

    /// The range as label values, in the only sizes that PromQL can derive from an address: `/24`, several of them for
    /// a larger range, and `/64`. Empty for ranges of other sizes.
    pub(super) fn labels(&self) -> Vec<String> {
        match self.address {
            IpAddr::V4(first) if (20..=24).contains(&self.bits) => {
                let first = first.to_bits() & (u32::MAX << (32 - self.bits));
                let parts = 0..1 << (24 - self.bits);
                let part = |n: u32| format!("{}/24", Ipv4Addr::from_bits(first + (n << 8)));
                parts.map(part).collect()
            }
            IpAddr::V6(first) if self.bits == 64 => {
                let first = Ipv6Addr::from_bits(first.to_bits() & (u128::MAX << 64));
                vec![format!("{first}/64")]
            }
            _ => Vec::new(),
        }
    }

    pub(in crate::pods::kubernetes) const fn is_ipv4(&self) -> bool {
        self.address.is_ipv4()
    }

    /// True if the address is in the range.
    pub(in crate::pods::kubernetes) fn contains(&self, address: IpAddr) -> bool {
        // Both addresses as numbers with the address in the highest bits.
        let (mine, other) = match (self.address, address) {
            (IpAddr::V4(mine), IpAddr::V4(other)) => (
                u128::from(mine.to_bits()) << 96,
                u128::from(other.to_bits()) << 96,
            ),
            (IpAddr::V6(mine), IpAddr::V6(other)) => (mine.to_bits(), other.to_bits()),
            _ => return false,
        };
        (mine ^ other).leading_zeros() >= self.bits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_ranges_are_exported_as_24_or_64_bit_prefixes() {
        let labels = |text| PodRange::parse(text).unwrap().labels();
        assert_eq!(labels("10.244.3.0/24"), ["10.244.3.0/24"]);
        assert_eq!(labels("10.244.6.0/23"), ["10.244.6.0/24", "10.244.7.0/24"]);
        assert_eq!(labels("10.244.240.0/20").len(), 16);
        assert_eq!(labels("fd00:10:244:3::/64"), ["fd00:10:244:3::/64"]);
        for other in [
            "10.244.3.0/25",
            "10.0.0.0/8",
            "0.0.0.0/0",
            "fd00::/56",
            "::/0",
        ] {
            assert!(labels(other).is_empty(), "{other}");
        }
    }

    #[test]
    fn invalid_ranges_are_ignored() {
        for bad in ["", "10.0.0.0", "10.0.0.0/33", "x/8", "fd00::/129"] {
            assert_eq!(PodRange::parse(bad), None);
        }
        let all = PodRange::parse("0.0.0.0/0").unwrap();
        assert!(all.contains([1, 2, 3, 4].into()));
    }
}
