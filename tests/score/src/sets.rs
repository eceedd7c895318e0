//! The faults of public benchmarks and reports, in sets. Each is injected into the cluster, and its verdict is graded.

use std::{sync::Mutex, thread};

use anyhow::{Result, anyhow, ensure};
use clap::Args;
use cluster::{
    lab::Cluster,
    layout::{Layout, Platform},
    lifeline,
};
use xtask::{
    setup::{self, cluster_programs::Programs},
    sh, tests_lock,
};

use crate::{
    commands, envoy, faults,
    grade::{self, Grade, Outcome},
    lasting,
    platforms::{self, cilium, eks, eks_auto, k3s},
    reports,
    trial::{self, Fault, Sequel},
};

/// How many faults run at a time, if they stay within their namespaces.
const TOGETHER: usize = 3;

/// Each set has its own score, and some need the stand-in for a platform.
pub const SETS: [(&str, &[Fault], Option<Platform>); 11] = [
    ("Benchmarks", faults::ALL, None),
    ("First public reports", reports::first::ALL, None),
    ("Reports between nodes", reports::between::ALL, None),
    ("Second public reports", reports::second::ALL, None),
    ("Reports outside the cluster", reports::outside::ALL, None),
    ("Faults that last", lasting::ALL, None),
    ("A real Envoy", envoy::ALL, None),
    ("Stand-in for EKS", eks::ALL, Some(Platform::Eks)),
    (
        "Stand-in for EKS Auto Mode",
        eks_auto::ALL,
        Some(Platform::EksAuto),
    ),
    ("Stand-in for k3s", k3s::ALL, Some(Platform::K3s)),
    ("Stand-in for Cilium", cilium::ALL, Some(Platform::Cilium)),
];

#[derive(Args)]
pub struct Options {
    /// Inject only the faults whose names contain one of these words
    #[arg(value_name = "FILTER")]
    filters: Vec<String>,
    /// Print the names of the faults, and start nothing
    #[arg(long)]
    list: bool,
    /// Inject the faults into the stand-in for this platform, and leave out those of other platforms
    #[arg(long, value_enum)]
    platform: Option<Platform>,
}

