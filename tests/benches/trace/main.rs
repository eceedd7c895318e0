//! What other traffic loses during a packet trace, and beside tcpdump. `cargo xtask bench trace` runs it. The agent runs all the
//! time, and all traffic stays in network namespaces.

mod load;
mod report;
mod tool;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tests::bench::{Interrupt, Spread, exit_code};
use tests::{Agent, Lab};

use crate::load::{Network, Rates, Traffic};
use crate::report::{Figure, Report, Row};
use crate::tool::Tool;

/// No round starts after this time.
const DURATION: Duration = Duration::from_secs(160);
/// The shares of its rates that other traffic must keep during a trace.
const BULK_GOAL: f64 = 0.97;
const SMALL_GOAL: f64 = 0.90;

/// Two consecutive runs, each in the order of [`Traffic::ALL`].
struct Pair {
    without: Vec<Rates>,
    with: Vec<Rates>,
}

fn measure(interrupt: &Interrupt, rounds: usize) -> Result<Vec<(Tool, Vec<Pair>)>> {
    let lab = Lab::new();
    let start = Instant::now();
    let agent = Agent::start(&[]);
    let network = Network::new(&lab)?;
    let run = |tool: Tool| tool.measure(&lab, &agent, &network);
    let mut all = Tool::ALL.map(|tool| (tool, Vec::new()));
    run(Tool::Nothing)?; // warms up
    for round in (0..rounds).take_while(|_| start.elapsed() < DURATION) {
        for (tool, pairs) in &mut all {
            interrupt.check()?;
            // The order alternates, so that a trend of the machine favours neither run.
            let before = (round % 2 == 0).then(|| run(Tool::Nothing)).transpose()?;
            let with = run(*tool)?;
            let without = before.map_or_else(|| run(Tool::Nothing), Ok)?;
            pairs.push(Pair { without, with });
        }
        if round % 10 == 0 {
            eprintln!("{} of {} s", start.elapsed().as_secs(), DURATION.as_secs());
        }
    }
    Ok(all.into())
}

fn row(tool: Tool, traffic: Traffic, pairs: &[Pair]) -> Option<Row> {
    let figure = |rate: fn(Rates) -> f64, goal| {
        let rates = pairs
            .iter()
            .map(|pair| [&pair.with, &pair.without].map(|run| rate(run[traffic as usize])));
        Some(Figure {
            rate: Spread::of(rates.clone().map(|[with, _]| with))?,
            ratio: Spread::of(rates.map(|[with, without]| with / without))?,
            goal: tool.is_trace().then_some(goal),
        })
    };
    Some(Row {
        tool,
        traffic,
        bulk_bytes: figure(|of| of.bulk_bytes, BULK_GOAL)?,
        small_packets: figure(|of| of.small_packets, SMALL_GOAL)?,
    })
}

fn run() -> Result<()> {
    let rounds = std::env::var("TRACER_BENCH_ROUNDS").map_or(Ok(usize::MAX), |text| text.parse());
    let rounds = rounds.context("TRACER_BENCH_ROUNDS must be a number")?;
    let all = measure(&Interrupt::listen_alone()?, rounds)?;
    let rows = all
        .iter()
        .flat_map(|(tool, pairs)| Traffic::ALL.map(|traffic| row(*tool, traffic, pairs)));
    let report = Report {
        kernel: rustix::system::uname()
            .release()
            .to_string_lossy()
            .into_owned(),
        pairs: all[0].1.len(),
        rows: rows.collect::<Option<_>>().context("no rounds")?,
        not_run: "pwru, which needs a kernel with kprobes and has no package in Debian 12",
    };
    if std::env::args().any(|argument| argument == "--output=json") {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print!("{report}");
    }
    let mut figures = report
        .rows
        .iter()
        .flat_map(|row| [&row.bulk_bytes, &row.small_packets]);
    ensure!(
        !figures.any(Figure::misses_goal),
        "a trace slows other traffic too much"
    );
    Ok(())
}

fn main() -> ExitCode {
    exit_code(run())
}
