//! Saves what the view shows as JSON, or its evidence as a recording.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};
use tracer_diagnosis::words::rfc3339;
use tracer_model::time::Time;
use tracer_model::{recording::Raw, snapshot::Snapshot};

use super::state::Top;
use crate::overview::{Entry, List, Logged, Overview};
use crate::screen::export::{save, save_text};

/// The part of a file's name that says what it is about, and when.
fn name(overview: &Overview) -> String {
    // Without the fraction of the second, the message fits into 80 columns.
    let time = Time::seconds(*overview.time);
    format!("{}-{time}", overview.subject)
}

/// Writes a file for `--from`, and returns its path.
pub(super) fn recording(state: &Top, folder: &Path) -> Result<PathBuf> {
    let shown = state.shown.as_ref().context("there are no figures yet")?;
    let text = match (&shown.evidence, &shown.node) {
        (Some(evidence), _) => evidence.recording()?,
        (None, Some(node)) => Raw {
            snapshot: serde_json::to_string(&*node.snapshot)?,
            events: state.events().iter().map(|of| of.line.clone()).collect(),
            ..Raw::default()
        }
        .to_file()?,
        (None, None) => bail!("this is one already"),
    };
    Ok(save_text(
        &text,
        &name(&shown.overview),
        "recording",
        folder,
    )?)
}

/// Writes the figures of the screen to a new file and returns its path.
pub(super) fn screen(state: &Top, folder: &Path) -> io::Result<PathBuf> {
    let Some(overview) = state.overview() else {
        return Err(io::Error::other("there are no figures yet"));
    };
    if let Some(metrics) = &overview.metrics {
        return save(&metrics.json, &name(overview), folder);
    }
    let mut value = json!({
        "time": overview.time,
        "window_seconds": overview.verdict.as_ref().map(|of| of.window_seconds),
        "verdict": overview.verdict,
        "events": state.visible_events().into_iter().map(event).collect::<Value>(),
    });
    let snapshot = state.node().map(|node| &*node.snapshot);
    let rows = |rows: &[&Entry]| rows.iter().map(|of| row(of, snapshot)).collect::<Value>();
    if let Some(snapshot) = snapshot {
        for (key, part) in [
            ("node", json!(snapshot.node)),
            ("since", json!(snapshot.since)),
            ("tables", json!(snapshot.tables)),
            ("conntrack", json!(snapshot.conntrack)),
            ("hooks", json!(snapshot.hooks)),
            ("sources", json!(snapshot.sources)),
            ("history", json!(snapshot.history)),
            ("total", json!(snapshot.total)),
            ("pods", rows(&Vec::from_iter(overview.list(List::Pods)))),
        ] {
            value[key] = part;
        }
    }
    value[format!("{}s", state.list.singular())] = rows(&state.visible_rows());
    save(&value, &name(overview), folder)
}

fn row(entry: &Entry, snapshot: Option<&Snapshot>) -> Value {
    let mut value = json!({
        "name": entry.name,
        "node": entry.node,
        "calls": entry.calls().all,
        "calls_failed": entry.calls().failed,
        "lookups": entry.rates.lookups.all,
        "lookups_failed": entry.rates.lookups.failed,
        "names": entry.rates.names.all,
        "names_unresolved": entry.rates.names.failed,
        "connects": entry.rates.connects.all,
        "connects_failed": entry.rates.connects.failed,
        "cause": Some(&entry.cause).filter(|cause| !cause.is_empty()),
        "deleted": entry.is_deleted,
        "failing_since": entry.since.map(rfc3339),
    });
    if let Some((row, snapshot)) = entry.figures.as_ref().zip(snapshot) {
        let mut pods = snapshot.pods.iter();
        let pod = pods.find(|of| (&*of.namespace, &*of.pod) == row.key());
        for (key, figure) in [
            ("lookups_per_second", json!(row.lookups)),
            ("failures_per_second", json!(row.failures)),
            ("timeouts_per_second", json!(row.timeouts)),
            ("overflows_per_second", json!(row.overflows)),
            ("drops_per_second", json!(row.drops)),
            ("p50_seconds", json!(row.p50)),
            ("p99_seconds", json!(row.p99)),
            ("main_cause", json!(row.cause)),
            ("failing_since", json!(row.since)),
            ("figures", json!(pod)),
        ] {
            value[key] = figure;
        }
    }
    value
}

fn event(Logged { failure, .. }: &Logged) -> Value {
    let (namespace, name) = failure.pod.split_once('/').unwrap_or_default();
    json!({
        "time": rfc3339(failure.time),
        "kind": failure.kind,
        "cause": failure.cause_name(),
        "what": failure.sentence,
        "pod": {"namespace": namespace, "name": name},
    })
}
