//! NetworkPolicies that allow less than their authors meant.

use anyhow::{Result, bail};
use cluster::{layout::Policies, objects, scene::Skipped, workload::TCP_PORT};
use serde_json::json;

use super::stage::{WEB_PORT, client_by_name, start_web_traffic, truth};
use crate::{
    grade::Truth,
    trial::{SERVER, Trial},
};

const POLICY: &str = "client-egress";

/// <https://github.com/aws/aws-network-policy-agent/issues/230>
///
/// An egress policy allows the calls to the server, but not the lookups of its name.
pub fn without_dns(trial: &Trial) -> Result<Truth> {
    trial.scene.server(SERVER)?;
    trial.healthy(client_by_name("server", TCP_PORT), "established")?;
    allow_only(trial, TCP_PORT)?;
    Ok(truth(
        &["network-policy"],
        &["client_pod", "name", "client_node"],
        [POLICY.to_owned()],
    ))
}

/// <https://github.com/projectcalico/calico/issues/8049>
///
/// An egress policy allows the Service's port 80, but policies see the pod's port 8080.
pub fn service_port(trial: &Trial) -> Result<Truth> {
    start_web_traffic(trial)?;
    allow_only(trial, WEB_PORT)?;
    Ok(truth(
        &["network-policy"],
        &["client_pod", "client_node"],
        [POLICY.to_owned()],
    ))
}

/// Lets the client reach nothing but one TCP port of the server.
fn allow_only(trial: &Trial, port: u16) -> Result<()> {
    let cluster = trial.scene.cluster;
    if cluster.layout.policies == Policies::None {
        bail!(Skipped("nothing enforces NetworkPolicies"));
    }
    let spec = json!({"policyTypes": ["Egress"], "egress": [{
        "to": [{"podSelector": {"matchLabels": {"app": "server"}}}],
        "ports": [{"protocol": "TCP", "port": port}],
    }]});
    trial
        .scene
        .apply(&objects::policy(POLICY, "client", spec))?;
    cluster.enforce_policies()
}