/// A fault, with its index among all faults.
type Numbered = (usize, &'static Fault);

pub fn run(options: &Options) -> Result<()> {
    let all: Vec<&Fault> = SETS.iter().flat_map(|set| set.1).collect();
    let chosen = choose(options);
    ensure!(
        !chosen.is_empty(),
        "no fault has such a name; --list prints the names"
    );
    if options.list {
        for (_, (_, fault)) in chosen {
            println!("{}", fault.name);
        }
        return Ok(());
    }
    ensure!(sh::is_root()?, "a cluster needs root");
    let programs = Programs::ensure(None)?.map_err(|reason| anyhow!(reason))?;
    setup::ensure_tools(commands::TOOLS)?;
    let binary = cluster::binary()?;
    let mut outcomes = Vec::new();
    for together in chosen.chunk_by(|a, b| a.0 == b.0) {
        let faults: Vec<Numbered> = together.iter().map(|(_, fault)| *fault).collect();
        let stays_in_cluster = |fault: &Fault| fault.is_local || platforms::has(fault);
        let _lock = if faults.iter().all(|(_, fault)| stays_in_cluster(fault)) {
            tests_lock::share()?
        } else {
            Some(tests_lock::own()?)
        };
        let cluster = Cluster::start(&programs, Layout::of(together[0].0)?, &binary)?;
        outcomes.extend(cluster.serve(|| play(&cluster, faults)));
        lifeline::check()?;
    }
    outcomes.sort_by_key(|(number, _)| *number);
    for (title, faults, _) in SETS {
        let is_in_set = |name| faults.iter().any(|fault| fault.name == name);
        let graded = outcomes
            .iter()
            .map(|(number, outcome)| (all[*number].name, outcome));
        let (names, own): (Vec<&str>, Vec<&Outcome>) = graded.filter(|of| is_in_set(of.0)).unzip();
        if !own.is_empty() {
            println!("\n### {title}\n\n{}\n", grade::summary(&own));
            println!("| fault | grade | seconds | cause |\n|---|---|---|---|");
            for (name, outcome) in names.iter().zip(own) {
                println!("| `{name}` | {outcome} |");
            }
        }
    }
    let tried = outcomes.iter().flat_map(|(number, outcome)| {
        let name = all[*number].name;
        outcome.tried.iter().map(move |of| (name, of))
    });
    let worked = commands::report(&tried.collect::<Vec<_>>());
    let broken = outcomes
        .iter()
        .filter(|(_, of)| of.grade == Grade::Error)
        .count();
    ensure!(
        broken == 0,
        "{broken} faults could not be injected or repaired"
    );
    worked
}

/// The faults to inject, each with the platform of its cluster.
fn choose(options: &Options) -> Vec<(Option<Platform>, Numbered)> {
    let is_named = |fault: &Fault| {
        options.filters.is_empty() || options.filters.iter().any(|word| fault.name.contains(word))
    };
    let all = SETS.iter().flat_map(|(_, faults, platform)| {
        faults
            .iter()
            .map(|fault| (platform.or(options.platform), fault))
    });
    all.enumerate()
        .map(|(number, (platform, fault))| (platform, (number, fault)))
        .filter(|(platform, _)| options.platform.is_none() || *platform == options.platform)
        .filter(|(_, (_, fault))| is_named(fault))
        .collect()
}

/// Runs the faults in this order:
///
/// 1. the healthy scene, which any earlier failure would spoil;
/// 2. the faults that stay within their namespace;
/// 3. the lasting faults, all at once;
/// 4. the others, one by one.
fn play(cluster: &Cluster, chosen: Vec<Numbered>) -> Vec<(usize, Outcome)> {
    let (healthy, chosen): (Vec<_>, Vec<_>) = chosen
        .into_iter()
        .partition(|(_, of)| platforms::is_healthy_scene(of));
    let (mut alone, shared): (Vec<_>, Vec<_>) =
        chosen.into_iter().partition(|(_, of)| !of.is_local);
    let lasts = |fault: &Fault| lasting::ALL.iter().any(|of| of.name == fault.name);
    let (long, shared): (Vec<_>, Vec<_>) = shared.into_iter().partition(|(_, of)| lasts(of));
    // The conntrack fault runs last, because every verdict mentions a full table for a while afterwards.
    alone.sort_by_key(|(_, fault)| fault.name.contains("conntrack"));
    // The API server fault runs first. It asks about a node, so the verdict would also show the failures of earlier trials.
    alone.sort_by_key(|(_, fault)| !fault.name.contains("apiserver"));
    let outcomes = Mutex::new(Vec::new());
    let record: Sequel = |trial, _, outcome| {
        trial.record()?;
        commands::try_all(trial, outcome)
    };
    for (faults, workers, then) in [
        (healthy, 1, record),
        (shared, TOGETHER, record),
        (long, lasting::ALL.len(), lasting::follow),
        (alone, 1, record),
    ] {
        let queue = Mutex::new(faults.into_iter());
        let next = || {
            queue
                .lock()
                .ok()?
                .next()
                .filter(|_| lifeline::check().is_ok())
        };
        let work = || {
            while let Some((number, fault)) = next() {
                let outcome = trial::run(cluster, number, fault, then);
                sh::step(format!(
                    "{}: {outcome}\n    {}",
                    fault.name, outcome.details
                ));
                if let Ok(mut all) = outcomes.lock() {
                    all.push((number, outcome));
                }
            }
        };
        thread::scope(|scope| {
            for _ in 0..workers {
                scope.spawn(work);
            }
        });
    }
    outcomes.into_inner().unwrap_or_default()
}
