//! Draws cells from a seed.

use clap::ValueEnum;

use super::cell::{Cell, Flow, Hop, Method, PodNetwork, Share};
use crate::cluster::layout::{Family, NODES};

/// After so many impossible cells, a method is taken to be impossible at that hop.
const TRIES: usize = 500;

/// SplitMix64, so that a seed gives the same cells in every build.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % limit
    }

    pub fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())]
    }

    fn any<T: ValueEnum + Copy>(&mut self) -> T {
        self.pick(T::value_variants())
    }

    /// It may be impossible.
    fn cell(&mut self, number: usize, network: PodNetwork, method: Method) -> Cell {
        let flow = Flow {
            network,
            traffic: self.any(),
            family: self.pick(&[Family::V4, Family::V6]),
            client_node: self.pick(&NODES),
            server_node: self.pick(&NODES),
            target: self.any(),
            direction: self.any(),
        };
        Cell {
            number,
            flow,
            method,
            share: if method.is_filter() {
                self.any()
            } else {
                Share::All
            },
            position: self.below(flow.path().len()),
        }
    }
}

/// Each 25 cells have every hop in every network. A larger sample starts with the cells of a smaller one.
pub fn draw(seed: u64, count: usize) -> Vec<Cell> {
    let (networks, hops) = (PodNetwork::value_variants(), Hop::value_variants());
    let mut random = Random(seed);
    let draw_one = |number: usize| loop {
        let network = networks[number % networks.len()];
        let hop = hops[(number + number / networks.len()) % hops.len()];
        // The method is drawn first. Otherwise those that fit only a few devices would be rare.
        let method = random.any();
        let mut tries = (0..TRIES).map(|_| random.cell(number, network, method));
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
