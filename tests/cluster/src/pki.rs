//! Keys, certificates and kubeconfigs of the cluster, by openssl.

use std::{net::SocketAddr, path::Path, process::Command};

use anyhow::Result;
use serde_json::{Value, json};
use xtask::{disk, sh};

use super::layout::{CONTROL_PLANE, Layout, NODES, node_name};

/// The API server's port.
pub const PORT: u16 = 6443;
/// Elliptic curves, because such keys are made in a millisecond.
const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30";

/// Writes `NAME.key`, `NAME.crt` and `NAME.kubeconfig` for the administrator, kube-proxy and each node, and the keys of
/// the API server.
pub fn make(folder: &Path, layout: Layout) -> Result<()> {
    let openssl = |words: &str| {
        let mut openssl = Command::new("openssl");
        sh::quietly(openssl.current_dir(folder).args(words.split(' ')))
    };
    openssl(&format!(
        "req -x509 {NEW_KEY} -subj /CN=lab -keyout ca.key -out ca.crt"
    ))?;
    openssl("ecparam -name prime256v1 -genkey -noout -out accounts.key")?;
    openssl("ec -in accounts.key -pubout -out accounts.pub")?;
    let family = layout.primary();
    let (address, service) = (family.machine(CONTROL_PLANE), family.api_service());
    disk::write(
        folder.join("names"),
        format!("subjectAltName=IP:{address},IP:{service},DNS:kubernetes.default.svc"),
    )?;
    let sign = |name: &str, subject: &str| {
        openssl(&format!(
            "req {NEW_KEY} -subj {subject} -keyout {name}.key -out {name}.csr"
        ))?;
        openssl(&format!(
            "x509 -req -in {name}.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 30 \
             -extfile names -out {name}.crt"
        ))
    };
    let client = |name: &str, subject: &str| {
        sign(name, subject)?;
        let user = json!({"client-certificate": format!("{name}.crt"), "client-key": format!("{name}.key")});
        write_kubeconfig(folder, layout, name, &user)
    };
    sign("apiserver", "/CN=kube-apiserver")?;
    client("admin", "/O=system:masters/CN=admin")?;
    client("kube-proxy", "/CN=system:kube-proxy")?;
    for node in NODES.map(node_name) {
        client(&node, &format!("/O=system:nodes/CN=system:node:{node}"))?;
    }
    Ok(())
}

/// Writes `NAME.kubeconfig`. Paths in `user` are relative to the folder.
pub fn write_kubeconfig(folder: &Path, layout: Layout, name: &str, user: &Value) -> Result<()> {
    let server = SocketAddr::new(layout.primary().machine(CONTROL_PLANE), PORT);
    let cluster = json!({"server": format!("https://{server}"), "certificate-authority": "ca.crt"});
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "lab",
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
        "clusters": [{"name": "lab", "cluster": cluster}],
        "users": [{"name": "lab", "user": user}],
    });
    let path = folder.join(format!("{name}.kubeconfig"));
    disk::write(path, config.to_string())
}
