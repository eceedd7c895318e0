//! The agents as helm has installed them.

use std::net::SocketAddr;

use anyhow::{Result, ensure};

use crate::{
    agent::METRICS_PORT,
    api,
    chart::{self, RELEASE},
    layout::NODES,
    objects::idle,
    scene::Scene,
    wait,
};

/// The agents pass their probes, and a pod can scrape them only with the token. `helm test` runs `tracer doctor` with their rights.
pub fn helm_test_passes(scene: &Scene) -> Result<()> {
    let cluster = scene.cluster;
    wait::until("the agents' pods are ready", || {
        let pods = cluster.api.list(chart::AGENTS)?;
        let ready = pods.iter().filter(|pod| api::is_ready(pod)).count();
        ensure!(ready == NODES.len(), "{ready} are ready");
        Ok(())
    })?;
    let [tenant] = scene.start([idle("tenant", 1)])?;
    let agent = SocketAddr::new(cluster.layout.primary().machine(2), METRICS_PORT);
    let token = chart::metrics_token(&cluster.control_plane)?;
    for (token, is_let_in) in [("guessed", false), (&*token, true)] {
        let scrape = format!(
            "wget -q -O - --header 'Authorization: Bearer {token}' http://{agent}/metrics 2>&1 || true"
        );
        let exec = ["exec", "-n", &scene.namespace, &tenant.name, "--"];
        let answer = cluster.kubectl(&[&exec[..], &["sh", "-c", &scrape]].concat())?;
        ensure!(answer.contains("tracer_") == is_let_in, "{answer}");
        ensure!(is_let_in || answer.contains("401"), "{answer}");
    }
    let test = ["test", RELEASE, "--logs", "--timeout=3m"];
    let output = chart::helm(&scene.cluster.control_plane, &test)?;
    ensure!(output.contains("Succeeded"), "{output}");
    for pod in scene.cluster.api.list(chart::AGENTS)? {
        let (priority, policy) = (&pod["spec"]["priority"], &pod["spec"]["preemptionPolicy"]);
        let is_right = priority == 1_000_000_000 && policy == "Never";
        ensure!(is_right, "an agent has priority {priority} and {policy}");
    }
    Ok(())
}
