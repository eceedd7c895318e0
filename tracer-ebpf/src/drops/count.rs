//! Counts dropped packets. The node's counters have all drops, by reason. Drops that mean a failure also count for their
//! owner.
//!
//! This is separate from the program that matches drops with lookups, so that each has its own stack.

use aya_ebpf::{
    EbpfContext as _,
    helpers::{bpf_ktime_get_ns, generated::bpf_probe_read_kernel},
    macros::raw_tracepoint,
    programs::RawTracePointContext,
};
use tracer_common::{
    AF_INET, Hook,
    dns::Cause,
    drops::{ARP, Dropped, Key, MAX_REASONS, PortHistory, Value},
    event,
    quota::ByAddress,
    tcp::{DnatBackend, DnatKey},
};

use super::{
    counters::counters,
    reason::{has_waited, refined},
    receive::drops_unreceived,
    skb::{ETH_P_IP, ETH_P_IPV6, IPPROTO_UDP, ip_of, is_copy, may_be_sent, net, route, tunnelled},
};
use crate::{
    conntrack,
    layout::*,
    log::log,
    maps::{DNAT_BACKENDS, DROPS, DROPS_NODE, POD_ADDRESSES, REASONS},
    node,
    packet::{
        is_dns_port,
        kernel::{IPPROTO_TCP, Ip, network_header},
    },
    ports, quota, ring,
    sender::Sender,
    socket::{cgroup_id, is_datagram, is_whole},
    util::{add, is_active, net_cookie, read, read_fast, read_into},
};

const ETH_P_ARP: u16 = 0x0806;
const HOP_BY_HOP: u8 = 0;
const ICMP: u8 = 1;
const ICMPV6: u8 = 58;
const ROUTING: u8 = 43;
const FRAGMENT: u8 = 44;
const DESTINATION_OPTIONS: u8 = 60;
/// Linux assigns client ports from this number up, unless the client or `net.ipv4.ip_local_port_range` chooses others.
const CLIENT_PORTS: u16 = 32_768;
/// SYN among the flags of a TCP header.
const SYN: u8 = 0x02;
/// SYN and ACK.
const SYN_ACK: u8 = 0x12;

/// As [`super::kfree_skb`].
#[raw_tracepoint(tracepoint = "kfree_skb")]
pub fn count_drops(ctx: RawTracePointContext) -> i32 {
    if is_active() {
        let _ = try_count(&ctx); // nothing to count
    }
    0
}

