//! The lock that tests hold exclusively while they change settings of the whole machine (`tests/src/host.rs`).

use std::{env, fs::File};

use anyhow::{Context as _, Result};

use crate::sh;

const PATH: &str = "/run/tracer-tests.lock";

/// Takes it as one of many, so that no such test runs meanwhile. `None` if the caller says that it has the lock.
pub fn share() -> Result<Option<File>> {
    if env::var_os("TRACER_TESTS_LOCKED").is_some() {
        return Ok(None);
    }
    // Not truncated: the file lists the settings that a killed test has left changed.
    let lock = File::options().append(true).create(true).open(PATH);
    let lock = lock.with_context(|| format!("failed to open {PATH}"))?;
    if lock.try_lock_shared().is_err() {
        sh::step(format!("waiting for the tests that hold {PATH}"));
        lock.lock_shared()
            .with_context(|| format!("failed to lock {PATH}"))?;
    }
    Ok(Some(lock))
}
