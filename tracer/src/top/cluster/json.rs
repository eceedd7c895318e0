//! Nodes and pods as JSON, for scripts.

use std::{collections::BTreeMap, time::Duration};

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    node::{Attempts, Finding, Node, NodeState, Towards},
    pods::NodePods,
    ranking::Cluster,
    reason,
};

#[derive(Serialize, JsonSchema)]
struct AllNodes<'a> {
    /// The server's URL, without secrets.
    prometheus: &'a str,
    /// The time that the counts cover.
    range_seconds: f64,
    /// Failures that most nodes share, in sentences.
    #[serde(rename = "all_nodes")]
    shared: Vec<String>,
    /// Problems with the server's answers.
    warnings: &'a [String],
    /// In the order of the table.
    nodes: Vec<Row<'a>>,
}

#[derive(Serialize, JsonSchema)]
struct OneNode<'a> {
    /// The server's URL, without secrets.
    prometheus: &'a str,
    /// The time that the counts cover.
    range_seconds: f64,
    /// Problems with the server's answers.
    warnings: &'a [String],
    /// The node's row in the table of all nodes.
    node: Option<Row<'a>>,
    /// Its pods.
    pods: &'a NodePods,
}

#[derive(Serialize, JsonSchema)]
struct Row<'a> {
    /// The node's name.
    node: &'a str,
    /// True if it is an outlier.
    odd: bool,
    /// The highest score of all signals.
    score: f64,
    /// Whether its agent is scraped.
    state: &'a NodeState,
    /// True if Kubernetes reports it as Ready; `None` without kube-state-metrics.
    ready: Option<bool>,
    /// What fails, in words.
    reason: String,
    /// The signals that make it an outlier, the highest score first.
    findings: &'a [Finding],
    /// DNS lookups.
    dns: Calls<'a>,
    /// The percentage of answered lookups that were slow.
    dns_slow_percent: Option<f64>,
    /// The percentage of names that got no address.
    dns_unresolved_percent: Option<f64>,
    /// TCP connects.
    connects: Calls<'a>,
    /// Neighbour entries that were refused because the table was full.
    neighbour_refused: Option<f64>,
    /// Entries ÷ limit of the fuller neighbour table.
    neighbour_table_used: Option<f64>,
    /// TCP retransmissions of its pods.
    retransmits: Option<f64>,
    /// Failures of other nodes to reach it.
    failed_towards: &'a Towards,
}

#[derive(Serialize, JsonSchema)]
struct Calls<'a> {
    /// All attempts.
    total: f64,
    /// Failed attempts.
    failed: f64,
    /// The percentage that failed.
    failed_percent: Option<f64>,
    /// Failures by cause.
    by: &'a BTreeMap<String, f64>,
}

/// All nodes as one object.
pub(super) fn nodes(base: &str, range: Duration, cluster: &Cluster) -> Value {
    json!(AllNodes {
        prometheus: base,
        range_seconds: range.as_secs_f64(),
        shared: reason::alike(cluster, range),
        warnings: &cluster.warnings,
        nodes: cluster.nodes.iter().map(|node| row(node, range)).collect(),
    })
}

/// One node and its pods as one object.
pub(super) fn pods(base: &str, range: Duration, node: Option<&Node>, pods: &NodePods) -> Value {
    json!(OneNode {
        prometheus: base,
        range_seconds: range.as_secs_f64(),
        warnings: &pods.warnings,
        node: node.map(|node| row(node, range)),
        pods,
    })
}

fn row(node: &Node, range: Duration) -> Row<'_> {
    Row {
        node: &node.name,
        odd: node.is_odd(),
        score: node.score,
        state: &node.state,
        ready: node.ready,
        reason: reason::of(node, range),
        findings: &node.findings,
        dns: calls(&node.dns),
        dns_slow_percent: node.dns_slow_percent,
        dns_unresolved_percent: node.dns_unresolved_percent,
        connects: calls(&node.connects),
        neighbour_refused: node.refused,
        neighbour_table_used: node.table_used,
        retransmits: node.retransmits,
        failed_towards: &node.towards,
    }
}

fn calls(attempts: &Attempts) -> Calls<'_> {
    Calls {
        total: attempts.all,
        failed: attempts.failed,
        failed_percent: attempts.percent(),
        by: &attempts.by,
    }
}

#[cfg(test)]
mod tests {
    use tracer_reference::schema;

    #[test]
    fn reference_of_the_json() {
        schema::expect::<super::AllNodes>("top", "`tracer top --prometheus URL`");
        schema::expect::<super::OneNode>("top-node", "`tracer top --prometheus URL --node NODE`");
    }
}
