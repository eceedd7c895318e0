//! Reads from conntrack where the node has sent its connections and UDP flows, including those that work. The kernel walks
//! its whole table for this, so it is done only on request.

use std::{cmp::Reverse, collections::BTreeMap, net::SocketAddr};

use tracer_model::{
    facts::{Destination, MOST_RECEIVERS, Receiver},
    snapshot::Snapshot,
};

use crate::host::conntrack::{
    self,
    entries::{self, TcpState},
};

/// Most entries that are read. For a larger table, this many are a fair sample.
const MOST_ENTRIES: usize = 16_384;
const MOST_DESTINATIONS: usize = 256;
/// Most close times of connections that are kept for each receiver.
const MOST_CLOSED: usize = 16;
/// The number of this IP protocol.
const UDP: u8 = 17;
const DNS_PORT: u16 = 53;
/// More than for TCP, because a single flow can be a fault.
const MOST_UDP_RECEIVERS: usize = 64;

/// Adds the destinations to a snapshot. There are none if the conntrack table cannot be read.
pub fn add(snapshot: &mut Snapshot) {
    let Some(Ok(entries)) = conntrack::is_active().then(|| entries::sample(MOST_ENTRIES)) else {
        return;
    };
    let (time_wait, udp_timeouts) = (conntrack::time_wait(), conntrack::udp_timeouts());
    let own = [
        &snapshot.addresses.node,
        &snapshot.node_facts.host_addresses,
    ];
    let mut all: BTreeMap<(SocketAddr, bool), BTreeMap<SocketAddr, Receiver>> = BTreeMap::new();
    for entry in &entries {
        let (called, address) = (entry.original.destination, entry.reply.source);
        let is_udp = entry.original.protocol == UDP;
        let kept_for = match entry.state {
            // Lookups are watched one by one.
            _ if is_udp && called.port() == DNS_PORT => continue,
            _ if is_udp => None,
            _ if !entry.is_answered => continue,
            Some(TcpState::Established) => None,
            Some(TcpState::TimeWait) if time_wait.is_some() => time_wait,
            // A pod that has got the address of an earlier one resets its old connections, so resets prove nothing.
            _ => continue,
        };
        let is_served_here =
            !is_udp && kept_for.is_none() && own.iter().any(|all| all.contains(&called.ip()));
        if called == address && !is_served_here {
            continue;
        }
        let receiver =
            (all.entry((called, is_udp)).or_default().entry(address)).or_insert(Receiver {
                address,
                open: 0,
                closed_seconds: Vec::new(),
                idle_seconds: None,
            });
        if let Some(timeouts) = udp_timeouts.filter(|_| is_udp) {
            let idle = timeouts[usize::from(entry.is_answered)].saturating_sub(entry.timeout);
            receiver.idle_seconds = receiver.idle_seconds.into_iter().chain([idle.into()]).min();
        }
        match kept_for {
            Some(seconds) => {
                (receiver.closed_seconds).push(seconds.saturating_sub(entry.timeout).into());
            }
            None => receiver.open += 1,
        }
    }
    let connections = |receiver: &Receiver| receiver.open + receiver.closed_seconds.len() as u64;
    let mut all = Vec::from_iter(all);
    all.sort_by_cached_key(|(_, receivers)| {
        Reverse(receivers.values().map(connections).sum::<u64>())
    });
    let destination = |((called, is_udp), receivers): (_, BTreeMap<SocketAddr, Receiver>)| {
        let mut receivers: Vec<Receiver> = receivers.into_values().collect();
        receivers.sort_by_key(|receiver| Reverse(connections(receiver)));
        receivers.truncate(if is_udp {
            MOST_UDP_RECEIVERS
        } else {
            MOST_RECEIVERS
        });
        for receiver in &mut receivers {
            receiver.closed_seconds.sort_unstable();
            receiver.closed_seconds.dedup();
            receiver.closed_seconds.truncate(MOST_CLOSED);
        }
        Destination {
            called,
            is_udp,
            receivers,
        }
    };
    let busiest = all.into_iter().take(MOST_DESTINATIONS);
    snapshot.node_facts.destinations = busiest.map(destination).collect();
}
