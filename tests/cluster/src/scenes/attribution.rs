//! Failed lookups count for the right pod, from its first packet.

use std::{thread, time::SystemTime};

use anyhow::{Context as _, Result, anyhow};
use xtask::sh;

use crate::{
    layout::NODES,
    objects::{daemonset, deployment, job, pod},
    scene::Scene,
    workload::lookups,
};

/// Two Deployments and a DaemonSet on the host's network ask a DNS server behind a Service.
pub fn lookups_count_for_their_pods(scene: &Scene) -> Result<()> {
    let (server, service) = scene.server(2)?;
    let mut events = scene.cluster.agent(1)?.follow()?;
    let namespace = scene.namespace.clone();
    let first_event = thread::spawn(move || {
        let is_own = |event: &serde_json::Value| {
            event["pod"]["namespace"] == *namespace && event["kind"] == "dns_failure"
        };
        events.find(is_own).map(|event| (event, SystemTime::now()))
    });
    let client = |name, node, asked, count| pod(name, node, &lookups(service.dns(), asked, count));
    let mut on_host = client("host", 1, "servfail.test", 30);
    on_host["spec"]["hostNetwork"] = true.into();
    scene.apply(&deployment(&client("failing", 1, "servfail.test", 40), 2))?;
    scene.apply(&deployment(&client("silent", 3, "silent.test", 10), 2))?;
    scene.apply(&daemonset(&on_host))?;

    let first_event = first_event
        .join()
        .map_err(|_| anyhow!("a thread panicked"))?;
    let (event, arrived) = first_event.context("the stream of events has none of these pods")?;
    let mut answered = 0;
    for (app, pods, outcome, count) in [
        ("failing", 2, "servfail", 40),
        ("host", NODES.len(), "servfail", 30),
        ("silent", 2, "timeout", 10),
    ] {
        for pod in scene.pods(app, pods)? {
            let report = scene.report(&pod)?;
            report.expect(outcome, count)?;
            scene.wait_for_lookups(&pod, outcome, count)?;
            scene.last_event(&pod, "dns_failure")?;
            answered += report.count("servfail");
            if event["pod"]["name"] == pod.name {
                let delay = arrived.duration_since(report.started)?;
                sh::step(format!(
                    "the first event with a new pod's name came {delay:.2?} after its first lookup"
                ));
            }
        }
    }
    let agent = scene.cluster.agent(server.node)?;
    agent.wait_for_figure(
        &scene.namespace,
        &server.name,
        "/dns/served/servfail",
        answered,
    )?;
    NODES
        .into_iter()
        .try_for_each(|node| scene.cluster.agent(node)?.knows_every_owner())
}

/// Pods that end 50 ms after their start.
pub fn short_lived_pods_are_named(scene: &Scene) -> Result<()> {
    let (_, service) = scene.server(3)?;
    let client = lookups(service.dns(), "servfail.test", 5);
    for pod in scene.start(NODES.map(|node| job(&format!("moment-{node}"), node, &client)))? {
        scene.report(&pod)?.expect("servfail", 5)?;
        scene.wait_for_lookups(&pod, "servfail", 5)?;
        scene.cluster.agent(pod.node)?.knows_every_owner()?;
    }
    Ok(())
}
