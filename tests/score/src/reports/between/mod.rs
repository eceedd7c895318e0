//! Replays of public reports in which the cause is on the server's node, in its pod, or between the nodes.

use anyhow::Result;
use cluster::{
    layout::{CONTROL_PLANE, NODES, Network, node_name},
    network::{TUNNEL, TUNNEL_PORT},
    objects::{self, job, pod},
    scene::Skipped,
    workload::{self, TCP_PORT},
};

use crate::{
    grade::Truth,
    trial::{CLIENT, Fault, SERVER, Trial, repeated},
};

pub const ALL: &[Fault] = &[
    Fault {
        name: "between/security_group_blocks_vxlan",
        is_local: false,
        inject: security_group_blocks_vxlan,
    },
    Fault {
        name: "between/forward_policy_drop",
        is_local: false,
        inject: forward_policy_drop,
    },
    Fault {
        name: "between/listens_on_localhost",
        is_local: true,
        inject: listens_on_localhost,
    },
    Fault {
        name: "between/switch_with_smaller_mtu",
        is_local: false,
        inject: switch_with_smaller_mtu,
    },
    Fault {
        name: "between/tunnel_mac_changed",
        is_local: false,
        inject: tunnel_mac_changed,
    },
];

fn need_tunnel(trial: &Trial) -> Result<()> {
    if trial.scene.cluster.layout.network() == Network::Vxlan {
        Ok(())
    } else {
        Err(anyhow::Error::msg(Skipped("it needs VXLAN")))
    }
}

/// Adds a rule for the frames from one node to another until the trial ends.
/// It does not apply to the control plane's frames.
pub fn filter_in_switch(trial: &Trial, rule: &str) -> Result<()> {
    let script = format!(
        "nft -f - <<'END'\ntable bridge underlay {{\nchain ports {{\n\
         type filter hook forward priority 0\n{rule}\n}}\n}}\nEND"
    );
    let repair = "nft add table bridge underlay; nft delete table bridge underlay";
    trial.change(CONTROL_PLANE, &script, repair)
}

/// <https://github.com/coreos/tectonic-installer/issues/181>
///
/// The cloud's security group does not allow the UDP port of VXLAN, so the tunnel's packets never arrive.
fn security_group_blocks_vxlan(trial: &Trial) -> Result<Truth> {
    need_tunnel(trial)?;
    let (_, service) = trial.scene.server(SERVER)?;
    trial.connecting(CLIENT, service.tcp())?;
    filter_in_switch(trial, &format!("udp dport {TUNNEL_PORT} drop"))?;
    Ok(Truth {
        causes: &["tunnel-silent"],
        hops: &["network"],
        objects: vec![TUNNEL_PORT.to_string(), node_name(SERVER)],
    })
}

/// <https://github.com/kubernetes/kubernetes/issues/108718>
///
/// The chain FORWARD of the server's node has the policy DROP, and no rule accepts new connections to its pods.
fn forward_policy_drop(trial: &Trial) -> Result<Truth> {
    let (_, service) = trial.scene.server(SERVER)?;
    trial.connecting(CLIENT, service.tcp())?;
    let family = trial.scene.cluster.layout.primary();
    let iptables = family.pick("iptables", "ip6tables");
    let policy = |target: &str| format!("{iptables} -w -P FORWARD {target}");
    trial.change(SERVER, &policy("DROP"), &policy("ACCEPT"))?;
    Ok(Truth {
        causes: &["firewall-rule"],
        hops: &["server_node"],
        objects: vec![node_name(SERVER)],
    })
}

/// <https://github.com/kubernetes/website/issues/7281>
///
/// The server listens only on localhost, so its pod refuses each connection from outside.
fn listens_on_localhost(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    let (_, service) = scene.server(SERVER)?;
    trial.connecting(CLIENT, service.tcp())?;
    let command = format!("{} --tcp 127.0.0.1:{TCP_PORT}", workload::serve());
    let mut next = job("server-v2", SERVER, &command);
    next["metadata"]["labels"]["app"] = "server".into();
    let [next] = scene.start([next])?;
    scene.wait_for_log(&next, "listening")?;
    scene.cluster.api.delete(&scene.path("/pods/server"))?;
    Ok(Truth {
        causes: &["listens-on-loopback"],
        hops: &["server_pod"],
        objects: vec![scene.qualified(&next.name)],
    })
}

/// <https://github.com/contiv/vpp/issues/944>
///
/// The switch has a smaller MTU than the nodes assume, so it silently drops the tunnel's full packets.
fn switch_with_smaller_mtu(trial: &Trial) -> Result<Truth> {
    let scene = &trial.scene;
    let serve = format!(
        "mkdir -p /tmp/www; head -c 20000 /dev/zero >/tmp/www/page; httpd -p {TCP_PORT} -h /tmp/www && echo listening"
    );
    let [server] = scene.start([pod("server", SERVER, &serve)])?;
    scene.wait_for_log(&server, "listening")?;
    let address = scene
        .service(&objects::service("server", "server"), 1)?
        .tcp();
    let fetch = format!(
        "if timeout 3 wget -q -O /dev/null 'http://{address}/page' 2>/dev/null; then echo fetched; else echo failed; fi"
    );
    trial.healthy(pod("client", CLIENT, &repeated(&fetch)), "fetched")?;
    // A bridge ignores the MTU of its ports for packets whose segmentation is offloaded.
    filter_in_switch(trial, "meta length > 1450 drop")?;
    Ok(Truth {
        causes: &["large-packets-lost"],
        hops: &["network"],
        objects: vec!["MTU".to_owned(), node_name(SERVER)],
    })
}

/// <https://github.com/flannel-io/flannel/issues/1155>
///
/// systemd gives the tunnel device of the server's node a new MAC address, while the other nodes send to the old one.
fn tunnel_mac_changed(trial: &Trial) -> Result<Truth> {
    need_tunnel(trial)?;
    let (_, service) = trial.scene.server(SERVER)?;
    trial.connecting(CLIENT, service.tcp())?;
    let layout = trial.scene.cluster.layout;
    let usual = |node: usize| format!("02:00:00:00:01:{node:02x}");
    let set = |mac: &str| {
        let mut script = vec![format!("ip link set {TUNNEL} address {mac}")];
        // When its MAC address changes, the device loses even its permanent neighbour entries.
        for other in NODES.into_iter().filter(|node| *node != SERVER) {
            script.extend(layout.each(|family| {
                let (end, mac) = (family.tunnel_end(other), usual(other));
                format!("ip neighbour replace {end} lladdr {mac} dev {TUNNEL}")
            }));
        }
        script.join("\n")
    };
    trial.change(SERVER, &set("6a:31:c4:0b:97:52"), &set(&usual(SERVER)))?;
    Ok(Truth {
        causes: &["tunnel-wrong-mac"],
        hops: &["server_node", "network"],
        objects: vec![TUNNEL.to_owned(), node_name(SERVER)],
    })
}
