//! `kubectl tracer why` combines the evidence of several nodes. The clients and the servers are on different nodes.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use xtask::disk;

use super::findings::ongoing;
use crate::{
    api::{elements, text},
    layout::{NODES, Network, node_name},
    network::TUNNEL_PORT,
    objects::{daemonset, job, pod, server, service},
    scene::{Scene, Skipped},
    wait,
    workload::{calls, connects, keeps_connecting, lookups, serve},
};

/// Each entry has a client on node 1, the cause of its failures, the node that knows the cause, and words of
/// the finding's sentence.
const FAULTS: [(&str, &str, &str, &str); 5] = [
    ("to-prices", "listens-on-other-port", "node2", "8000"),
    ("to-guarded", "network-policy", "node3", "/nobody"),
    ("asks-guarded", "network-policy", "node3", "/nobody"),
    ("to-gone", "deleted-pod", "node3", "/gone"),
    ("to-empty", "service-selects-no-pod", "node1", "/empty"),
];

/// The ongoing findings for the scene's pods whose names start with `pod`.
fn findings<'a>(scene: &Scene, verdict: &'a Value, pod: &str) -> Vec<&'a Value> {
    let name = scene.qualified(pod);
    let has_pod = |of: &&Value| {
        elements(&of["pods"])
            .iter()
            .any(|pod| text(pod).starts_with(&name))
    };
    ongoing(verdict).filter(has_pod).collect()
}

/// Like [`findings`], but fails unless there is exactly one.
fn only<'a>(scene: &Scene, verdict: &'a Value, pod: &str) -> Result<&'a Value> {
    match findings(scene, verdict, pod)[..] {
        [only] => Ok(only),
        ref all => bail!(
            "{pod} has {:#?}",
            all.iter().map(|of| &of["sentence"]).collect::<Vec<_>>()
        ),
    }
}

/// Starts the servers of [`FAULTS`] and their clients, and a DaemonSet that calls a server behind a NetworkPolicy.
fn start_faults(scene: &Scene) -> Result<()> {
    let servers = scene.start([
        job("prices", 2, &format!("{} --tcp '[::]:8000'", serve())),
        server("guarded", 3),
        server("gone", 3),
    ])?;
    for server in &servers {
        scene.wait_for_log(server, "listening")?;
    }
    let [_, _, gone] = &servers;
    let behind = |name| scene.service(&service(name, name), 1);
    let guarded = behind("guarded")?;
    scene.policy("nobody", "guarded", json!({"policyTypes": ["Ingress"]}))?;
    let clients = [
        calls(behind("prices")?.tcp()),
        keeps_connecting(guarded.tcp()),
        format!(
            "for _ in $(seq 300); do {}; done",
            lookups(guarded.dns(), "ok.test", 5)
        ),
        calls(gone.addresses.tcp()),
        calls(scene.service(&service("empty", "nobody"), 0)?.tcp()),
    ];
    scene.start::<5>(std::array::from_fn(|n| pod(FAULTS[n].0, 1, &clients[n])))?;
    scene.apply(&daemonset(&pod(
        "everywhere",
        1,
        &keeps_connecting(guarded.tcp()),
    )))?;
    scene.cluster.api.delete(&scene.path("/pods/gone"))
}

fn check(
    scene: &Scene,
    verdict: &Value,
    (pod, cause, node, words): (&str, &str, &str, &str),
) -> Result<()> {
    let finding = only(scene, verdict, pod)?;
    let is_right = finding["cause"] == cause
        && (finding["cause_node"] == node || cause == "network-policy")
        && text(&finding["sentence"]).contains(words);
    ensure!(
        is_right,
        "{pod} has no {cause} on {node} with {words:?}: {finding:#}"
    );
    Ok(())
}

