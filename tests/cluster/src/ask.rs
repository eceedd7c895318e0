//! How a scene asks tracer: on one node, or through the plugin.

use std::{
    env,
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Result, ensure};
use serde_json::Value;
use xtask::{disk, sh};

use super::{
    api::{elements, text},
    scene::{Pod, Scene},
    wait,
};

impl Scene<'_> {
    /// Runs tracer in the pod of a node's agent, and returns its output.
    pub fn tracer(&self, node: usize, words: &[&str]) -> Result<String> {
        sh::output(self.cluster.agent(node)?.command()?.args(words))
    }

    /// The answer of `tracer why` for a pod, on its node.
    pub fn why(&self, pod: &Pod) -> Result<String> {
        self.tracer(pod.node, &["why", &self.qualified(&pod.name)])
    }

    /// The command `kubectl tracer WORDS`, as the administrator.
    pub fn plugin(&self, words: &[&str]) -> Command {
        let mut command = self.cluster.control_plane.command("sh");
        command
            .args(["-c", r#"PATH=$0:$PATH exec kubectl tracer "$@""#])
            .arg(self.cluster.plugins())
            .args(words);
        command
    }

    /// Runs `kubectl tracer WORDS`, and returns its output.
    pub fn ask(&self, words: &[&str]) -> Result<String> {
        // Long timeouts, because other tests may keep all CPUs busy.
        // The same flag in `words` comes later, and overrides these.
        let patience = ["--node-timeout", "60", "--time-limit", "120"];
        let words = [&words[..1], &patience, &words[1..]].concat();
        sh::output(self.plugin(&words).stdin(Stdio::null()))
    }

    /// The JSON of `kubectl tracer why WORDS`.
    pub fn verdict(&self, words: &[&str]) -> Result<Value> {
        let answer = self.ask(&[&["why", "-o", "json"], words].concat())?;
        Ok(serde_json::from_str(&answer)?)
    }

    /// The JSON of `tracer why WORDS` on a node.
    pub fn verdict_on(&self, node: usize, words: &[&str]) -> Result<Value> {
        let answer = self.tracer(node, &[&["why", "--output", "json"], words].concat())?;
        Ok(serde_json::from_str(&answer)?)
    }

    /// Waits until the plugin reports a finding for the pod with this cause, and with these words in its sentence.
    /// Then saves a recording with [`Self::save`].
    pub fn expect(&self, pod: &str, cause: &str, words: &[&str]) -> Result<()> {
        let name = self.qualified(pod);
        let named = wait::until(&format!("{pod} has the cause {cause}"), || {
            let verdict = self.verdict(&[&name])?;
            let is_named = elements(&verdict["findings"]).iter().any(|of| {
                of["cause"] == cause
                    && words
                        .iter()
                        .all(|word| text(&of["sentence"]).contains(word))
            });
            ensure!(is_named, "{:#}", verdict["sentences"]);
            Ok(())
        });
        named.and(self.save(&format!("{}-{pod}", self.namespace), &[&name]))
    }

    /// If `TRACER_RECORD` is set, saves the output of `kubectl tracer record WORDS` in that folder.
    pub fn save(&self, name: &str, words: &[&str]) -> Result<()> {
        save(name, || self.ask(&[&["record"], words].concat()))
    }

    /// Like [`Self::save`], but records everything that one node's agent knows.
    pub fn save_node(&self, name: &str, node: usize) -> Result<()> {
        save(&format!("cluster-{name}"), || {
            self.tracer(node, &["record"])
        })
    }
}

fn save(name: &str, record: impl FnOnce() -> Result<String>) -> Result<()> {
    let Some(folder) = env::var_os("TRACER_RECORD") else {
        return Ok(());
    };
    disk::write(
        Path::new(&folder).join(format!("{name}.recording")),
        record()?,
    )
}
