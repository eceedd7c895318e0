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

/// This must be the first scene, because the verdicts would still show the failures of an earlier one.
pub fn real_programs_raise_no_alarm(scene: &Scene) -> Result<()> {
    run(scene, Duration::from_mins(1))
}

/// Fails if there are [`false_alarms`].
pub fn run(scene: &Scene, time: Duration) -> Result<()> {
    let seen = false_alarms(scene, time)?;
    ensure!(
        seen.is_empty(),
        "the programs worked, but tracer raised {} false alarms:\n  {}",
        seen.len(),
        seen.join("\n  ")
    );
    Ok(())
}

/// Keeps the clients running for this time, and for at least one round of changes. Returns what tracer has reported.
pub fn false_alarms(scene: &Scene, time: Duration) -> Result<Vec<String>> {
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
    Ok(alarms.all())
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
