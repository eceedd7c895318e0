//! Services that lead to no pod or to the wrong place.

use anyhow::Result;
use cluster::{
    objects,
    workload::{TCP_PORT, connects},
};
use serde_json::json;

use super::stage::{WEB_PORT, needs_ipv4, start_traffic, start_web_traffic, truth, web_service};
use crate::{
    grade::Truth,
    trial::{CLIENT, SERVER, Trial, repeated},
};

/// <https://github.com/kubernetes/kubernetes/issues/47711>
///
/// The Service selects by the label `name`, but its pods have the label `app`.
pub fn selector_mismatch(trial: &Trial) -> Result<Truth> {
    start_traffic(trial)?;
    let mut service = objects::service("server", "server");
    service["spec"]["selector"] = json!({"name": "server"});
    trial.scene.apply(&service)?;
    Ok(truth(
        &["service-selects-no-pod"],
        &["service"],
        [trial.scene.qualified("server")],
    ))
}

/// <https://github.com/helm/charts/pull/11462>
///
/// The Service has no `targetPort`, so it sends calls to port 80 of a pod that listens on another.
pub fn target_port_omitted(trial: &Trial) -> Result<Truth> {
    start_web_traffic(trial)?;
    // This is what the API server stores for a missing `targetPort`.
    trial.scene.apply(&web_service(WEB_PORT))?;
    Ok(truth(
        &["wrong-target-port"],
        &["service", "server_pod"],
        [trial.scene.qualified("server")],
    ))
}

/// <https://github.com/storageos/helm-chart/pull/31>
///
/// The Service also selects another pod of the same chart, which has no open port and refuses its share of the calls.
pub fn selector_too_broad(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    let (_, service) = scene.server(SERVER)?;
    // With several calls in each line of the log, almost every line has one that failed.
    let calls = repeated(&format!("{} --timeout 1", connects(service.tcp(), 5)));
    trial.healthy(objects::pod("client", CLIENT, &calls), "established")?;
    let mut helper = objects::idle("helper", SERVER);
    helper["metadata"]["labels"]["app"] = "server".into();
    scene.start([helper])?;
    Ok(truth(
        &["service-selects-wrong-pod"],
        &["service", "server_pod"],
        [scene.qualified("helper")],
    ))
}

/// <https://github.com/kubernetes/ingress-nginx/issues/10689>
///
/// The client looked the name up only at its start, and the Service has since been created again with a new address.
pub fn cached_cluster_ip(trial: &Trial) -> Result<Truth> {
    needs_ipv4(trial)?;
    let scene = &trial.scene;
    let (_, old) = scene.server(SERVER)?;
    let script = format!(
        "for _ in $(seq 60); do
             address=$(nslookup -type=a server.{}.svc.cluster.local | grep -A 1 ^Name | awk '/^Address/ {{print $2}}')
             [ -z \"$address\" ] || break
             sleep 1
         done
         {}",
        scene.namespace,
        repeated(&format!("xtask cluster-workload connect $address:{TCP_PORT} 1 --timeout 1"))
    );
    trial.healthy(objects::pod("client", CLIENT, &script), "established")?;
    scene.cluster.api.delete(&scene.path("/services/server"))?;
    scene.apply(&objects::service("server", "server"))?;
    Ok(truth(
        &["service-deleted"],
        &["client_pod", "service"],
        [old.0[0].to_string()],
    ))
}
