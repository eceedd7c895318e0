//! `cargo xtask score links`: the network loses or delays the packets of one node or one pair, while all pairs have traffic.
//! `docs/dev/grids.md` is the manual.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use cluster::{
    api::{elements, text},
    grade::{Grade, Outcome, label},
    lab::Cluster,
    layout::{Family, NODES, node_name},
    lifeline::sleep_until,
    objects,
    places::pair::exec,
    scene::Scene,
    workload::steady::{SLOW_FILE, Traffic},
};
use serde_json::Value;
use xtask::sh;

use super::{Grid, Run, in_clusters, random::Random};

/// The agents' window, and the time that a call may still wait. Then nothing of the last cell is left.
const FORGOTTEN: Duration = Duration::from_secs(66);
/// The agents see the usual round trips for this long.
const BEFORE_FAULT: Duration = Duration::from_secs(8);

/// The bytes of an answer. TCP repairs most losses in a long one without a timeout.
const ANSWERS: [usize; 4] = [100, 8_000, 60_000, 300_000];

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Fault {
    Loss5,
    Delay,
    Loss20,
    Loss2,
    /// The delay is there before the first call.
    Far,
    /// All servers of the node become slow.
    Slow,
    /// A pod of the node uses up all CPUs.
    Busy,
    /// One server of the node gets a bandwidth limit, and a download uses it up.
    Limit,
}

impl Fault {
    const HEALTHY: [Self; 4] = [Self::Far, Self::Slow, Self::Busy, Self::Limit];
    /// Of every nine cells, seven have these faults.
    const DRAWN: [Self; 7] = [
        Self::Loss5,
        Self::Delay,
        Self::Loss20,
        Self::Loss5,
        Self::Delay,
        Self::Loss20,
        Self::Loss2,
    ];
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Way {
    To,
    From,
    Both,
}

#[derive(Clone, Copy)]
pub struct Cell {
    number: usize,
    fault: Fault,
    way: Way,
    node: usize,
    /// Set if only the packets between the two are hit.
    other: Option<usize>,
    is_heavy: bool,
    traffic: Traffic,
    /// The bytes of an answer over TCP.
    answer: usize,
}

impl Grid for Cell {
    const NAME: &str = "links";

    fn draw(seed: u64, count: usize) -> Vec<Cell> {
        let (mut random, mut healthy) = (Random(seed), Fault::HEALTHY.iter().cycle());
        // Its own numbers, so that the other dimensions of a seed do not depend on it.
        let mut sizes = Random(!seed);
        let draw_one = |number: usize| {
            let node = random.pick(&NODES);
            Cell {
                number,
                fault: *Fault::DRAWN
                    .get(number % 9)
                    .or_else(|| healthy.next())
                    .expect("a cycle has no end"),
                way: random.any(),
                node,
                other: random.pick(&[None, Some(node % NODES.len() + 1)]),
                is_heavy: random.pick(&[false, true]),
                traffic: random.any(),
                answer: sizes.pick(&ANSWERS),
            }
        };
        (0..count).map(draw_one).collect()
    }

    fn name(&self) -> String {
        format!(
            "{:03}-{}-{}-{}-{}-{}-{}b",
            self.number,
            label(&self.fault),
            label(&self.way),
            self.other.map_or("node", |_| "pair"),
            if self.is_heavy { "heavy" } else { "light" },
            label(&self.traffic),
            self.answer()
        )
    }

    fn is_faint(name: &str) -> bool {
        name.contains("-loss2-")
    }
}

pub fn play(cells: &[Cell], run: &Run) -> Result<()> {
    in_clusters(cells, |cluster, cells| play_in_turn(cluster, cells, run))
}

fn play_in_turn(cluster: &Cluster, cells: &[Cell], run: &Run) -> Result<()> {
    let switch = &cluster.control_plane;
    switch.shell("ip tuntap add delay mode tap && ip link set delay up")?;
    // The relay ends with the machine.
    let (mut setsid, relay) = (
        switch.command("setsid"),
        include_str!("../../../corpus/delay.py"),
    );
    sh::run(setsid.args(["--fork", "python3", "-c", relay, "tap", "0.05"]))?;
    let mut forgotten = Instant::now();
    for cell in cells {
        let scene = Scene::create(cluster, &format!("links-{}", cell.number))?;
        let played = cell.play(&scene, run, forgotten);
        switch.shell("nft add table netdev link && nft delete table netdev link")?;
        // The servers stay until their clients are gone, so that no call fails.
        cluster.kubectl(&["delete", "pods", "-n", &scene.namespace, "-lrole=client"])?;
        forgotten = Instant::now() + FORGOTTEN;
        run.record(cell, played)?;
        scene.delete_namespace()?;
    }
    Ok(())
}

/// A relay that falls behind turns a delay into a loss.
fn dropped_by_relay(cluster: &Cluster) -> Result<u64> {
    let devices = cluster
        .control_plane
        .shell("ip -json -stats link show delay")?;
    let devices: Value = serde_json::from_str(&devices)?;
    devices[0]["stats64"]["tx"]["dropped"]
        .as_u64()
        .context("the relay's device has no counters")
}

impl Cell {
    fn answer(&self) -> usize {
        // Long answers would exceed the limit by themselves, so that calls would really fail.
        if self.traffic == Traffic::Lookups || self.fault == Fault::Limit {
            ANSWERS[0]
        } else if self.is_heavy && matches!(self.fault, Fault::Delay | Fault::Far) {
            // The relay cannot keep up with longer ones.
            self.answer.min(ANSWERS[2])
        } else {
            self.answer
        }
    }

