//! Input from the node: the file of pods, the state directory, and the clients of `/metrics`.

use std::time::Duration;

use crate::{
    engine::memory::{Memory, Written},
    export::{
        metrics,
        negotiate::{Format, wants_gzip},
    },
};

/// The file of `--pods file:PATH`.
pub fn pod_file(bytes: &[u8]) -> bool {
    crate::pods::file::fuzz(&String::from_utf8_lossy(bytes))
}

/// The state that an earlier agent has saved. Any state that can be read can also be written and read again.
pub fn memory(bytes: &[u8]) -> bool {
    let Ok(memory) = Memory::of(bytes) else {
        return false;
    };
    let Memory {
        since,
        epoch,
        highest,
        pressures,
        aggregate,
        peers,
        gone,
        names,
        pods,
    } = memory;
    let aggregate = aggregate.restored(Duration::from_mins(1), 1_000);
    let written = Written {
        since,
        epoch,
        highest,
        pressures,
        aggregate: &aggregate,
        peers: &peers,
        gone: &gone,
        pods,
        names: &names,
    };
    // serde cannot serialize a time before 1970.
    let Ok(bytes) = written.to_bytes() else {
        return false;
    };
    let again = Memory::of(&bytes).map(|memory| (memory.since, memory.highest));
    assert_eq!(again.expect("it was read before"), (since, highest));
    true
}

/// `Accept` and `Accept-Encoding`.
pub fn accept(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let is_openmetrics = Format::wanted(&text) == Format::OpenMetrics;
    // A client gets OpenMetrics or gzip only if it has asked for that.
    let lower = text.to_ascii_lowercase();
    assert!(!is_openmetrics || lower.contains("application/openmetrics-text"));
    let gzip = wants_gzip(&text);
    assert!(!gzip || lower.contains("gzip"));
    is_openmetrics || gzip
}

/// Names in labels and help come out of both formats as they went in.
pub fn exposition(bytes: &[u8]) -> bool {
    let Some((number, text)) = bytes.split_first_chunk() else {
        return false;
    };
    let number = u64::from_ne_bytes(*number);
    let text = String::from_utf8_lossy(text);
    let mut parts = text.split('\0');
    let mut part = || parts.next().unwrap_or_default();
    let values = [part(), part(), part()];
    metrics::fuzz::round_trip(&values, part(), number, f64::from_bits(number));
    true
}
