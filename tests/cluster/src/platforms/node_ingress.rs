//! A stand-in for ServiceLB of k3s: the addresses of the nodes are the ingress of each LoadBalancer Service. kube-proxy then
//! translates calls to them. ServiceLB's own pods do not run.

use anyhow::Result;
use serde_json::json;

use crate::{
    api::{Api, text},
    layout::{Family::V4, NODES},
};

/// Writes the status of the Services that have none yet.
pub fn sync(api: &Api) -> Result<()> {
    let ingress = NODES.map(|node| json!({"ip": V4.machine(node)}));
    let status = json!({"status": {"loadBalancer": {"ingress": ingress}}});
    for service in api.list("/api/v1/services?fieldSelector=spec.type%3DLoadBalancer")? {
        if service["status"]["loadBalancer"]["ingress"].is_null() {
            let [namespace, name] =
                ["namespace", "name"].map(|key| text(&service["metadata"][key]));
            let path = format!("/api/v1/namespaces/{namespace}/services/{name}/status");
            api.patch(&path, &status)?;
        }
    }
    Ok(())
}
