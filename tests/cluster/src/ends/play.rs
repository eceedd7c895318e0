//! Plays one cell: starts it, asks tracer, and saves the evidence.

use std::time::Instant;

use anyhow::Result;

use super::{
    cell::{Cell, Fault, Role},
    grade,
    stage::Stage,
};
use crate::{
    grade::{Outcome, Question},
    layout::node_name,
    lifeline::sleep_until,
    player::{Playable, Player},
};

/// So many calls in a row must show the cell's state before the question.
const CALLS: usize = 5;

impl Playable for Cell {
    fn play(&self, player: &Player) -> Result<Outcome> {
        let stage = Stage {
            scene: player.scene,
            cell: self,
        };
        let graded = stage.start().and_then(|()| observe(player, &stage));
        stage.remove();
        graded
    }
}

fn observe(player: &Player, stage: &Stage) -> Result<Outcome> {
    let (scene, cell) = (stage.scene, stage.cell);
    sleep_until(Instant::now() + player.after)?;
    stage.wait_for_calls(CALLS, cell.fault != Fault::Healthy)?;
    let subject = match cell.caller {
        Role::Pod | Role::HostPod => scene.qualified(&cell.client()),
        Role::Process => format!("--node={}", node_name(cell.client_node)),
        Role::Outside if cell.has_service() => format!("svc/{}", cell.server()),
        Role::Outside => scene.qualified(&cell.server()),
    };
    let question = Question::new(scene, subject, player.folder, &cell.name());
    let outcome = player.ask(&question, |verdict| grade::outcome(cell, verdict))?;
    question.record()?;
    question.save("log", stage.calls())?;
    Ok(outcome)
}
