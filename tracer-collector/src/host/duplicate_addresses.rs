//! IPv6 addresses that another host has too. The kernel notices that when the address is added (duplicate address
//! detection), and then does not use it.

use std::{
    fs::File,
    io::{Read as _, Result},
    net::Ipv6Addr,
    path::Path,
};

/// `IFA_F_DADFAILED` (include/uapi/linux/if_addr.h).
const DAD_FAILED: u8 = 0x08;

/// The duplicate addresses of a network namespace, from its `net` folder in `/proc`.
pub fn of(net: &Path) -> Option<Vec<Ipv6Addr>> {
    Some(duplicates(&read(net).ok()?))
}

/// A pod can give itself any number of addresses: only the first thousand are read, and the first few duplicates count.
fn read(net: &Path) -> Result<String> {
    let file = File::open(net.join("if_inet6"))?;
    let mut text = String::new();
    file.take(1 << 16).read_to_string(&mut text)?;
    Ok(text)
}

/// The most duplicates that are reported for one pod.
const MOST: usize = 8;

fn duplicates(if_inet6: &str) -> Vec<Ipv6Addr> {
    let duplicate = |line: &str| {
        // Address, interface number, length of the prefix, scope, flags, interface.
        let mut columns = line.split_whitespace();
        let address = u128::from_str_radix(columns.next()?, 16).ok()?;
        let flags = u8::from_str_radix(columns.nth(3)?, 16).ok()?;
        (flags & DAD_FAILED != 0).then(|| Ipv6Addr::from(address))
    };
    if_inet6.lines().filter_map(duplicate).take(MOST).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_that_failed_the_detection_are_duplicates() {
        // Linux 6.18: permanent, permanent and tentative with a failed detection, tentative.
        let text = "00000000000000000000000000000001 01 80 10 80       lo\n\
                    fd000000000000000000000000000005 02 40 00 c8     eth0\n\
                    fe8000000000000058a1c3fffe0e1f11 02 40 20 c0     eth0\n";
        let duplicate: Ipv6Addr = "fd00::5".parse().unwrap();
        assert_eq!(duplicates(text), [duplicate]);
        assert!(duplicates("fd00\n\n").is_empty());
    }
}
