//! The flows of some pods, summed by their other end.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use tracer_model::flow::{Flow, Side, Traffic};

use super::Connections;

/// The other end, as exactly as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name<'a> {
    /// A Service, or its pods.
    Service(&'a str),
    /// A pod.
    Pod(&'a str),
    /// A node, or clients that it masquerades.
    Node(&'a str),
    /// Only its address is known.
    Address(IpAddr),
    /// The server's own node, as with the kubelet's probes.
    Probes,
    /// Several, which a size limit has joined.
    Others,
}

/// The connections with one other end, at one port.
pub struct Peer<'a> {
    /// That end.
    pub name: Name<'a>,
    /// They agree in the side, the port and `via_proxy`. Not empty.
    pub flows: Vec<&'a Flow>,
    /// Their sum.
    pub traffic: Traffic,
}

impl<'a> Connections<'a> {
    /// The peers of pods that are this end: first those with missing answers or errors, then the busiest.
    pub fn peers(&self, pods: &BTreeSet<&str>, side: Side) -> Vec<Peer<'a>> {
        let mut groups: BTreeMap<_, Vec<&Flow>> = BTreeMap::new();
        for flow in pods.iter().flat_map(|pod| self.of_pod(pod, side)) {
            let key = (self.name(flow), flow.port, flow.via_proxy);
            groups.entry(key).or_default().push(flow);
        }
        let peers = groups.into_iter().map(|((name, ..), flows)| Peer {
            name,
            traffic: flows.iter().map(|of| &of.traffic).sum(),
            flows,
        });
        let mut peers: Vec<Peer> = peers.filter(|of| of.traffic.calls() > 0).collect();
        peers.sort_by_cached_key(|Peer { name, traffic, .. }| {
            Reverse((
                !matches!(name, Name::Probes | Name::Others),
                traffic.failed() > 0 || traffic.waiting > 0 || !traffic.errors.is_empty(),
                traffic.calls(),
            ))
        });
        peers
    }

    fn name(&self, flow: &Flow) -> Name<'a> {
        if flow.address.is_unspecified() {
            Name::Others
        } else if self.is_probe(flow) {
            Name::Probes
        } else if let Some(of) = flow.called().and_then(|to| self.service(to)) {
            Name::Service(&of.service)
        } else if let Some(node) = self.nodes.get(&flow.address) {
            Name::Node(node)
        } else {
            let pod = self.pods.get(&flow.address).copied();
            pod.map_or(Name::Address(flow.address), Name::Pod)
        }
    }
}