    /// `forgotten`: the earliest time for the question.
    fn play(&self, scene: &Scene, run: &Run, forgotten: Instant) -> Result<Outcome> {
        let inject = || self.inject(scene);
        let dropped = dropped_by_relay(scene.cluster)?;

        if self.fault == Fault::Far {
            inject()?;
        }
        self.start_pods(scene)?;
        sleep_until(
            (Instant::now() + BEFORE_FAULT)
                .max(forgotten.checked_sub(run.after).unwrap_or(forgotten)),
        )?;
        if self.fault != Fault::Far {
            inject()?;
        }
        sleep_until(Instant::now() + run.after)?;
        let verdict = scene.verdict(&["-A"])?;
        let evidence = run.evidence(self);
        evidence.save("json", Ok(verdict.to_string()))?;
        evidence.save("recording", scene.ask(&["record", "-A"]))?;
        let dropped = dropped_by_relay(scene.cluster)? - dropped;
        ensure!(
            dropped == 0,
            "the lab failed: its relay dropped {dropped} packets"
        );
        Ok(self.grade(&verdict))
    }

    /// Each node has two servers, each behind a Service, and two clients that each call one server on both other nodes.
    fn start_pods(&self, scene: &Scene) -> Result<()> {
        let places = || {
            NODES
                .into_iter()
                .flat_map(|node| ['a', 'b'].map(|side| (node, side)))
        };
        for (node, side) in places() {
            let name = format!("server-{node}{side}");
            scene.apply(&objects::job(
                &name,
                node,
                &format!("xtask cluster-workload steady-server 100 {}", self.answer()),
            ))?;
            scene.apply(&objects::service(&name, &name))?;
        }
        let mut calls = Vec::new();
        for (node, side) in places() {
            let name = format!("server-{node}{side}");
            let service = scene.service(&objects::service(&name, &name), 1)?;
            scene.wait_for_log(&scene.pods(&name, 1)?[0], "listening")?;
            let address = if self.traffic == Traffic::Lookups {
                service.dns()
            } else {
                service.tcp()
            };
            let rate = if self.is_heavy { 15 } else { 2 };
            calls.push((
                node,
                side,
                format!(
                    "xtask cluster-workload steady-client {} {address} {rate} 100 {} & ",
                    label(&self.traffic),
                    self.answer()
                ),
            ));
        }
        for (node, side) in places() {
            let own = calls.iter().filter(|call| call.0 != node && call.1 == side);
            let command = own.map(|call| call.2.as_str()).collect::<String>() + "wait";
            let mut client = objects::job(&format!("client-{node}{side}"), node, &command);
            client["metadata"]["labels"]["role"] = "client".into();
            scene.apply(&client)?;
        }
        for (node, side) in places() {
            scene.wait_for_log(&scene.pods(&format!("client-{node}{side}"), 1)?[0], "ok")?;
        }
        Ok(())
    }

