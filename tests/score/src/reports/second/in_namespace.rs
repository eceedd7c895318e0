//! The replays that change only their own namespace and pods.

use std::net::SocketAddr;

use anyhow::Result;
use cluster::{objects, scene::Addresses, workload::TCP_PORT};
use serde_json::{Value, json};

use super::client_by_name;
use crate::{
    grade::Truth,
    trial::{CLIENT, SERVER, Trial, client, repeated},
};

/// The Service `server` with one port, which leads to the container's port of this name.
fn web_service(target: &str) -> Value {
    let mut service = objects::service("server", "server");
    service["spec"]["ports"] =
        json!([{"name": "web", "protocol": "TCP", "port": 80, "targetPort": target}]);
    service
}

/// Starts a server whose port has the name `http`, and returns the address of its Service.
fn web_server(trial: &Trial) -> Result<SocketAddr> {
    let mut server = objects::server("server", SERVER);
    server["spec"]["containers"][0]["ports"] =
        json!([{"name": "http", "protocol": "TCP", "containerPort": TCP_PORT}]);
    let [server] = trial.scene.start([server])?;
    trial.scene.wait_for_log(&server, "listening")?;
    let Addresses(addresses) = trial.scene.service(&web_service("http"), 1)?;
    Ok(SocketAddr::new(addresses[0], 80))
}

/// <https://github.com/kubernetes/website/issues/38267>
///
/// The client's egress policy does not allow queries to the cluster's DNS, so it cannot resolve any name.
pub fn egress_policy_without_dns(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    scene.server(SERVER)?;
    let pod = client_by_name(&format!("server:{TCP_PORT}"));
    trial.healthy(pod, "established")?;
    let spec = json!({
        "policyTypes": ["Egress"],
        "egress": [{"to": [{"podSelector": {"matchLabels": {"app": "server"}}}]}],
    });
    scene.apply(&objects::policy("outgoing", "client", spec))?;
    scene.cluster.enforce_policies()?;
    Ok(Truth {
        causes: &["network-policy"],
        hops: &["name", "client_node"],
        objects: vec![scene.qualified("outgoing")],
    })
}

/// <https://github.com/codecentric/helm-charts/pull/432>
///
/// The server's policy allows the port of the Service, while the packets arrive at the port of the container.
pub fn policy_with_service_port(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    let address = web_server(trial)?;
    trial.connecting(CLIENT, address)?;
    let spec = json!({
        "policyTypes": ["Ingress"],
        "ingress": [{"ports": [{"protocol": "TCP", "port": address.port()}]}],
    });
    scene.apply(&objects::policy("incoming", "server", spec))?;
    scene.cluster.enforce_policies()?;
    Ok(Truth {
        causes: &["network-policy"],
        hops: &["server_node", "server_pod"],
        objects: vec![scene.qualified("incoming")],
    })
}

/// <https://github.com/timescale/helm-charts/pull/216>
///
/// The Service names a target port that no container of its pods declares, so it has no endpoints.
pub fn unknown_port_name(trial: &Trial) -> Result<Truth> {
    trial.connecting(CLIENT, web_server(trial)?)?;
    trial.scene.apply(&web_service("pooler"))?;
    Ok(Truth {
        causes: &["target-port-name-unknown"],
        hops: &["service"],
        objects: vec![trial.scene.qualified("server")],
    })
}

/// <https://github.com/redpanda-data/helm-charts/issues/749>
///
/// The Service also selects the pods of the chart's two jobs, which get a share of the calls and do not serve them.
pub fn selector_too_wide(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    let (_, service) = scene.server(SERVER)?;
    trial.connecting(CLIENT, service.tcp())?;
    let others = [("configuration", SERVER), ("post-upgrade", 3)].map(|(name, node)| {
        let mut pod = objects::idle(name, node);
        pod["metadata"]["labels"] = json!({"app": "server", "job": name});
        pod
    });
    scene.start(others)?;
    scene.service(&objects::service("server", "server"), 3)?;
    let names = ["server", "configuration", "post-upgrade"];
    Ok(Truth {
        causes: &["service-selects-wrong-pod"],
        hops: &["service", "server_pod"],
        objects: names.map(|name| scene.qualified(name)).to_vec(),
    })
}

/// <https://github.com/kubernetes/kubernetes/issues/17406>
///
/// A pod on the host's network with the default DNS policy asks the node's resolver, which knows no Service.
pub fn host_network_resolver(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    scene.server(SERVER)?;
    let mut pod = client(CLIENT, format!("server:{TCP_PORT}"));
    pod["spec"]["hostNetwork"] = true.into();
    let [pod] = scene.start([pod])?;
    scene.wait_for_log(&pod, "unresolved")?;
    Ok(Truth {
        causes: &["resolver-outside-cluster"],
        hops: &["name", "client_pod"],
        objects: vec!["dnsPolicy".to_owned(), scene.qualified("client")],
    })
}

/// <https://github.com/istio/istio/issues/11130>
///
/// The mesh's rules in the client's pod send all its connections to a sidecar that does not listen yet.
pub fn sidecar_not_running(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    let (_, service) = scene.server(SERVER)?;
    let pod = trial.connecting(CLIENT, service.tcp())?;
    let family = scene.cluster.layout.primary();
    let iptables = family.pick("iptables", "ip6tables");
    let rules = [
        "-N ISTIO_OUTPUT",
        "-A ISTIO_OUTPUT -o lo -j RETURN",
        "-A ISTIO_OUTPUT -p tcp -j REDIRECT --to-ports 15001",
        "-A OUTPUT -p tcp -j ISTIO_OUTPUT",
    ];
    let script = rules.map(|rule| format!("{iptables} -w -t nat {rule}"));
    trial.inside(&pod, &script.join("; "))?;
    Ok(Truth {
        causes: &["mesh-proxy-not-listening"],
        hops: &["client_pod"],
        objects: vec!["15001".to_owned(), scene.qualified("client")],
    })
}

/// <https://github.com/kubernetes/ingress-nginx/issues/9546>
///
/// The client resolves the server's name only at its start, so after a rollout it still calls the pod that is gone.
pub fn remembered_pod_address(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    let mut headless = objects::service("server", "server");
    headless["spec"]["clusterIP"] = "None".into();
    scene.apply(&headless)?;
    let [old] = scene.start([objects::server("server", SERVER)])?;
    scene.wait_for_log(&old, "listening")?;
    let family = scene.cluster.layout.primary();
    let (kind, host) = family.pick(("a", "${address}"), ("aaaa", "[${address}]"));
    let name = format!("server.{}.svc.cluster.local", scene.namespace);
    let calls = repeated(&format!(
        "xtask cluster-workload connect \"{host}:{TCP_PORT}\" 1 --timeout 1"
    ));
    let command = format!(
        "for _ in $(seq 60); do
             address=$(nslookup -type={kind} {name} | sed -n 's/^Address: //p')
             [ -z \"$address\" ] || break
             sleep 1
         done
         {calls}"
    );
    trial.healthy(objects::pod("client", CLIENT, &command), "established")?;
    let mut next = objects::server("server-v2", SERVER);
    next["metadata"]["labels"]["app"] = "server".into();
    let [next] = scene.start([next])?;
    scene.wait_for_log(&next, "listening")?;
    scene.cluster.api.delete(&scene.path("/pods/server"))?;
    Ok(Truth {
        causes: &["deleted-pod"],
        hops: &["client_pod", "name", "server_pod"],
        objects: vec![old.addresses.0[0].to_string(), scene.qualified("server")],
    })
}