#[inline(always)]
fn try_count(ctx: &RawTracePointContext) -> Option<()> {
    let reason = read_fast::<u32>(ctx.as_ptr() as u64, ARG_DROP_REASON.load() * 8)?;
    // Read through memory, like the reason.
    let receiver = if ARG_DROP_SOCKET.load() == ABSENT {
        0
    } else {
        read_fast::<u64>(ctx.as_ptr() as u64, ARG_DROP_SOCKET.load() * 8)?
    };
    if reason == REASON_UDP_MEMORY.load() && is_datagram(receiver) {
        drops_unreceived(receiver);
    }
    let skb: u64 = ctx.arg(0);
    let reason = refined(skb, reason, ctx.arg(1));
    let index = if reason < MAX_REASONS {
        reason
    } else {
        MAX_REASONS - 1
    };
    // SAFETY: array values; REASONS is written before the hook is attached.
    let meaning = unsafe { &*REASONS.get_ptr(index)? };
    if meaning.is_failure | meaning.is_unspecified == 0 && reason < MAX_REASONS {
        return None; // no drop at all
    }
    if may_be_sent(skb, reason) || is_copy(skb, *meaning) || !node::has_packet(skb, receiver) {
        return None;
    }
    if meaning.cause == Cause::PortUnreachable as u8 && drops_is_icmp(skb) != 0 {
        return None;
    }
    // Packets to `unreachable`, `prohibit` and `blackhole` routes are freed without a reason.
    let (index, meaning) = if meaning.is_unspecified != 0 && has_failed_route(skb) {
        if is_route_query(skb) {
            return None;
        }
        let index = REASON_NO_ROUTE.load();
        // SAFETY: as above.
        (index, unsafe { &*REASONS.get_ptr(index)? })
    } else {
        (index, meaning)
    };
    // SAFETY: a per-CPU array's value, added to atomically.
    add(unsafe { &mut *DROPS_NODE.get_ptr_mut(index)? }, 1);
    if meaning.is_failure == 0 {
        return None;
    }
    log!("packet dropped: reason {}", reason);
    let mut packet = Packet::default();
    drops_packet(skb, &mut packet);
    // Without the calls, nothing would show that a drop was harmless.
    if FOLLOWS_CALLS.load() == 0
        && meaning.cause != Cause::NeighbourTableFull as u8
        && packet.is_of_other_call()
    {
        return None;
    }
    // The kernel removes a datagram's conntrack entry before it finds that there is no socket, so the ports must show a
    // reply.
    if meaning.cause == Cause::PortUnreachable as u8
        && packet.protocol == IPPROTO_UDP
        && packet.client_port == 0
        && (packet.is_answer != 0
            || packet.source_port < CLIENT_PORTS && packet.destination_port >= CLIENT_PORTS)
    {
        packet.is_answer = 1;
        packet.is_reply = 1;
    }
    let socket = if receiver == 0 {
        // A packet from another node on this kernel may still have its sender's socket.
        let sender = read::<u64>(skb, OFF_SK_BUFF_SK.load());
        sender
            .filter(|sk| node::has_socket(*sk))
            .unwrap_or_default()
    } else {
        receiver
    };
    let mut key = Key {
        reason: index as u16,
        ..Key::default()
    };
    let netns = drops_owner(skb, socket, &packet, &mut key);
    if packet.is_redirected != 0 && packet.protocol == IPPROTO_TCP {
        drops_remember(&packet);
    }
    // Read here, because the function that writes the event has no stack left.
    packet.port = ports::ports_history(
        net(skb).unwrap_or_default(),
        packet.destination_port as u64,
        (packet.protocol == IPPROTO_TCP) as u64,
    );
    let is_reported = meaning.ends_refusal != 0 && meaning.cause == Cause::NeighbourTableFull as u8;
    drops_count(skb, &key, &packet, netns, is_reported as u32);
    Some(())
}

/// Addresses and ports of a packet; all 0 if it is none of IPv4, IPv6 and ARP.
#[repr(C)]
#[derive(Default)]
pub struct Packet {
    /// The [`PortHistory`] of its destination, as a word.
    port: u64,
    source: [u32; 4],
    destination: [u32; 4],
    /// The client that opened the connection, if conntrack knows it. Valid only if `client_port` is not 0.
    client: [u32; 4],
    family: u16,
    source_port: u16,
    destination_port: u16,
    client_port: u16,
    protocol: u8,
    /// Not 0: an answer, according to its header.
    is_answer: u8,
    /// Not 0: its destination was translated.
    is_redirected: u8,
    /// Not 0: an answer, according to conntrack, or because conntrack's entry is gone already.
    is_reply: u8,
    /// The address that the client asked for. Valid only if `client_port` is not 0.
    asked: [u32; 4],
    asked_port: u16,
    /// Not 0: conntrack has seen an answer before.
    is_established: u8,
    /// Not 0: it opens a TCP connection.
    is_request: u8,
}

impl Packet {
    /// True for TCP and UDP, except for DNS. A later fragment has no ports, and may be of an answer.
    #[inline(always)]
    fn is_of_other_call(&self) -> bool {
        let is_dns = crate::packet::is_dns_port;
        matches!(self.protocol, IPPROTO_TCP | IPPROTO_UDP)
            && self.destination_port != 0
            && !(is_dns(self.source_port)
                || is_dns(self.destination_port)
                || self.client_port != 0 && is_dns(self.asked_port))
    }
}

/// True for the packet that the kernel makes up for `ip route get`, and for a trace's own questions. No device has received it,
/// and no socket has sent it.
#[inline(always)]
fn is_route_query(skb: u64) -> bool {
    read::<u32>(skb, OFF_SK_BUFF_SKB_IIF.load()) == Some(0)
        && read::<u64>(skb, OFF_SK_BUFF_SK.load()) == Some(0)
}

/// Not 0 for ICMP. A raw socket gets a copy of the reply to a ping, and the kernel then drops the original for lack of a
/// socket. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn drops_is_icmp(skb: u64) -> u64 {
    matches!(ip_of(skb).and_then(Ip::protocol), Some(ICMP | ICMPV6)) as u64
}