/// Five clients fail at once, and each kind of question names their causes.
pub fn causes_on_other_nodes_are_named(scene: &Scene) -> Result<()> {
    start_faults(scene)?;
    let namespace = &*scene.namespace;
    let named = wait::until("the cluster's verdict has all causes", || {
        let verdict = scene.verdict(&["-A"])?;
        ensure!(
            verdict["nodes"]["asked"].as_array().map(Vec::len) == Some(3),
            "{verdict}"
        );
        FAULTS
            .into_iter()
            .try_for_each(|fault| check(scene, &verdict, fault))
    });
    scene.save("faults-on-other-nodes", &["-n", namespace])?;
    named?;
    // Each of these questions finds the server's node in a different way: by the Service, the pod, or the address range.
    for fault in [FAULTS[0], FAULTS[2], FAULTS[3]] {
        wait::until("a pod's verdict has its cause", || {
            check(scene, &scene.verdict(&[&scene.qualified(fault.0)])?, fault)
        })?;
    }
    for words in [&["ds/everywhere"][..], &["-l", "app=everywhere"]] {
        wait::until("a workload has one finding", || {
            let verdict = scene.verdict(&[words, &["-n", namespace]].concat())?;
            let finding = only(scene, &verdict, "everywhere")?;
            let is_right = finding["cause"] == "network-policy"
                && finding["hit"][0] == "3 of 3 pods, on node1, node2 and node3"
                && findings(scene, &verdict, "to-").is_empty();
            ensure!(is_right, "{verdict:#}");
            Ok(())
        })?;
    }
    wait::until("a Service has one finding", || {
        let verdict = scene.verdict(&["svc/prices", "-n", namespace])?;
        ensure!(elements(&verdict["findings"]).len() == 1, "{verdict:#}");
        check(scene, &verdict, FAULTS[0])
    })?;
    let of_others = scene.verdict(&["deployment", "coredns", "-n", "kube-system"])?;
    ensure!(
        findings(scene, &of_others, "to-").is_empty(),
        "{of_others:#}"
    );
    wait::until("the timeline has both nodes and all causes", || {
        let timeline = scene.ask(&["why", "-n", namespace, "--since", "10m"])?;
        let causes = FAULTS.map(|(_, cause, ..)| format!("[{cause}]"));
        for word in causes.iter().map(|of| &**of).chain(["node1: ", "node2: "]) {
            ensure!(timeline.contains(word), "it lacks {word}: {timeline}");
        }
        Ok(())
    })?;
    check_other_commands(scene)?;

    let file = scene.cluster.folder().join("cluster.recording");
    let agent = scene.cluster.agent(2)?.pod;
    wait::until("a recording has the cause", || {
        disk::write(&file, scene.ask(&["record", "-A"])?)?;
        let judged = scene.cluster.control_plane.shell(&format!(
            "kubectl exec -i -n tracer {agent} -- tracer why --from - --output json < {}",
            file.display()
        ))?;
        check(scene, &serde_json::from_str(&judged)?, FAULTS[0])
    })
}

/// `top`, `events` and `doctor` cover all nodes too.
fn check_other_commands(scene: &Scene) -> Result<()> {
    let namespace = &*scene.namespace;
    wait::until("top has the cause on the server's node", || {
        let top = scene.ask(&["top", "--once", "-n", namespace])?;
        ensure!(top.contains(FAULTS[0].1), "{top}");
        Ok(())
    })?;
    wait::until("each node has sent an event", || {
        let words = ["events", "--since=20s", "--for=1s", "-ojson"];
        let lines = scene.ask(&[&words[..], &["-n", namespace]].concat())?;
        let events = lines.lines().map(serde_json::from_str::<Value>);
        let events = events.collect::<Result<Vec<_>, _>>()?;
        let has_sent = |node| events.iter().any(|of| of["node"] == node_name(node));
        ensure!(NODES.into_iter().all(has_sent), "{lines}");
        Ok(())
    })?;
    let doctor = scene.ask(&["doctor"])?;
    let rows = doctor.lines().filter(|row| row.starts_with("node"));
    ensure!(rows.count() == NODES.len(), "{doctor}");
    Ok(())
}

