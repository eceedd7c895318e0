//! A range of IP addresses.

use std::{fmt, net::IpAddr};

/// All addresses with one prefix. As text: `10.0.0.0/8`, or the address alone if it is only one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Range {
    /// The first address.
    pub first: IpAddr,
    /// Bits of the prefix.
    pub bits: u8,
}

impl From<IpAddr> for Range {
    fn from(first: IpAddr) -> Self {
        let bits = if first.is_ipv4() { 32 } else { 128 };
        Self { first, bits }
    }
}

impl Range {
    /// Reads the text.
    pub fn parse(text: &str) -> Option<Self> {
        let Some((first, bits)) = text.split_once('/') else {
            return text.parse::<IpAddr>().ok().map(Self::from);
        };
        Some(Self {
            first: first.parse().ok()?,
            bits: bits.parse().ok()?,
        })
    }

    /// Its address, if it has only one.
    pub fn host(self) -> Option<IpAddr> {
        (self == self.first.into()).then_some(self.first)
    }

    /// True if it has this address.
    pub fn covers(self, address: IpAddr) -> bool {
        self.common_bits(address.to_canonical()) >= Some(self.bits)
    }

    /// The smallest range that covers both. `None` if their families differ.
    pub fn with(self, other: Self) -> Option<Self> {
        let bits = self
            .common_bits(other.first)?
            .min(self.bits)
            .min(other.bits);
        let mask = !u128::MAX.unbounded_shr(bits.into());
        let first = match self.first {
            IpAddr::V4(first) => IpAddr::V4((first.to_bits() & (mask >> 96) as u32).into()),
            IpAddr::V6(first) => IpAddr::V6((first.to_bits() & mask).into()),
        };
        Some(Self { first, bits })
    }

    fn common_bits(self, address: IpAddr) -> Option<u8> {
        let bits = match (self.first, address) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            _ => return None,
        };
        Some(bits as u8)
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self.host() {
            Some(host) => host.fmt(f),
            None => write!(f, "{}/{}", self.first, self.bits),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_covers_only_its_prefix_and_family() {
        for (range, address, covers) in [
            ("10.0.2.0/23", "10.0.3.255", true),
            ("10.0.2.0/23", "10.0.4.0", false),
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("0.0.0.0/0", "fd00::1", false),
            ("::/0", "fd00::1", true),
            ("10.0.0.1/200", "10.0.0.1", false),
        ] {
            let found = Range::parse(range)
                .unwrap()
                .covers(address.parse().unwrap());
            assert_eq!(found, covers, "{range} {address}");
        }
    }

    #[test]
    fn two_ranges_are_joined_by_their_common_prefix() {
        let [a, b] = ["10.244.1.0/24", "10.244.200.7"].map(|of| Range::parse(of).unwrap());
        assert_eq!(a.with(b).unwrap().to_string(), "10.244.0.0/16");
    }
}
