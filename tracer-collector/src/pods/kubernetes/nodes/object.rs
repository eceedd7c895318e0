//! The parts of a node object that tracer reads.

use std::{net::IpAddr, time::SystemTime};

use kube::core::Object;
use serde::Deserialize;

use super::range::PodRange;
use crate::pods::kubernetes::times::after;

/// A node as the API server sends it. The rest of the object is skipped while it is read.
pub(super) type NodeObject = Object<NodeSpec, NodeStatus>;

/// Part of NodeSpec v1.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct NodeSpec {
    #[serde(rename = "podCIDR")]
    pod_cidr: Option<String>,
    #[serde(rename = "podCIDRs")]
    pod_cidrs: Option<Vec<String>>,
}

/// Part of NodeStatus v1.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct NodeStatus {
    addresses: Option<Vec<NodeAddress>>,
}

#[derive(Clone, Debug, Deserialize)]
struct NodeAddress {
    r#type: String,
    address: String,
}

/// What is kept of a node.
pub(super) struct NodeAddresses {
    /// The node's own addresses.
    pub own: Vec<IpAddr>,
    /// Its pods have addresses in these ranges.
    pub pod_ranges: Vec<PodRange>,
    /// When the node was created, rounded up.
    pub created: SystemTime,
}

impl NodeAddresses {
    pub(super) fn of(node: &NodeObject) -> Self {
        let addresses = node.status.iter().flat_map(|status| &status.addresses);
        let ranges = node.spec.pod_cidrs.iter().flatten();
        let created = node.metadata.creation_timestamp.as_ref();
        Self {
            created: created.map_or_else(SystemTime::now, after),
            own: addresses
                .flatten()
                .filter(|a| matches!(a.r#type.as_str(), "InternalIP" | "ExternalIP"))
                .filter_map(|a| a.address.parse().ok())
                .collect(),
            pod_ranges: ranges
                .chain(&node.spec.pod_cidr)
                .filter_map(|text| PodRange::parse(text))
                .collect(),
        }
    }
}
