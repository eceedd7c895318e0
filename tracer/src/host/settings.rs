//! The kernel's settings that causes read.

use std::fs;

use tracer_model::setting::{self, Setting};

use super::netlink::bytes;

/// The type of the message about a changed setting. It and the attributes are in include/uapi/linux/{rtnetlink,netconf}.h.
pub const RTM_NEWNETCONF: u16 = 80;
const IFINDEX: u16 = 1;
const FORWARDING: u16 = 2;
const RP_FILTER: u16 = 3;
const PROXY_NEIGH: u16 = 5;
const ALL: i32 = -1;

/// The value of one of the names in [`setting`]. `None` if this kernel or network namespace lacks it.
pub fn read(name: &str, device: Option<&str>) -> Option<Setting> {
    let path = (name.replace('.', "/")).replace(setting::DEVICE, device.unwrap_or_default());
    let value = fs::read_to_string(format!("/proc/sys/{path}")).ok()?;
    Some(Setting::new(name, device, value.trim().parse().ok()?))
}

/// The name, the index of the device and the new value in such a message.
pub fn changed(body: &[u8]) -> Option<(&'static str, Option<u32>, u64)> {
    let (header, attributes) = body.split_at_checked(4)?;
    let number = |kind| bytes(attributes, kind).map(i32::from_ne_bytes);
    // A new device reports all its settings at once.
    if number(PROXY_NEIGH).is_some() {
        return None;
    }
    let index = number(IFINDEX)?;
    let (name, value) = match (i32::from(header[0]), index, number(FORWARDING)) {
        (libc::AF_INET6, ALL, Some(value)) => (setting::IPV6_FORWARDING, value),
        (libc::AF_INET, ALL, Some(value)) => (setting::IP_FORWARD, value),
        (libc::AF_INET, 1.., Some(value)) => (setting::DEVICE_FORWARDING, value),
        (libc::AF_INET, ALL, None) => (setting::RP_FILTER, number(RP_FILTER)?),
        (libc::AF_INET, 1.., None) => (setting::DEVICE_RP_FILTER, number(RP_FILTER)?),
        _ => return None,
    };
    Some((name, index.try_into().ok(), value.try_into().ok()?))
}
