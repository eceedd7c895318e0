//! Guesses from two addresses whether they are in one range.

use std::net::IpAddr;

/// True if both may be in one cluster's range for pods.
pub fn is_near(one: IpAddr, other: IpAddr) -> bool {
    share_prefix(one, other, (16, 48))
}

/// True if both addresses share a prefix. `v4` and `v6` are its lengths in bits for each family.
pub fn share_prefix(one: IpAddr, other: IpAddr, (v4, v6): (u32, u32)) -> bool {
    match (one, other) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= v4,
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= v6,
        _ => false,
    }
}
