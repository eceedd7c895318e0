//! Opens the recording of `--from`.

use std::{
    fs::File,
    io::{self, IsTerminal as _},
    path::Path,
};

use anyhow::{Context as _, Result};

use crate::{config::UsageError, output::printable, recording::Recording};

/// Reads the file, or standard input for `-`.
pub(super) fn read(path: &Path) -> Result<Recording> {
    if path != "-" {
        let read = || Recording::read(File::open(path)?);
        let name = path.to_string_lossy();
        return read().with_context(|| format!("cannot read {}", printable(&name)));
    }
    if io::stdin().is_terminal() {
        let message =
            "from: standard input is a terminal; name a file, or send a recording through a pipe";
        return Err(UsageError(message.into()).into());
    }
    Recording::read(io::stdin().lock()).context("cannot read standard input")
}
