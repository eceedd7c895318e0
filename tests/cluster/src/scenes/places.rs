//! A few cells of `cargo xtask score places`.

use std::{env, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, ensure};

use crate::{
    grade::Grade,
    places::{
        cell::{Cell, Direction, Flow, Hop, Method, PodNetwork, Share, Target},
        play::Player,
    },
    scene::Scene,
    workload::steady::Traffic,
};

const LOSSES: [(Traffic, Direction, Hop); 3] = [
    (Traffic::Connects, Direction::Request, Hop::Network),
    (Traffic::Lookups, Direction::Reply, Hop::ServerNode),
    (Traffic::Open, Direction::Request, Hop::ServerPod),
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
        retries: 2,
        folder: folder.as_deref(),
    };
    for (cell, outcome) in player.play(cells) {
        ensure!(
            outcome.grade == Grade::Located,
            "{} is not located\n{}",
            cell.name(),
            outcome.details
        );
    }
    Ok(())
}
