//! `cargo xtask score places`: loses packets at known places, and grades where tracer locates each loss.
//! `docs/dev/score.md` is the manual. A scene plays cells too, so most of the code is in [`cluster::places`].

mod sample;

use anyhow::Result;
use cluster::{
    lab::Cluster,
    places::{
        cell::{Cell, PodNetwork},
        play::Player,
    },
    scene::Scene,
    turns::Turns,
};

use super::{Grid, Run};

pub struct Places;

impl Grid for Places {
    type Cell = Cell;
    const NAME: &str = "places";

    fn draw(seed: u64, count: usize) -> Vec<Cell> {
        sample::draw(seed, count)
    }

    fn name(cell: &Cell) -> String {
        cell.name()
    }

    fn network(cell: &Cell) -> PodNetwork {
        cell.flow.network
    }

    fn play(cluster: &Cluster, cells: &[Cell], run: &mut Run) -> Result<()> {
        let turns = Turns::new(1);
        let scene = Scene::new(cluster, "places", turns.start(0));
        scene.create_namespace()?;
        let player = Player {
            scene: &scene,
            together: run.together,
            after: run.after,
            retries: 0,
            folder: Some(&run.folder),
        };
        let outcomes = cluster.serve(|| player.play(cells.to_vec()));
        run.record(
            outcomes
                .into_iter()
                .map(|(cell, outcome)| (cell.name(), outcome)),
        )
    }
}
