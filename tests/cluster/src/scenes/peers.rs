//! Events name the other end of a failure: the Service, the pod behind it, and the policy in the way.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::{
    objects::{idle, service},
    scene::{Pod, Scene},
    wait,
    workload::{DNS_PORT, TCP_PORT, connects, lookups},
};

/// Runs a client in a pod until the pod's last event of this kind satisfies `is_wanted`.
/// An agent asks the API server for names only after the first failure, so the first events may lack the names.
fn fail_until(
    scene: &Scene,
    pod: &Pod,
    client: &str,
    kind: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<()> {
    wait::until(
        &format!("an event {kind} of {} has the names", pod.name),
        || {
            scene.run(pod, client)?;
            let event = scene.last_event(pod, kind)?;
            ensure!(is_wanted(&event), "the last one is {event}");
            Ok(())
        },
    )
}

/// Covers a client on another node, a client on the host's network, and a Service without endpoints.
pub fn events_name_the_service_and_its_pod(scene: &Scene) -> Result<()> {
    let mut on_host = idle("host", 2);
    on_host["spec"]["hostNetwork"] = true.into();
    let clients = scene.start([idle("client", 1), on_host])?;
    let (_, addresses) = scene.server(2)?;
    let empty = scene.service(&service("empty", "nobody"), 0)?;
    let name = scene.qualified("server");
    for client in &clients {
        let failing = lookups(addresses.dns(), "servfail.test", 20);
        fail_until(scene, client, &failing, "dns_failure", |event| {
            event["peer"]["service"] == name && event["peer"]["pod"] == name
        })?;
    }
    let rejected = lookups(empty.dns(), "ok.test", 3);
    fail_until(scene, &clients[0], &rejected, "dns_failure", |event| {
        event["peer"]["service"] == scene.qualified("empty")
    })
}

/// A policy allows a pod one TCP port, and no lookups.
pub fn egress_policy_is_named(scene: &Scene) -> Result<()> {
    let [client] = scene.start([idle("client", 3)])?;
    let (_, service) = scene.server(1)?;
    let only_tcp = json!({"policyTypes": ["Egress"], "egress": [{"ports": [{"port": TCP_PORT}]}]});
    scene.policy("no-lookups", "client", only_tcp)?;

    scene
        .run(&client, &connects(service.tcp(), 3))?
        .expect("established", 3)?;
    let blocked = lookups(service.dns(), "ok.test", 100);
    fail_until(scene, &client, &blocked, "drop", |event| {
        event["policies"] == json!([scene.qualified("no-lookups")])
    })?;
    let event = scene.last_event(&client, "dns_failure")?;
    ensure!(
        event["peer"]["service"] == scene.qualified("server"),
        "{event}"
    );
    Ok(())
}

/// A policy admits one of two clients of another node, in each address family.
pub fn ingress_policy_drops_on_the_servers_node(scene: &Scene) -> Result<()> {
    let [allowed, denied] = scene.start([idle("allowed", 1), idle("denied", 1)])?;
    let (server, service) = scene.server(3)?;
    let from = json!([{"podSelector": {"matchLabels": {"app": "allowed"}}}]);
    scene.policy("one-client", "server", json!({"ingress": [{"from": from}]}))?;

    for address in service.each(DNS_PORT) {
        let client = lookups(address, "ok.test", 5);
        scene.run(&allowed, &client)?.expect("noerror", 5)?;
        scene.run(&denied, &client)?.expect("timeout", 5)?;
    }
    // A packet from another node has no owner here, so its event is found by the server's name.
    let drops = |node| -> Result<Vec<Value>> {
        let mut events = scene.cluster.agent(node)?.events("drop")?;
        events.retain(|event| {
            event["reason"] == "netfilter_drop" && event["peer"]["pod"] == scene.qualified("server")
        });
        Ok(events)
    };
    let blocked = format!("{} --timeout 2", connects(service.tcp(), 1));
    wait::until("the server's node names the policy", || {
        scene.run(&denied, &blocked)?.expect("timeout", 1)?;
        let event = drops(server.node)?.pop().context("it has no event")?;
        ensure!(
            event["policies"] == json!([scene.qualified("one-client")]),
            "the last event is {event}"
        );
        Ok(())
    })?;
    wait::until("the client's node knows what the policy would do", || {
        scene.run(&denied, &blocked)?.expect("timeout", 1)?;
        // A long finding has its second check only in the wide text.
        let pod = scene.qualified(&denied.name);
        let why = scene.tracer(denied.node, &["why", &pod, "--output", "wide"])?;
        let is_named = why.contains("[network-policy-would-deny]")
            && why.contains("get ciliumnetworkpolicies.cilium.io");
        ensure!(is_named, "{why}");
        Ok(())
    })?;
    scene.save_node("would-deny", denied.node)?;
    let seen = drops(denied.node)?.pop();
    ensure!(seen.is_none(), "the client's node has seen {}", json!(seen));
    Ok(())
}
