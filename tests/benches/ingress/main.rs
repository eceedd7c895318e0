//! An ingress node: far more busy connections than the agent's cache holds, and a few that hang. `cargo xtask bench ingress`
//! runs it. All traffic stays in network namespaces.

mod load;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde::Serialize;
use serde_json::Value;
use tests::Family::V4;
use tests::bench::{Interrupt, exit_code};
use tests::memory::{most_resident, of_maps, processor_time};
use tests::netns::Pod;
use tests::{Agent, Lab};

use crate::load::{Connection, Crowd};

const HUNG: usize = 20;
/// How long the connections of the pool work, and the pause between their calls.
const HEALTHY: (Duration, Duration) = (Duration::from_secs(5), Duration::from_millis(250));
/// How long they hang.
const TIME: Duration = Duration::from_secs(30);
/// The chart's limit of memory.
const LIMIT_MIB: f64 = 256.0;
const MIB: f64 = (1 << 20) as f64;

#[derive(Debug, Serialize)]
struct Figures {
    connections: usize,
    requests_per_second: f64,
    /// Of the hung connections, and of all others.
    reported_as_stalled: [usize; 2],
    /// Until all hung connections were reported.
    seconds: Option<f64>,
    /// Of the verdict about the pool's pod.
    cause: String,
    /// Connection ends that were idle, and that waited for an answer.
    evicted: [u64; 2],
    peak_mib: f64,
    maps_mib: f64,
    /// Of the agent, without the eBPF programs that packets run.
    cpu_ms_per_second: f64,
}

/// The clients' addresses in the events about stalled connections.
fn stalled(agent: &Agent) -> BTreeSet<String> {
    let events = agent.api("GET", "/api/v1/events?since=5m&follow=false");
    let events = events.body.lines().map(serde_json::from_str::<Value>);
    events
        .flatten()
        .filter(|of| of["result"] == "stalled")
        .filter_map(|of| of["source"].as_str().map(str::to_owned))
        .collect()
}

/// Lets a pool work and then hang, while the crowd is busy.
fn measure(
    agent: &Agent,
    lab: &Lab,
    cart: &Pod,
    crowd: &Crowd,
    interrupt: &Interrupt,
) -> Result<Figures> {
    let mut pool = load::open(&cart.netns, &lab.hub, (cart.hub(V4), 80).into(), HUNG)?;
    let begun = Instant::now();
    while begun.elapsed() < HEALTHY.0 {
        pool.iter_mut().try_for_each(Connection::call)?;
        sleep(HEALTHY.1);
    }
    pool.iter_mut().try_for_each(Connection::request)?;
    let hung: BTreeSet<String> = pool.iter().map(Connection::source).collect::<Result<_>>()?;

    let (requests, cpu) = (crowd.requests.load(Relaxed), processor_time(agent.pid()));
    let (begun, mut seconds) = (Instant::now(), None);
    while begun.elapsed() < TIME {
        interrupt.check()?;
        sleep(Duration::from_secs(1));
        if seconds.is_none() && stalled(agent).is_superset(&hung) {
            seconds = Some(begun.elapsed().as_secs_f64());
        }
    }
    let time = begun.elapsed().as_secs_f64();
    let requests_per_second = (crowd.requests.load(Relaxed) - requests) as f64 / time;
    let cpu_ms_per_second = (processor_time(agent.pid()) - cpu) * 1e3 / time;

    let verdict = agent.why(Some(&format!("(netns)/{}", cart.netns.name())));
    let (found, metrics) = (stalled(agent), agent.metrics());
    let evicted = |state| metrics.count("tracer_connections_evicted_total", &[("state", state)]);
    Ok(Figures {
        connections: load::CONNECTIONS,
        requests_per_second,
        reported_as_stalled: [
            found.intersection(&hung).count(),
            found.difference(&hung).count(),
        ],
        seconds,
        cause: verdict["findings"][0]["cause"]
            .as_str()
            .unwrap_or("none")
            .to_owned(),
        evicted: ["idle", "waiting"].map(evicted),
        peak_mib: most_resident(agent.pid()) as f64 / MIB,
        maps_mib: of_maps(agent.pid()) as f64 / MIB,
        cpu_ms_per_second,
    })
}

fn run() -> Result<()> {
    let interrupt = Interrupt::listen_alone()?;
    let lab = Lab::new();
    let (users, cart) = (lab.pod("users", 1, 1), lab.pod("cart", 2, 1));
    let (agent, crowd) = (Agent::start(&[]), Crowd::default());
    let figures = thread::scope(|scope| {
        let _stop = crowd.start(scope, &users.netns, &lab.hub, users.hub(V4))?;
        measure(&agent, &lab, &cart, &crowd, &interrupt)
    })?;
    if std::env::args().any(|argument| argument == "--output=json") {
        println!("{}", serde_json::to_string_pretty(&figures)?);
    } else {
        println!("{figures:#.1?}");
    }
    agent.stop_cleanly();
    ensure!(
        figures.reported_as_stalled == [HUNG, 0],
        "the agent must report the {HUNG} hung connections, and no others"
    );
    ensure!(
        figures.peak_mib + figures.maps_mib <= LIMIT_MIB,
        "agent and maps need more than the chart's limit"
    );
    Ok(())
}

fn main() -> ExitCode {
    exit_code(run())
}
