//! A stand-in for the DNS of EKS Auto Mode: CoreDNS is a daemon of each node, at the cluster's usual DNS address. No
//! Service has that address.

use anyhow::Result;
use xtask::disk;

use crate::{
    coredns::COREFILE,
    layout::{CONTROL_PLANE, Family::V4},
    machine::Machine,
    wait,
};

pub const DAEMON: &str = "coredns";

/// Returns when it listens.
pub fn start(node: &Machine) -> Result<()> {
    let address = V4.dns_service();
    node.shell(&format!("ip address add {address}/32 dev lo"))?;
    let corefile = COREFILE
        .replace("ready", &format!("bind {address}"))
        .replace(
            "pods insecure",
            "pods insecure\nkubeconfig admin.kubeconfig",
        )
        .replace("/etc/resolv.conf", &V4.machine(CONTROL_PLANE).to_string());
    disk::write(node.file("/run/Corefile"), corefile)?;
    node.start_daemon(&format!("{DAEMON} -conf /run/Corefile"))?;
    wait_until_listening(node)
}

pub fn wait_until_listening(node: &Machine) -> Result<()> {
    let listeners = || node.shell("ss -Hlnu sport = :53 | grep .");
    wait::until("the node's DNS server listens", listeners).map(drop)
}
