//! Refines drop reasons: assigns one to the drops of datapaths that give no standard kernel reason, and removes it from
//! drops that lose nothing.

use tracer_common::{
    dns::Cause,
    drops::{MAX_REASONS, OPEN_VSWITCH},
};

use super::skb::{IPPROTO_UDP, ip_of};
use crate::{
    layout::*,
    maps::{DROP_PLACES, REASONS},
    packet::kernel::IPPROTO_TCP,
    util::read,
};

/// `SKB_NOT_DROPPED_YET`.
const NO_DROP: u64 = 0;
/// `OVS_DROP_LAST_ACTION` and `OVS_DROP_EXPLICIT` (net/openvswitch/drop.h): the flow sends the packet nowhere.
const OVS_NO_OUTPUT: [u32; 2] = [1, 3];
/// SYN and ACK among the flags of a TCP header.
const SYN: u8 = 0x02;
const SYN_ACK: u8 = 0x12;

/// The reason number under which the drop is counted. `location`: where the kernel freed the packet.
#[inline(always)]
pub fn refined(skb: u64, reason: u32, location: u64) -> u32 {
    if reason >= MAX_REASONS
        || reason == REASON_UNSPECIFIED.load()
        || reason == REASON_NO_ADDRESS.load()
        || reason == REASON_NO_ROUTE.load()
        || reason == REASON_NO_TARGET.load()
    {
        drops_reason(skb, reason as u64, location) as u32
    } else {
        reason
    }
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn drops_reason(skb: u64, reason: u64, location: u64) -> u64 {
    let number = reason as u32;
    let found = if number == REASON_UNSPECIFIED.load() {
        of_place(location)
    } else if number == REASON_NO_TARGET.load() {
        // A bridge without other ports drops every broadcast with this reason.
        (is_request(skb) != Some(true)).then_some(NO_DROP)
    } else if number < MAX_REASONS {
        (is_for_sandbox(skb) == Some(true)).then_some(NO_DROP)
    } else {
        let own = number.wrapping_sub(REASONS_OF_OVS.load());
        let is_ovs =
            REASONS_OF_OVS.load() != ABSENT && (own == OVS_NO_OUTPUT[0] || own == OVS_NO_OUTPUT[1]);
        // A switch also drops every unneeded broadcast with these reasons.
        (is_ovs && is_request(skb) == Some(true)).then_some(OPEN_VSWITCH as u64)
    };
    found.unwrap_or(reason)
}

#[inline(always)]
fn of_place(location: u64) -> Option<u64> {
    // SAFETY: an array's value.
    let places = unsafe { &*DROP_PLACES.get_ptr(0)? };
    let mut i = 0;
    while i < places.len() {
        if location >= places[i].start && location < places[i].end {
            return Some(places[i].reason);
        }
        i += 1;
    }
    None
}

/// True if the device has no address, and a packet socket reads all that arrives there. A sandbox with its own network stack
/// (gVisor) has got the packet then, and the kernel drops only the original.
#[inline(always)]
fn is_for_sandbox(skb: u64) -> Option<bool> {
    if OFF_NET_DEVICE_PTYPE_ALL.load() == ABSENT || OFF_IN_DEVICE_ADDRESSES.load() == ABSENT {
        return None;
    }
    let device = read::<u64>(skb, OFF_SK_BUFF_DEV.load())?;
    // An empty list points at itself.
    let first_reader = read::<u64>(device, OFF_NET_DEVICE_PTYPE_ALL.load())?;
    let has_reader = first_reader != device + OFF_NET_DEVICE_PTYPE_ALL.load() as u64;
    let ip = read::<u64>(device, OFF_NET_DEVICE_IP_PTR.load())?;
    let has_address = read::<u64>(ip, OFF_IN_DEVICE_ADDRESSES.load())? != 0;
    // The host ends of veth pairs have no address either, and a packet capture may run on them.
    let net = read::<u64>(device, OFF_NET_DEVICE_ND_NET.load())?;
    Some(has_reader && !has_address && !crate::sender::is_host(net))
}

/// True for a TCP SYN, and for a UDP datagram to one host.
#[inline(always)]
fn is_request(skb: u64) -> Option<bool> {
    let ip = ip_of(skb)?;
    Some(match ip.protocol()? {
        IPPROTO_UDP => {
            let first = u32::from_be(ip.destination()?[0]) >> 24;
            first < if ip.is_v4() { 224 } else { 0xff }
        }
        IPPROTO_TCP => read::<u8>(ip.next(), 13)? & SYN_ACK == SYN,
        _ => false,
    })
}

/// True if packets with this reason have waited for their next hop's address, which takes seconds.
#[inline(always)]
pub fn has_waited(reason: u16) -> bool {
    // SAFETY: an array's value; REASONS is written before the hook is attached.
    let cause = REASONS
        .get_ptr(reason.into())
        .map(|meaning| unsafe { (*meaning).cause });
    cause.is_some_and(|code| {
        code == Cause::NeighbourUnresolved as u8 || code == Cause::NeighbourQueueFull as u8
    })
}
