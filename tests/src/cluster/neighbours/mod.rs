//! `cargo xtask score neighbours`: breaks ARP, NDP and forwarding entries, and grades whether tracer names each.
//! `docs/dev/grid-neighbours.md` is the manual.

mod agents;
mod cell;
mod claims;
mod entry;
mod evidence;
mod fault;
mod forwarding;
mod full_table;
mod grade;
mod healthy;
mod play;
mod report;
mod sample;
mod script;
mod trial;
mod truth;
mod waves;

use std::{
    path::{Path, PathBuf},
    process,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, ensure};
use clap::Args;

use self::{cell::Kind, evidence::Evidence, play::Player};
use super::{
    lab::Cluster, lifeline, places::cell::label, programs::Programs, scene::Scene, turns::Turns,
};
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
    /// At most so many cells run at a time
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..))]
    together: u8,
    /// The time from the last fault to the question
    #[arg(long, value_name = "SECONDS", default_value_t = 12, value_parser = clap::value_parser!(u64).range(6..=60))]
    after: u64,
    /// Where to save the evidence of each cell [default: target/neighbours/SEED-PID]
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
    if let Some(folder) = &options.regrade {
        return regrade(options, folder);
    }
    let mut cells = sample::draw(options.seed, options.cells.into());
    cells.retain(|cell| options.selects(&cell.name()));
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
    let default = || sh::target().join(format!("neighbours/{}-{}", options.seed, process::id()));
    let folder = options.out.clone().unwrap_or_else(default);
    disk::create_dir_all(&folder)?;
    sh::step(format!("saving the evidence in {}", folder.display()));
    let mut outcomes = Vec::new();
    cells.sort_by_key(|cell| cell.flow.network as u8);
    for cells in cells.chunk_by(|a, b| a.flow.network == b.flow.network) {
        let _lock = if cells.iter().any(|cell| cell.kind == Kind::Full) {
            Some(tests_lock::own()?)
        } else {
            tests_lock::share()?
        };
        let network = cells[0].flow.network;
        let cluster = Cluster::start(&programs, network.layout()?, &binary)?;
        let turns = Turns::new(1);
        let scene = Scene::new(&cluster, "grid", turns.start(0));
        scene.create_namespace()?;
        let player = Player {
            scene: &scene,
            after: Duration::from_secs(options.after),
            folder: &folder,
        };
        let waves = waves::plan(cells.to_vec(), options.together.into());
        for (number, wave) in (1..).zip(&waves) {
            let started = Instant::now();
            let graded = player.play(wave)?;
            lifeline::check()?;
            sh::step(format!(
                "{}: wave {number} of {} took {:.0?}\n{}",
                label(&network),
                waves.len(),
                started.elapsed(),
                report::cells(&graded)
            ));
            outcomes.extend(graded);
            disk::write(folder.join("grades.txt"), report::cells(&outcomes))?;
        }
    }
    report::conclude(&outcomes)
}

/// Changes no file.
fn regrade(options: &Options, folder: &Path) -> Result<()> {
    let (binary, mut outcomes) = (super::binary()?, Vec::new());
    for file in disk::read_dir(folder)? {
        let file = file?.file_name();
        if let Some(name) = file.to_string_lossy().strip_suffix(".truth")
            && options.selects(name)
        {
            let evidence = Evidence(folder.join(name));
            outcomes.push((
                name.to_owned(),
                evidence.grade(|| evidence.replay(&binary, "json")),
            ));
        }
    }
    ensure!(
        !outcomes.is_empty(),
        "{} has no such cell",
        folder.display()
    );
    println!("{}", report::cells(&outcomes));
    report::conclude(&outcomes)
}
