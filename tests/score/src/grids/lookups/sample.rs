//! Draws cells from a seed.

use clap::ValueEnum;
use cluster::layout::NODES;

use super::cell::{Case, Cell, Client, Details, Effect, Fault, Group, Lookalike, Producer, Server};
use crate::grids::random::Random;

/// One in this many cells is healthy.
const HEALTHY: usize = 6;

/// A larger sample starts with the cells of a smaller one.
pub fn draw(seed: u64, count: usize) -> Vec<Cell> {
    let (mut random, possible) = (Random(seed), possible());
    let mut cells: Vec<Cell> = Vec::new();
    for number in 0..count {
        let is_healthy = number % HEALTHY == HEALTHY - 1;
        let of_kind = |all: &[Cell]| -> Vec<(Cell, Vec<String>)> {
            let cells = all.iter().filter(|of| of.fault().is_none() == is_healthy);
            cells.map(|cell| (*cell, cell.labels())).collect()
        };
        let (drawn, mut candidates) = (of_kind(&cells), of_kind(&possible));
        // For each axis in turn, pick one of the least used values that are still possible.
        for axis in 0..candidates[0].1.len() {
            let uses = |value: &String| drawn.iter().filter(|of| of.1[axis] == *value).count();
            let mut values: Vec<String> = candidates.iter().map(|of| of.1[axis].clone()).collect();
            values.sort();
            values.dedup();
            let fewest = values.iter().map(uses).min();
            values.retain(|value| Some(uses(value)) == fewest);
            let value = &values[random.below(values.len())];
            candidates.retain(|of| of.1[axis] == *value);
        }
        cells.push(Cell {
            number,
            details: details(&mut random),
            ..candidates[0].0
        });
    }
    cells
}

fn details(random: &mut Random) -> Details {
    Details {
        client_node: random.pick(&NODES),
        server_node: random.pick(&NODES),
        replicas: random.pick(&[2, 1, 1]),
        has_ipv6: random.below(2) == 0,
        searches_first: random.below(2) == 0,
        hits_second: random.below(2) == 0,
        ceiling: 8 + random.below(13),
        first_zone: random.below(100),
    }
}

fn possible() -> Vec<Cell> {
    let mut cases: Vec<Case> = every::<Lookalike>().map(Case::Healthy).collect();
    for group in every::<Group>() {
        for effect in every::<Effect>() {
            cases.extend(every::<Producer>().map(|producer| {
                Case::Faulty(Fault {
                    group,
                    effect,
                    producer,
                })
            }));
        }
    }
    let mut cells = Vec::new();
    for case in cases {
        for client in every::<Client>() {
            cells.extend(every::<Server>().map(|server| Cell {
                number: 0,
                client,
                server,
                case,
                details: Details::default(),
            }));
        }
    }
    cells.retain(Cell::is_possible);
    cells
}

fn every<T: ValueEnum + Copy + 'static>() -> impl Iterator<Item = T> {
    T::value_variants().iter().copied()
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
    fn forty_cells_have_every_value_of_each_axis() {
        for seed in 0..5 {
            let cells = draw(seed, 40);
            let labels: BTreeSet<String> = cells.iter().flat_map(Cell::labels).collect();
            assert_eq!(labels.len(), 11 + 6 + 2 + 6 + 2 + 1 + 5);
            assert_eq!(cells.iter().filter(|of| of.fault().is_none()).count(), 6);
            assert!(cells.iter().all(Cell::is_possible));
        }
    }
}
