//! `tracer top`: starts the view, and the tracing if no agent runs.

use anyhow::Result;
use tracer_collector::engine::Engine;

use crate::{
    config::{Settings, TopConfig},
    top,
};

/// Runs until the user quits, or until the tables are printed.
pub async fn run(config: TopConfig) -> Result<()> {
    let start = async |settings: &Settings| Engine::start(settings, None);
    Box::pin(top::run(config, start)).await
}
