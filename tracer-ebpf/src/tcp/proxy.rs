//! Connections that a proxy in the client's own pod has accepted: a mesh redirects them to its sidecar, over the loopback
//! device. Such connections show nothing about the server.

use tracer_common::{AF_INET, tcp::Ends};

use super::socket::is_local;
use crate::{
    conntrack,
    layout::*,
    maps::POD_ADDRESSES,
    sender::is_host,
    util::{read, read_fast},
};

/// The MSS that the other end announces on the loopback device (MTU 65,536; `ip_default_advmss` of net/ipv4/route.c,
/// `ip6_default_advmss` of net/ipv6/route.c). The largest on InfiniBand are 65,480 and 65,460.
const LOOPBACK_MSS_V4: u16 = 65_495;
/// As [`LOOPBACK_MSS_V4`].
const LOOPBACK_MSS_V6: u16 = 65_476;

/// True for the client's end of a proxied connection. Only the loopback device and devices with the largest MTU carry
/// segments of that size.
#[inline(always)]
pub fn is_proxied(sk: u64, ends: &Ends) -> bool {
    let largest = if ends.family == AF_INET {
        LOOPBACK_MSS_V4
    } else {
        LOOPBACK_MSS_V6
    };
    OFF_TCP_SOCK_MSS_CLAMP.load() != ABSENT
        && read_fast::<u16>(sk, OFF_TCP_SOCK_MSS_CLAMP.load()).is_some_and(|mss| mss >= largest)
        && tcp_is_redirected(sk, ends) != 0
}

/// Not 0 if a connection over the loopback device was meant for another host. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_is_redirected(sk: u64, ends: *const Ends) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let ends = unsafe { ends.as_ref() };
    ends.and_then(|ends| is_redirected(sk, ends))
        .unwrap_or_default() as u64
}

#[inline(always)]
fn is_redirected(sk: u64, ends: &Ends) -> Option<bool> {
    // The proxy's own socket: it has accepted at a loopback address, or connects to its application from 127.0.0.6 or ::6.
    let [a, b, c, _] = ends.source;
    let is_proxy = if ends.family == AF_INET {
        u32::from_be(a) >> 24 == 127
    } else {
        a | b | c == 0
    };
    if is_proxy || is_local(ends) || conntrack::is_same(&ends.source, &ends.destination) {
        return None;
    }
    let net = read::<u64>(sk, OFF_SOCK_NET.load())?;
    let netns = read::<u32>(net, OFF_NET_NS_INUM.load())?;
    // Copied to this function's stack, because before 6.2 no other memory may be the key of a map.
    let destination = ends.destination;
    // SAFETY: a map's value.
    let owner = POD_ADDRESSES
        .get_ptr(&destination)
        .map(|inode| unsafe { *inode });
    // On the host, a Service's backend may be the host itself.
    Some(owner != Some(netns) && !is_host(net))
}
