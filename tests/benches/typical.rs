//! What users pay: on a typical node with an API server, at rest, and for one call.

mod api;
mod calls;
mod kinds;
mod load;
mod messages;

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use tests::bench::builds::{self, launch};
use tests::bench::{Programs, Spread, full_node};
use tests::memory::{
    anonymous, most_resident, of_maps, processor_time, resident, resident_from_now,
};
use tests::{Agent, Lab};

use crate::driver::{Bench, MIB};
use crate::figures::Figures;
use crate::load::node;

/// Of one measurement, which has one scrape.
const TIME: Duration = Duration::from_secs(30);
/// An agent has finished its start after this time.
const SETTLE: Duration = Duration::from_secs(12);
/// The fewest pairs of runs that give a 95 % interval.
const PAIRS: usize = Spread::ENOUGH;
/// Each agent that starts at the same time delays the others by less than this.
const START: Duration = Duration::from_secs(1);
const FULL_NODE: u16 = 250;

/// Measures some figures of all builds.
type Part = fn(&Bench, &mut Figures) -> Result<()>;

/// Milliseconds of CPU time that each process takes in a second of this work.
fn cpu(pids: &[u32], work: impl FnOnce() -> Result<()>) -> Result<Vec<f64>> {
    let before: Vec<f64> = pids.iter().copied().map(processor_time).collect();
    let begun = Instant::now();
    work()?;
    let used = pids
        .iter()
        .zip(before)
        .map(|(pid, before)| processor_time(*pid) - before);
    Ok(used
        .map(|used| used * 1e3 / begun.elapsed().as_secs_f64())
        .collect())
}

/// True for the programs that the agent runs itself, so that they are part of its time.
fn is_run_by_agent(program: &str) -> bool {
    ["dns_age", "tcp_age", "walk", "tables"]
        .iter()
        .any(|own| program.starts_with(own))
}

/// Adds the figures of the programs that ran for this time. Returns the sum of those that the agent does not run itself.
fn add_programs(
    figures: &mut Figures,
    part: &str,
    column: &'static str,
    programs: &Programs,
    time: Duration,
) -> Result<f64> {
    let times = programs.times()?;
    let mut all = 0.0;
    for program in &programs.all {
        let name = program.name_as_str().unwrap_or_default();
        let (runs, nanoseconds) = times[&program.id()];
        let used = nanoseconds as f64 / 1e6 / time.as_secs_f64();
        if used >= 0.05 {
            figures.add(&format!("{part}: eBPF program {name}, ms/s"), column, used);
            let runs = runs as f64 / time.as_secs_f64();
            figures.add(
                &format!("{part}: eBPF program {name}, runs/s"),
                column,
                runs,
            );
        }
        if !is_run_by_agent(name) {
            all += used;
        }
    }
    figures.add(&format!("{part}: eBPF programs, ms/s"), column, all);
    Ok(all)
}

/// Measures an agent during work that takes this time, and one scrape. The programs in `others` are not the agent's.
fn add_agent(
    figures: &mut Figures,
    part: &str,
    column: &'static str,
    agent: &Agent,
    others: &BTreeSet<u32>,
    time: Duration,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let programs = Programs::since(others)?;
    let own = cpu(&[agent.pid()], || work().map(|()| drop(agent.metrics())))?[0];
    let all = own + add_programs(figures, part, column, &programs, time)?;
    figures.add(&format!("{part}: process, ms/s"), column, own);
    figures.add(
        &format!("{part}: process and eBPF programs, ms/s"),
        column,
        all,
    );
    Ok(())
}

