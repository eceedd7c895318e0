//! `tracer top`: starts the view, and the tracing if no agent runs.

use anyhow::Result;

use crate::{
    config::{Config, TopConfig},
    engine::Engine,
    top,
};

/// Runs until the user quits, or until the tables are printed.
pub async fn run(config: TopConfig) -> Result<()> {
    let start = async |config: &Config| Engine::start(config, None);
    Box::pin(top::run(config, start)).await
}
