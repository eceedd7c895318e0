//! `cargo xtask score ends`: breaks servers on routes with different ends, and grades whether tracer names each fault.
//! `docs/dev/grids.md` is the manual. A scene plays cells too, so most of the code is in [`cluster::ends`].

use anyhow::Result;
use clap::ValueEnum as _;
use cluster::{
    coredns,
    ends::cell::{Cell, Fault, Policy},
    layout::{CONTROL_PLANE, Family, NODES},
    places::cell::PodNetwork,
    workload::steady::Traffic,
};

use super::{Grid, Run, in_clusters, random::Random};

/// The default cluster has both modes of kube-proxy and both address families, so it gets half of the cells.
const NETWORKS: [PodNetwork; 4] = [
    PodNetwork::Vxlan,
    PodNetwork::Eks,
    PodNetwork::Vxlan,
    PodNetwork::Cilium,
];

impl Grid for Cell {
    const NAME: &str = "ends";

    /// Each 40 cells have every fault in every network.
    fn draw(seed: u64, count: usize) -> Vec<Cell> {
        let (mut random, faults) = (Random(seed), Fault::value_variants());
        let draw_one = |number: usize| loop {
            let cell = Cell {
                number,
                network: NETWORKS[number % NETWORKS.len()],
                caller: random.any(),
                called: random.any(),
                server: random.any(),
                traffic: random.pick(&[Traffic::Connects, Traffic::Connects, Traffic::Lookups]),
                family: random.pick(&[Family::V4, Family::V6]),
                policy: random.pick(&[Policy::Cluster, Policy::Local]),
                client_node: random.pick(&NODES),
                server_node: random.pick(&NODES),
                fault: faults[number / NETWORKS.len() % faults.len()],
            };
            if cell.is_possible() {
                return cell;
            }
        };
        (0..count).map(draw_one).collect()
    }

    fn name(&self) -> String {
        Cell::name(self)
    }

    fn network(&self) -> PodNetwork {
        self.network
    }
}

pub fn play(cells: &[Cell], run: &Run) -> Result<()> {
    in_clusters(cells, |cluster, cells| {
        let address = cluster.layout.primary().machine(CONTROL_PLANE);
        coredns::bind_upstream(&cluster.control_plane, address)?;
        run.play_in_scene(cluster, cells)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_large_sample_has_every_value_of_each_dimension() {
        let labels: BTreeSet<String> = Cell::draw(1, 240).iter().flat_map(Cell::labels).collect();
        assert_eq!(labels.len(), 3 + 4 + 7 + 4 + 2 + 2 + 2 + 2 + 10);
    }
}
