//! The agents' watch of pods, when the API server fails.

use std::{net::SocketAddr, time::Instant};

use anyhow::{Result, bail, ensure};
use xtask::sh;

use crate::{
    control_plane,
    layout::{CONTROL_PLANE, NODES, node_name},
    objects::pod,
    pki,
    scene::{Scene, Skipped},
    wait,
    workload::lookups,
};

/// Starts a failing pod on each node, and waits until the agents have counted its failures.
fn new_pods_are_counted(scene: &Scene, server: SocketAddr) -> Result<()> {
    let client = lookups(server, "servfail.test", 40);
    for pod in scene.start(NODES.map(|node| pod(&format!("new-{node}"), node, &client)))? {
        scene.wait_for_lookups(&pod, "servfail", 40)?;
    }
    Ok(())
}

pub fn watch_survives_a_cut_connection(scene: &Scene) -> Result<()> {
    let (_, service) = scene.server(1)?;
    // The connections are cut at the API server, because the agents connect to the address of a Service.
    let cut = format!(
        "ss --kill --tcp --no-header sport = {} and not dst {}",
        pki::PORT,
        own_address(scene)
    );
    if scene.cluster.control_plane.shell(&cut)?.is_empty() {
        bail!(Skipped(
            "this kernel cannot cut connections (CONFIG_INET_DIAG_DESTROY)"
        ));
    }
    new_pods_are_counted(scene, service.dns())
}

/// The control plane's address, as `ss` takes it.
fn own_address(scene: &Scene) -> String {
    let family = scene.cluster.layout.primary();
    let address = family.machine(CONTROL_PLANE);
    family.pick(address.to_string(), format!("'[{address}]'"))
}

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

    let back = Instant::now();
    new_pods_are_counted(scene, server.addresses.dns())?;
    sh::step(format!(
        "new pods were named {:.1?} after the API server was back",
        back.elapsed()
    ));
    agents
        .iter()
        .try_for_each(|(agent, _)| wait::until("the agent has recovered", || agent.is_watching()))
}