/// True if the packet's route is one that rejects packets.
#[inline(always)]
fn has_failed_route(skb: u64) -> bool {
    REASON_NO_ROUTE.load() != ABSENT
        && route(skb)
            .and_then(|route| read::<u16>(route, OFF_DST_ENTRY_ERROR.load()))
            .is_some_and(|error| error != 0)
}

/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn drops_packet(skb: u64, packet: *mut Packet) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    if let Some(packet) = unsafe { packet.as_mut() } {
        let _ = try_packet(skb, packet); // on failure, the fields read so far stay valid
    }
    0
}

#[inline(always)]
fn try_packet(skb: u64, packet: &mut Packet) -> Option<()> {
    let outer = network_header(skb)?;
    let kind = u16::from_be(read(skb, OFF_SK_BUFF_PROTOCOL.load())?);
    if kind == ETH_P_ARP {
        // RFC 826, for Ethernet. The family stays 0, because these addresses show no owner.
        packet.source[0] = read(outer, 14)?;
        packet.destination[0] = read(outer, 24)?;
        packet.protocol = ARP;
    }
    if !matches!(kind, ETH_P_IP | ETH_P_IPV6) {
        return None;
    }
    let outer = Ip::at(outer)?;
    let inner = tunnelled(skb, outer);
    let ip = inner.unwrap_or(outer);
    (packet.family, packet.protocol) = (ip.family(), ip.protocol()?);
    packet.source = ip.source()?;
    packet.destination = ip.destination()?;
    // Every fragment inherits the conntrack entry of the whole packet. A packet inside a tunnel no longer has one.
    if inner.is_none()
        && let Some(origin) = conntrack::origin(skb, packet.family)
    {
        packet.client = origin.client.address;
        packet.client_port = origin.client.port;
        packet.asked = origin.asked.address;
        packet.asked_port = origin.asked.port;
        packet.is_established = origin.is_established as u8;
        if origin.is_original {
            // Compares the addresses, because IPVS sets no status bit in the conntrack entry.
            let is_asked = conntrack::is_same(&origin.asked.address, &packet.destination);
            packet.is_redirected = !is_asked as u8;
        } else {
            packet.is_reply = 1;
        }
    }
    if ip.is_later_fragment()? {
        return None;
    }
    let transport = if ip.is_v4() {
        ip.next()
    } else {
        behind_extensions(ip.next(), packet)?
    };
    if packet.protocol != IPPROTO_TCP && packet.protocol != IPPROTO_UDP {
        return None;
    }
    packet.source_port = u16::from_be(read(transport, 0)?);
    packet.destination_port = u16::from_be(read(transport, 2)?);
    if packet.is_reply == 0
        && packet.asked_port != 0
        && packet.asked_port != packet.destination_port
    {
        packet.is_redirected = 1;
    }
    if packet.is_reply == 0 && packet.is_redirected == 0 {
        let _ = by_socket(skb, packet); // fails without a socket or a translation
    }
    let is_answer = if packet.protocol == IPPROTO_TCP {
        let flags = read::<u8>(transport, 13)? & SYN_ACK;
        packet.is_request = (flags == SYN) as u8;
        flags == SYN_ACK
    } else {
        is_dns_port(packet.source_port) && !is_dns_port(packet.destination_port)
    };
    packet.is_answer = is_answer as u8;
    Some(())
}

/// Finds a translation that conntrack does not know, such as Cilium's at tc: the sender's socket is connected to another
/// address than the packet has. The packet loses its socket when the node routes it.
#[inline(always)]
fn by_socket(skb: u64, packet: &mut Packet) -> Option<()> {
    let sk = read::<u64>(skb, OFF_SK_BUFF_SK.load())?;
    let port = u16::from_be(read(sk, OFF_SOCK_DPORT.load())?);
    // A packet that has arrived may have its receiver's socket.
    if port == 0 || read::<u16>(sk, OFF_SOCK_NUM.load())? != packet.source_port {
        return None;
    }
    let (own, asked): ([u32; 4], [u32; 4]) = if packet.family == AF_INET {
        let own = read(sk, OFF_SOCK_RCV_SADDR.load())?;
        ([own, 0, 0, 0], [read(sk, OFF_SOCK_DADDR.load())?, 0, 0, 0])
    } else {
        let own = read(sk, OFF_SOCK_V6_RCV_SADDR.load())?;
        (own, read(sk, OFF_SOCK_V6_DADDR.load())?)
    };
    if !conntrack::is_same(&own, &packet.source)
        || port == packet.destination_port && conntrack::is_same(&asked, &packet.destination)
    {
        return None;
    }
    (packet.client, packet.client_port) = (own, packet.source_port);
    (packet.asked, packet.asked_port) = (asked, port);
    packet.is_redirected = 1;
    Some(())
}

