//! The flows of some pods, summed by their other end.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use tracer_model::flow::{Flow, Side, Traffic};
use tracer_model::owner::workload_by_name;

use super::Connections;

/// The other end, as exactly as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name<'a> {
    /// A Service, or its pods.
    Service(&'a str),
    /// A pod.
    Pod(&'a str),
    /// So many pods of a workload. Only [`by_workload`] gives this.
    Workload(&'a str, usize),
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

impl Peer<'_> {
    /// True if answers are missing, or are errors.
    pub fn has_failures(&self) -> bool {
        self.traffic.failed() > 0 || self.traffic.waiting > 0 || !self.traffic.errors.is_empty()
    }
}

/// First the peers with failures, then the busiest.
fn sort(peers: &mut [Peer]) {
    peers.sort_by_cached_key(|peer| {
        let is_named = !matches!(peer.name, Name::Probes | Name::Others);
        Reverse((is_named, peer.has_failures(), peer.traffic.calls()))
    });
}

/// Joins the pods of a workload. One with failures keeps its name.
pub fn by_workload(peers: Vec<Peer<'_>>) -> Vec<Peer<'_>> {
    let (mut all, mut groups) = (Vec::new(), BTreeMap::<_, Vec<Peer>>::new());
    for peer in peers {
        let workload = match peer.name {
            Name::Pod(pod) if !peer.has_failures() => workload_by_name(pod),
            _ => None,
        };
        let Flow {
            port, via_proxy, ..
        } = *peer.flows[0];
        match workload {
            Some(workload) => groups
                .entry((workload, port, via_proxy))
                .or_default()
                .push(peer),
            None => all.push(peer),
        }
    }
    for ((workload, ..), mut pods) in groups {
        if pods.len() == 1 {
            all.append(&mut pods);
            continue;
        }
        all.push(Peer {
            name: Name::Workload(workload, pods.len()),
            traffic: pods.iter().map(|of| &of.traffic).sum(),
            flows: pods.into_iter().flat_map(|of| of.flows).collect(),
        });
    }
    sort(&mut all);
    all
}

impl<'a> Connections<'a> {
    /// The peers of pods that are this end: first those with missing answers or errors, then the busiest.
    pub fn peers(&self, pods: &BTreeSet<&str>, side: Side) -> Vec<Peer<'a>> {
        let mut groups: BTreeMap<_, Vec<&Flow>> = BTreeMap::new();
        for flow in pods.iter().flat_map(|pod| self.asked_of_pod(pod, side)) {
            let key = (self.name(flow), flow.port, flow.via_proxy);
            groups.entry(key).or_default().push(flow);
        }
        let peers = groups.into_iter().map(|((name, ..), flows)| Peer {
            name,
            traffic: flows.iter().map(|of| &of.traffic).sum(),
            flows,
        });
        let mut peers: Vec<Peer> = peers.filter(|of| of.traffic.calls() > 0).collect();
        sort(&mut peers);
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
