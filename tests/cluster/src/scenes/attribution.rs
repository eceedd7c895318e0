//! Failed lookups count for the right pod, from its first packet.

use anyhow::Result;

use crate::{
    layout::NODES,
    objects::{daemonset, deployment, job, pod},
    scene::Scene,
    workload::lookups,
};

/// The clients are two Deployments, a DaemonSet on the host's network, and pods that end 50 ms after their start.
/// They ask a DNS server behind a Service.
pub fn lookups_count_for_their_pods(scene: &Scene) -> Result<()> {
    let (server, service) = scene.server(2)?;
    let client = |name, node, asked, count| pod(name, node, &lookups(service.dns(), asked, count));
    let mut on_host = client("host", 1, "servfail.test", 30);
    on_host["spec"]["hostNetwork"] = true.into();
    scene.apply(&deployment(&client("failing", 1, "servfail.test", 40), 2))?;
    scene.apply(&deployment(&client("silent", 3, "silent.test", 10), 2))?;
    scene.apply(&daemonset(&on_host))?;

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
        }
    }
    let brief = lookups(service.dns(), "servfail.test", 5);
    for pod in scene.start(NODES.map(|node| job(&format!("moment-{node}"), node, &brief)))? {
        scene.report(&pod)?.expect("servfail", 5)?;
        scene.wait_for_lookups(&pod, "servfail", 5)?;
        answered += 5;
    }
    let agent = scene.cluster.agent(server.node)?;
    let figure = "/dns/served/servfail";
    agent.wait_for_figure(&scene.namespace, &server.name, figure, answered)
}
