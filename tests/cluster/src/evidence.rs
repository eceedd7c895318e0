//! The saved files of one cell of a grid.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;
use xtask::{disk, sh};

/// The path of the files, without an extension.
pub struct Evidence(pub PathBuf);

impl Evidence {
    /// Saves the content, or the error in its place, so that the error does not change the cell's grade.
    /// Returns the saved text.
    pub fn save(&self, extension: &str, content: Result<String>) -> Result<String> {
        let content = content.unwrap_or_else(|error| format!("{error:#}"));
        disk::write(self.0.with_extension(extension), format!("{content}\n"))?;
        Ok(content)
    }

    pub fn read(&self, extension: &str) -> Result<String> {
        Ok(String::from_utf8(disk::read(
            self.0.with_extension(extension),
        )?)?)
    }

    /// The output of `tracer why` for the recording.
    pub fn judge(&self, tracer: &Path, format: &str) -> Result<String> {
        let mut why = Command::new(tracer);
        why.args(["why", "--output", format, "--from"]);
        sh::output(why.arg(self.0.with_extension("recording")))
    }
}
