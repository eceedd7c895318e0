//! `cargo xtask score busy`: independent faults at the same time. `docs/dev/grids.md` is the manual.

use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum as _;
use cluster::{
    busy::{
        cell::{Cell, Fault, Kind},
        play::Player,
    },
    layout::NODES,
    scene::Scene,
};

use super::{Grid, Run, in_clusters, random::Random};

/// The faults begin within so many seconds.
const SPREAD: usize = 45;

impl Grid for Cell {
    const NAME: &str = "busy";

    /// Every third cell is healthy. A fault comes again only after all others.
    fn draw(seed: u64, count: usize) -> Vec<Cell> {
        let (mut random, mut left) = (Random(seed), Vec::new());
        let draw_one = |number: usize| {
            if left.is_empty() {
                left = Fault::value_variants().to_vec();
            }
            let kind = match number % 3 {
                2 => Kind::Healthy(random.any()),
                _ => Kind::Faulty(left.swap_remove(random.below(left.len()))),
            };
            Cell {
                number,
                kind,
                client_node: random.pick(&NODES),
                server_node: random.pick(&NODES),
                delay: Duration::from_secs(random.below(SPREAD) as u64),
            }
        };
        (0..count).map(draw_one).collect()
    }

    fn name(&self) -> String {
        Cell::name(self)
    }
}

pub fn play(cells: &[Cell], run: &Run) -> Result<()> {
    in_clusters(cells, |cluster, cells| {
        for (round, cells) in cells.chunks(run.together).enumerate() {
            let scene = Scene::create(cluster, &format!("busy{round}"))?;
            let player = Player {
                scene: &scene,
                after: run.after,
                folder: Some(&run.folder),
            };
            for (cell, outcome) in player.play(cells)? {
                run.record(&cell, Ok(outcome))?;
            }
            scene.delete_namespace()?;
            scene.wait_until_empty()?;
        }
        Ok(())
    })
}
