//! The version of a release.

use std::fs;

use anyhow::{Context as _, Result};

use crate::sh;

/// The workspace's.
pub fn version() -> Result<String> {
    let manifest = fs::read_to_string(sh::root().join("Cargo.toml"))?;
    let version = manifest
        .lines()
        .find_map(|line| line.strip_prefix("version = "))
        .context("the workspace's Cargo.toml has no version")?;
    Ok(version.trim_matches('"').to_owned())
}
