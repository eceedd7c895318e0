//! Dropped traffic of a pod, and the NetworkPolicies that do not allow it.

use std::{net::IpAddr, time::SystemTime};

use tracer_model::change::{Action, Object};

use super::policy::Direction;

/// Packets that policies may have blocked, as they see them: after any translation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Traffic {
    /// Who opened the connection: the pod or the peer.
    pub direction: Direction,
    /// `NAMESPACE/NAME` of a pod.
    pub pod: String,
    /// The other end.
    pub peer: IpAddr,
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: &'static str,
    /// The port that was called.
    pub port: u16,
    /// True if the node's DNS cache has the peer's address. It is not translated then, even if a Service has it too.
    pub is_dns_cache: bool,
    /// True if an `ipBlock` covers no address of the cluster, as with Cilium's defaults.
    pub are_blocks_external: bool,
}

/// The policies that select the pod and do not allow the traffic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// `NAMESPACE/NAME`. Empty if there are none, if one allows the traffic, or if that is not known.
    pub policies: Vec<String>,
    /// No policy of the pod's namespace has changed since then, and the peer has had its address.
    pub since: SystemTime,
    /// When these policies were created, and last changed.
    pub changes: Vec<(SystemTime, Object, Action)>,
}
