//! `cargo xtask bench plugin`: `kubectl tracer why -A`, also with `--since 24h`, against a simulated API server that takes 0.3 s for each exec.

#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/plugin/agents.rs"]
mod agents;
#[allow(dead_code, unused_imports, reason = "the tests use the rest")]
#[path = "../tests/plugin/standin.rs"]
mod standin;
#[path = "nodes/timeline.rs"]
mod timeline;

use std::{
    collections::HashMap,
    env, fs,
    io::Read as _,
    process::{ExitCode, Stdio},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::{Value, json};
use tracer_model::{recording::Raw, snapshot::Snapshot};

use self::standin::{PLUGIN, Reply, Standin, agent};

const NODES: usize = 5000;
const EXEC: Duration = Duration::from_millis(300);
const MOST_SECONDS: f64 = 30.0;
/// If few nodes have failures.
const MOST_MIB: f64 = 150.0;
/// However many have failures.
const MOST_MIB_OF_ANY_CASE: f64 = 300.0;

#[derive(Serialize)]
struct Row {
    case: &'static str,
    nodes: usize,
    answered: usize,
    seconds: f64,
    peak_mib: f64,
    most_at_a_time: usize,
    refused: usize,
    /// True if it has no `cannot know` line. Only a timeline is checked for that.
    complete: Option<bool>,
}

/// What the benchmark reads of the JSON.
#[derive(Deserialize)]
struct Answer {
    nodes: HashMap<String, Vec<IgnoredAny>>,
    unknown: Vec<IgnoredAny>,
    stories: Option<IgnoredAny>,
}

fn main() -> ExitCode {
    let mut rows = Vec::new();
    if !env::args().any(|word| word == "timeline") {
        rows.extend([
            measure("1 node in 100 has failures", 100, usize::MAX),
            measure("the same, 429 above 100 execs", 100, 100),
            measure("1 node in 10 has failures", 10, usize::MAX),
            measure("all nodes have failures", 1, usize::MAX),
        ]);
    }
    let is_small = rows.iter().take(2).all(|row| row.peak_mib <= MOST_MIB);
    let mut is_complete = true;
    for case in &timeline::CASES {
        let row = run(case.name, &case.cluster(), case.nodes, &["--since=24h"]);
        is_complete &= row.complete == Some(case.fits);
        rows.push(row);
    }
    if env::args().any(|word| word == "--output=json") {
        println!("{:#}", json!({"cases": rows}));
    } else {
        println!("kubectl tracer why -A: simulated nodes, {EXEC:?} for each exec, over TLS\n");
        println!(
            "{:40} nodes answered  seconds  peak MiB  at a time  429s  complete",
            "case"
        );
        for row in &rows {
            println!(
                "{:40} {:5} {:8} {:8.1} {:9.0} {:10} {:5}  {}",
                row.case,
                row.nodes,
                row.answered,
                row.seconds,
                row.peak_mib,
                row.most_at_a_time,
                row.refused,
                row.complete.map_or("-", |is| if is { "yes" } else { "no" })
            );
        }
    }
    let is_within = |row: &Row| {
        row.answered == row.nodes
            && row.seconds <= MOST_SECONDS
            && row.peak_mib <= MOST_MIB_OF_ANY_CASE
    };
    if is_small && is_complete && rows.iter().all(is_within) {
        return ExitCode::SUCCESS;
    }
    eprintln!(
        "the goal is all nodes in {MOST_SECONDS} s and {MOST_MIB_OF_ANY_CASE} MiB, and {MOST_MIB} MiB for a verdict \
         with few failures. A timeline must be complete, unless it exceeds its size limit"
    );
    ExitCode::FAILURE
}

/// Every `sick_every`th node sends the evidence of a node with ten failing pods. The others are healthy.
fn measure(case: &'static str, sick_every: usize, capacity: usize) -> Row {
    let sick = agents::recordings(&agents::bundle("ten-faults"))
        .remove("node1")
        .unwrap();
    let healthy = healthy();
    let mut replies = HashMap::new();
    let cluster = Standin::start(move |exec| {
        let number: usize = exec.pod["worker-".len()..].parse().unwrap();
        let is_sick = number.is_multiple_of(sick_every);
        let key = (is_sick, exec.arguments.clone());
        let reply = replies
            .entry(key)
            .or_insert_with(|| agents::answer(exec, if is_sick { &sick } else { &healthy }));
        // Each node has pods of its own.
        let stdout = reply
            .stdout
            .replace("\"node1\"", &format!("\"{}\"", exec.pod))
            .replace("shop", &format!("{number:04}"));
        Reply {
            delay: EXEC,
            stdout,
            ..reply.clone()
        }
    });
    cluster.add("pods", (0..NODES).map(large_agent));
    cluster.gate(move |seen, running| {
        (seen.line.contains("/exec") && running >= capacity).then_some(429)
    });
    run(case, &cluster, NODES, &[])
}

/// Runs `why -A` with these flags.
fn run(case: &'static str, cluster: &Standin, nodes: usize, flags: &[&str]) -> Row {
    let started = Instant::now();
    let mut plugin = cluster
        .command(PLUGIN)
        .args(["why", "-A", "-o", "json"])
        .args(flags)
        .stderr(Stdio::inherit())
        .spawn()
        .unwrap();
    let status = format!("/proc/{}/status", plugin.id());
    let peak = || {
        let status = fs::read_to_string(&status).ok()?;
        let peak = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:"))?;
        peak.trim_end_matches("kB").trim().parse::<f64>().ok()
    };
    let (mut stdout, mut text, mut peak_kib) = (plugin.stdout.take().unwrap(), Vec::new(), None);
    // The plugin cannot end while the rest of its answer is larger than the pipe.
    while (&mut stdout).take(16 << 10).read_to_end(&mut text).unwrap() > 0 {
        peak_kib = peak().or(peak_kib);
    }
    assert!(plugin.wait().unwrap().success());
    let seconds = started.elapsed().as_secs_f64();

    let answer: Answer = serde_json::from_slice(&text).unwrap();
    let count = |list: &str| answer.nodes[list].len();
    let state = cluster.state();
    let execs = state
        .requests
        .iter()
        .filter(|seen| seen.line.contains("/exec"))
        .count();
    Row {
        case,
        nodes,
        complete: answer.stories.map(|_| answer.unknown.is_empty()),
        answered: count("asked") - count("unanswered"),
        seconds,
        peak_mib: peak_kib.expect("the answer is larger than the pipe") / 1024.0,
        most_at_a_time: state.most_running,
        refused: execs - state.execs.len(),
    }
}

/// The recording of a healthy node, with the addresses of 110 pods.
fn healthy() -> String {
    let (snapshot, events) = tracer_diagnosis::recordings::text("fine");
    let mut snapshot: Snapshot = serde_json::from_str(&snapshot).unwrap();
    snapshot.node = "node1".into();
    snapshot.addresses.pods = Some((2..112).map(|pod| [10, 244, 0, pod].into()).collect());
    let (snapshot, events) = (
        serde_json::to_string(&snapshot).unwrap(),
        events.lines().map(str::to_owned).collect(),
    );
    Raw {
        snapshot,
        events,
        ..Raw::default()
    }
    .to_file()
    .unwrap()
}

/// A real agent's pod has about 10 kB, most of it in fields that the plugin skips.
fn large_agent(number: usize) -> Value {
    let mut pod = agent(
        &format!("worker-{number:04}"),
        &format!("10.0.{}.{}", number / 250, number % 250 + 1),
    );
    pod["metadata"]["annotations"] = json!({"padding": "x".repeat(10_000)});
    pod
}
