//! What the client is, if only the server's node has seen its calls.

use std::collections::HashSet;
use std::net::IpAddr;

use tracer_common::tcp::Outcome;

use super::calls::Calls;
use crate::evidence::Evidence;
use crate::evidence::cluster::Cluster;
use crate::symptoms::{Symptom, What};

/// What is known of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// A pod, or another owner whose own calls are seen.
    Pod,
    /// A node, or a host outside the cluster.
    Outside,
    /// Only its address is known. It may be a pod of a node that was not asked.
    Unknown,
}

/// The addresses of a symptom's clients. Empty if it has the client's own view of the calls.
pub fn addresses(evidence: &Evidence, symptom: &Symptom) -> Vec<IpAddr> {
    match symptom.what {
        _ if symptom.is_server_end => Vec::from_iter(symptom.called.map(|at| at.ip())),
        What::Packets | What::Established(Outcome::Unread) => {
            let calls = Calls::of(evidence, symptom);
            calls.iter().filter_map(|of| of.client).collect()
        }
        _ => Vec::new(),
    }
}

/// Who has which address.
pub struct Hosts<'a> {
    cluster: &'a Cluster<'a>,
    /// Those of deleted pods too.
    pods: HashSet<IpAddr>,
    /// True if every node of the cluster has listed its pods.
    is_complete: bool,
}

impl<'a> Hosts<'a> {
    /// Builds the indexes.
    pub fn of(cluster: &'a Cluster<'a>) -> Self {
        let mut hosts = Self {
            cluster,
            pods: HashSet::new(),
            // A question about the cluster may be one about a few files.
            is_complete: cluster.connections.scope.service().is_some()
                && cluster
                    .asked
                    .is_some_and(|of| of.unanswered.is_empty() && of.left_out.is_empty()),
        };
        for node in &cluster.nodes {
            let known = &node.evidence.counters.snapshot.addresses;
            hosts.pods.extend(known.pods.iter().flatten());
            hosts.pods.extend(known.former.iter().map(|of| of.address));
            hosts.is_complete &= known.pods.is_some();
        }
        for host in &cluster.directory().hosts {
            if host.pod.is_some() {
                hosts.pods.extend(&host.addresses);
            }
        }
        hosts
    }

    /// What the client with one of a symptom's [`addresses`] is.
    pub fn client(&self, evidence: &Evidence, symptom: &Symptom, address: IpAddr) -> Client {
        // A pod's own packet may be dropped after its masquerade.
        let is_sender = symptom.is_client_here(evidence)
            && symptom.owner().is_some_and(|owner| !owner.is_host());
        let calls_node = symptom
            .called
            .is_some_and(|at| self.cluster.node_at(at.ip()).is_some());
        if is_sender || self.pods.contains(&address) || address.is_loopback() {
            Client::Pod
        } else if self.cluster.node_at(address).is_some()
            || self.is_complete
            || calls_node && symptom.called != symptom.server
        {
            Client::Outside
        } else {
            Client::Unknown
        }
    }
}
