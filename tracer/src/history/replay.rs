//! What an agent derives from recorded evidence for alerts and Kubernetes Events. `cargo xtask verdicts` compares it between builds.

use std::time::Duration;

use serde_json::{Map, Value, json};
use tracer_collector::export::assessment::Tally;
use tracer_diagnosis::{
    evidence::{Evidence, Failure},
    judge::explain,
};
use tracer_model::{event::Event, snapshot::Snapshot};

use super::{assessment::assess, clock::Clock, labels, observer::Observer, tracker::Tracker};

/// The findings of an agent that looks at the same evidence until it has recorded them.
pub fn replay(snapshot: &Snapshot, events: &[Event]) -> Value {
    let failures: Vec<Failure> = events.iter().map(Failure::of).collect();
    let evidence = &Evidence::of(snapshot, &failures);
    let (found, assessment) = explain(evidence, |diagnoses| {
        let assessment = assess(evidence, diagnoses, |address| address.to_string());
        (
            Observer::default().observe(evidence, diagnoses).0,
            assessment,
        )
    });
    let (up, time) = (Duration::from_hours(24), evidence.counters.now);
    let mut clock = Clock::at(1, up, time);
    let mut tracker = Tracker::new(clock.read(up, time));
    for later in [2, 7].map(Duration::from_secs) {
        let now = clock.read(up + later, time + later);
        tracker.update(now, &clock, found.clone());
    }
    let events = found.iter().flat_map(|of| &of.notices).map(
        |of| json!({"pod": of.pod, "rule": of.rule, "message": of.notice.sentence(), "notice": of.notice}),
    );
    json!({
        "node": snapshot.node,
        "findings": labels::of_open(&tracker),
        "history": tracker.open().map(|record| &record.entry).collect::<Vec<_>>(),
        "events": events.collect::<Vec<_>>(),
        "harmless": {
            "node": tallies(&assessment.node),
            "peers": tallies(&assessment.peers),
            "dead_endpoints": tallies(&assessment.dead_endpoints),
        },
        "services": assessment.services,
    })
}

fn tallies<'a>(
    all: impl IntoIterator<Item = (impl std::fmt::Debug, &'a Tally)>,
) -> Map<String, Value> {
    let entry = |(key, of): (_, &Tally)| {
        let key = format!("{key:?}").replace('"', "");
        (key, format!("{} of {}", of.harmless, of.all).into())
    };
    all.into_iter().map(entry).collect()
}
