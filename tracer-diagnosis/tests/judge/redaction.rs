//! Pseudonyms do not change a verdict.

use std::{
    fs::{self, File},
    io,
};

use flate2::read::GzDecoder;
use serde_json::json;
use tracer_diagnosis::{Verdict, evidence::Failure, recordings, verdict::finding::Finding};
use tracer_model::recording::{Raw, Recording, redact};

use super::recorded::verdicts;

/// The first recording in a file, with at most `last` events.
fn raw(file: &str, last: usize) -> Raw {
    let lines = file
        .lines()
        .skip_while(|line| !line.starts_with(r#"{"tracer_recording":1"#))
        .skip(1);
    let mut lines = lines
        .take_while(|line| line.starts_with('{'))
        .map(str::to_owned);
    let snapshot = lines.next().unwrap();
    let mut events: Vec<String> = lines.collect();
    events.drain(..events.len().saturating_sub(last));
    Raw {
        snapshot,
        events,
        ..Raw::default()
    }
}

/// The file of format 1, the recordings of single nodes, and the first node of each recording in `cluster/score`.
fn samples() -> Vec<(String, Raw)> {
    let format_1 = include_str!("../../../tracer-model/src/recording/format-1.recording");
    let mut samples = vec![("format 1".to_owned(), raw(format_1, usize::MAX))];
    for name in recordings::names() {
        let (snapshot, events) = recordings::text(&name);
        let events = events.lines().map(str::to_owned).collect();
        samples.push((
            name,
            Raw {
                snapshot,
                events,
                ..Raw::default()
            },
        ));
    }
    for entry in fs::read_dir(recordings::cluster_folder().join("score")).unwrap() {
        let path = entry.unwrap().path();
        let text = io::read_to_string(GzDecoder::new(File::open(&path).unwrap())).unwrap();
        samples.push((path.display().to_string(), raw(&text, 10)));
    }
    samples
}

/// Rule and weight of each finding, and how many pods it names; for the node and for each pod.
fn findings(verdicts: &[Verdict]) -> Vec<Vec<String>> {
    let summary = |of: &Finding| json!([of.rule, of.weight, of.cause, of.pods.len()]).to_string();
    let of = |verdict: &Verdict| {
        let mut all: Vec<String> = verdict.findings.iter().map(summary).collect();
        all.push(json!(verdict.health).to_string());
        all.sort();
        all
    };
    verdicts.iter().map(of).collect()
}

#[test]
#[ignore = "slow: it judges each pod of each recording twice"]
fn verdicts_keep_their_findings() {
    let read = |raw: &Raw| {
        let recording = Recording::parse(&raw.to_file().unwrap()).unwrap();
        let failures: Vec<Failure> = recording.events.iter().map(Failure::of).collect();
        findings(&verdicts(&recording.snapshot, &failures))
    };
    for (sample, mut raw) in samples() {
        let before = read(&raw);
        redact::all(&mut raw).unwrap();
        assert_eq!(read(&raw), before, "{sample}");
    }
}
