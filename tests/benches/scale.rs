//! The agent on a full node and on one ten times as large, at rest and in an outage. A baseline takes turns with the build
//! under test, and the outage on the full node is then repeated in each round.

use std::process::Command;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::Result;
use serde::Serialize;
use tests::bench::builds::{self, Build};
use tests::bench::table::Table;
use tests::bench::{Spread, full_node as load};
use tests::host::HostLock;
use tests::memory::{
    most_resident, of_maps, processor_time, resident, resident_from_now, thread_time,
};
use tests::process;
use tests::{Agent, Netns};

use crate::driver::{Bench, MIB};

/// Pods of a full node, and ten times as many.
const PODS: [usize; 2] = [250, 2_500];
/// Failures of each pod in a second: a million a minute on the large node.
const FAILURES: f64 = 400.0 / 60.0;
/// Of each measurement.
const TIME: Duration = Duration::from_secs(15);
/// The agent's threads that ask conntrack, cgroup files and network cards for evidence. They also name the other end of
/// each event.
const EVIDENCE: [&str; 3] = ["tracer-facts", "tracer-names", "tracer-ports"];
const QUESTIONS: u32 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Load {
    Rest,
    /// Refused connects in every pod.
    Outage,
}

/// The agent under one load, scraped every second.
#[derive(Debug, Serialize)]
struct Row {
    build: &'static str,
    pods: usize,
    load: Load,
    connections: usize,
    failures_per_second: f64,
    /// Refused connects that were caused, and that the agent counted.
    refused: [u64; 2],
    resident_mib: f64,
    /// The most during the load and the questions after it.
    peak_mib: f64,
    maps_mib: f64,
    /// Of the agent, without the eBPF programs that packets run.
    cpu_ms_per_second: f64,
    /// The part of it that collects evidence.
    evidence_ms_per_second: f64,
    scrape_ms: Spread,
    /// The whole command `tracer why`, right after the load.
    why_ms: Spread,
    /// Its CPU time, and what the agent uses meanwhile.
    why_cpu_ms: f64,
}

fn milliseconds<T>(work: impl FnOnce() -> T) -> f64 {
    let begun = Instant::now();
    work();
    begun.elapsed().as_secs_f64() * 1e3
}

/// Each build asks its own agent.
fn why((_, path): &Build, agent: &Agent) {
    let mut command = Command::new(path);
    process::without_settings(&mut command);
    command.args(["why", "--output", "json", "--agent", &agent.address()]);
    let ended = process::run(&mut command, Duration::from_secs(10));
    assert!(ended.status.success(), "{ended:#?}");
}

fn measure(build: &Build, agent: &Agent, pods: &[Netns], load: Load) -> Result<Row> {
    let rate = (load == Load::Outage).then_some(pods.len() as f64 * FAILURES);
    let pid = agent.pid();
    let counted = || {
        agent
            .metrics()
            .count("tracer_node_connects_total", &[("result", "refused")])
    };
    let counted_before = counted();
    resident_from_now(pid);
    let times = || [processor_time(pid), thread_time(pid, &EVIDENCE)];
    let (before, begun) = (times(), Instant::now());
    let mut scrapes = Vec::new();
    let refused = thread::scope(|scope| {
        let load = scope.spawn(|| rate.map_or(Ok(0), |rate| load::refuse(pods, rate, TIME)));
        while begun.elapsed() < TIME {
            sleep(Duration::from_secs(1));
            scrapes.push(milliseconds(|| agent.http("GET", "/metrics")));
        }
        load.join().expect("the load does not panic")
    })?;
    let after = times();
    let [cpu, evidence] =
        [0, 1].map(|i| (after[i] - before[i]) * 1e3 / begun.elapsed().as_secs_f64());
    let resident_mib = resident(pid) as f64 / MIB;
    let used = || processor_time(pid) + tests::memory::time_of_ended_children();
    let before_why = used();
    let why_ms = Spread::of((0..QUESTIONS).map(|_| milliseconds(|| why(build, agent))));
    let why_cpu_ms = (used() - before_why) * 1e3 / f64::from(QUESTIONS);
    // The next reading is complete.
    sleep(Duration::from_secs(1));
    Ok(Row {
        build: build.0,
        pods: pods.len(),
        load,
        connections: pods.len() * load::CONNECTIONS,
        failures_per_second: refused as f64 / TIME.as_secs_f64(),
        refused: [refused, counted() - counted_before],
        resident_mib,
        peak_mib: most_resident(pid) as f64 / MIB,
        maps_mib: of_maps(pid) as f64 / MIB,
        cpu_ms_per_second: cpu,
        evidence_ms_per_second: evidence,
        scrape_ms: Spread::of(scrapes),
        why_ms,
        why_cpu_ms,
    })
}

