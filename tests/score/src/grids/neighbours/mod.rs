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
mod sample;
mod script;
mod trial;
mod truth;
mod waves;

use std::{path::Path, time::Instant};

use anyhow::Result;
use cluster::{
    evidence::Evidence, grade::Outcome, lab::Cluster, places::cell::PodNetwork, scene::Scene,
    turns::Turns,
};
use xtask::sh;

use self::{
    cell::{Cell, Kind},
    play::Player,
};
use super::{Grid, Run, report};

pub struct Neighbours;

impl Grid for Neighbours {
    type Cell = Cell;
    const NAME: &str = "neighbours";

    fn draw(seed: u64, count: usize) -> Vec<Cell> {
        sample::draw(seed, count)
    }

    fn name(cell: &Cell) -> String {
        cell.name()
    }

    fn network(cell: &Cell) -> PodNetwork {
        cell.flow.network
    }

    fn needs_whole_kernel(cell: &Cell) -> bool {
        cell.kind == Kind::Full
    }

    fn play(cluster: &Cluster, cells: &[Cell], run: &mut Run) -> Result<()> {
        let turns = Turns::new(1);
        let scene = Scene::new(cluster, "grid", turns.start(0));
        scene.create_namespace()?;
        let waves = waves::plan(cells.to_vec(), run.together);
        for (number, wave) in (1..).zip(&waves) {
            let started = Instant::now();
            let player = Player {
                scene: &scene,
                after: run.after,
                folder: &run.folder,
            };
            let graded = player.play(wave)?;
            sh::step(format!(
                "wave {number} of {} took {:.0?}\n{}",
                waves.len(),
                started.elapsed(),
                report::cells(&graded)
            ));
            run.record(graded)?;
        }
        Ok(())
    }

    fn regrade(saved: &Evidence, tracer: &Path) -> Result<Outcome> {
        Ok(evidence::grade(saved, || saved.judge(tracer, "json")))
    }
}
