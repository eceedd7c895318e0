//! `cargo xtask score places`: loses packets at known places, and grades where tracer locates each loss.
//! `docs/dev/score.md` is the manual.

pub mod cell;
mod fault;
mod filter;
mod flow;
pub mod grade;
pub mod pair;
pub mod path;
pub mod play;
mod report;
pub mod sample;
mod truth;

use std::{
    path::PathBuf,
    process,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, ensure};
use clap::Args;

use self::{
    cell::{PodNetwork, label},
    play::Player,
};
use super::{lab::Cluster, lifeline, programs::Programs, scene::Scene, turns::Turns};
use crate::{disk, sh, tests_lock};

#[derive(Args)]
pub struct Options {
    /// Run only the cells of the sample whose names contain one of these words
    #[arg(value_name = "FILTER")]
    filters: Vec<String>,
    /// The same seed draws the same cells
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The size of the sample, before any filter
    #[arg(long, default_value_t = 40)]
    cells: u16,
    /// Run only the cells of this network, which are a fifth of the sample
    #[arg(long, value_enum)]
    network: Option<PodNetwork>,
    /// So many cells run at a time
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..))]
    together: u8,
    /// The time from the fault to the question
    #[arg(long, value_name = "SECONDS", default_value_t = 12, value_parser = clap::value_parser!(u64).range(6..=60))]
    after: u64,
    /// Where to save the evidence of each cell [default: target/places/SEED-PID]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Print the names of the cells, and start nothing
    #[arg(long)]
    list: bool,
}

pub fn run(options: &Options) -> Result<()> {
    let mut cells = sample::draw(options.seed, options.cells.into());
    cells.retain(|cell| {
        let (name, filters) = (cell.name(), &options.filters);
        let is_named = filters.is_empty() || filters.iter().any(|word| name.contains(word));
        is_named && options.network.is_none_or(|of| of == cell.flow.network)
    });
    ensure!(!cells.is_empty(), "the sample has no such cell");
    if options.list {
        for cell in cells {
            println!("{}", cell.name());
        }
        return Ok(());
    }
    ensure!(sh::is_root()?, "a cluster needs root");
    let programs = Programs::ensure(None)?.map_err(|reason| anyhow!(reason))?;
    let binary = super::binary()?;
    let default = || sh::target().join(format!("places/{}-{}", options.seed, process::id()));
    let folder = options.out.clone().unwrap_or_else(default);
    disk::create_dir_all(&folder)?;
    sh::step(format!("saving the evidence in {}", folder.display()));
    let mut outcomes = Vec::new();
    cells.sort_by_key(|cell| cell.flow.network as u8);
    for cells in cells.chunk_by(|a, b| a.flow.network == b.flow.network) {
        let _lock = tests_lock::share()?;
        let (network, started) = (cells[0].flow.network, Instant::now());
        let cluster = Cluster::start(&programs, network.layout()?, &binary)?;
        sh::step(format!(
            "the {} cluster is ready after {:.0?}",
            label(&network),
            started.elapsed()
        ));
        let turns = Turns::new(1);
        let scene = Scene::new(&cluster, "places", turns.start(0));
        scene.create_namespace()?;
        let player = Player {
            scene: &scene,
            together: options.together.into(),
            after: Duration::from_secs(options.after),
            retries: 0,
            folder: Some(&folder),
        };
        outcomes.extend(cluster.serve(|| player.play(cells.to_vec())));
        lifeline::check()?;
        disk::write(folder.join("grades.txt"), report::cells(&outcomes))?;
    }
    println!("{}", report::summary(&outcomes));
    report::check(&outcomes)
}
