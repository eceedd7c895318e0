//! The lock that tests hold exclusively while they change settings of the whole machine (`tests/src/host.rs`).

use std::fs::File;

use anyhow::{Context as _, Result};

use crate::sh;

const PATH: &str = "/run/tracer-tests.lock";

/// Takes it as one of many, so that no such test runs meanwhile.
pub fn share() -> Result<File> {
    // Not truncated: the file lists the settings that a killed test has left changed.
    let lock = File::options().append(true).create(true).open(PATH);
    let lock = lock.with_context(|| format!("failed to open {PATH}"))?;
    if lock.try_lock_shared().is_err() {
        sh::step(format!("waiting for the tests that hold {PATH}"));
        lock.lock_shared()
            .with_context(|| format!("failed to lock {PATH}"))?;
    }
    Ok(lock)
}
