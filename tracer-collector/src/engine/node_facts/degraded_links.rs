//! The other nodes with which this one loses or delays packets. An alert compares these votes of all agents.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use tracer_model::flow::Traffic;

/// Most nodes, so that the series do not grow with the square of the nodes.
const MOST: usize = 5;
/// A link loses packets from so many timeouts on, if they are one in `PACKETS_PER_TIMEOUT` packets or more.
const TIMEOUTS: u64 = 5;
const PACKETS_PER_TIMEOUT: u64 = 100;

#[derive(Default)]
struct Link {
    packets: u64,
    timeouts: u64,
    losing: BTreeSet<IpAddr>,
    delayed: BTreeSet<IpAddr>,
}

/// A pod has one address in each family.
fn are_several_pods(addresses: &BTreeSet<IpAddr>) -> bool {
    let ipv4 = addresses.iter().filter(|address| address.is_ipv4()).count();
    ipv4.max(addresses.len() - ipv4) > 1
}

/// The worst first. Trouble with only one pod of a node may be that pod's own.
pub fn of(
    flows: &[(IpAddr, Traffic)],
    node_at: impl Fn(IpAddr) -> Option<String>,
) -> Vec<(String, &'static str)> {
    let mut links: BTreeMap<String, Link> = BTreeMap::new();
    for (peer, traffic) in flows {
        if let Some((timeouts, node)) = traffic.repaired_timeouts().zip(node_at(*peer)) {
            let link = links.entry(node).or_default();
            link.packets += traffic.packets;
            link.timeouts += timeouts;
            link.losing.extend((timeouts > 0).then_some(peer));
            link.delayed
                .extend(traffic.usual_round_trip_seconds.and(Some(peer)));
        }
    }
    let mut links = Vec::from_iter(links);
    links.sort_by_key(|(_, link)| Reverse((link.timeouts, link.delayed.len())));
    let signal = |(node, link): (String, Link)| {
        if are_several_pods(&link.losing)
            && link.timeouts >= TIMEOUTS.max(link.packets / PACKETS_PER_TIMEOUT)
        {
            Some((node, "loss"))
        } else {
            are_several_pods(&link.delayed).then_some((node, "delay"))
        }
    };
    links.into_iter().filter_map(signal).take(MOST).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_nodes_with_several_slowed_addresses_are_named() {
        let named = |addresses: u8, timeouts| {
            let traffic = Traffic {
                packets: 500,
                answers: 500,
                resent: timeouts,
                timeouts: Some(timeouts),
                ..Traffic::default()
            };
            let peers = (0..100)
                .flat_map(|node| (0..addresses).map(move |pod| IpAddr::from([10, 0, node, pod])));
            let flows: Vec<_> = peers.map(|peer| (peer, traffic.clone())).collect();
            of(&flows, |peer| {
                Some(peer.to_string().rsplit_once('.')?.0.to_owned())
            })
            .len()
        };
        assert_eq!([named(2, 25), named(1, 25), named(2, 3)], [MOST, 0, 0]);
    }
}
