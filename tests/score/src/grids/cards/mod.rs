//! `cargo xtask score cards`: two virtual machines with emulated network cards, and an agent on each.
//! `docs/dev/grid-cards.md` is the manual.

mod api;
mod cell;
mod counters;
mod frame;
mod grade;
pub mod guest;
mod lab;
mod node;
mod play;
mod port;
mod sample;
mod truth;
mod wire;

use std::path::Path;

use anyhow::{Result, ensure};
use cluster::{
    evidence::Evidence,
    grade::{Grade, Outcome},
};
use xtask::{
    disk,
    setup::{self, cluster_programs::tool},
    sh,
    vm::{NodeImage, Wanted},
};

use self::{
    cell::{Cell, ENDS},
    lab::Lab,
};
use super::{Graded, Options, Run, report};

/// The percentage of faults that must be located.
const GOAL: usize = 90;

pub fn run(options: &Options, kernel: &Wanted) -> Result<()> {
    if let Some(folder) = &options.regrade {
        return report::conclude(&super::regrade(options, folder, regrade)?, GOAL, |_| false);
    }
    let mut cells = sample::draw(options.seed);
    cells.truncate(options.cells.into());
    cells.retain(|cell| options.selects(&cell.name()));
    ensure!(!cells.is_empty(), "the sample has no such cell");
    cells.sort_by_key(|cell| cell.fault);
    if options.list {
        for cell in cells {
            println!("{}", cell.name());
        }
        return Ok(());
    }
    report::conclude(&play(options, kernel, &cells)?, GOAL, |_| false)
}

fn play(options: &Options, kernel: &Wanted, cells: &[Cell]) -> Result<Vec<Graded>> {
    ensure!(sh::is_root()?, "the cables between the machines need root");
    setup::ensure_tools(&[tool("ip", "iproute2"), tool("nft", "nftables")])?;
    let image = NodeImage::ensure(kernel, node::TOOLS)?;
    let (tracer, plugin) = (cluster::binary()?, cluster::lab::plugin()?);
    let mut run = Run::new("cards", options)?;
    // Nothing can be downloaded after this.
    wire::create()?;
    let mut lab = Lab::boot(&image, &tracer, &plugin, &run.folder)?;
    for &cell in cells {
        let evidence = Evidence(run.folder.join(cell.name()));
        let outcome = play::play(&mut lab, cell, run.after, &evidence)
            .unwrap_or_else(|error| Outcome::without_verdict(Grade::NotRun, &error));
        sh::step(outcome.entry(&cell.name()));
        run.record([(cell.name(), outcome)])?;
        wire::repair()?;
        let logs = lab.run(cell, "clean_up; cat /run/agent.log || true")?;
        disk::write(run.folder.join("agents.log"), logs.join("\n"))?;
    }
    for end in ENDS {
        for line in lab.node(end).machine.complaints()? {
            sh::step(format!("the kernel of {} logged: {line}", end.node()));
        }
    }
    Ok(run.graded)
}

fn regrade(evidence: &Evidence, tracer: &Path) -> Result<Outcome> {
    let truth = serde_json::from_str(&evidence.read("truth")?)?;
    grade::outcome(&evidence.judge(tracer, "json")?, &truth)
}
