//! What happens all day in a healthy cluster: slow starts, jobs, rollouts and scale-downs.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{
    pods::{self, Pods},
    servers::{self, WEB_PORT, WEB_REPLICAS},
};
use crate::layout::NODES;

/// Plays each change once, and returns when all are complete. Rounds count from 1.
pub fn play(pods: &Pods, round: u64) -> Result<()> {
    let (scene, api) = (pods.scene, &pods.scene.cluster.api);
    scene.apply(&slow_pod(pods, round))?;
    let jobs = NODES.map(|node| (format!("job-{round}-{node}"), node));
    for (name, node) in &jobs {
        scene.apply(&job(pods, name, *node))?;
    }
    deploy(pods, round, WEB_REPLICAS + 1)?;
    deploy(pods, round, WEB_REPLICAS)?;
    for (name, _) in &jobs {
        finish_job(pods, name)?;
    }
    pods.wait_until_ready("slow", 1)?;
    api.delete(&scene.path(&format!("/pods/slow-{round}")))?;
    pods.wait_until_ready("slow", 0)
}

/// A pod that listens only after 20 to 40 s, and is probed meanwhile.
fn slow_pod(pods: &Pods, round: u64) -> Value {
    let seconds = 20 + round * 5 % 21;
    let node = NODES[round as usize % NODES.len()];
    let command = format!("sleep {seconds}; exec node /files/web.js");
    let mut pod = pods.pod("slow", node, &command);
    pod["metadata"]["name"] = format!("slow-{round}").into();
    pods::add_probes(&mut pod, WEB_PORT, Some("/"));
    pod
}

fn job(pods: &Pods, name: &str, node: usize) -> Value {
    let pod = pods.pod(
        name,
        node,
        &format!("JOB={name} exec python3 /files/job.py"),
    );
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": {
        "backoffLimit": 0, "template": {"spec": pod["spec"]},
    }})
}

/// Waits until a job has succeeded and rsyslog has both of its lines, then deletes it.
fn finish_job(pods: &Pods, name: &str) -> Result<()> {
    let (scene, api) = (pods.scene, &pods.scene.cluster.api);
    let path = format!("/apis/batch/v1/namespaces/{}/jobs/{name}", scene.namespace);
    pods.wait(&format!("{name} has succeeded"), || {
        let status = &api.get(&path)?["status"];
        ensure!(status["succeeded"] == 1, "its status is {status}");
        let log = scene.log_tail("rsyslog", 500)?;
        for line in ["has started", "is working"] {
            let line = format!("{name} {line}");
            ensure!(log.contains(&line), "rsyslog has not received {line:?}");
        }
        Ok(())
    })?;
    api.delete(&format!("{path}?propagationPolicy=Background"))
}

/// Changes the Deployment `web`, and waits until it has `replicas` available pods, all of this version.
fn deploy(pods: &Pods, version: u64, replicas: usize) -> Result<()> {
    let scene = pods.scene;
    let applied = scene.apply(&servers::web(pods, version, replicas))?;
    let path = format!(
        "/apis/apps/v1/namespaces/{}/deployments/web",
        scene.namespace
    );
    pods.wait("web is rolled out", || {
        let status = &scene.cluster.api.get(&path)?["status"];
        let counts = ["replicas", "updatedReplicas", "availableReplicas"];
        ensure!(
            status["observedGeneration"] == applied["metadata"]["generation"]
                && counts.iter().all(|count| status[count] == replicas),
            "its status is {status}"
        );
        Ok(())
    })
}
