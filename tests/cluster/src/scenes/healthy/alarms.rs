//! Collects all that tracer reports although nothing is wrong: verdicts, timeline entries, Events and alerts.

use std::{
    collections::BTreeSet,
    env,
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
    process,
    sync::{Mutex, MutexGuard, PoisonError},
};

use anyhow::{Context as _, Result};
use serde_json::Value;
use xtask::{disk, sh};

use crate::{
    api::{elements, text},
    layout::{NODES, node_name},
    scene::Scene,
    scenes::prometheus::Prometheus,
};

/// The values of a finding's `weight` that have the severity `info`.
const HARMLESS: [&str; 2] = ["few", "past"];
/// Limits the disk space of a long run.
const MAX_RECORDINGS: usize = 50;

pub struct Alarms<'a, 'cluster> {
    scene: &'a Scene<'cluster>,
    /// When the scene began, as `2026-01-31T23:59:59`. Later times sort after it.
    began: String,
    /// One description of each distinct alarm.
    seen: Mutex<BTreeSet<String>>,
}

impl<'a, 'cluster> Alarms<'a, 'cluster> {
    pub fn new(scene: &'a Scene<'cluster>) -> Result<Self> {
        let namespace = scene.cluster.api.get(&scene.path(""))?;
        let created = text(&namespace["metadata"]["creationTimestamp"]);
        Ok(Self {
            scene,
            began: created.trim_end_matches('Z').to_owned(),
            seen: Mutex::default(),
        })
    }

    /// Asks `tracer why` on each node, and saves a recording if it has a new alarm.
    pub fn check_verdicts(&self) -> Result<()> {
        for node in NODES {
            let verdict = self.scene.verdict_on(node, &[])?;
            let mut is_new = false;
            for (kind, sentence) in wrong_in(&verdict) {
                is_new |= self.note(format!("why on {}: {kind}", node_name(node)), sentence);
            }
            if is_new {
                self.record(node)?;
            }
        }
        Ok(())
    }

    /// Looks at the timelines, the Events and the alerts since the scene began.
    pub fn check_history(&self, prometheus: &Prometheus) -> Result<()> {
        for node in NODES {
            let timeline = self.scene.verdict_on(node, &["--since=24h"])?;
            let entries = timeline["entries"].as_array();
            for entry in entries.with_context(|| format!("{timeline} is no timeline"))? {
                if entry["severity"] != "info" && text(&entry["time"]) >= self.began.as_str() {
                    let what = format!("timeline of {}: {}", node_name(node), kind(entry));
                    self.note(what, text(&entry["sentence"]));
                }
            }
        }
        let api = &self.scene.cluster.api;
        for event in api.list("/api/v1/events?fieldSelector=source%3Dtracer")? {
            let app = app(text(&event["involvedObject"]["name"]));
            let what = format!("Event: {} of {app}", text(&event["reason"]));
            self.note(what, text(&event["message"]));
        }
        for labels in prometheus.alerts()? {
            // The kernel counts skipped runs for the whole machine, where other programs may drop floods of packets.
            if labels["what"] == "hook drops skipped" {
                continue;
            }
            let what = format!(
                "alert: {} {}",
                text(&labels["alertname"]),
                text(&labels["node"])
            );
            self.note(what, &labels.to_string());
        }
        Ok(())
    }

    /// One description of each distinct alarm so far.
    pub fn all(&self) -> Vec<String> {
        self.seen().iter().cloned().collect()
    }

    /// Prints an alarm unless it is known. True if it is new.
    fn note(&self, what: String, sentence: &str) -> bool {
        let line = format!("false alarm: {what}: {sentence}");
        let is_new = self.seen().insert(what);
        if is_new {
            sh::step(line);
        }
        is_new
    }

    fn record(&self, node: usize) -> Result<()> {
        let number = self.seen().len();
        if number > MAX_RECORDINGS {
            return Ok(());
        }
        let recording = self.scene.tracer(node, &["record"])? + "\n";
        let path = folder()?.join(format!("{number:02}-{}.recording", node_name(node)));
        disk::write(&path, recording)?;
        sh::step(format!("saved for `tracer why --from`: {}", path.display()));
        Ok(())
    }

    fn seen(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Creates the folder for recordings, which stays after the run.
fn folder() -> Result<PathBuf> {
    let folder = env::temp_dir().join(format!("tracer-false-alarms-{}", process::id()));
    let created = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&folder);
    created.with_context(|| format!("failed to make {}", folder.display()))?;
    Ok(folder)
}

/// The kind and the sentence of each alarm in a verdict.
fn wrong_in(verdict: &Value) -> Vec<(String, &str)> {
    let findings = elements(&verdict["findings"]).iter();
    let mut wrong: Vec<_> = findings
        .filter(|finding| !HARMLESS.contains(&text(&finding["weight"])))
        .map(|finding| (kind(finding), text(&finding["sentence"])))
        .collect();
    if wrong.is_empty() && !::tests::health::has_no_fault(verdict) {
        let health = format!("health {}", verdict["health"]);
        wrong.push((health, text(&verdict["sentences"][0])));
    }
    wrong
}

/// A key that stays the same when a finding or a timeline entry recurs, even with other pods of the same application.
fn kind(finding: &Value) -> String {
    let apps: BTreeSet<&str> = elements(&finding["pods"])
        .iter()
        .map(|pod| app(text(pod)))
        .collect();
    let (cause, rule) = (text(&finding["cause"]), text(&finding["rule"]));
    format!("{cause} ({rule}) of {}", Vec::from_iter(apps).join(", "))
}

/// `web` for the pod `shop/web-5d8f-x2x7z`.
fn app(pod: &str) -> &str {
    let name = pod.rsplit('/').next().unwrap_or_default();
    name.split('-').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_verdict_without_a_fault_and_with_harmless_findings_is_right() {
        let verdict = |health, weight| {
            json!({"health": health, "sentences": ["first"], "findings": [{
                "cause": "port-closed", "rule": "connects-fail", "weight": weight, "sentence": "refused",
                "pods": ["a-shop/web-5d8f-x2x7z", "a-shop/web-5d8f-9kq4c"],
            }]})
        };
        assert!(wrong_in(&verdict("fine", "few")).is_empty());
        assert_eq!(
            wrong_in(&verdict("fine", "elsewhere")),
            [("port-closed (connects-fail) of web".to_owned(), "refused")]
        );
        assert_eq!(wrong_in(&verdict("sick", "past")).len(), 1);
        let mut warning = verdict("warning", "few");
        assert_eq!(wrong_in(&warning).len(), 1);
        warning["doubts"] = json!(["2 of 9 calls did not succeed."]);
        assert!(wrong_in(&warning).is_empty());
    }
}
