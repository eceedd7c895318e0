//! `cargo xtask score places`: loses packets at known places, and grades where tracer locates each loss.
//! `docs/dev/grids.md` is the manual. A scene plays cells too, so most of the code is in [`cluster::places`].

use anyhow::Result;
use clap::ValueEnum;
use cluster::{
    layout::{Family, NODES},
    places::cell::{Cell, Flow, Hop, Method, PodNetwork, Share},
};

use super::{Grid, Run, in_clusters, random::Random};

/// After this many impossible cells, a method is assumed to be impossible at that hop.
const TRIES: usize = 500;

/// The cell may be impossible.
fn any_cell(random: &mut Random, number: usize, network: PodNetwork, method: Method) -> Cell {
    let flow = Flow {
        network,
        traffic: random.any(),
        family: random.pick(&[Family::V4, Family::V6]),
        client_node: random.pick(&NODES),
        server_node: random.pick(&NODES),
        target: random.any(),
        direction: random.any(),
    };
    Cell {
        number,
        flow,
        method,
        share: if method.is_filter() {
            random.any()
        } else {
            Share::All
        },
        position: random.below(flow.path().len()),
    }
}

impl Grid for Cell {
    const NAME: &str = "places";

    /// Each 25 cells have every hop in every network.
    fn draw(seed: u64, count: usize) -> Vec<Cell> {
        let (networks, hops) = (PodNetwork::value_variants(), Hop::value_variants());
        let mut random = Random(seed);
        let draw_one = |number: usize| loop {
            let network = networks[number % networks.len()];
            let hop = hops[(number + number / networks.len()) % hops.len()];
            // The method is drawn first. Otherwise methods that fit only a few devices would be rare.
            let method = random.any();
            let mut tries = (0..TRIES).map(|_| any_cell(&mut random, number, network, method));
            if let Some(cell) = tries.find(|cell| cell.hop() == hop && cell.is_possible()) {
                return cell;
            }
        };
        (0..count).map(draw_one).collect()
    }

    fn name(&self) -> String {
        Cell::name(self)
    }

    fn network(&self) -> PodNetwork {
        self.flow.network
    }
}

pub fn play(cells: &[Cell], run: &Run) -> Result<()> {
    in_clusters(cells, |cluster, cells| run.play_in_scene(cluster, cells))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_large_sample_has_every_value_of_each_dimension() {
        let labels: BTreeSet<String> = Cell::draw(1, 2000).iter().flat_map(Cell::labels).collect();
        assert_eq!(labels.len(), 5 + 5 + 2 + 3 + 2 + 2 + 3 + 3 + 8 + 13);
    }
}