/// Skips up to four IPv6 extension headers (RFC 8200 4) to reach the transport header.
#[inline(always)]
fn behind_extensions(mut at: u64, packet: &mut Packet) -> Option<u64> {
    let mut i = 0;
    while i < 4 {
        let len = match packet.protocol {
            HOP_BY_HOP | ROUTING | DESTINATION_OPTIONS => (read::<u8>(at, 1)? as u64 + 1) * 8,
            FRAGMENT => {
                if u16::from_be(read(at, 2)?) & 0xfff8 != 0 {
                    packet.protocol = read(at, 0)?;
                    return None; // a later fragment
                }
                8
            }
            _ => break,
        };
        packet.protocol = read(at, 0)?;
        at += len;
        i += 1;
    }
    Some(at)
}

/// Finds the packet's owner and fills in the key. Returns the inode of the sender's namespace if that is known, or else the
/// inode of the packet's own namespace. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn drops_owner(skb: u64, socket: u64, packet: *const Packet, key: *mut Key) -> u32 {
    // SAFETY: the caller passes a valid pointer, or null.
    let (Some(packet), Some(key)) = (unsafe { packet.as_ref() }, unsafe { key.as_mut() }) else {
        return 0;
    };
    try_owner(skb, socket, packet, key).unwrap_or_default()
}

#[inline(always)]
fn try_owner(skb: u64, socket: u64, packet: &Packet, key: &mut Key) -> Option<u32> {
    let net: u64 = if socket != 0 {
        if is_whole(socket) {
            key.cgroup_id = cgroup_id(socket);
        }
        read(socket, OFF_SOCK_NET.load())?
    } else {
        key.family = packet.family;
        key.address = if packet.client_port != 0 {
            packet.client
        } else if packet.is_answer != 0 {
            packet.destination
        } else {
            packet.source
        };
        if packet.family == 0 {
            key.address[0] = 0;
        }
        let device = read::<u64>(skb, OFF_SK_BUFF_DEV.load())?;
        read(device, OFF_NET_DEVICE_ND_NET.load())?
    };
    // The key of a pod's address has no namespace. Otherwise one pod could fill the map by sending to every other pod from
    // every address of the node.
    if key.family == 0 || POD_ADDRESSES.get_ptr(&{ key.address }).is_none() {
        key.net_cookie = net_cookie(net)?;
    }
    if socket == 0 && packet.is_reply == 0 {
        let sender = Sender::of(skb);
        if sender.net() != 0 {
            key.sender = net_cookie(sender.net())?;
            key.has_foreign_mac = (sender.has_foreign_mac() & has_waited(key.reason)) as u32;
            return read(sender.net(), OFF_NET_NS_INUM.load());
        }
    }
    read(net, OFF_NET_NS_INUM.load())
}

/// Records the backend that the packet was going to, because the client's socket knows only the address that it asked for.
/// Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn drops_remember(packet: *const Packet) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    let Some(packet) = (unsafe { packet.as_ref() }) else {
        return 0;
    };
    if packet.destination_port == 0 {
        return 0; // a later fragment
    }
    let key = DnatKey {
        client: packet.client,
        asked: packet.asked,
        family: packet.family,
        client_port: packet.client_port,
        asked_port: packet.asked_port,
        _pad: 0,
    };
    let behind = DnatBackend {
        // SAFETY: the helper has no precondition.
        ktime_ns: unsafe { bpf_ktime_get_ns() },
        address: packet.destination,
        port: packet.destination_port,
        _pad: [0; 3],
    };
    let _ = DNAT_BACKENDS.insert(&key, &behind, 0); // full: the least recently used goes
    0
}

