//! The agents' watch of pods, when the API server fails.

use anyhow::{Result, ensure};

use crate::{
    control_plane,
    layout::{NODES, node_name},
    objects::pod,
    scene::Scene,
    wait,
    workload::lookups,
};

/// While the API server is down, the agents keep their lists of pods.
/// It restarts with a new cache, so the agents' watches get status 410, and the agents must list the pods again.
pub fn watch_survives_an_api_server_crash(scene: &Scene) -> Result<()> {
    let cluster = scene.cluster;
    let (server, _) = scene.server(1)?;
    let mut agents = Vec::new();
    for node in NODES {
        // Pods of earlier scenes are being deleted, so only the system's pods and this scene's are sure to stay.
        let on_node = format!(
            "/api/v1/pods?fieldSelector=spec.nodeName%3D{}",
            node_name(node)
        );
        let mut pods = cluster.api.list(&on_node)?;
        pods.retain(|pod| {
            ["kube-system", "tracer", &scene.namespace]
                .iter()
                .any(|of| pod["metadata"]["namespace"] == *of)
        });
        // An agent forgets a pod that has ended, such as that of `helm test`.
        pods.retain(|pod| pod["status"]["phase"] == "Running");
        agents.push((cluster.agent(node)?, pods.len() as u64));
    }
    cluster.control_plane.kill_daemon("kube-apiserver")?;
    let kept = agents.iter().try_for_each(|(agent, pods)| {
        let source = wait::until("the agent has noticed", || {
            let source = agent.source()?;
            ensure!(source["reason"] != "", "its pod source is {source}");
            Ok(source)
        })?;
        ensure!(
            source["pods"].as_u64() >= Some(*pods),
            "{} has {pods} pods: {source}",
            agent.node.name
        );
        Ok(())
    });
    // A write to etcd makes the agents' last resource version outdated.
    let written = cluster
        .control_plane
        .shell("ETCDCTL_API=3 etcdctl put /tracer moved-on");
    cluster.control_plane.revive_daemon("kube-apiserver")?;
    control_plane::wait_until_ready(&cluster.api)?;
    kept.and(written)?;

    let client = lookups(server.addresses.dns(), "servfail.test", 40);
    for pod in scene.start(NODES.map(|node| pod(&format!("new-{node}"), node, &client)))? {
        scene.wait_for_lookups(&pod, "servfail", 40)?;
    }
    Ok(())
}