/// All builds at once, so that the machine's noise is the same for them. Two processes of one build differ in their memory, so
/// several of each run at rest, and give a pair each.
fn full(bench: &Bench, figures: &mut Figures) -> Result<()> {
    let copies = bench.round_count(PAIRS);
    let builds = &builds::with_basic(&bench.builds);
    let lab = Lab::new();
    let (crowd, _names, _server) = node(&lab, FULL_NODE);
    // How much of a binary is resident depends on how it got into the page cache. So all are read from the disk.
    for (_, path) in builds {
        let file = std::fs::File::open(path)?;
        file.sync_all()?;
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    }
    let agents = (0..copies)
        .flat_map(|_| builds)
        .map(|build| launch(build, &["--event-rate", "100000"]));
    let mut agents: Vec<Agent> = agents.collect();
    // Asking too early causes refused connects. An agent that saw them would not be at rest.
    sleep(SETTLE + START * agents.len() as u32);
    for agent in &mut agents {
        agent.wait_ready();
    }
    let mut add = |figure: &str, values: Vec<f64>| {
        for (build, value) in builds.iter().cycle().zip(values) {
            figures.add(figure, build.0, value);
        }
    };
    let memory = |agents: &[Agent], read: fn(u32) -> u64| {
        let bytes = agents.iter().map(|agent| read(agent.pid()));
        bytes.map(|bytes| bytes as f64 / MIB).collect()
    };
    let series = |agents: &[Agent]| -> Vec<f64> {
        let metrics = agents.iter().map(Agent::metrics);
        metrics.map(|of| of.samples.len() as f64).collect()
    };
    let cpu_until_scraped = |agents: &[Agent]| {
        let pids: Vec<u32> = agents.iter().map(Agent::pid).collect();
        cpu(&pids, || {
            sleep(TIME);
            series(agents);
            bench.interrupt.check()
        })
    };
    crowd.go_about();
    // Until the agents' windows are full.
    sleep(Duration::from_mins(1) + SETTLE);
    add("250 pods at rest: CPU, ms/s", cpu_until_scraped(&agents)?);
    add("250 pods at rest: resident, MiB", memory(&agents, resident));
    add(
        "250 pods at rest: anonymous, MiB",
        memory(&agents, anonymous),
    );
    add(
        "250 pods at rest: anonymous and eBPF maps, MiB",
        memory(&agents, |pid| anonymous(pid) + of_maps(pid)),
    );
    add("250 pods at rest: series", series(&agents));
    agents.drain(builds.len()..).for_each(Agent::stop_cleanly);

    let holders = crowd
        .pods()
        .chunks(full_node::PODS_OF_A_HOLDER)
        .map(full_node::connect);
    let _holders = holders.collect::<Result<Vec<_>>>()?;
    add(
        "250 pods, 50,000 watched connections: CPU, ms/s",
        cpu_until_scraped(&agents)?,
    );

    memory(&agents, resident_from_now);
    // Each refused connect has two events. The first ten rounds fill the agent's store.
    for round in 0..20 {
        crowd.fail(2);
        sleep(Duration::from_secs(1));
        if round >= 12 {
            series(&agents);
            add(
                "250 pods, 10,000 events: resident, MiB",
                memory(&agents, resident),
            );
            add(
                "250 pods, 10,000 events: anonymous, MiB",
                memory(&agents, anonymous),
            );
        }
    }
    add(
        "250 pods, 10,000 events: resident at most, MiB",
        memory(&agents, most_resident),
    );
    add(
        "250 pods, 10,000 events: eBPF maps, MiB",
        memory(&agents, of_maps),
    );
    agents.into_iter().for_each(Agent::stop_cleanly);

    let agent = Agent::start(&["--pod-series", "failing"]);
    crowd.go_about();
    sleep(Duration::from_secs(1));
    let series = agent.metrics().samples.len() as f64;
    figures.add(
        "250 pods at rest: series, --pod-series failing",
        "tracer",
        series,
    );
    agent.stop_cleanly();
    Ok(())
}

pub fn run(bench: &Bench) -> Result<()> {
    let parts: [(&str, Part); 3] = [
        ("api", api::measure),
        ("calls", calls::measure),
        ("full", full),
    ];
    let (parts, mut figures) = (bench.parts(&parts)?, Figures::default());
    let done = parts.iter().try_for_each(|part| part(bench, &mut figures));
    // Also after an error, so that the figures so far are not lost.
    bench.print(&figures, &figures.table())?;
    done
}
