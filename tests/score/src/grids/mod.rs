//! The runner of the grids. A grid is all combinations of some dimensions of a fault, and a cell is one combination.
//! The runner draws a sample, selects and lists its cells, starts their clusters, and keeps and reports the grades.
//! Each grid implements [`Grid`] for its cells, and has a function `play`.

pub mod busy;
pub mod cards;
pub mod ends;
pub mod links;
pub mod places;
mod random;
mod report;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, bail, ensure};
use clap::{Args, value_parser};
use cluster::{
    evidence::Evidence,
    grade::{Outcome, label},
    lab::Cluster,
    lifeline,
    places::cell::PodNetwork,
    player::{Playable, Player},
    scene::Scene,
    turns::side_by_side_unless,
};
use xtask::{disk, setup::cluster_programs::Programs, sh, tests_lock};

/// The outcome of each cell, by its name.
type Grades = BTreeMap<String, Outcome>;

/// Implemented by the cells of a grid.
pub trait Grid: Copy + Sync {
    /// The subcommand, and the folder of the evidence in `target`.
    const NAME: &str;
    /// The percentage of faults that must be named or located.
    const GOAL: usize = 95;

    /// A larger sample has all cells of a smaller one.
    fn draw(seed: u64, count: usize) -> Vec<Self>;

    /// The cell's number and its value in each dimension, joined by hyphens.
    fn name(&self) -> String;

    /// The cells of each pod network run in a cluster of their own.
    fn network(&self) -> PodNetwork {
        PodNetwork::Vxlan
    }

    /// True if the cell of this name has too little evidence to count for the goal. It must still not be wrong.
    fn is_faint(_name: &str) -> bool {
        false
    }

    /// Judges a saved recording with this binary, and grades the verdict. It changes no file.
    fn regrade(_: &Evidence, _tracer: &Path) -> Result<Outcome> {
        bail!("the grid of {} cannot grade saved recordings", Self::NAME)
    }
}

/// The options of every grid. `main.rs` sets the defaults and limits that differ between grids.
#[derive(Args)]
#[group(skip)]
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
    /// Run only the cells of this pod network
    #[arg(long, value_enum)]
    network: Option<PodNetwork>,
    /// The maximum number of cells that run at a time
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u8).range(1..))]
    together: u8,
    /// The time from the fault to the question
    #[arg(long, value_name = "SECONDS", default_value_t = 12, value_parser = value_parser!(u64).range(6..=60))]
    after: u64,
    /// Where to save the evidence of each cell [default: target/GRID/SEED-PID]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Print the names of the cells, and start nothing
    #[arg(long)]
    list: bool,
    /// Judge and grade the recordings of an earlier run again, without a cluster
    #[arg(long, value_name = "DIR", conflicts_with_all = ["seed", "cells", "network", "together", "after", "out", "list"])]
    regrade: Option<PathBuf>,
}

impl Options {
    fn selects(&self, name: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|word| name.contains(word))
    }
}

/// One run of a sample.
pub struct Run {
    /// The maximum number of cells that run at a time.
    together: usize,
    /// The age of a fault at the question.
    after: Duration,
    /// Where the evidence is saved.
    folder: PathBuf,
    grades: Mutex<Grades>,
}

/// Runs a grid's subcommand. `play` gets the selected cells, and passes their outcomes to [`Run::record`].
pub fn run<C: Grid>(options: &Options, play: impl FnOnce(&[C], &Run) -> Result<()>) -> Result<()> {
    if let Some(folder) = &options.regrade {
        return report::conclude::<C>(&regrade::<C>(options, folder)?);
    }
    let mut cells = C::draw(options.seed, options.cells.into());
    cells.retain(|cell| options.selects(&cell.name()));
    cells.retain(|cell| options.network.is_none_or(|only| only == cell.network()));
    ensure!(!cells.is_empty(), "the sample has no such cell");
    if options.list {
        for cell in cells {
            println!("{}", cell.name());
        }
        return Ok(());
    }
    ensure!(sh::is_root()?, "the grid of {} needs root", C::NAME);
    let default = || sh::target().join(format!("{}/{}-{}", C::NAME, options.seed, process::id()));
    let run = Run {
        together: options.together.into(),
        after: Duration::from_secs(options.after),
        folder: options.out.clone().unwrap_or_else(default),
        grades: Mutex::default(),
    };
    disk::create_dir_all(&run.folder)?;
    sh::step(format!("saving the evidence in {}", run.folder.display()));
    play(&cells, &run)?;
    report::conclude::<C>(
        &run.grades
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner),
    )
}

