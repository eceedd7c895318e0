//! What stays on the nodes after an upgrade, a rollback, and each way to remove tracer.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tests::in_kernel::InKernel;
use xtask::{manifests, sh};

use crate::{
    chart::{self, RELEASE},
    lab::Cluster,
    layout::{NODES, node_name},
    objects::idle,
    scene::{Pod, Scene},
    wait,
    workload::lookups,
};

const STATE: &str = "/sys/fs/bpf/tracer";
const HISTORY: &str = "/var/lib/tracer/tracer.tracer/history.gz";
/// The node with the client, and the node that gets excluded.
const CLIENT: usize = 2;
const EXCLUDED: usize = 3;

/// Leaves tracer installed from `deploy/tracer.yaml`.
pub fn upgrades_keep_everything_and_uninstalls_nothing(scene: &Scene) -> Result<()> {
    let cluster = scene.cluster;
    let (_, service) = scene.server(1)?;
    let [client] = scene.start([idle("client", CLIENT)])?;
    let failing = lookups(service.dns(), "servfail.test", 40);
    let fail = || scene.run(&client, &failing)?.expect("servfail", 40);
    fail()?;
    scene.wait_for_lookups(&client, "servfail", 40)?;
    let started = first_entry(scene, &client)?;
    let keeps_history = || {
        let found = first_entry(scene, &client)?;
        ensure!(found == started, "the history has {found}, not {started}");
        Ok(())
    };

    let helm = |words: &[&str]| chart::helm(&cluster.control_plane, words);
    let chart = manifests::chart().display().to_string();
    let upgrade = |value| helm(&["upgrade", RELEASE, &chart, "--reuse-values", value]);
    // Revision 2, which replaces no pod.
    upgrade("--set=updateStrategy.rollingUpdate.maxUnavailable=100%")?;
    let not_there =
        json!({"key": "metadata.name", "operator": "NotIn", "values": [node_name(EXCLUDED)]});
    let terms = json!([{"matchFields": [not_there]}]);
    let exclusion = format!(
        "--set-json=affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms={terms}"
    );
    let excluded = in_kernel(cluster, &[EXCLUDED])?;
    let changes: [&dyn Fn() -> Result<String>; 2] = [
        &|| {
            let said = upgrade(&exclusion)?;
            wait_until_gone(cluster, &excluded)?;
            let is_kept = cluster.node(EXCLUDED).file(HISTORY).exists();
            ensure!(is_kept, "a node that was only excluded lost its history");
            Ok(said)
        },
        &|| helm(&["rollback", RELEASE, "2"]),
    ];
    for (change, failed) in changes.into_iter().zip([80, 120]) {
        let before = cluster.agent(CLIENT)?.pod;
        change()?;
        fail()?;
        wait::until("the node has a new agent", || {
            ensure!(cluster.agent(CLIENT)?.pod != before, "it has the old one");
            Ok(())
        })?;
        scene.wait_for_lookups(&client, "servfail", failed)?;
        keeps_history()?;
    }
    let roll_out = |daemonset| {
        let status = ["rollout", "status", "--timeout=3m", "-n", RELEASE];
        cluster.kubectl(&[&status[..], &[daemonset]].concat())
    };
    roll_out("daemonset/tracer")?;
    // This deletes the agents' DaemonSet and their rights, as an uninstall does. The counters may start at 0.
    upgrade("--set=fullnameOverride=renamed")?;
    roll_out("daemonset/renamed")?;
    keeps_history()?;

    let uninstall = || helm(&["uninstall", RELEASE]);
    check_removal(cluster, "helm uninstall", uninstall)?;
    helm(&["install", RELEASE, &chart, "--set=podSource=cri"])?;
    cluster.agent(CLIENT)?;
    fail()?;
    scene.wait_for_lookups(&client, "servfail", 40)?;
    check_removal(cluster, "helm uninstall with podSource=cri", uninstall)?;

    let manifest = sh::root().join("deploy/tracer.yaml").display().to_string();
    cluster.kubectl(&["apply", "-f", &manifest])?;
    // Kubernetes may delete the Secret with its account, before kubectl gets to it.
    let delete = || cluster.kubectl(&["delete", "--ignore-not-found", "-f", &manifest]);
    check_removal(cluster, "kubectl delete", delete)?;
    cluster.kubectl(&["apply", "-f", &manifest])?;
    in_kernel(cluster, &NODES).map(drop)
}

/// Checks that `remove` leaves no pod, program, map or history on any node.
fn check_removal(cluster: &Cluster, name: &str, remove: impl Fn() -> Result<String>) -> Result<()> {
    let all = in_kernel(cluster, &NODES)?;
    let has_history = |node: &usize| cluster.node(*node).file(HISTORY).exists();
    wait::until("each node has its history", || {
        ensure!(NODES.iter().all(has_history), "one has none");
        Ok(())
    })?;
    let started = Instant::now();
    remove()?;
    wait::until("the agents' pods are gone", || {
        ensure!(cluster.api.list(chart::AGENTS)?.is_empty(), "one is left");
        Ok(())
    })?;
    let took = started.elapsed();
    sh::step(format!("the agents' pods ended {took:.1?} after {name}"));
    wait_until_gone(cluster, &all).context(name.to_owned())?;
    ensure!(!NODES.iter().any(has_history), "{name} has left a history");
    Ok(())
}

/// The time of the first entry about the pod in its node's history.
fn first_entry(scene: &Scene, pod: &Pod) -> Result<Value> {
    wait::until("the history has the pod", || {
        let path = format!("/api/v1/findings?pod={}", scene.qualified(&pod.name));
        let history = scene.cluster.agent(pod.node)?.get(&path)?;
        let time = serde_json::from_str::<Value>(&history)?["entries"][0]["time"].clone();
        ensure!(time.is_string(), "it has {history}");
        Ok(time)
    })
}

/// Waits for the agents of these nodes.
fn in_kernel(cluster: &Cluster, nodes: &[usize]) -> Result<Vec<(usize, InKernel)>> {
    let of = |node: &usize| Ok((*node, InKernel::of(cluster.agent(*node)?.pid()?)?));
    nodes.iter().map(of).collect()
}

fn wait_until_gone(cluster: &Cluster, all: &[(usize, InKernel)]) -> Result<()> {
    all.iter().try_for_each(|(node, objects)| {
        wait::until("the programs and maps are gone", || objects.are_gone())?;
        let is_left = cluster.node(*node).file(STATE).exists();
        ensure!(!is_left, "node {node} still has its state directory");
        Ok(())
    })
}
