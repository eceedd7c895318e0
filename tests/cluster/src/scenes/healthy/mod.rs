//! A healthy cluster with real programs, about which tracer must report nothing.

mod alarms;
mod calls;
mod changes;
mod clients;
pub mod pods;
mod servers;

use std::{
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, bail, ensure};
use xtask::sh;

use self::{alarms::Alarms, calls::Calls, pods::Pods};
use super::prometheus::Prometheus;
use crate::{
    layout::Family,
    lifeline,
    scene::{Scene, Skipped},
};

pub use xtask::setup::real_programs as programs;

/// The name of the scene.
pub const NAME: &str = "real_programs_raise_no_alarm";
/// The pause between two questions to all nodes.
const PAUSE: Duration = Duration::from_secs(3);

/// The cluster has priority on the CPUs, because tracer correctly reports a server that waits for a CPU as slow.
pub fn real_programs_raise_no_alarm(scene: &Scene) -> Result<()> {
    let play = || run(scene, Duration::from_mins(1));
    scene.cluster.with_priority(play)
}

/// Keeps the clients running for this time, and for at least one round of changes. Fails if tracer reports anything.
pub fn run(scene: &Scene, time: Duration) -> Result<()> {
    if scene.cluster.layout.primary() != Family::V4 {
        bail!(Skipped("one of its servers listens on IPv4 only"));
    }
    let Some(programs) = programs::ensure()? else {
        bail!(Skipped(programs::UNAVAILABLE));
    };
    let pods = Pods { scene, programs };
    let alarms = &Alarms::new(scene)?;
    let (worked, asked) = thread::scope(|scope| {
        let (working, ended) = mpsc::channel::<()>();
        let asker = scope.spawn(move || {
            while ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                alarms.check_verdicts()?;
            }
            alarms.check_verdicts()
        });
        let worked = work(&pods, alarms, time);
        drop(working);
        (worked, asker.join())
    });
    // If the programs did not work, an alarm may be right.
    worked?;
    asked.map_err(|_| anyhow!("a thread panicked"))??;
    let seen = alarms.all().join("\n  ");
    ensure!(seen.is_empty(), "tracer raised false alarms:\n  {seen}");
    Ok(())
}

fn work(pods: &Pods, alarms: &Alarms, time: Duration) -> Result<()> {
    let scene = pods.scene;
    let started = Instant::now();
    servers::start_all(pods)?;
    let prometheus = Prometheus::when_scraping(scene, &servers::pod(pods, "prometheus")?)?;
    clients::start(pods)?;
    let mut calls = Calls::default();
    sh::step(format!(
        "the real programs have started after {:.1?}",
        started.elapsed()
    ));

    let end = Instant::now() + time;
    for round in 1.. {
        let started = Instant::now();
        changes::play(pods, round)?;
        calls.check_round(pods)?;
        alarms.check_history(&prometheus)?;
        if Instant::now() + started.elapsed() > end {
            break;
        }
    }
    while Instant::now() < end {
        lifeline::check()?;
        thread::sleep(Duration::from_millis(200));
    }
    calls.check_end(pods)?;
    pods.require_no_crash()?;

    clients::stop(pods)?;
    prometheus.wait_for_rules()?;
    alarms.check_history(&prometheus)
}