fn regrade<C: Grid>(options: &Options, folder: &Path) -> Result<Grades> {
    let (tracer, mut grades) = (cluster::binary()?, Grades::new());
    for entry in disk::read_dir(folder)? {
        let file = entry?.file_name();
        if let Some(name) = file.to_string_lossy().strip_suffix(".truth")
            && options.selects(name)
        {
            let outcome = C::regrade(&Evidence(folder.join(name)), &tracer);
            grades.insert(name.to_owned(), Outcome::or_not_run(outcome));
        }
    }
    ensure!(!grades.is_empty(), "{} has no such cell", folder.display());
    println!("{}", report::cells(&grades));
    Ok(grades)
}

impl Run {
    fn evidence(&self, cell: &impl Grid) -> Evidence {
        Evidence(self.folder.join(cell.name()))
    }

    /// Prints a cell's grade, and saves it at once, so that an interrupted run keeps it.
    fn record(&self, cell: &impl Grid, played: Result<Outcome>) -> Result<()> {
        let outcome = Outcome::or_not_run(played);
        sh::step(outcome.entry(&cell.name()));
        let mut grades = self.grades.lock().unwrap_or_else(PoisonError::into_inner);
        grades.insert(cell.name(), outcome);
        disk::write(self.folder.join("grades.txt"), report::cells(&grades))?;
        lifeline::check()
    }

    /// Plays cells side by side in one namespace, and records their outcomes.
    fn play_in_scene<C: Grid + Playable>(&self, cluster: &Cluster, cells: &[C]) -> Result<()> {
        let player = Player {
            scene: &Scene::create(cluster, C::NAME)?,
            together: self.together,
            after: self.after,
            retries: 0,
            folder: Some(&self.folder),
        };
        let play = |cell: &C| self.record(cell, cell.play(&player));
        let recorded = side_by_side_unless(cells, self.together, C::disturbs, play);
        recorded.into_iter().collect()
    }
}

/// Starts a cluster for each pod network in turn, and passes it to `play` with the cells of that network.
fn in_clusters<C: Grid>(cells: &[C], play: impl Fn(&Cluster, &[C]) -> Result<()>) -> Result<()> {
    let programs = Programs::ensure(None)?.map_err(|reason| anyhow!(reason))?;
    let binary = cluster::binary()?;
    let mut cells = cells.to_vec();
    cells.sort_by_key(|cell| cell.network() as u8);
    for cells in cells.chunk_by(|a, b| a.network() == b.network()) {
        let _lock = tests_lock::share()?;
        let (network, started) = (cells[0].network(), Instant::now());
        let cluster = Cluster::start(&programs, network.layout()?, &binary)?;
        let (name, took) = (label(&network), started.elapsed());
        sh::step(format!("the {name} cluster is ready after {took:.0?}"));
        cluster.serve(|| play(&cluster, cells))?;
        lifeline::check()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_decides_the_cells() {
        fn check<C: Grid>() {
            let names = |seed, count| C::draw(seed, count).iter().map(C::name).collect::<Vec<_>>();
            let (small, large) = (names(1, 10), names(1, 40));
            assert!(small.iter().all(|name| large.contains(name)), "{}", C::NAME);
            assert_ne!(small, names(2, 10), "{}", C::NAME);
        }
        check::<cluster::places::cell::Cell>();
        check::<links::Cell>();
    }
}
