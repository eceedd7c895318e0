//! Dropped traffic of a pod, and the NetworkPolicies that do not allow it.

use std::{net::IpAddr, time::SystemTime};

use tracer_model::change::{Action, Object};

use super::policy::Direction;

/// Packets that policies may have blocked, as the policies see them: after any address translation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Traffic {
    /// Whether the pod or the peer opened the connection.
    pub direction: Direction,
    /// `NAMESPACE/NAME` of a pod.
    pub pod: String,
    /// The other end.
    pub peer: IpAddr,
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: &'static str,
    /// The port that was called.
    pub port: u16,
    /// True if the peer's address belongs to the node's DNS cache. It is then not translated, even if a Service has it too.
    pub is_dns_cache: bool,
    /// True if an `ipBlock` covers no address of the cluster, as with Cilium's defaults.
    pub are_blocks_external: bool,
}

/// The policies that select the pod and do not allow the traffic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// `NAMESPACE/NAME`. Empty if there are none, if one allows the traffic, or if that is not known.
    pub policies: Vec<String>,
    /// Since this time, no policy of the pod's namespace has changed, and the peer has had its address.
    pub since: SystemTime,
    /// When these policies were created, and last changed.
    pub changes: Vec<(SystemTime, Object, Action)>,
}
