//! Faults in a network without an overlay, where rules choose the route of each pod.

use anyhow::Result;
use cluster::{
    layout::{CONTROL_PLANE, Family::V4, node_name},
    objects::server,
    platforms::vpc::{self, ON_FIRST_CARD},
    scene::Pod,
    workload::TCP_PORT,
};

use crate::{
    faults::{alone, local},
    grade::Truth,
    nodes,
    reports::second::in_namespace,
    services,
    trial::{CLIENT, Fault, SERVER, Trial},
};

pub const ALL: &[Fault] = &[
    alone("platform/eks/healthy", super::real_programs),
    local("platform/eks/network_policy", |trial| {
        services::deny(trial, &["Ingress"])
    }),
    local(
        "platform/eks/deleted_pod",
        in_namespace::remembered_pod_address,
    ),
    local("platform/eks/pod_routes_deleted", nodes::pod_routes_deleted),
    alone("platform/eks/pod_rule_deleted", pod_rule_deleted),
    alone("platform/eks/security_group", security_group),
    alone("platform/eks/node_off_the_link", node_off_the_link),
];

/// Starts the server and a client that calls its address, on these nodes. Returns both.
fn start(trial: &Trial, from: usize, to: usize) -> Result<[Pod; 2]> {
    let [server] = trial.scene.start([server("server", to)])?;
    trial.scene.wait_for_log(&server, "listening")?;
    Ok([trial.connecting(from, server.addresses.tcp())?, server])
}

/// Makes the VPC silently drop the matching packets until the trial ends.
fn drop_in_vpc(trial: &Trial, matching: &str) -> Result<()> {
    let chain =
        format!("chain ports {{ type filter hook prerouting priority 0; {matching} drop; }}");
    let script = format!("nft 'table bridge vpc {{ {chain}; }}'");
    trial.change(CONTROL_PLANE, &script, "nft delete table bridge vpc")
}

/// The client's rule is gone, as after a restart of systemd-networkd. Its packets leave by the first card, and the VPC
/// drops them because their source belongs to the second.
fn pod_rule_deleted(trial: &Trial) -> Result<Truth> {
    let [client, _] = start(trial, CLIENT, SERVER)?;
    let (node, address) = (node_name(CLIENT), client.addresses.0[0]);
    let pods = V4.all_pods();
    drop_in_vpc(
        trial,
        &format!("iifname {node} ip saddr {address} ip daddr {pods}"),
    )?;
    trial
        .machine(CLIENT)
        .shell(&format!("ip rule delete from {address}"))?;
    Ok(Truth {
        causes: &["routes-deleted", "route-missing"],
        hops: &["client_node"],
        objects: vec![node],
    })
}

/// A security group does not allow the server's port. No node sees the drop, and tracer has no cause for it.
fn security_group(trial: &Trial) -> Result<Truth> {
    let [_, server] = start(trial, CLIENT, SERVER)?;
    let address = server.addresses.0[0];
    drop_in_vpc(trial, &format!("ip daddr {address} tcp dport {TCP_PORT}"))?;
    Ok(Truth {
        causes: &[],
        hops: &["network"],
        objects: Vec::new(),
    })
}

/// The server's node is cut off, so nothing answers ARP for its pod.
/// The client's route has no gateway, which is correct here.
fn node_off_the_link(trial: &Trial) -> Result<Truth> {
    const DEAD: usize = 3;
    let [_, server] = start(trial, ON_FIRST_CARD, DEAD)?;
    let address = server.addresses.0[0];
    let ports = format!("{{ {}, {} }}", node_name(DEAD), vpc::second_port(DEAD));
    drop_in_vpc(trial, &format!("iifname {ports}"))?;
    // Otherwise the neighbour entry takes up to a minute to expire.
    trial
        .machine(ON_FIRST_CARD)
        .shell(&format!("ip neighbour flush to {address}"))?;
    Ok(Truth {
        causes: &["next-hop-unreachable", "node-unreachable", "node-not-ready"],
        hops: &["network", "server_node"],
        objects: vec![node_name(DEAD), address.to_string()],
    })
}
