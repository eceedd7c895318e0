//! Faults on the path between nodes, and on the path out of the cluster.

use anyhow::{Result, bail};
use cluster::{
    layout::{CONTROL_PLANE, Family, Layout, NODES, Network, node_name},
    network::{TUNNEL, TUNNEL_PORT},
    objects,
    scene::Skipped,
    workload::TCP_PORT,
};

use super::stage::{DATABASE, needs_ipv4, start_database, start_traffic, truth};
use crate::{
    grade::Truth,
    trial::{CLIENT, SERVER, Trial, repeated},
};

/// <https://github.com/flannel-io/flannel/issues/869>
///
/// A restart of the node's network service deletes the VXLAN device, and flannel does not create it again.
pub fn tunnel_deleted(trial: &Trial) -> Result<Truth> {
    needs_tunnel(trial)?;
    start_traffic(trial)?;
    let repair = new_tunnel(trial.scene.cluster.layout, SERVER);
    trial.change(SERVER, &format!("ip link delete {TUNNEL}"), &repair)?;
    Ok(truth(
        &["route-missing", "device-down"],
        &["network", "server_node"],
        [node_name(SERVER), TUNNEL.to_owned()],
    ))
}

/// <https://github.com/flannel-io/flannel/issues/871>
///
/// The security group allows only TCP between the nodes, so it drops the UDP packets of the tunnel.
pub fn udp_blocked(trial: &Trial) -> Result<Truth> {
    needs_tunnel(trial)?;
    start_traffic(trial)?;
    drop_between_nodes(trial, "ip protocol udp")?;
    Ok(truth(
        &["tunnel-silent"],
        &["network"],
        [node_name(SERVER), TUNNEL_PORT.to_string()],
    ))
}

/// <https://github.com/projectcalico/calico/issues/1934>
///
/// The overlay's MTU is too large for the cloud's network, so connections open but full packets are lost.
pub fn overlay_mtu(trial: &Trial) -> Result<Truth> {
    needs_tunnel(trial)?;
    let scene = &trial.scene;
    let serve = format!("head -c 20000 /dev/zero >/tmp/page; httpd -f -p {TCP_PORT} -h /tmp");
    scene.start([objects::job("server", SERVER, &serve)])?;
    let address = scene
        .service(&objects::service("server", "server"), 1)?
        .tcp();
    let fetch = format!(
        "timeout 3 wget -q -O /dev/null http://{address}/page && echo fetched || echo failed"
    );
    trial.healthy(objects::pod("client", CLIENT, &repeated(&fetch)), "fetched")?;
    // A lower MTU on the switch would let offloaded packets through, and would hit the nodes' own traffic.
    drop_between_nodes(
        trial,
        &format!("udp dport {TUNNEL_PORT} meta length > 1450"),
    )?;
    Ok(truth(
        &["large-packets-lost"],
        &["network"],
        ["MTU".to_owned(), node_name(SERVER)],
    ))
}

/// <https://github.com/Midburn/midburn-k8s/issues/38>
///
/// The firewall of a database outside the cluster allows a list of node addresses, which lacks the client's node.
pub fn database_allow_list(trial: &Trial) -> Result<Truth> {
    start_database(trial)?;
    trial.connecting(CLIENT, DATABASE)?;
    let (database, node) = (DATABASE.ip(), Family::V4.machine(CLIENT));
    trial.filter(
        CONTROL_PLANE,
        &format!("chain input {{\ntype filter hook input priority 0\nip saddr {node} ip daddr {database} drop\n}}"),
    )?;
    Ok(truth(
        &["firewall-on-the-way"],
        &["network"],
        [database.to_string()],
    ))
}

fn needs_tunnel(trial: &Trial) -> Result<()> {
    if trial.scene.cluster.layout.network() != Network::Vxlan {
        bail!(Skipped("it needs VXLAN"));
    }
    needs_ipv4(trial)
}

/// Makes the switch drop the packets between nodes that match this nftables expression, until the trial ends.
fn drop_between_nodes(trial: &Trial, packets: &str) -> Result<()> {
    const TABLE: &str = "table bridge fault";
    let chain =
        format!("chain forward {{\ntype filter hook forward priority 0\n{packets} drop\n}}");
    trial.change(
        CONTROL_PLANE,
        &format!("nft -f - <<'END'\n{TABLE} {{\n{chain}\n}}\nEND"),
        &format!("nft add {TABLE}; nft delete {TABLE}"),
    )
}

/// The script that restores a node's original tunnel over IPv4. It works whether or not the device exists.
fn new_tunnel(layout: Layout, node: usize) -> String {
    let mac = |node: usize| format!("02:00:00:00:01:{node:02x}");
    let mut script = vec![
        format!("ip link delete {TUNNEL} 2>/dev/null || true"),
        format!(
            "ip link add {TUNNEL} address {} mtu 1450 up type vxlan id 1 local {} dev eth0 dstport {TUNNEL_PORT} nolearning",
            mac(node),
            Family::V4.machine(node)
        ),
    ];
    script.extend(
        layout.each(|family| format!("ip address add {} dev {TUNNEL}", family.tunnel_end(node))),
    );
    for other in NODES.into_iter().filter(|other| *other != node) {
        let (mac, outer) = (mac(other), Family::V4.machine(other));
        script.push(format!("bridge fdb add {mac} dev {TUNNEL} dst {outer}"));
        for family in layout.families() {
            let (pods, end) = (family.pods(other), family.tunnel_end(other));
            script.push(format!("ip neighbour add {end} lladdr {mac} dev {TUNNEL}"));
            script.push(format!("ip route add {pods} via {end} dev {TUNNEL} onlink"));
        }
    }
    script.join("\n")
}
