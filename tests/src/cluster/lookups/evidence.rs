//! The files of one cell.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;

use super::{grade::Outcome, truth::Truth};
use crate::{disk, sh};

/// The path of the files, without an extension.
pub struct Evidence(pub PathBuf);

impl Evidence {
    /// Saves the error if there is no content, so that the cell keeps its grade. Returns what it has saved.
    pub fn save(&self, extension: &str, content: Result<String>) -> Result<String> {
        let content = content.unwrap_or_else(|error| format!("{error:#}"));
        disk::write(self.0.with_extension(extension), format!("{content}\n"))?;
        Ok(content)
    }

    /// The output of `tracer why` for the recording.
    pub fn judge(&self, tracer: &Path, flags: &[&str]) -> Result<String> {
        let mut why = Command::new(tracer);
        let recording = self.0.with_extension("recording");
        sh::output(why.args(["why", "--from"]).arg(recording).args(flags))
    }

    /// Grades this binary's verdict for the recording, and changes no file.
    pub fn regrade(&self, tracer: &Path) -> Result<Outcome> {
        let truth: Truth = serde_json::from_slice(&disk::read(self.0.with_extension("truth"))?)?;
        let answer = self.judge(tracer, &["--output", "json"]);
        Ok(Outcome::of(
            &answer.unwrap_or_else(|error| format!("{error:#}")),
            &truth,
        ))
    }
}
