//! Real failures for tests, as `tracer record` saved them. `docs/dev/testing.md` shows how to add one.
//!
//! The tests of other crates use them too. The module has no feature of its own, because Cargo would then compile this crate
//! and its dependents twice: once for the tests, and once for the binaries.

use std::{fs, path::PathBuf};

use tracer_model::snapshot::Snapshot;

use super::evidence::Failure;

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("recordings/node")
}

/// The folder with the recordings of the test cluster. Those of known faults are in `score` below it.
pub fn cluster_folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("recordings/cluster")
}

/// The recordings of all folders, sorted. Each has a name like `cluster/score/NAME`, and its path.
pub fn all() -> Vec<(String, PathBuf)> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("recordings");
    let (mut folders, mut found) = (vec![root.clone()], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let relative = path.strip_prefix(&root).unwrap().to_str().unwrap();
            if let Some(name) = relative.trim_end_matches(".gz").strip_suffix(".recording") {
                found.push((name.to_owned(), path));
            } else if path.is_dir() {
                folders.push(path);
            }
        }
    }
    found.sort_unstable();
    found
}

/// The names of the recordings in the folder `node`, sorted.
pub fn names() -> Vec<String> {
    let files = fs::read_dir(folder())
        .unwrap()
        .map(|file| file.unwrap().path());
    let mut names: Vec<String> = files
        .map(|file| file.file_stem().unwrap().to_str().unwrap().to_owned())
        .collect();
    names.sort_unstable();
    names
}

/// The file of one of the [`names`].
pub fn path(name: &str) -> PathBuf {
    folder().join(format!("{name}.recording"))
}

/// The snapshot and the lines of the events, as text.
pub fn text(name: &str) -> (String, String) {
    let text = fs::read_to_string(path(name)).unwrap();
    let mut parts = text.splitn(3, '\n').skip(1).map(str::to_owned);
    (parts.next().unwrap(), parts.next().unwrap_or_default())
}

/// The same, parsed.
pub fn load(name: &str) -> (Snapshot, Vec<Failure>) {
    let (snapshot, events) = text(name);
    parse(&snapshot, &events)
}

/// Parses a snapshot and the lines of events.
pub fn parse(snapshot: &str, events: &str) -> (Snapshot, Vec<Failure>) {
    let events = events.lines().filter_map(Failure::parse);
    let snapshot = serde_json::from_str(snapshot).and_then(Snapshot::from_stored);
    (snapshot.unwrap(), events.collect())
}
