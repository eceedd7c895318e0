//! Calls time out while a CPU limit stops their server. If it has read the requests, its own node sees no failure.

use super::Flow;
use crate::causes::prelude::*;
use crate::causes::server_pod::cpu_bursts::explain_with;
use crate::evidence::cluster::Cluster;

/// This compares the times of two nodes, because their answers may be further apart than a burst lasts. If their clocks differ
/// by seconds, it finds nothing.
pub(super) fn explain<'a>(cluster: &Cluster<'a>, flow: &Flow<'a>) -> Option<Explanation<'a>> {
    let node = cluster.node(flow.calls.server_node?)?;
    let explanation = explain_with(
        node.evidence,
        flow.seen.symptom,
        flow.calls.server_pod?,
        Hop::ServerPod,
    )?;
    Some(explanation.seen_on(node.name))
}
