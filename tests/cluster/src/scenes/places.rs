//! A few cells of `cargo xtask score places`.

use std::{env, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, ensure};

use crate::{
    grade::Grade,
    places::cell::{Cell, Direction, Flow, Hop, Method, PodNetwork, Share, Target},
    player::Player,
    scene::Scene,
    workload::steady::Traffic,
};

/// None uses open connections, because that client's pool can run out before the question is answered.
const LOSSES: [(Traffic, Direction, Hop); 2] = [
    (Traffic::Connects, Direction::Request, Hop::Network),
    (Traffic::Lookups, Direction::Reply, Hop::ServerNode),
];

/// The packets go into a tap device. The kernel reports no drop, so only a trace can find them.
pub fn lost_packets_are_located(scene: &Scene) -> Result<()> {
    let layout = scene.cluster.layout;
    let mut cells = Vec::new();
    for (number, (traffic, direction, hop)) in LOSSES.into_iter().enumerate() {
        let flow = Flow {
            network: PodNetwork::of(layout),
            traffic,
            family: layout.families()[number % layout.families().len()],
            client_node: 1,
            server_node: 2,
            target: Target::Service,
            direction,
        };
        let position = flow.path().iter().position(|of| flow.hop(of.host) == hop);
        cells.push(Cell {
            number,
            flow,
            share: Share::All,
            method: Method::NftTap,
            position: position.context("the path lacks the hop")?,
        });
    }
    let folder = env::var_os("TRACER_RECORD").map(PathBuf::from);
    let player = Player {
        scene,
        together: cells.len(),
        after: Duration::from_secs(12),
        retries: 10,
        folder: folder.as_deref(),
    };
    for (cell, outcome) in player.play(cells) {
        let is_located = outcome.grade == Grade::Located;
        ensure!(is_located, "{}", outcome.entry(&cell.name()));
    }
    Ok(())
}
