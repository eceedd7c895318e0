//! Each fault of a Service gets its own cause, while others fail on the same node.

use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::findings::{Expected, expect};
use crate::{
    api::{elements, text},
    objects::{idle, pod, server, service},
    scene::{Addresses, Scene},
    workload::{TCP_PORT, calls},
};

/// Creates a Service with one TCP port, modified by `change`.
/// Does not wait for kube-proxy's rules, because some of these Services never get any.
fn create(
    scene: &Scene,
    name: &str,
    app: &str,
    change: impl FnOnce(&mut Value),
) -> Result<(Addresses, Value)> {
    let mut object = service(name, app);
    object["spec"]["ports"] = json!([{"port": TCP_PORT}]);
    change(&mut object);
    let stored = scene.apply(&object)?;
    let addresses = elements(&stored["spec"]["clusterIPs"])
        .iter()
        .map(|address| text(address).parse());
    Ok((Addresses(addresses.collect::<Result<_, _>>()?), stored))
}

fn start_clients(
    scene: &Scene,
    node: usize,
    expected: &[Expected],
    servers: &[SocketAddr],
) -> Result<()> {
    let mut clients = expected.iter().zip(servers);
    clients.try_for_each(|((name, _), to)| scene.apply(&pod(name, node, &calls(*to))).map(drop))
}

/// All these calls are rejected or dropped on the client's node, where kube-proxy uses nftables by default.
pub fn services_without_a_pod_to_call_are_told_apart(scene: &Scene) -> Result<()> {
    const NODE: usize = 1;
    let mut unready = idle("orders", 3);
    unready["spec"]["readinessGates"] = json!([{"conditionType": "example.com/never"}]);
    let [catalog, _] = scene.start([server("catalog", 3), unready])?;
    scene.wait_for_log(&catalog, "listening")?;
    let named = |of: &mut Value| of["spec"]["ports"][0]["targetPort"] = "http".into();
    let local = |of: &mut Value| of["spec"]["internalTrafficPolicy"] = "Local".into();
    // This label makes kube-proxy ignore the Service, as a stopped kube-proxy would.
    let ignored = |of: &mut Value| {
        of["metadata"]["labels"] = json!({"service.kubernetes.io/service-proxy-name": "nobody"});
    };
    let servers = [
        create(scene, "typo", "catalogue", |_| {})?.0.tcp(),
        create(scene, "orders", "orders", |_| {})?.0.tcp(),
        create(scene, "named", "catalog", named)?.0.tcp(),
        create(scene, "local", "catalog", local)?.0.tcp(),
        create(scene, "ignored", "catalog", ignored)?.0.tcp(),
    ];
    let expected = [
        ("cart", "service-selects-no-pod"),
        ("front", "service-pods-not-ready"),
        ("report", "target-port-name-unknown"),
        ("batch", "service-no-local-pod"),
        ("mailer", "service-not-translated"),
    ];
    start_clients(scene, NODE, &expected, &servers)?;
    expect(scene, NODE, &expected, "services-without-pods")
}

/// The pods are on another node, so only the API server shows their ports.
pub fn wrong_ports_and_addresses_are_told_apart(scene: &Scene) -> Result<()> {
    const NODE: usize = 3;
    let mut prices = server("prices", 1);
    prices["spec"]["containers"][0]["ports"] = json!([{"containerPort": TCP_PORT}]);
    let mut worker = idle("worker", 1);
    for pod in [&mut prices, &mut worker] {
        pod["metadata"]["labels"]["team"] = "sales".into();
    }
    let [prices, _] = scene.start([prices, worker])?;
    scene.wait_for_log(&prices, "listening")?;
    let (wrong, wrong_object) = create(scene, "wrong", "prices", |of| {
        of["spec"]["ports"][0]["targetPort"] = 8000.into();
    })?;
    let (wide, wide_object) = create(scene, "wide", "prices", |of| {
        of["spec"]["selector"] = json!({"team": "sales"});
    })?;
    let (good, _) = create(scene, "good", "prices", |_| {})?;
    let (_, balanced) = create(scene, "balanced", "nobody", |of| {
        of["spec"]["type"] = "LoadBalancer".into();
    })?;
    let (deleted, _) = create(scene, "deleted", "prices", |_| {})?;
    let api = &scene.cluster.api;
    api.delete(&scene.path("/services/deleted"))?;
    let ingress = if good.tcp().is_ipv4() {
        "203.0.113.7"
    } else {
        "2001:db8::7"
    };
    api.patch(
        &scene.path("/services/balanced/status"),
        &json!({"status": {"loadBalancer": {"ingress": [{"ip": ingress}]}}}),
    )?;
    let node_port = balanced["spec"]["ports"][0]["nodePort"]
        .as_u64()
        .context("it has no node port")?;
    let node = api.get(&format!("/api/v1/nodes/node{NODE}"))?;
    let node = text(&node["status"]["addresses"][0]["address"]).parse()?;
    scene.cluster.wait_for_service(&wrong_object, 1)?;
    scene.cluster.wait_for_service(&wide_object, 2)?;
    let servers = [
        wrong.tcp(),
        wide.tcp(),
        // In the second address family, if there is one.
        good.each(81).last().context("it has no address")?,
        deleted.tcp(),
        SocketAddr::new(ingress.parse()?, TCP_PORT),
        SocketAddr::new(node, node_port.try_into()?),
    ];
    let expected = [
        ("cart", "wrong-target-port"),
        ("front", "service-selects-wrong-pod"),
        ("report", "service-port-missing"),
        ("batch", "service-deleted"),
        ("mailer", "service-selects-no-pod"),
        ("browser", "service-selects-no-pod"),
    ];
    start_clients(scene, NODE, &expected, &servers)?;
    expect(scene, NODE, &expected, "service-ports")
}
