//! A healthy node for as long as is asked for: `tracer why` must find nothing.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tests::bench::Interrupt;
use tests::{Agent, Lab, healthy};

/// Replaces pod after pod, and asks after each.
pub fn run(time: Duration) -> Result<()> {
    let interrupt = Interrupt::listen()?;
    let lab = Lab::new();
    let agent = Agent::start(&[]);
    let begun = Instant::now();
    let report = healthy::run(&lab, &agent, |_| {
        begun.elapsed() < time && interrupt.check().is_ok()
    });
    println!(
        "{} pods replaced, {} restarts and {} scale-downs in {:.0} s, {} answers with findings",
        report.rollouts,
        report.restarts,
        report.scale_downs,
        begun.elapsed().as_secs_f64(),
        report.wrong.len()
    );
    agent.stop_cleanly();
    ensure!(report.wrong.is_empty(), "a healthy node was blamed");
    Ok(())
}
