//! The replays that change a node or the control plane.

use std::net::SocketAddr;

use anyhow::Result;
use cluster::{
    layout::{CONTROL_PLANE, node_name},
    machine::Machine,
    objects, wait,
    workload::TCP_PORT,
};
use xtask::build;

use crate::{
    grade::Truth,
    trial::{CLIENT, SERVER, Trial},
};

/// Waits until a machine has a TCP socket that listens on this port.
fn wait_for_port(machine: &Machine, port: u16) -> Result<()> {
    let script = format!("cat /proc/net/tcp* | grep -E ':{port:04X} 0+:0000 '");
    wait::until("the server listens", || machine.shell(&script)).map(drop)
}

/// Starts a daemon again, whether it runs or not.
fn restart(machine: &Machine, daemon: &str) -> Result<()> {
    machine.kill_daemon(daemon)?;
    machine.revive_daemon(daemon)
}

/// <https://github.com/kubernetes-sigs/kubespray/pull/680>
///
/// The cloud image's security settings turn IP forwarding off when the node's network restarts, which cuts off its pods.
pub fn forwarding_off(trial: &Trial) -> Result<Truth> {
    let (_, service) = trial.scene.server(SERVER)?;
    trial.connecting(CLIENT, service.tcp())?;
    // Both settings belong to the node's network namespace.
    let family = trial.scene.cluster.layout.primary();
    let setting = family.pick("ipv4/ip_forward", "ipv6/conf/all/forwarding");
    let set = |value: u8| format!("echo {value} >/proc/sys/net/{setting}");
    trial.change(CLIENT, &set(0), &set(1))?;
    Ok(Truth {
        causes: &["forwarding-off"],
        hops: &["client_node"],
        objects: vec![node_name(CLIENT)],
    })
}

/// <https://github.com/kubernetes/kubernetes/issues/47589>
///
/// kube-proxy on the client's node stops following the endpoints, so its rules still lead to a pod that is gone.
/// Here its process is killed, while in the report it kept running.
pub fn stale_service_rules(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    let (_, service) = scene.server(SERVER)?;
    trial.connecting(CLIENT, service.tcp())?;
    trial.later(|trial| restart(trial.machine(CLIENT), "kube-proxy"));
    trial.machine(CLIENT).kill_daemon("kube-proxy")?;
    let mut next = objects::server("server-v2", SERVER);
    next["metadata"]["labels"]["app"] = "server".into();
    let [next] = scene.start([next])?;
    scene.wait_for_log(&next, "listening")?;
    scene.cluster.api.delete(&scene.path("/pods/server"))?;
    Ok(Truth {
        causes: &["stale-service-rule"],
        hops: &["service", "client_node"],
        objects: vec!["kube-proxy".to_owned(), node_name(CLIENT)],
    })
}

/// <https://github.com/projectcalico/felix/issues/1093>
///
/// The node lacks its masquerade rule, so a host outside the cluster gets the pod's address and has no route back.
pub fn no_masquerade(trial: &Trial) -> Result<Truth> {
    let outside = trial.machine(CONTROL_PLANE);
    // A daemon is named after the first word of its command, here `timeout`.
    outside.start_daemon(&format!(
        "timeout 600 {} cluster-workload stall --accept",
        build::cluster_tests().display()
    ))?;
    trial.later(|trial| trial.machine(CONTROL_PLANE).kill_daemon("timeout"));
    wait_for_port(outside, TCP_PORT)?;
    let host = trial.scene.cluster.layout.primary().machine(CONTROL_PLANE);
    trial.connecting(CLIENT, SocketAddr::new(host, TCP_PORT))?;
    let node = trial.machine(CLIENT);
    let saved = node.shell("nft list table inet pod_network")?;
    let flush = "flush table inet pod_network";
    trial.change(
        CLIENT,
        &format!("nft {flush}"),
        &format!("nft -f - <<'END'\n{flush}\n{saved}\nEND"),
    )?;
    Ok(Truth {
        causes: &["masquerade-missing"],
        hops: &["client_node"],
        objects: vec![node_name(CLIENT)],
    })
}
