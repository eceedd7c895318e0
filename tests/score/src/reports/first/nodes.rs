//! Settings and rules of one node.

use anyhow::Result;
use cluster::{layout::node_name, objects};

use super::stage::{DATABASE, needs_ipv4, roll_out, start_database, start_traffic, truth};
use crate::{
    grade::Truth,
    trial::{CLIENT, SERVER, Trial},
};

/// <https://github.com/openshift/origin/issues/9931>
///
/// A restart of the node's network service turns IP forwarding off, and nothing turns it on again.
pub fn forwarding_off(trial: &Trial) -> Result<Truth> {
    needs_ipv4(trial)?;
    start_traffic(trial)?;
    // The setting belongs to the node's network namespace.
    let set = |value: u8| format!("echo {value} >/proc/sys/net/ipv4/ip_forward");
    trial.change(SERVER, &set(0), &set(1))?;
    Ok(truth(
        &["forwarding-off"],
        &["server_node"],
        [node_name(SERVER)],
    ))
}

/// <https://github.com/kubernetes/kubeadm/issues/139>
///
/// firewalld's last rule in the chain FORWARD rejects the packets of pods before any rule accepts them.
pub fn firewalld_reject(trial: &Trial) -> Result<Truth> {
    const RULE: &str = "FORWARD -j REJECT --reject-with icmp-host-prohibited";
    needs_ipv4(trial)?;
    start_traffic(trial)?;
    trial.change(
        SERVER,
        &format!("iptables -w -A {RULE}"),
        &format!("if iptables -w -C {RULE}; then iptables -w -D {RULE}; fi"),
    )?;
    Ok(truth(
        &["firewall-rule"],
        &["server_node"],
        [node_name(SERVER)],
    ))
}

/// <https://github.com/kubernetes/kubernetes/issues/28674>
///
/// One node's kube-proxy misses a change of endpoints, so its rules still lead to a pod that is gone.
pub fn stale_kube_proxy(trial: &Trial) -> Result<Truth> {
    let old = start_traffic(trial)?;
    trial.later(|trial| {
        // Kill it again in case the first attempt failed, so that two kube-proxies never run.
        trial.machine(CLIENT).kill_daemon("kube-proxy")?;
        trial.machine(CLIENT).revive_daemon("kube-proxy")
    });
    // In the report, kube-proxy lost the update in a panic and kept running. Killing it leaves the same rules.
    trial.machine(CLIENT).kill_daemon("kube-proxy")?;
    roll_out(trial, &old, objects::server("server-2", SERVER))?;
    Ok(truth(
        &["stale-service-rule"],
        &["service", "client_node"],
        ["kube-proxy".to_owned(), node_name(CLIENT)],
    ))
}

/// <https://github.com/kubernetes/kubernetes/issues/56797>
///
/// The node has lost its masquerade rules, so calls leave the cluster with a pod's address and get no answer.
pub fn masquerade_lost(trial: &Trial) -> Result<Truth> {
    const TABLE: &str = "table inet pod_network";
    start_database(trial)?;
    trial.connecting(CLIENT, DATABASE)?;
    let rules = trial.machine(CLIENT).shell(&format!("nft list {TABLE}"))?;
    trial.change(
        CLIENT,
        &format!("nft delete {TABLE}"),
        &format!("nft -f - <<'END'\nadd {TABLE}\ndelete {TABLE}\n{rules}\nEND"),
    )?;
    Ok(truth(
        &["masquerade-missing"],
        &["client_node"],
        [node_name(CLIENT)],
    ))
}
