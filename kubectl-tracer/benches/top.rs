//! `cargo xtask bench top`: the live view of 1,000 simulated nodes with 110 pods each. 50 nodes have failures.

#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/plugin/agents.rs"]
mod agents;
#[allow(dead_code, unused_imports, reason = "the tests use the rest")]
#[path = "../tests/plugin/standin.rs"]
mod standin;
#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/plugin/terminal.rs"]
mod terminal;

use std::{
    env, fs,
    process::ExitCode,
    sync::{Arc, OnceLock},
    thread::sleep,
    time::{Duration, Instant},
};

use serde_json::json;
use tracer_model::{
    recording::Raw,
    snapshot::{Pod, Snapshot},
};

use self::{
    standin::{End, Reply, Standin, agent},
    terminal::Terminal,
};

const NODES: usize = 1000;
const SICK_EVERY: usize = 20;
const PODS: usize = 110;
/// The time that the API server takes to start a command.
const EXEC: Duration = Duration::from_millis(300);
/// How long keys are pressed after all nodes have answered.
const WATCHED: Duration = Duration::from_mins(1);
/// Each key, and a text that only its list has.
const KEYS: [(&str, &str); 4] = [
    ("2", "NEIGHBOURS"),
    ("3", "WORKLOAD"),
    ("4", "  POD  "),
    ("1", "AFFECTED"),
];

fn main() -> ExitCode {
    let cluster = cluster();
    let requests = || cluster.state().requests.len() as f64;
    let started = Instant::now();
    let mut terminal = Terminal::open(&cluster, "top");
    terminal.wait_for(&["AFFECTED"]);
    let first_screen = started.elapsed().as_secs_f64();
    terminal.wait_for(&["UTC  1,000 nodes"]);
    let (all_nodes, at_start) = (started.elapsed().as_secs_f64(), requests());

    let (watching, mut answers) = (Instant::now(), Vec::new());
    for (key, text) in KEYS
        .iter()
        .cycle()
        .take_while(|_| watching.elapsed() < WATCHED)
    {
        let pressed = Instant::now();
        terminal.press(key);
        terminal.wait_for(&[text]);
        answers.push(pressed.elapsed().as_secs_f64() * 1e3);
        sleep(Duration::from_millis(100));
    }
    answers.sort_by(f64::total_cmp);
    let later = (requests() - at_start) / watching.elapsed().as_secs_f64();

    // Each figure, and its goal.
    let figures = [
        ("first screen with figures, s", first_screen, 2.0),
        ("all nodes have answered, s", all_nodes, 30.0),
        ("a key, median, ms", answers[answers.len() / 2], 50.0),
        (
            "a key, 99th percentile, ms",
            answers[answers.len() * 99 / 100],
            50.0,
        ),
        ("peak resident memory, MiB", peak_mib(&cluster), 200.0),
        (
            "requests a second, at the start",
            at_start / all_nodes,
            60.0,
        ),
        ("requests a second, later", later, 10.0),
    ];
    if env::args().any(|word| word == "--output=json") {
        let figures = figures
            .map(|(name, value, goal)| json!({"figure": name, "value": value, "goal": goal}));
        println!("{:#}", json!({"nodes": NODES, "figures": figures}));
    } else {
        println!("kubectl tracer top: {NODES} simulated nodes, {EXEC:?} for each exec, over TLS\n");
        for (name, value, goal) in figures {
            println!("{name:34} {value:7.1}  (goal: at most {goal})");
        }
    }
    ExitCode::from(u8::from(
        figures.iter().any(|(_, value, goal)| value > goal),
    ))
}

fn peak_mib(cluster: &Standin) -> f64 {
    let pid = fs::read_to_string(cluster.path("pid")).unwrap();
    let status = fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib: f64 = peak.unwrap().trim_end_matches("kB").trim().parse().unwrap();
    kib / 1024.0
}

/// A node with failures has ten failing pods in a namespace of its own. The answers are made before the plugin starts, because
/// real nodes do not share a CPU with it.
fn cluster() -> Standin {
    let sick = agents::recordings(&agents::bundle("ten-faults"))
        .remove("node1")
        .unwrap();
    let request =
        json!({"ask": "report", "subjects": ["all"], "limit": 16 << 10, "pods": 30}).to_string();
    let healthy = OnceLock::new();
    let answers: Vec<String> = (0..NODES)
        .map(|number| {
            if number.is_multiple_of(SICK_EVERY) {
                let own = sick.replace("\"node1\"", &format!("\"{}\"", name(number)));
                return agents::watch(&request, &own.replace("shop", &format!("shop-{number}")));
            }
            let answer = healthy.get_or_init(|| agents::watch(&request, &healthy_recording()));
            answer.replace("team/", &format!("team-{}/", number % 100))
        })
        .collect();
    let cluster = Standin::start(move |exec| {
        let answer = answers[exec.pod["worker-".len()..].parse::<usize>().unwrap()].clone();
        Reply {
            delay: EXEC,
            ..Reply::new("", End::Answers(Arc::new(move |_| answer.clone())))
        }
    });
    cluster.add(
        "pods",
        (0..NODES).map(|number| {
            let mut pod = agent(
                &name(number),
                &format!("10.0.{}.{}", number / 250, number % 250 + 1),
            );
            // A real agent's pod has about 10 kB.
            pod["metadata"]["annotations"] = json!({"padding": "x".repeat(10_000)});
            pod
        }),
    );
    cluster
}

fn name(number: usize) -> String {
    format!("worker-{number:04}")
}

fn healthy_recording() -> String {
    let (mut snapshot, _): (Snapshot, _) = tracer_diagnosis::recordings::load("fine");
    snapshot.addresses.pods = Some(
        (0..PODS)
            .map(|pod| [10, 244, 0, pod as u8 + 2].into())
            .collect(),
    );
    let mut figures = snapshot.pods[0].figures.clone();
    figures.recent_attempts.insert("connect".into(), 600);
    let pod = |number| Pod {
        namespace: "team".into(),
        pod: format!("service-{number}-7d9f844775-mc688"),
        figures: figures.clone(),
    };
    snapshot.pods = (0..PODS).map(pod).collect();
    let snapshot = serde_json::to_string(&snapshot).unwrap();
    Raw {
        snapshot,
        ..Raw::default()
    }
    .to_file()
    .unwrap()
}
