//! The tools that watch a node during a load, and what the load loses to each.

use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use rustix::process::Signal;
use tests::bench::builds::{self, Build};
use tests::process::{Reaped, collect};
use tests::{Lab, eventually, wait};

use crate::driver::Bench;
use crate::pairs::Pairs;

/// The kernel removes a watcher's programs and maps after it has ended. The next run waits this long.
const CLEAN_UP: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Watcher {
    /// Shows the noise: its ratios should be 1.
    Nobody,
    Tracer,
    /// The agent that `TRACER_BASELINE` names. It is left out without one.
    Baseline,
    /// Copies the packets that match this filter, and prints no text.
    Tcpdump(&'static str),
}

impl Watcher {
    /// Its name in the results.
    pub fn name(self) -> String {
        match self {
            Self::Nobody => "nobody".to_owned(),
            Self::Tracer => "tracer agent".to_owned(),
            Self::Baseline => "baseline agent".to_owned(),
            Self::Tcpdump(filter) => format!("tcpdump -ni any -w /dev/null {filter}"),
        }
    }

    /// Runs the load while it watches.
    fn during<T>(self, bench: &Bench, lab: &Lab, load: impl FnOnce() -> Result<T>) -> Result<T> {
        match self {
            Self::Nobody => load(),
            Self::Tracer => with_agent(&bench.builds[0], load),
            Self::Baseline => with_agent(&bench.builds[1], load),
            Self::Tcpdump(filter) => with_tcpdump(lab, filter, load),
        }
    }
}

fn with_agent<T>(build: &Build, load: impl FnOnce() -> Result<T>) -> Result<T> {
    let agent = builds::start(build, &["--node", "lab"]);
    let result = load();
    agent.stop_cleanly();
    result
}

/// tcpdump runs where all traffic passes: in the hub's namespace, as on a node.
fn with_tcpdump<T>(lab: &Lab, filter: &str, load: impl FnOnce() -> Result<T>) -> Result<T> {
    let mut command = Command::new("tcpdump");
    command.args(["-ni", "any", "-w", "/dev/null", filter]);
    command.stdin(Stdio::null()).stderr(Stdio::piped());
    let child = lab.hub.run(|| command.spawn());
    let mut child = Reaped(child.context("cannot run tcpdump")?);
    let log = collect(child.0.stderr.take().context("stderr is piped")?);
    eventually(Duration::from_secs(20), || {
        wait::ensure(log.text().contains("listening"), || {
            format!("tcpdump does not listen; it printed: {}", log.text())
        })
    });
    // The last part of its start is silent.
    sleep(Duration::from_millis(50));
    let result = load()?;
    if let Some(status) = child.0.try_wait()? {
        bail!("tcpdump ended before the load ({status}): {}", log.text());
    }
    child.signal(Signal::TERM);
    child.wait(Duration::from_secs(10));
    Ok(result)
}

/// Measures a pair of runs for each watcher in each round.
pub fn compare<T>(
    bench: &Bench,
    lab: &Lab,
    watchers: &[Watcher],
    rounds: impl Iterator<Item = usize>,
    mut load: impl FnMut() -> Result<T>,
) -> Result<Vec<(Watcher, Pairs<T>)>> {
    let has_baseline = bench.builds.len() > 1;
    let mut results: Vec<_> = (watchers.iter())
        .filter(|watcher| has_baseline || **watcher != Watcher::Baseline)
        .map(|watcher| (*watcher, Pairs::new()))
        .collect();
    load()?; // warms up
    for round in rounds {
        // The load starts at another time in each round, so that a watcher's work of each second is included.
        let delay = Duration::from_millis(round as u64 * 370 % 1000);
        for (watcher, pairs) in &mut results {
            bench.interrupt.check()?;
            pairs.measure(|is_on| {
                if !is_on {
                    return load();
                }
                let result = watcher.during(bench, lab, || {
                    sleep(delay);
                    load()
                });
                sleep(CLEAN_UP);
                result.with_context(|| format!("beside {}", watcher.name()))
            })?;
        }
    }
    Ok(results)
}