/// Starts two servers on node 3. Each has a client on each of the other nodes. Pods on node 3 call the other nodes.
fn start_traffic(scene: &Scene) -> Result<()> {
    let servers = scene.start([
        server("a", 3),
        server("b", 3),
        server("c", 1),
        server("d", 2),
    ])?;
    let pairs = [(1, 0), (1, 1), (2, 0), (2, 1), (3, 2), (3, 3), (1, 3)];
    for server in &servers {
        scene.wait_for_log(server, "listening")?;
    }
    scene.start(pairs.map(|(node, to)| {
        let server = &servers[to];
        let call = connects(server.addresses.tcp(), 1);
        let name = format!("client-{node}-{}", server.name);
        pod(
            &name,
            node,
            &format!("for _ in $(seq 900); do {call} --timeout 1; sleep 0.3; done"),
        )
    }))?;
    Ok(())
}

/// Runs a function while the switch between the nodes drops these packets, in both directions.
fn while_switch_drops(
    scene: &Scene,
    packets: &str,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (switch, port) = (&scene.cluster.control_plane, node_name(3));
    let chain = |hook| {
        format!(
            "chain {hook}_ {{ type filter hook {hook} device \"{port}\" priority 0; {packets} drop; }}\n"
        )
    };
    let rules = format!(
        "table netdev cut {{\n{}{}}}\n",
        chain("ingress"),
        chain("egress")
    );
    switch.feed(&["nft", "-f", "-"], &rules)?;
    let played = work();
    switch.shell("nft delete table netdev cut")?;
    played
}

/// Waits until the cluster's verdict has exactly one finding for the clients that call node 3, and `check` accepts it.
fn expect_one(scene: &Scene, name: &str, check: impl Fn(&Value, &Value) -> bool) -> Result<()> {
    let named = wait::until("the cluster has one finding for node3", || {
        let verdict = scene.verdict(&["-A", "--node-timeout", "5"])?;
        let finding = only(scene, &verdict, "client-")?;
        let pods = elements(&finding["pods"]);
        let is_hit = |pod| pods.contains(&json!(scene.qualified(pod)));
        let has_pods =
            ["client-1-a", "client-2-b"].into_iter().all(is_hit) && !is_hit("client-1-d");
        ensure!(has_pods && check(&verdict, finding), "{finding:#}");
        Ok(())
    });
    scene.save(name, &["-n", &scene.namespace, "--node-timeout", "5"])?;
    named
}

/// First the switch drops node 3's tunnel packets, which no node can see.
/// Then node 3 is cut off completely, like a paused virtual machine.
pub fn a_blocked_tunnel_and_a_paused_node_are_named(scene: &Scene) -> Result<()> {
    if scene.cluster.layout.network() != Network::Vxlan {
        bail!(Skipped("this cluster has no tunnel"));
    }
    start_traffic(scene)?;
    let names_node = |finding: &Value, words| text(&finding["sentence"]).contains(words);
    while_switch_drops(scene, &format!("udp dport {TUNNEL_PORT}"), || {
        expect_one(scene, "blocked-tunnel", |_, finding| {
            finding["cause"] == "tunnel-silent" && names_node(finding, "to or from node node3")
        })?;
        scene
            .cluster
            .control_plane
            .shell("nft add rule netdev cut ingress_ drop; nft add rule netdev cut egress_ drop")?;
        let is_silent = |verdict: &Value, finding: &Value| {
            finding["headline"] == "Node node3 does not answer other nodes (likely)"
                && verdict["nodes"]["unanswered"][0]["node"] == "node3"
        };
        expect_one(scene, "paused-node", is_silent)?;
        // Once the neighbour entries for node 3 are gone, the calls and kubectl fail in a different way.
        // The entries would expire within a minute anyway.
        let cluster = scene.cluster;
        let address = cluster.layout.primary().machine(3);
        for machine in [&cluster.control_plane, cluster.node(1), cluster.node(2)] {
            machine.shell(&format!("ip neighbour flush to {address}"))?;
        }
        expect_one(scene, "dead-node", |verdict, finding| {
            is_silent(verdict, finding)
                && names_node(finding, "learns no MAC address")
                && text(&verdict["nodes"]["unanswered"][0]["reason"]).contains("no route to host")
        })
    })?;
    wait::until("node3 answers again", || {
        let verdict = scene.verdict(&["node/node3"])?;
        let unanswered = verdict["nodes"]["unanswered"]
            .as_array()
            .context("no list")?;
        ensure!(unanswered.is_empty(), "{verdict}");
        Ok(())
    })
}
