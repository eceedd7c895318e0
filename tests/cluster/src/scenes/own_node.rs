//! Three agents on one kernel: each counts only its own node.

use std::net::SocketAddr;

use anyhow::{Result, ensure};

use crate::{
    agent::Agent,
    layout::NODES,
    metrics::Metrics,
    objects::idle,
    scene::Scene,
    wait,
    workload::{DNS_PORT, connects, lookups},
};

/// Nothing listens there.
const CLOSED_PORT: u16 = 81;
/// The nftables table on the server's node that drops queries.
const BLOCKED: &str = "inet own_node";
/// The systemd unit of the client on the host.
const UNIT: &str = "backup";

/// The failures of one node or one owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Failures {
    servfail: u64,
    timeout: u64,
    refused: u64,
    netfilter_drop: u64,
}

impl Failures {
    /// Reads `tracer_node_*` or `tracer_pod_*`.
    fn read(metrics: &Metrics, level: &str, owner: &[(&str, &str)]) -> Self {
        let sum = |metric: &str, label| {
            metrics.count(
                &format!("tracer_{level}_{metric}_total"),
                &[owner, &[label]].concat(),
            )
        };
        Self {
            servfail: sum("dns_lookups", ("outcome", "servfail")),
            timeout: sum("dns_lookups", ("outcome", "timeout")),
            refused: sum("connects", ("result", "refused")),
            netfilter_drop: sum("drops", ("reason", "netfilter_drop")),
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            servfail: self.servfail + other.servfail,
            timeout: self.timeout + other.timeout,
            refused: self.refused + other.refused,
            netfilter_drop: self.netfilter_drop + other.netfilter_drop,
        }
    }
}

/// The server is on node2. A pod on node1 and a host process on node3 get errors from it, and node2 drops the
/// queries of a pod on node3. Each node's totals must grow by exactly what its own clients counted, so that
/// the sum over all nodes is correct too.
pub fn each_agent_counts_only_its_node(scene: &Scene) -> Result<()> {
    let cluster = scene.cluster;
    scene.apply(&idle("failing", 1))?;
    scene.apply(&idle("blocked", 3))?;
    let (server, _) = scene.server(2)?;
    let [failing, blocked] = scene.start([idle("failing", 1), idle("blocked", 3)])?;
    let agents: Vec<Agent> = NODES
        .map(|node| cluster.agent(node))
        .into_iter()
        .collect::<Result<_>>()?;
    let mut before = Vec::new();
    for agent in &agents {
        let name = &agent.node.name;
        ensure!(
            agent.snapshot()?["shared_kernel"] == true,
            "{name} has not noticed that it shares the kernel"
        );
        let metrics = agent.metrics()?;
        ensure!(
            metrics.count("tracer_node_shared_kernel", &[]) == 1,
            "{name} lacks tracer_node_shared_kernel"
        );
        before.push(Failures::read(&metrics, "node", &[]));
    }

    let [mut of_failing, mut of_blocked, mut of_host] = [Failures::default(); 3];
    for dns in server.addresses.each(DNS_PORT) {
        let closed = SocketAddr::new(dns.ip(), CLOSED_PORT);
        let backup = |client: String| scene.run_on_host(3, UNIT, &client);
        of_failing.servfail += scene
            .run(&failing, &lookups(dns, "servfail.test", 11))?
            .count("servfail");
        of_failing.refused += scene.run(&failing, &connects(closed, 7))?.count("refused");
        of_host.servfail += backup(lookups(dns, "servfail.test", 13))?.count("servfail");
        of_host.refused += backup(connects(closed, 3))?.count("refused");
    }
    let rules = cluster.layout.each(|family| {
        format!(
            "add rule {BLOCKED} forward {} saddr {} udp dport {DNS_PORT} drop",
            family.nft(),
            family.pods(3)
        )
    });
    cluster.node(2).shell(&format!(
        "nft 'add table {BLOCKED}; add chain {BLOCKED} forward {{ type filter hook forward priority 0; }}; {}'",
        rules.join("; ")
    ))?;
    let reports: Vec<_> = (server.addresses.each(DNS_PORT))
        .map(|dns| scene.run(&blocked, &lookups(dns, "ok.test", 5)))
        .collect();
    cluster
        .node(2)
        .shell(&format!("nft delete table {BLOCKED}"))?;
    for report in reports {
        of_blocked.timeout += report?.count("timeout");
    }
    let families = server.addresses.0.len() as u64;
    let all = of_failing.plus(of_host).plus(of_blocked);
    let planned = (24 * families, 10 * families, 5 * families);
    ensure!(
        (all.servfail, all.refused, all.timeout) == planned,
        "the clients counted {all:?}"
    );

    // Each query is one packet.
    let dropped = Failures {
        netfilter_drop: of_blocked.timeout,
        ..Failures::default()
    };
    let own = [of_failing, dropped, of_blocked.plus(of_host)];
    let unit = format!("{UNIT}.service");
    let owners = [
        (1, &*scene.namespace, &*failing.name, of_failing),
        (3, &scene.namespace, &blocked.name, of_blocked),
        (3, "(host)", &unit, of_host),
    ];
    wait::until("each node has counted its own failures", || {
        for (index, agent) in agents.iter().enumerate() {
            let (name, metrics) = (&agent.node.name, agent.metrics()?);
            let (counted, wanted) = (
                Failures::read(&metrics, "node", &[]),
                before[index].plus(own[index]),
            );
            ensure!(counted == wanted, "{name} has {counted:?}, not {wanted:?}");
            for (node, namespace, pod, failures) in owners {
                let counted =
                    Failures::read(&metrics, "pod", &[("namespace", namespace), ("pod", pod)]);
                let wanted = if node == NODES[index] {
                    failures
                } else {
                    Failures::default()
                };
                ensure!(
                    counted == wanted,
                    "{name} has {counted:?} for {pod}, not {wanted:?}"
                );
            }
        }
        Ok(())
    })?;
    let event = scene.last_event(&blocked, "dns_failure")?;
    ensure!(
        event["cause"] == "no_answer",
        "the client's node knows of the drop on the server's: {event}"
    );
    agents.iter().try_for_each(Agent::knows_every_owner)
}
