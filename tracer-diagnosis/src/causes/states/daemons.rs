//! Whether the programs run that keep a node's Services and routes up to date.

use tracer_model::facts::{Daemon, DaemonState};

use crate::causes::plugin;
use crate::evidence::Evidence;

const KUBE_PROXY: &str = "kube-proxy";

/// kube-proxy, unless the node may do without it.
pub fn kube_proxy<'a>(evidence: &Evidence<'a>) -> Option<&'a Daemon> {
    let all = &evidence.facts().daemons;
    let replaces = |of: &Daemon| {
        matches!(
            &*of.program,
            "antrea-agent" | "cilium-agent" | "kube-router" | "ovn-controller"
        )
    };
    let is_needed = plugin::service_proxy(evidence) == KUBE_PROXY && !all.iter().any(replaces);
    all.iter().find(|of| of.program == KUBE_PROXY && is_needed)
}

/// The daemons of the network plugin that have run on this node, and no longer do.
pub fn failed_plugins<'a>(evidence: &Evidence<'a>) -> impl Iterator<Item = &'a Daemon> + use<'a> {
    let all = evidence.facts().daemons.iter();
    all.filter(|of| of.program != KUBE_PROXY && of.state != DaemonState::Running)
}

/// `kube-proxy does not run on node n1`.
pub fn words(daemon: &Daemon, node: &str) -> String {
    let state = match daemon.state {
        DaemonState::Running => "runs",
        DaemonState::Stopped => "is stopped",
        DaemonState::Ended | DaemonState::Absent => "does not run",
    };
    format!("{} {state} on node {node}", daemon.program)
}
