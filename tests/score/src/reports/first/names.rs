//! Names that do not resolve.

use anyhow::{Result, ensure};
use cluster::{
    api::is_ready,
    coredns::{COREFILE, REPLICAS},
    layout::{CONTROL_PLANE, Family, NODES},
    wait,
    workload::TCP_PORT,
};
use serde_json::{Value, json};
use xtask::disk;

use super::stage::{DATABASE, client_by_name, start_database, truth};
use crate::{
    grade::Truth,
    trial::{SERVER, Trial},
};

const COREDNS_PODS: &str = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns";

/// <https://github.com/kubernetes/kubernetes/issues/110217>
///
/// The client uses the short name `kubernetes`, but that Service is in another namespace.
pub fn other_namespace(trial: &Trial) -> Result<Truth> {
    start_unresolved(trial, client_by_name("kubernetes", 443))?;
    Ok(truth(
        &["service-in-other-namespace"],
        &["client_pod", "name"],
        ["kubernetes".to_owned()],
    ))
}

/// <https://github.com/kubernetes/dns/issues/316>
///
/// A pod on the host's network lacks `dnsPolicy: ClusterFirstWithHostNet`, so it asks a server that knows no Services.
pub fn host_network(trial: &Trial) -> Result<Truth> {
    trial.scene.server(SERVER)?;
    let mut client = client_by_name("server", TCP_PORT);
    client["spec"]["hostNetwork"] = true.into();
    start_unresolved(trial, client)?;
    Ok(truth(
        &["resolver-outside-cluster"],
        &["client_pod", "name"],
        ["dnsPolicy".to_owned(), "ClusterFirstWithHostNet".to_owned()],
    ))
}

/// <https://github.com/coredns/coredns/issues/2113>
///
/// The server that CoreDNS forwards to is down, so lookups of names outside the cluster hang.
pub fn upstream_down(trial: &Trial) -> Result<Truth> {
    const NAME: &str = "db.example.test";
    start_database(trial)?;
    let original = trial.machine(CONTROL_PLANE).shell("cat /run/Corefile")?;
    // The short TTL keeps the cache from hiding the fault.
    let with_name = format!(
        "{original}\n{NAME}:53 {{\nhosts {{\n{} {NAME}\nttl 1\n}}\n}}\n",
        DATABASE.ip()
    );
    trial.later(move |trial| restart_upstream(trial, &original));
    restart_upstream(trial, &with_name)?;
    trial.healthy(client_by_name(NAME, DATABASE.port()), "established")?;
    trial.filter(
        CONTROL_PLANE,
        "chain input {\ntype filter hook input priority 0\nudp dport 53 drop\ntcp dport 53 drop\n}",
    )?;
    let upstream = Family::V4.machine(CONTROL_PLANE).to_string();
    Ok(truth(
        &["dns-upstream-silent"],
        &["name"],
        [upstream, "upstream".to_owned()],
    ))
}

/// <https://github.com/coredns/coredns/issues/6321>, with the cause as in
/// <https://github.com/coredns/coredns/issues/1986>
///
/// The nodes' `resolv.conf` names the local stub 127.0.0.53, so CoreDNS forwards to itself and exits after each start.
pub fn coredns_loop(trial: &Trial) -> Result<Truth> {
    const FILE: &str = "/run/config/resolv.conf";
    trial.scene.server(SERVER)?;
    trial.healthy(client_by_name("server", TCP_PORT), "established")?;
    // This repair runs last, when the files are right again.
    trial.later(|trial| {
        set_corefile(trial, COREFILE)?;
        wait_for_coredns(trial)
    });
    let upstream = trial.scene.cluster.layout.primary().machine(CONTROL_PLANE);
    let repair = format!("echo nameserver {upstream} >{FILE}");
    for node in NODES {
        trial.change(
            node,
            &format!("echo nameserver 127.0.0.53 >{FILE}"),
            &repair,
        )?;
    }
    // kubeadm's Corefile has the plugin `loop`.
    set_corefile(trial, &COREFILE.replace("errors", "errors\n    loop"))?;
    Ok(truth(
        &["dns-forwarding-loop"],
        &["name"],
        ["coredns", "CoreDNS", "kube-dns"].map(str::to_owned),
    ))
}

/// Starts a client that calls a name that never resolves, and waits for the first failure.
fn start_unresolved(trial: &Trial, client: Value) -> Result<()> {
    let [client] = trial.scene.start([client])?;
    trial.scene.wait_for_log(&client, "unresolved").map(drop)
}

fn restart_upstream(trial: &Trial, corefile: &str) -> Result<()> {
    let machine = trial.machine(CONTROL_PLANE);
    disk::write(machine.file("/run/Corefile"), corefile)?;
    machine.kill_daemon("coredns")?;
    machine.revive_daemon("coredns")
}

/// Changes CoreDNS's ConfigMap, and has its pods replaced.
fn set_corefile(trial: &Trial, corefile: &str) -> Result<()> {
    let api = &trial.scene.cluster.api;
    let changes = json!({"data": {"Corefile": corefile}});
    api.patch(
        "/api/v1/namespaces/kube-system/configmaps/coredns",
        &changes,
    )?;
    api.delete(&format!("{COREDNS_PODS}&gracePeriodSeconds=1"))
}

fn wait_for_coredns(trial: &Trial) -> Result<()> {
    let cluster = trial.scene.cluster;
    let works = |pod: &Value| is_ready(pod) && pod["metadata"]["deletionTimestamp"].is_null();
    wait::until("CoreDNS is back", || {
        let pods = cluster.api.list(COREDNS_PODS)?;
        ensure!(
            pods.len() == REPLICAS && pods.iter().all(works),
            "its new pods are not ready"
        );
        Ok(())
    })?;
    let service = cluster
        .api
        .get("/api/v1/namespaces/kube-system/services/kube-dns")?;
    cluster.wait_for_service(&service, REPLICAS)
}
