//! Lookups are slow, although the server's node has seen every answer leave at once.

use super::Flow;
use crate::causes::network::delayed_lookups::explain_with;
use crate::causes::prelude::*;
use crate::evidence::cluster::Cluster;

pub(super) fn explain<'a>(cluster: &Cluster<'a>, flow: &Flow<'a>) -> Option<Explanation<'a>> {
    let node = cluster.node(flow.calls.server_node?)?;
    let explanation = explain_with(
        flow.node.evidence,
        flow.seen.symptom,
        (flow.calls.server_pod?, node.evidence),
    )?;
    Some(explanation.seen_on(node.name))
}
