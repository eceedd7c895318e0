//! Events name the other end of a failure: the Service, the pod behind it, and the policy in the way.

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};

use crate::cluster::{
    layout::Policies,
    objects::{idle, policy, service},
    scene::{Pod, Scene, Skipped},
    wait,
    workload::{DNS_PORT, TCP_PORT, connects, lookups},
};

/// Runs a client until the last event of this kind of a pod is as wanted. An agent asks the API server for names only
/// after the first failure, so the first events may lack them.
fn fail_until(
    scene: &Scene,
    (client, command): (&Pod, &str),
    (owner, kind): (&Pod, &str),
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<()> {
    wait::until(
        &format!("an event {kind} of {} has the names", owner.name),
        || {
            scene.run(client, command)?;
            let event = scene.last_event(owner.node, owner, kind)?;
            ensure!(is_wanted(&event), "the last one is {event}");
            Ok(())
        },
    )
}

fn needs_policies(scene: &Scene) -> Result<()> {
    if scene.cluster.layout.policies == Policies::None {
        bail!(Skipped("this cluster does not enforce policies"));
    }
    Ok(())
}

/// For a client on another node, one on the host's network, and a Service without endpoints.
pub fn events_name_the_service_and_its_pod(scene: &Scene) -> Result<()> {
    let mut on_host = idle("host", 2);
    on_host["spec"]["hostNetwork"] = true.into();
    let clients = scene.start([idle("client", 1), on_host])?;
    let (_, addresses) = scene.server(2)?;
    let empty = scene.service(&service("empty", "nobody"), 0)?;
    let name = scene.qualified("server");
    for client in &clients {
        let failing = lookups(addresses.dns(), "servfail.test", 20);
        fail_until(
            scene,
            (client, &failing),
            (client, "dns_failure"),
            |event| event["peer"]["service"] == name && event["peer"]["pod"] == name,
        )?;
    }
    let rejected = lookups(empty.dns(), "ok.test", 3);
    fail_until(
        scene,
        (&clients[0], &rejected),
        (&clients[0], "dns_failure"),
        |event| event["peer"]["service"] == scene.qualified("empty"),
    )
}

/// A policy allows a pod one TCP port, and no lookups.
pub fn egress_policy_is_named(scene: &Scene) -> Result<()> {
    needs_policies(scene)?;
    let [client] = scene.start([idle("client", 3)])?;
    let (_, service) = scene.server(1)?;
    let only_tcp = json!({"policyTypes": ["Egress"], "egress": [{"ports": [{"port": TCP_PORT}]}]});
    scene.apply(&policy("no-lookups", "client", only_tcp))?;
    scene.cluster.enforce_policies()?;

    scene
        .run(&client, &connects(service.tcp(), 3))?
        .expect("established", 3)?;
    let blocked = lookups(service.dns(), "ok.test", 100);
    fail_until(scene, (&client, &blocked), (&client, "drop"), |event| {
        event["policies"] == json!([scene.qualified("no-lookups")])
    })?;
    let event = scene.last_event(client.node, &client, "dns_failure")?;
    ensure!(
        event["peer"]["service"] == scene.qualified("server"),
        "{event}"
    );
    Ok(())
}

/// A policy admits one of two clients of another node, in each address family.
pub fn ingress_policy_drops_on_the_servers_node(scene: &Scene) -> Result<()> {
    needs_policies(scene)?;
    let [allowed, denied] = scene.start([idle("allowed", 1), idle("denied", 1)])?;
    let (server, service) = scene.server(3)?;
    let from = json!([{"podSelector": {"matchLabels": {"app": "allowed"}}}]);
    scene.apply(&policy(
        "one-client",
        "server",
        json!({"ingress": [{"from": from}]}),
    ))?;
    scene.cluster.enforce_policies()?;

    for address in service.each(DNS_PORT) {
        let client = lookups(address, "ok.test", 5);
        scene.run(&allowed, &client)?.expect("noerror", 5)?;
        scene.run(&denied, &client)?.expect("timeout", 5)?;
    }
    let blocked = format!("{} --timeout 1", connects(service.tcp(), 1));
    fail_until(scene, (&denied, &blocked), (&server, "drop"), |event| {
        event["policies"] == json!([scene.qualified("one-client")])
    })?;
    let seen = scene
        .cluster
        .agent(denied.node)?
        .events(&scene.namespace, &denied.name, "drop")?;
    ensure!(
        seen.is_empty(),
        "the client's node has seen the drops: {seen:?}"
    );
    Ok(())
}
