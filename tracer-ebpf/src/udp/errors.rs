//! Counts the errors that UDP sockets are given.
//!
//! The kernel passes an ICMP error to a socket that is connected, or that has `IP_RECVERR` (`__udp4_lib_err`,
//! net/ipv4/udp.c). With that option, it reports the error when it queues it, again when it sets `sk_err`, and perhaps again
//! when the application reads an earlier one. Timestamps are reported in the same way.

use tracer_common::{AF_INET, AF_INET6, dns::Server, peer_sums::UNKNOWN_ERROR, tcp};

use super::{Ends, pack};
use crate::{
    layout::*,
    packet::kernel::network_header,
    peer_sums,
    slots::Topic,
    socket::last_icmp,
    tcp::socket::try_ends,
    util::{add, read},
};

/// The offsets from `ee.ee_errno` in `struct sock_exterr_skb` (include/linux/errqueue.h): of `ee_origin`, and of `addr_offset`,
/// which `port` follows.
const ORIGIN: u32 = 4;
const DESTINATION: u32 = 16;
/// `SO_EE_ORIGIN_ICMP` and `SO_EE_ORIGIN_ICMP6`.
const ICMP: u8 = 2;
const ICMP6: u8 = 3;

/// The kernel reports an error at a UDP socket. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn udp_error(sk: u64) -> u64 {
    reported(sk).is_some() as u64
}

#[inline(always)]
fn reported(sk: u64) -> Option<()> {
    let pending = read::<u32>(sk, OFF_SOCK_ERR.load())?;
    if let Some(skb) = last_icmp(sk) {
        let error = skb + (OFF_SK_BUFF_CB.load() + OFF_SOCK_EXTERR_ERRNO.load()) as u64;
        let origin = read::<u8>(error, ORIGIN)?;
        if origin == ICMP || origin == ICMP6 {
            // A new error may have the memory of the last one, but only after the application has read that.
            let counted = Topic::QueuedError.read(sk, 0);
            if pending != 0 && counted.is_some_and(|note| note.value == skb) {
                return None;
            }
            Topic::QueuedError.write(sk, 0, skb);
            return count(sk, &queued_peer(skb, error, origin)?, read(error, 0)?);
        }
        if pending == 0 {
            return None;
        }
    }
    // The kernel wakes the application first, which may have cleared the error by now, or read a timestamp.
    if pending == 0 && read::<u16>(sk, OFF_SOCK_STAMP_FLAGS.load())? != 0 {
        return None;
    }
    let mut ends = tcp::Ends::default();
    try_ends(sk, &mut ends).filter(|()| ends.destination_port != 0)?;
    let peer = Server {
        address: ends.destination,
        port: ends.destination_port,
        family: ends.family,
    };
    let error = if pending == 0 {
        UNKNOWN_ERROR as u32
    } else {
        pending
    };
    count(sk, &peer, error)
}

/// The destination of the datagram that a queued error is about.
#[inline(always)]
fn queued_peer(skb: u64, error: u64, origin: u8) -> Option<Server> {
    let [offset, port] = read::<[u16; 2]>(error, DESTINATION)?;
    let header = network_header(skb)?;
    let (address, family) = if origin == ICMP {
        ([read(header, offset as u32)?, 0, 0, 0], AF_INET)
    } else {
        (read(header, offset as u32)?, AF_INET6)
    };
    Some(Server {
        address,
        port: u16::from_be(port),
        family,
    })
}

/// A send has failed with this error.
#[inline(always)]
pub fn send_failed(sk: u64, to: &Server, error: i32) -> Option<()> {
    // udpv6_sendmsg() passes IPv4 datagrams to udp_sendmsg(), which has counted the error.
    let [a, b, c, _] = to.address;
    let is_mapped = a | b == 0 && u32::from_be(c) == 0xffff;
    // ECONNREFUSED, EHOSTUNREACH, EHOSTDOWN and EACCES mostly repeat an ICMP error about an earlier datagram.
    if is_mapped || matches!(error, 111 | 113 | 112 | 13) {
        return None;
    }
    count(sk, to, error as u32)
}

#[inline(always)]
fn count(sk: u64, peer: &Server, error: u32) -> Option<()> {
    let [low, high, ports] = pack(read(sk, OFF_SOCK_NUM.load())?, peer);
    udp_count_error(sk, low, high, ports, error as u64);
    Some(())
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn udp_count_error(sk: u64, low: u64, high: u64, ports: u64, error: u64) -> u64 {
    let Some(ends) = Ends::of(sk, [low, high, ports]) else {
        return 0;
    };
    let key = ends.key(true).with_error(error as u8);
    if let Some(sums) = peer_sums::sums(peer_sums::place(&key), 1) {
        add(&mut sums.0[0], 1);
    }
    0
}
