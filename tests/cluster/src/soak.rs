//! `cargo xtask soak --healthy`: runs the scene with the real programs for the requested time.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, anyhow};
use xtask::{sh, tests_lock};

use super::{
    lab::Cluster, layout::Layout, lifeline, programs::Programs, scene::Scene, scenes::healthy,
};

/// `tracer` is the binary of the agents.
pub fn run(tracer: &Path, time: Duration) -> Result<()> {
    let programs = Programs::ensure(None)?.map_err(|reason| anyhow!(reason))?;
    let tracer =
        fs::canonicalize(tracer).with_context(|| format!("there is no {}", tracer.display()))?;
    let _lock = tests_lock::share()?;
    let cluster = Cluster::start(&programs, Layout::standard()?, &tracer)?;
    sh::step("three nodes, CoreDNS and the agents are ready");
    let played = healthy::run(&Scene::create(&cluster, healthy::NAME)?, time);
    // An interruption explains any other error.
    lifeline::check().and(played)?;
    println!("no finding, no Event and no alert in {time:.0?}");
    Ok(())
}
