//! `cargo xtask score cards`: two virtual machines with emulated network cards, and an agent on each.
//! `docs/dev/grids.md` is the manual.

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

use anyhow::Result;
use cluster::{evidence::Evidence, grade::Outcome};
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
use super::{Grid, Run};

impl Grid for Cell {
    const NAME: &str = "cards";
    const GOAL: usize = 90;

    fn draw(seed: u64, count: usize) -> Vec<Cell> {
        let mut cells = sample::draw(seed);
        cells.truncate(count);
        cells.sort_by_key(|cell| cell.fault);
        cells
    }

    fn name(&self) -> String {
        format!("{:03}-{}", self.number, self.labels().join("-"))
    }

    fn regrade(evidence: &Evidence, tracer: &Path) -> Result<Outcome> {
        let truth = serde_json::from_str(&evidence.read("truth")?)?;
        grade::outcome(&evidence.judge(tracer, "json")?, &truth)
    }
}

pub fn play(cells: &[Cell], run: &Run, kernel: &Wanted) -> Result<()> {
    setup::ensure_tools(&[tool("ip", "iproute2"), tool("nft", "nftables")])?;
    let image = NodeImage::ensure(kernel, node::TOOLS)?;
    let (tracer, plugin) = (cluster::binary()?, cluster::lab::plugin()?);

    // Nothing can be downloaded after this.
    wire::create()?;
    let mut lab = Lab::boot(&image, &tracer, &plugin, &run.folder)?;
    for &cell in cells {
        let played = play::play(&mut lab, cell, run.after, &run.evidence(&cell));
        run.record(&cell, played)?;
        wire::repair()?;
        let logs = lab.run(cell, "clean_up; cat /run/agent.log || true")?;
        disk::write(run.folder.join("agents.log"), logs.join("\n"))?;
    }
    for end in ENDS {
        for line in lab.node(end).machine.complaints()? {
            sh::step(format!("the kernel of {} logged: {line}", end.node()));
        }
    }
    Ok(())
}
