//! `cargo xtask cluster`: the chart and the agent in a real Kubernetes cluster of three nodes, on this machine.
//! `docs/dev/cluster.md` is the manual. `tests/score` builds its clusters with this library too.
#![allow(missing_docs)] // only this workspace uses it

pub mod agent;
pub mod api;
mod ask;
pub mod busy;
mod cgroups;
pub mod chart;
mod control_plane;
pub mod coredns;
pub mod ends;
pub mod evidence;
mod footprint;
pub mod grade;
pub mod image;
pub mod init;
mod kube_proxy;
pub mod lab;
pub mod layout;
pub mod lifeline;
pub mod machine;
pub mod network;
mod node;
pub mod objects;
mod own_plugin;
pub mod pki;
pub mod places;
pub mod platforms;
pub mod player;
mod policy_standin;
mod runner;
pub mod scene;
mod scenes;
pub mod soak;
pub mod turns;
pub mod workload;

use std::{
    env, fs,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
pub use tests::wait;
use tests::{http, metrics};
use xtask::{arch::Arch, build, setup::cluster_programs as programs, sh, tests_lock};

use self::{
    lab::Cluster,
    layout::Layout,
    programs::Programs,
    scenes::{Entry, Tier},
};

#[derive(Args)]
pub struct Options {
    /// Run only the scenes whose names contain one of these words
    #[arg(value_name = "FILTER")]
    filters: Vec<String>,
    /// Print the names of the chosen scenes, and start nothing
    #[arg(long)]
    list: bool,
    /// Choose only among the scenes of this tier
    #[arg(long, value_enum)]
    tier: Option<Tier>,
    /// Leave the cluster up until Ctrl-C. Only scenes that match a FILTER run
    #[arg(long)]
    keep: bool,
    /// A folder with the Kubernetes programs, etcd, CoreDNS and helm [default: TRACER_CLUSTER_PROGRAMS, else
    /// micromamba installs them]
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    #[command(flatten)]
    layout: Layout,
}

pub fn run(options: &Options) -> Result<()> {
    let chosen = choose(options);
    if options.list {
        for entry in chosen {
            println!("{}", entry.name);
        }
        return Ok(());
    }
    ensure!(
        options.keep || !chosen.is_empty(),
        "no scene has such a name; --list prints the names"
    );
    play(options, &chosen)
}

fn choose(options: &Options) -> Vec<&'static Entry> {
    let wants_all = options.filters.is_empty() && (options.list || !options.keep);
    let is_named = |name: &str| options.filters.iter().any(|word| name.contains(word));
    let all = scenes::ALL.iter();
    all.filter(|entry| wants_all || is_named(entry.name))
        .filter(|entry| options.tier.is_none_or(|tier| tier == entry.tier))
        .collect()
}

fn play(options: &Options, chosen: &[&Entry]) -> Result<()> {
    ensure!(sh::is_root()?, "a cluster needs root");
    let programs = match Programs::ensure(options.programs.as_deref())? {
        Ok(programs) => programs,
        Err(reason) => {
            let may_skip = env::var_os("CI").is_none() && !options.keep;
            ensure!(may_skip, "{reason}");
            for entry in chosen {
                runner::skip(entry, &reason);
            }
            return Ok(());
        }
    };
    scenes::prepare(chosen)?;
    let binary = binary()?;
    let _lock = tests_lock::share()?;
    let started = Instant::now();
    let cluster = Cluster::start(&programs, options.layout, &binary)?;
    sh::step(format!(
        "three nodes, CoreDNS and the agents are ready after {:.1?}",
        started.elapsed()
    ));
    cluster.serve(|| {
        let played = runner::play(&cluster, chosen, options.keep);
        if options.keep {
            sh::step(cluster.instructions());
            while lifeline::check().is_ok() {
                thread::sleep(Duration::from_millis(200));
            }
        }
        played
    })
}

/// The binary that TRACER_BIN names, else the debug build.
pub fn binary() -> Result<PathBuf> {
    if let Some(binary) = env::var_os("TRACER_BIN") {
        return fs::canonicalize(&binary)
            .with_context(|| format!("TRACER_BIN: there is no {}", binary.display()));
    }
    build::build_for_tests(Arch::HOST)?;
    Ok(build::tested_binary(Arch::HOST))
}
