//! Puts a mixed load on a real agent for as long as is asked for. Checks that its memory does not grow, that nothing is
//! lost, that no counter falls, and that the figures are what really happened. In the first half the agent is killed every
//! few minutes. The last one runs for the second half, because memory is only meaningful after a long run.

mod load;
mod report;
mod watch;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::process::Signal;
use tests::bpffs::BpfFs;
use tests::{Agent, Lab, healthy};

use self::load::Load;
use self::watch::{Seen, Watch};
use crate::driver::Bench;

/// How often the agent is killed, at most.
const LIFE: Duration = Duration::from_mins(3);
/// How long the last figures may take: what happened in a namespace that nobody knows waits 30 s for a pod.
const SETTLE: Duration = Duration::from_secs(45);

fn start(state: &Path) -> Agent {
    let state = state.to_str().expect("the path is text");
    Agent::start(&["--dns-timeout", "1s", "--state-dir", state])
}

fn with_failures(bench: &Bench, time: Duration) -> Result<()> {
    let bpffs = BpfFs::mount();
    let state = bpffs.join("tracer");
    let mut lab = Lab::new();
    let mut load = Load::new(&lab);
    // Two lives at least before the last.
    let life = LIFE.min(time / 4);
    let begun = Instant::now();
    let mut seen = Seen::default();
    let ended = Arc::clone(&seen.ended);
    let mut agent = start(&state);
    let mut watch = Watch::start(&agent, seen);
    load.begin();
    let mut born = Instant::now();
    while begun.elapsed() < time && bench.interrupt.check().is_ok() {
        load.round(&mut lab);
        if born.elapsed() >= life && begun.elapsed() < time / 2 + life / 2 {
            seen = watch.stop(&agent)?;
            agent.stop(Signal::KILL);
            seen.kills += 1;
            // Some of it while there is no agent.
            load.round(&mut lab);
            agent = start(&state);
            watch = Watch::start(&agent, seen);
            born = Instant::now();
        }
    }
    let settled = Instant::now();
    let rows = loop {
        let rows = load.compare(&agent.metrics(), &ended);
        if rows.iter().all(report::Row::is_equal) || settled.elapsed() > SETTLE {
            break rows;
        }
        std::thread::sleep(Duration::from_millis(200));
    };
    seen = watch.stop(&agent)?;
    let metrics = agent.metrics();
    agent.stop_cleanly();
    let minutes = begun.elapsed().as_secs_f64() / 60.0;
    println!("{minutes:.1} minutes, {} rounds of load", load.rounds);
    print!("{}", report::table(&seen, &rows, &metrics));
    let faults = report::faults(&seen, &rows, &metrics);
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    println!("no faults");
    Ok(())
}

/// Replaces pod after pod on a healthy node. `tracer why` must find only the refused connects of these rollouts.
fn without_failures(bench: &Bench, time: Duration) -> Result<()> {
    let lab = Lab::new();
    let agent = Agent::start(&[]);
    let begun = Instant::now();
    let report = healthy::run(&lab, &agent, |_| {
        begun.elapsed() < time && bench.interrupt.check().is_ok()
    });
    println!(
        "{} pods replaced, {} restarts and {} scale-downs in {:.0} s, {} answers with a false alarm",
        report.rollouts,
        report.restarts,
        report.scale_downs,
        begun.elapsed().as_secs_f64(),
        report.wrong.len()
    );
    agent.stop_cleanly();
    ensure!(report.wrong.is_empty(), "a healthy node was blamed");
    Ok(())
}

pub fn run(bench: &Bench) -> Result<()> {
    let minutes = bench.settings.minutes;
    ensure!(
        (0.2..=24.0 * 60.0).contains(&minutes),
        "from 0.2 minutes to a day, not {minutes}"
    );
    let time = Duration::from_secs_f64(60.0 * minutes);
    if bench.settings.healthy {
        without_failures(bench, time)
    } else {
        with_failures(bench, time)
    }
}
