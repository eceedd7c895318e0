//! Datagrams lost in full receive buffers.

use aya_ebpf::{
    bindings::BPF_NOEXIST, macros::raw_tracepoint, maps::HashMap, programs::RawTracePointContext,
};
use tracer_common::{
    ClientMap,
    drops::{ReceiverKey, ReceiverValue},
};

use crate::{
    layout::*,
    maps::{RECEIVE_DROPS, RECEIVE_PORTS},
    node, ports, ring,
    socket::cgroup_id,
    util::{add, is_active, net_cookie, read},
};

/// `udp_fail_queue_rcv_skb(int rc, struct sock *sk, ..)` (include/trace/events/udp.h): once for each
/// datagram that a full receive buffer loses.
#[raw_tracepoint(tracepoint = "udp_fail_queue_rcv_skb")]
pub fn udp_fail_queue(ctx: RawTracePointContext) -> i32 {
    if is_active() {
        drops_unreceived(ctx.arg(1));
    }
    0
}

/// Counts a datagram that its socket could not take. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn drops_unreceived(sk: u64) -> u64 {
    let _ = try_unreceived(sk); // an unreadable socket has no owner
    0
}

#[inline(always)]
fn try_unreceived(sk: u64) -> Option<()> {
    let net = read::<u64>(sk, OFF_SOCK_NET.load())?;
    let netns = read(net, OFF_NET_NS_INUM.load())?;
    if !node::has_net(net) {
        return None;
    }
    ports::ports_note_full(sk);
    let mut key = ReceiverKey {
        cgroup_id: cgroup_id(sk),
        net_cookie: net_cookie(net)?,
        port: 0,
        _pad: [0; 3],
    };
    let Some(total) = receiver(&RECEIVE_DROPS, &key, netns) else {
        ring::count_full(ClientMap::ReceiveDrops);
        let rest = RECEIVE_DROPS.get_ptr_mut(&ReceiverKey::default())?;
        // SAFETY: the rest key is never removed. It has no counters by port.
        add(unsafe { &mut (*rest).dropped }, 1);
        return Some(());
    };
    // SAFETY: entries are removed only long after the end of their owner.
    let total = unsafe { &mut *total };
    add(&mut total.dropped, 1);
    key.port = read(sk, OFF_SOCK_NUM.load())?;
    match receiver(&RECEIVE_PORTS, &key, netns) {
        // SAFETY: as above.
        Some(of_port) => add(unsafe { &mut (*of_port).dropped }, 1),
        None => {
            ring::count_full(ClientMap::ReceivePorts);
            add(&mut total.portless, 1);
        }
    }
    Some(())
}

/// The counters of a receiver, if the map has capacity for them.
#[inline(always)]
fn receiver(
    map: &HashMap<ReceiverKey, ReceiverValue>,
    key: &ReceiverKey,
    netns: u32,
) -> Option<*mut ReceiverValue> {
    if let Some(value) = map.get_ptr_mut(key) {
        return Some(value);
    }
    let fresh = ReceiverValue {
        netns,
        ..ReceiverValue::default()
    };
    // EEXIST is fine: another CPU has inserted the key first.
    let _ = map.insert(key, &fresh, BPF_NOEXIST as u64);
    map.get_ptr_mut(key)
}