fn with_pods(bench: &Bench, build: &Build, count: usize, loads: &[Load]) -> Result<Vec<Row>> {
    let interrupt = &bench.interrupt;
    let pods = (0..count).map(|number| interrupt.check().map(|()| load::pod(number)));
    let pods = pods.collect::<Result<Vec<Netns>>>()?;
    let agent = builds::start(build, &["--node", "lab", "--max-pods", "3000"]);
    pods.iter().try_for_each(load::look_up)?;
    let holders = pods.chunks(load::PODS_OF_A_HOLDER);
    let holders = holders.map(|pods| interrupt.check().and_then(|()| load::connect(pods)));
    let _holders = holders.collect::<Result<Vec<_>>>()?;
    // The agent looks into new namespaces for five seconds.
    sleep(Duration::from_secs(5));
    let rows = loads.iter().map(|load| {
        interrupt.check()?;
        measure(build, &agent, &pods, *load)
    });
    let rows = rows.collect();
    agent.stop_cleanly();
    rows
}

fn table(rows: &[Row]) -> Table {
    let mut table = Table::default();
    for row in rows {
        let line = table.row("build", row.build);
        line.cell("pods", row.pods)
            .cell("connections", row.connections)
            .cell("failures/s", row.failures_per_second.round())
            .cell("refused", row.refused[0])
            .cell("counted", row.refused[1])
            .number("resident MiB", row.resident_mib)
            .number("peak MiB", row.peak_mib)
            .number("maps MiB", row.maps_mib)
            .number("CPU ms/s", row.cpu_ms_per_second)
            .number("for evidence", row.evidence_ms_per_second)
            .number("scrape ms", row.scrape_ms.median)
            .number("why ms", row.why_ms.median)
            .number("its CPU ms", row.why_cpu_ms);
    }
    let cpu = |build| {
        let is_outage = |row: &&Row| row.pods == PODS[0] && row.load == Load::Outage;
        let rows = rows.iter().filter(is_outage);
        rows.filter(move |row| row.build == build)
            .map(|row| row.cpu_ms_per_second)
    };
    if cpu("baseline").next().is_some() {
        let pairs = cpu("tracer").zip(cpu("baseline"));
        let ratio = Spread::of(pairs.map(|(own, base)| own / base)).with_confidence();
        table.note(format!("CPU in the outage on the full node: ratio {ratio}"));
    }
    table
}

pub fn run(bench: &Bench) -> Result<()> {
    let _lock = HostLock::take();
    let (mut rows, mut builds) = (Vec::new(), bench.builds.clone());
    for count in bench.parts(&[("full", PODS[0]), ("large", PODS[1])])? {
        let is_repeated = count == PODS[0] && builds.len() > 1;
        let rounds = if is_repeated {
            bench.round_count(Spread::ENOUGH)
        } else {
            1
        };
        for round in 0..rounds {
            let loads: &[Load] = match round {
                0 => &[Load::Rest, Load::Outage],
                _ => &[Load::Outage],
            };
            for build in &builds {
                rows.extend(with_pods(bench, build, count, loads)?);
            }
            // A trend of the machine must favour neither.
            builds.reverse();
        }
    }
    bench.print(&rows, &table(&rows))
}
