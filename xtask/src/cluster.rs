//! Starts the cluster's tests (`tests/cluster`) and the score (`tests/score`).

use std::{
    ffi::{OsStr, OsString},
    os::unix::process::CommandExt as _,
    process::Command,
};

use anyhow::{Context as _, Result};
use clap::Args;

use crate::{
    build,
    setup::{cluster_programs::Programs, mcp_sdk, real_programs},
    sh,
};

/// The started program reads the arguments, including `--help`.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub struct Arguments {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub all: Vec<OsString>,
}

/// Builds the cluster's tests, and runs one of their verbs.
pub fn run(verb: &str, arguments: &[impl AsRef<OsStr>]) -> Result<()> {
    exec(
        Command::new(build::build_cluster_tests()?)
            .arg(verb)
            .args(arguments),
    )
}

/// Builds the score, and runs it.
pub fn score(arguments: &Arguments) -> Result<()> {
    exec(Command::new(build::build_score()?).args(&arguments.all))
}

/// Replaces this process with the command, so that signals reach it.
fn exec(command: &mut Command) -> Result<()> {
    let error = command.exec();
    Err(error).with_context(|| format!("failed to start `{}`", sh::shown(command)))
}

/// Downloads what all scenes need. Returns the reason if the cluster's programs are not available.
pub fn prepare() -> Result<Option<String>> {
    if let Err(reason) = Programs::ensure(None)? {
        return Ok(Some(reason));
    }
    real_programs::ensure()?;
    mcp_sdk::ensure()?;
    Ok(None)
}

/// Downloads what the healthy scene needs. Returns the reason if that is not available.
pub fn prepare_healthy() -> Result<Option<String>> {
    if let Err(reason) = Programs::ensure(None)? {
        return Ok(Some(reason));
    }
    let is_missing = real_programs::ensure()?.is_none();
    Ok(is_missing.then(|| real_programs::UNAVAILABLE.to_owned()))
}
