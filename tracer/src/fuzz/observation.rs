//! What `kubectl tracer` and `why --from` read from the agents of several nodes. An agent may print anything.

use std::io::Write as _;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use flate2::{Compression, write::ZlibEncoder};
use tracer_diagnosis::{Answer, Answers, render::text::text};
use tracer_model::{
    nodes::NoAnswer,
    observation::{LEAST_LIMIT, Observation},
    question::{Scope, Subject},
    recording::Recording,
};

use super::assert_plain;

/// The line of an observation, or its evidence before compression. What can be read is judged, reduced and read again.
pub(super) fn observation(bytes: &[u8]) -> bool {
    let line = String::from_utf8_lossy(bytes);
    let read = if Observation::is_in(&line) {
        Observation::read(&line)
    } else {
        Observation::read(&packed(bytes))
    };
    let Ok(observation) = read else {
        return false;
    };
    let pod = observation
        .events
        .first()
        .map(|of| format!("{}/{}", of.pod.namespace(), of.pod.pod()));
    for subject in [Subject::All].into_iter().chain(pod.map(Subject::Pod)) {
        let scope = Scope::from_iter([subject]);
        let Observation {
            snapshot, events, ..
        } = observation.clone();
        let line = Observation::of(
            Recording {
                snapshot,
                events,
                is_redacted: false,
            },
            &scope,
            LEAST_LIMIT,
        )
        .to_line();
        assert_plain(&line);
        let reduced = Observation::read_within(&line, LEAST_LIMIT);
        // Texts are not cut, so the node's own figures can be too large.
        assert!(
            matches!(reduced, Ok(_) | Err(NoAnswer::TooLarge)),
            "{reduced:?}"
        );
        let other = reduced.ok().map(|of| Answer {
            name: "other".into(),
            ..Answer::of(of)
        });
        judge(&Answers {
            scope,
            observations: [Answer::of(observation.clone())]
                .into_iter()
                .chain(other)
                .collect(),
            were_asked_at_once: true,
            ..Answers::default()
        });
    }
    true
}

/// Changed bytes of a line would seldom pass its checksum.
fn packed(evidence: &[u8]) -> String {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::none());
    let packed = encoder.write_all(evidence).and_then(|()| encoder.finish());
    let evidence = BASE64_STANDARD.encode(packed.expect("writing to memory succeeds"));
    format!(r#"{{"tracer_report":2,"evidence":"{evidence}"}}"#)
}

fn judge(answers: &Answers) {
    answers.leads();
    match answers.verdict() {
        Ok(verdict) => {
            assert_plain(&text(&verdict));
            serde_json::to_string(&verdict).expect("a verdict is JSON");
        }
        Err(error) => assert_plain(&format!("{error:#}")),
    }
}