    fn inject(&self, scene: &Scene) -> Result<()> {
        let (cluster, node) = (scene.cluster, self.node);
        let at_switch = |action| cluster.control_plane.shell(&self.rules(action)).map(drop);
        let start = |node, command: &str| {
            let mut pod = objects::job("load", node, command);
            pod["metadata"]["labels"]["role"] = "client".into();
            scene.start([pod]).map(drop)
        };
        match self.fault {
            Fault::Loss2 => at_switch("numgen random mod 100 < 2 drop"),
            Fault::Loss5 => at_switch("numgen random mod 100 < 5 drop"),
            Fault::Loss20 => at_switch("numgen random mod 100 < 20 drop"),
            Fault::Delay | Fault::Far => at_switch("fwd to delay"),
            Fault::Slow => ['a', 'b'].iter().try_for_each(|side| {
                exec(
                    scene,
                    &format!("server-{node}{side}"),
                    &format!(": >{SLOW_FILE}"),
                )
            }),
            Fault::Busy => start(
                node,
                "for _ in $(seq $((4 * $(nproc)))); do timeout 120 sh -c 'while :; do :; done' & done; wait",
            ),
            Fault::Limit => {
                let server = &scene.pods(&format!("server-{node}a"), 1)?[0];
                let address = server.addresses.tcp().ip();
                cluster.node(node).shell(&format!(
                    "for ns in /run/netns/*; do if nsenter --net=$ns ip addr | grep -qF ' {address}/'; then \
                     exec nsenter --net=$ns tc qdisc add dev eth0 root tbf rate 2mbit burst 16k latency 100ms; fi; done; false"
                ))?;
                exec(
                    scene,
                    &server.name,
                    "timeout 120 nc -l -p 9000 </dev/zero >/dev/null 2>&1 & until netstat -ltn | grep -q :9000; do sleep 0.1; done",
                )?;
                start(
                    node % NODES.len() + 1,
                    &format!("sleep 120 | nc {address} 9000 >/dev/null"),
                )
            }
        }
    }

    /// Rules at the ports of the switch, where no agent sees them.
    fn rules(&self, action: &str) -> String {
        let address = |node| Family::V4.machine(node).to_string();
        let others = NODES
            .into_iter()
            .filter(|node| *node != self.node && self.other.is_none_or(|other| other == *node));
        let (own, others) = (
            address(self.node),
            others.map(address).collect::<Vec<_>>().join(", "),
        );
        let rules = [(Way::From, &own, &others), (Way::To, &others, &own)]
            .into_iter()
            .filter(|(way, ..)| [*way, Way::Both].contains(&self.way));
        let rules: Vec<_> = rules
            .map(|(_, from, to)| format!("ip saddr {{ {from} }} ip daddr {{ {to} }} {action};"))
            .collect();
        let back =
            NODES.map(|node| format!("ip daddr {} fwd to {};", address(node), node_name(node)));
        format!(
            "nft 'table netdev link {{ chain fault {{ type filter hook ingress devices = {{ {} }} priority 0; {} }}; \
             chain back {{ type filter hook ingress device delay priority 0; {} }}; }}'",
            NODES.map(node_name).join(", "),
            rules.concat(),
            back.concat()
        )
    }

    /// A server may call its deleted clients for longer than the pause between two cells.
    fn is_of_earlier_cell(&self, finding: &Value) -> bool {
        let (own, pods) = (
            format!("links-{}/", self.number),
            elements(&finding["pods"]),
        );
        let is_earlier = |pod| text(pod).starts_with("links-") && !text(pod).starts_with(&own);
        !pods.is_empty() && pods.iter().all(is_earlier)
    }

    fn grade(&self, verdict: &Value) -> Outcome {
        let findings: Vec<&Value> = elements(&verdict["findings"])
            .iter()
            .filter(|finding| !matches!(text(&finding["weight"]), "few" | "past"))
            .filter(|finding| !self.is_of_earlier_cell(finding))
            .collect();
        let headlines: Vec<&str> = findings
            .iter()
            .map(|finding| text(&finding["headline"]))
            .collect();
        let named = |headline: &str| {
            NODES
                .into_iter()
                .filter(|node| headline.contains(&node_name(*node)))
                .collect::<Vec<_>>()
        };
        let mut truth: Vec<usize> = self.other.into_iter().chain([self.node]).collect();
        truth.sort_unstable();
        let causes: &[&str] = if self.fault == Fault::Delay {
            &["path-delays-packets"]
        } else {
            &["path-loses-packets", "lost-between-nodes"]
        };
        // One pair of a sick node is a part of the truth.
        let is_wrong = |finding: &&Value| {
            let (nodes, cause) = (named(text(&finding["headline"])), text(&finding["cause"]));
            cause != "unknown" && !causes.contains(&cause)
                || nodes.len() > 2
                || !nodes.is_empty() && !truth.iter().all(|node| nodes.contains(node))
        };
        let grade = match headlines[..] {
            [] if Fault::HEALTHY.contains(&self.fault) => Grade::Quiet,
            _ if Fault::HEALTHY.contains(&self.fault) => Grade::FalseAlarm,
            [] => Grade::Silent,
            _ if findings.iter().any(is_wrong) => Grade::Wrong,
            [only] if named(only) == truth && findings[0]["cause"] != "unknown" => Grade::Named,
            _ => Grade::Partial,
        };
        Outcome::new(grade, headlines.join("\n"))
    }
}
