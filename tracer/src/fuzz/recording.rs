//! What `why --from` reads. A recording may come from anybody.

use tracer_diagnosis::{evidence::Failure, judge, render::text::text};
use tracer_model::recording::{Raw, Recording, redact};

use super::{agent::counts, assert_plain};

/// A file of `tracer record`. What can be read is judged, redacted, written and read again.
pub(super) fn recording(bytes: &[u8]) -> bool {
    let recording = match Recording::read(bytes) {
        Ok(recording) => recording,
        Err(error) => {
            let message = format!("{error:#}");
            assert_plain(&message);
            assert!(!message.contains('\n'), "{message:?}");
            return false;
        }
    };
    let snapshot = serde_json::to_value(&recording.snapshot).expect("a snapshot is JSON");
    if !counts(&snapshot) {
        return false;
    }
    print_verdicts(&recording);

    let json = |event| serde_json::to_string(event).expect("an event is JSON");
    let mut raw = Raw {
        snapshot: snapshot.to_string(),
        events: recording.events.iter().map(json).collect(),
        ..Raw::default()
    };
    if let Ok(file) = redact::all(&mut raw).and_then(|()| raw.to_file()) {
        assert_plain(&file);
        let redacted = Recording::read(file.as_bytes()).expect("tracer reads what it wrote");
        assert_eq!(redacted.events.len(), recording.events.len());
    }
    true
}

fn print_verdicts(
    Recording {
        snapshot, events, ..
    }: &Recording,
) {
    let failures: Vec<Failure> = events.iter().map(Failure::of).collect();
    let pods = snapshot.pods.iter().take(3).map(Some);
    for pod in std::iter::once(None).chain(pods) {
        let verdict = judge(snapshot, &failures, pod);
        assert_plain(&text(&verdict));
        serde_json::to_string(&verdict).expect("a verdict is JSON");
    }
}
