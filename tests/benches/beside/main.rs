//! What a node loses to tracer, and what it loses to the tools that people use instead: the same load
//! beside each of them, in turn, in one run. `cargo xtask bench beside` runs it. All traffic stays in
//! network namespaces, and what it makes is removed also after a panic or a signal. With `--nginx`, the load is
//! that of [`nginx`]. `TRACER_BENCH_PART=lookups` compares only tracer and `tcpdump -w`, and only on lookups.

mod load;
mod nginx;
mod report;
mod watcher;

use std::process::ExitCode;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tests::Lab;
use tests::bench::{Interrupt, Spread, exit_code};

use crate::load::{Load, Loads};
use crate::report::{Report, Row};
use crate::watcher::Watcher;

/// Many short ones, because the speed of a virtual machine changes within seconds.
const ROUNDS: usize = 40;
/// Watchers that are not close to tracer take part in one of this many rounds.
const SELDOM: usize = 4;
/// The kernel removes a watcher's programs and maps after it has ended. The next run waits this long.
const CLEAN_UP: Duration = Duration::from_millis(200);

/// The results of a load without a watcher and beside it, measured one right after the other.
struct Pair<T = Vec<f64>> {
    without: T,
    with: T,
}

impl<T> Pair<T> {
    /// Measures the watcher's pair with this number. The load begins `delay` after the watcher is ready.
    fn measure(
        lab: &Lab,
        watcher: Watcher,
        number: usize,
        delay: Duration,
        mut load: impl FnMut() -> Result<T>,
    ) -> Result<Self> {
        // In turn before and after, so that a trend of the machine favours neither.
        let before = number.is_multiple_of(2).then(&mut load).transpose()?;
        let running = watcher.start(lab)?;
        sleep(delay);
        let with = load()?;
        let stopped = running.stop();
        stopped.with_context(|| format!("not all was measured beside {}", watcher.name()))?;
        sleep(CLEAN_UP);
        let without = before.map_or_else(load, Ok)?;
        Ok(Self { without, with })
    }
}

fn measure(interrupt: &Interrupt) -> Result<Vec<Row>> {
    let (watchers, wanted): (&[Watcher], &[Load]) =
        match std::env::var("TRACER_BENCH_PART").as_deref() {
            Ok("lookups") => (&[Watcher::Tracer, Watcher::TcpdumpWrite], &[Load::Lookups]),
            Ok(_) => bail!("TRACER_BENCH_PART can only be lookups"),
            Err(_) => (&Watcher::ALL, &Load::ALL),
        };
    let lab = Lab::new();
    let client = lab.pod("client", 1, 1);
    let mut loads = Loads::new(&lab, &client)?;
    let mut pairs: Vec<(Watcher, Vec<Pair>)> = watchers
        .iter()
        .filter(|watcher| watcher.is_here())
        .map(|watcher| (*watcher, Vec::new()))
        .collect();
    loads.run_each(wanted)?; // warms up
    for round in 0..ROUNDS {
        for (watcher, pairs) in &mut pairs {
            if !watcher.is_close() && round % SELDOM != 0 {
                continue;
            }
            interrupt.check()?;
            // At another time after its start in each round, so that work that it does once a second is included.
            let delay = Duration::from_millis(1000 * round as u64 / ROUNDS as u64);
            let load = || loads.run_each(wanted);
            let pair = Pair::measure(&lab, *watcher, pairs.len(), delay, load)?;
            pairs.push(pair);
        }
        eprintln!("round {} of {ROUNDS}", round + 1);
    }
    pairs
        .iter()
        .map(|(watcher, pairs)| row(*watcher, wanted, pairs))
        .collect()
}

fn row(watcher: Watcher, loads: &[Load], pairs: &[Pair]) -> Result<Row> {
    let mut row = Row::of(watcher);
    for (n, &load) in loads.iter().enumerate() {
        let rates = Spread::of(pairs.iter().map(|pair| pair.with[n]));
        let ratios = Spread::of(pairs.iter().map(|pair| pair.with[n] / pair.without[n]));
        row.rates.insert(load, rates.context("no rounds")?);
        row.ratios.insert(load, ratios.context("no rounds")?);
    }
    Ok(row)
}

fn kernel() -> String {
    let system = rustix::system::uname();
    system.release().to_string_lossy().into_owned()
}

fn wants_json() -> bool {
    std::env::args().any(|argument| argument == "--output=json")
}

fn run() -> Result<()> {
    let interrupt = Interrupt::listen_alone()?;
    // bpftrace and bcc's tools find their tracepoints there.
    tests::unseen::mount_tracefs();
    if std::env::args().any(|argument| argument == "--nginx") {
        return nginx::run(&interrupt);
    }
    let report = Report {
        kernel: kernel(),
        missing: Watcher::ALL
            .into_iter()
            .filter(|watcher| !watcher.is_here())
            .map(Watcher::name)
            .collect(),
        rows: measure(&interrupt)?,
    };
    if wants_json() {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print!("{report}");
    }
    Ok(())
}

fn main() -> ExitCode {
    exit_code(run())
}