/// Counts a packet by owner. `is_reported` is not 0 for a refused neighbour entry, for which the hook `neigh` sends the
/// record. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn drops_count(
    skb: u64,
    key: *const Key,
    packet: *const Packet,
    netns: u32,
    is_reported: u32,
) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    if let (Some(key), Some(packet)) = (unsafe { key.as_ref() }, unsafe { packet.as_ref() }) {
        let _ = try_count_owner(skb, key, packet, netns, is_reported == 0); // without the map there is nothing to count
    }
    0
}

#[inline(always)]
fn try_count_owner(
    skb: u64,
    key: &Key,
    packet: &Packet,
    netns: u32,
    sends_record: bool,
) -> Option<()> {
    // Copied to this function's stack, because before 6.2 no other memory may be the key of a map.
    let key = &{ *key };
    let enters =
        || key.family == 0 || quota::admits(ByAddress::Drops, &key.address, key.sender, netns);
    let value = counters(key, netns, enters)?;
    add(&mut value.dropped, 1);
    if sends_record {
        report(skb, key, packet, netns, value);
    }
    Some(())
}

/// Sends the record of a dropped packet. Not inlined: without its own stack frame, this program would exceed the kernel's
/// stack limit.
#[inline(never)]
fn report(skb: u64, key: &Key, packet: &Packet, netns: u32, value: &mut Value) -> u64 {
    let _ = try_report(skb, key, packet, netns, value); // a suppressed or lost record is counted as such
    0
}

#[inline(always)]
fn try_report(skb: u64, key: &Key, packet: &Packet, netns: u32, value: &mut Value) -> Option<()> {
    // Unknown sources share one event a second, because a pod can forge any number.
    let voice = if key.family != 0 && POD_ADDRESSES.get_ptr(&{ key.address }).is_none() {
        let rest = Key {
            reason: key.reason,
            ..Key::default()
        };
        // SAFETY: as above.
        unsafe { &mut (*DROPS.get_ptr_mut(&rest)?).event_second }
    } else {
        &mut value.event_second
    };
    // SAFETY: the helper has no precondition.
    let now_ns = unsafe { bpf_ktime_get_ns() };
    let mut entry = ring::reserve::<Dropped>(Hook::Drops, now_ns, voice)?;
    let record = entry.as_mut_ptr();
    let dropped_in = net(skb).unwrap_or_default();
    let device = read::<u64>(skb, OFF_SK_BUFF_DEV.load()).unwrap_or_default();
    // SAFETY: the ring reserved this memory; every field is written before it is submitted.
    unsafe {
        (*record).header = event::Header {
            kind: event::KIND_DROP,
            version: event::VERSION,
            netns,
            ktime_ns: now_ns,
            net_cookie: key.namespace(),
            cgroup_id: key.cgroup_id,
            // No process: the current task may be an unrelated one that was interrupted.
            pid: 0,
            _pad: 0,
            comm: [0; 16],
        };
        (*record).key = *key;
        (*record).source = packet.source;
        (*record).destination = packet.destination;
        (*record).family = packet.family;
        (*record).source_port = packet.source_port;
        (*record).destination_port = packet.destination_port;
        (*record).protocol = packet.protocol;
        (*record).is_request = packet.is_request;
        read_into(device, OFF_NET_DEVICE_NAME.load(), &mut (*record).device);
        (*record).client = packet.client;
        (*record).asked = packet.asked;
        (*record).client_port = packet.client_port;
        (*record).asked_port = packet.asked_port;
        (*record).is_established = packet.is_established;
        (*record)._pad = [0; 3];
        (*record).dropped_in = read(dropped_in, OFF_NET_NS_INUM.load()).unwrap_or_default();
        (*record).dropped_in_cookie = net_cookie(dropped_in).unwrap_or_default();
        (*record).accept_queue = 0;
        (*record).control_block = [0; 5];
        (*record)._end = 0;
        if OFF_SK_BUFF_CB.load() != ABSENT && OFF_QDISC_CB_DATA.load() != ABSENT {
            let words = skb + (OFF_SK_BUFF_CB.load() + OFF_QDISC_CB_DATA.load()) as u64;
            // Straight into the record, because this program has no stack left.
            let into = (&raw mut (*record).control_block).cast();
            bpf_probe_read_kernel(into, size_of::<[u32; 5]>() as u32, words as *const _);
        }
        (*record).port = core::mem::transmute::<u64, PortHistory>(packet.port);
    }
    entry.submit(0);
    Some(())
}
