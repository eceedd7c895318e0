//! `cargo xtask score lookups`: breaks DNS lookups in known ways, and grades how tracer describes each fault.
//! `docs/dev/grid-lookups.md` is the manual.

mod cell;
mod config;
mod evidence;
mod gate;
mod grade;
mod message;
mod names;
mod outside;
mod plan;
mod play;
mod pods;
mod report;
mod sample;
mod truth;
mod upstream;
mod words;

use std::{
    path::{Path, PathBuf},
    process,
    time::Duration,
};

use anyhow::{Result, anyhow, ensure};
use clap::Args;

use self::{
    cell::Cell, evidence::Evidence, gate::Gate, grade::Outcome, outside::Outside, play::Player,
};
use super::{lab::Cluster, layout::Layout, lifeline, programs::Programs};
use crate::{disk, setup::resolvers, sh, tests_lock};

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
    cells: u8,
    /// So many cells run at a time
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..))]
    together: u8,
    /// The time from the fault to the question
    #[arg(long, value_name = "SECONDS", default_value_t = 25, value_parser = clap::value_parser!(u64).range(15..=120))]
    after: u64,
    /// Where to save the evidence of each cell [default: target/lookups/SEED-PID]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Print the names of the cells, and start nothing
    #[arg(long)]
    list: bool,
    /// Judge and grade the recordings of an earlier run again, without a cluster
    #[arg(long, value_name = "DIR", conflicts_with_all = ["seed", "cells", "together", "after", "out", "list"])]
    regrade: Option<PathBuf>,
}

impl Options {
    fn selects(&self, name: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|word| name.contains(word))
    }
}

pub fn run(options: &Options) -> Result<()> {
    let outcomes = if let Some(folder) = &options.regrade {
        regrade(options, folder)?
    } else {
        let mut cells = sample::draw(options.seed, options.cells.into());
        cells.retain(|cell| options.selects(&cell.name()));
        ensure!(!cells.is_empty(), "the sample has no such cell");
        if options.list {
            for cell in cells {
                println!("{}", cell.name());
            }
            return Ok(());
        }
        play(options, &cells)?
    };
    println!("{}", report::summary(&outcomes));
    report::check(&outcomes)
}

fn play(options: &Options, cells: &[Cell]) -> Result<Vec<(String, Outcome)>> {
    ensure!(sh::is_root()?, "a cluster needs root");
    let programs = Programs::ensure(None)?.map_err(|reason| anyhow!(reason))?;
    let (resolvers, binary) = (resolvers::ensure()?, super::binary()?);
    let default = || sh::target().join(format!("lookups/{}-{}", options.seed, process::id()));
    let folder = options.out.clone().unwrap_or_else(default);
    disk::create_dir_all(&folder)?;
    sh::step(format!("saving the evidence in {}", folder.display()));
    let _lock = tests_lock::share()?;
    let cluster = Cluster::start(&programs, Layout::of(None)?, &binary)?;
    let player = Player {
        cluster: &cluster,
        outside: Outside::start(&cluster.control_plane)?,
        programs: &resolvers,
        faults: Gate::default(),
        after: Duration::from_secs(options.after),
        folder: &folder,
    };
    let outcomes = cluster.serve(|| player.play(cells, options.together.into()));
    disk::write(folder.join("grades.txt"), report::cells(&outcomes))?;
    lifeline::check()?;
    Ok(outcomes)
}

fn regrade(options: &Options, folder: &Path) -> Result<Vec<(String, Outcome)>> {
    let (tracer, mut outcomes) = (super::binary()?, Vec::new());
    for entry in disk::read_dir(folder)? {
        let file = entry?.file_name().to_string_lossy().into_owned();
        if let Some(name) = file
            .strip_suffix(".truth")
            .filter(|name| options.selects(name))
        {
            outcomes.push((
                name.to_owned(),
                Evidence(folder.join(name)).regrade(&tracer)?,
            ));
        }
    }
    ensure!(
        !outcomes.is_empty(),
        "{} has no such cell",
        folder.display()
    );
    println!("{}", report::cells(&outcomes));
    Ok(outcomes)
}
