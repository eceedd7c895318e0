//! Draws cells from a seed.

use clap::ValueEnum;
use cluster::{
    layout::{Family, NODES},
    places::cell::{Cell, Flow, Hop, Method, PodNetwork, Share},
};

use crate::grids::random::Random;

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

/// Each 25 cells have every hop in every network. A larger sample starts with the cells of a smaller one.
pub fn draw(seed: u64, count: usize) -> Vec<Cell> {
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_seed_decides_the_cells() {
        assert_eq!(draw(1, 10), draw(1, 40)[..10]);
        assert_ne!(draw(1, 10), draw(2, 10));
    }

    #[test]
    fn a_large_sample_has_every_value_of_each_dimension() {
        let labels: BTreeSet<String> = draw(1, 2000).iter().flat_map(Cell::labels).collect();
        assert_eq!(labels.len(), 5 + 5 + 2 + 3 + 2 + 2 + 3 + 3 + 8 + 13);
    }
}
