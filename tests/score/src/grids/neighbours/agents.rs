//! Stops all agents, and starts new ones without any saved state.

use anyhow::{Result, ensure};
use cluster::{chart, lab::Cluster, layout::NODES, wait};
use serde_json::{Value, json};

/// The chart's default.
const STATE: &str = "/sys/fs/bpf/tracer";

/// Also deletes their state, which detaches their programs.
pub fn stop(cluster: &Cluster) -> Result<()> {
    select(cluster, &json!("none"))?;
    wait::until("the agents are gone", || {
        let left = cluster.api.list(chart::AGENTS)?.len();
        ensure!(left == 0, "{left} are left");
        Ok(())
    })?;
    let delete = |node| cluster.node(node).shell(&format!("rm -rf {STATE}"));
    NODES
        .into_iter()
        .try_for_each(|node| delete(node).map(drop))
}

/// Returns when the new agents know their nodes' pods.
pub fn start(cluster: &Cluster) -> Result<()> {
    select(cluster, &Value::Null)?;
    NODES
        .into_iter()
        .try_for_each(|node| cluster.agent(node).map(drop))
}

/// Sets or removes a node selector that no node matches.
fn select(cluster: &Cluster, value: &Value) -> Result<()> {
    let name = chart::RELEASE;
    cluster.api.patch(
        &format!("/apis/apps/v1/namespaces/{name}/daemonsets/{name}"),
        &json!({"spec": {"template": {"spec": {"nodeSelector": {"agents": value}}}}}),
    )
}
