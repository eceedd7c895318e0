//! Questions about several nodes, with recordings of single ones. `saved` has those of a cluster.

use tracer_diagnosis::{Answer, Answers, Health, Verdict, recordings, render::text::text};
use tracer_model::{
    observation::{LIMIT, Observation},
    question::{Scope, Subject},
    recording::Recording,
};

use super::recorded::{RECORDED, Recorded};

fn load(name: &str) -> Recording {
    parse(recordings::text(name))
}

fn parse((snapshot, events): (String, String)) -> Recording {
    let count = events.lines().count();
    let text = format!("{{\"tracer_recording\":1,\"events\":{count}}}\n{snapshot}\n{events}");
    Recording::parse(&text).unwrap()
}

/// Each observation passes through its text, as between two agents.
fn ask(subject: Subject, nodes: &[(&str, &Recording)]) -> Verdict {
    let scope = Scope::from_iter([subject]);
    let report = |(name, recording): &(&str, &Recording)| {
        let (_, line) = Observation::with_line((*recording).clone(), &scope, LIMIT);
        Answer {
            name: (*name).to_owned(),
            ..Answer::of(Observation::read(&line).unwrap())
        }
    };
    let answers = Answers {
        observations: nodes.iter().map(report).collect(),
        scope,
        were_asked_at_once: true,
        ..Answers::default()
    };
    answers.verdict().unwrap()
}

#[test]
fn one_node_alone_has_the_verdict_of_its_agent() {
    for Recorded { name, verdicts, .. } in &*RECORDED {
        let recording = load(name);
        let snapshot = &recording.snapshot;
        let pods = snapshot.pods.iter().take(3).map(Some);
        for (pod, own) in std::iter::once(None).chain(pods).zip(verdicts) {
            let subject = pod.map_or_else(
                || Subject::Node(snapshot.node.clone()),
                |pod| Subject::Pod(format!("{}/{}", pod.namespace, pod.pod)),
            );
            let joined = ask(subject, &[(&snapshot.node, &recording)]);
            assert_eq!(text(&joined), text(own), "{name}");
            assert_eq!(joined.sentences, own.sentences, "{name}");
        }
    }
}

#[test]
fn each_incident_comes_first_among_healthy_nodes() {
    let fine = load("fine");
    for (name, cause) in [
        ("overflow", "neighbour-table-full"),
        ("deleted-pod", "deleted-pod"),
        ("table-thrashes", "neighbour-table-thrashes"),
    ] {
        let verdict = ask(
            Subject::All,
            &[("a", &fine), ("b", &load(name)), ("c", &fine)],
        );
        let first = &verdict.findings[0];
        assert_eq!(
            (first.cause, first.cause_node.as_deref()),
            (cause, Some("b"))
        );
    }
}

#[test]
fn a_warning_on_one_node_does_not_hide_an_outage_on_another() {
    // The pod was deleted an hour earlier, so its allowance is over.
    let earlier = |text: String| text.replace("T05:04:26.235Z", "T04:04:26.235Z");
    let (snapshot, events) = recordings::text("deleted-pod");
    let (fills, mut fails) = (
        load("table-fills"),
        parse((earlier(snapshot), earlier(events))),
    );
    let verdict = ask(Subject::All, &[("a", &fills), ("b", &fails)]);
    assert_eq!(verdict.health, Health::FailsElsewhere);
    assert_eq!(verdict.findings[0].cause, "deleted-pod");

    // Among many calls that succeed, the same failures come after the warning. They still count.
    for episode in fails
        .snapshot
        .pods
        .iter_mut()
        .flat_map(|pod| &mut pod.figures.episodes)
    {
        episode.attempts += 1_000_000;
        episode.recent_attempts += 1_000_000;
    }
    let verdict = ask(Subject::All, &[("a", &fills), ("b", &fails)]);
    assert_eq!(verdict.health, Health::FailsElsewhere);
    assert_eq!(verdict.findings[1].cause, "deleted-pod");
}

#[test]
fn the_same_fault_on_200_nodes_is_one_finding() {
    let (full, scope) = (load("overflow"), Scope::from_iter([Subject::All]));
    let alone = ask(Subject::All, &[("n", &full)]);
    let observation = Observation::of(full, &scope, LIMIT);
    let node = |number| Answer {
        name: format!("n{number}"),
        ..Answer::of(observation.clone())
    };
    let answers = Answers {
        observations: (0..200).map(node).collect(),
        scope,
        ..Answers::default()
    };
    let findings = answers.verdict().unwrap().findings;
    assert_eq!(findings.len(), alone.findings.len());
    assert!(findings[0].hit[0].contains("on 200 nodes"), "{findings:#?}");
    assert!(findings[0].hit.len() <= 7);
}

#[test]
fn one_more_node_with_a_fault_never_makes_the_state_better() {
    let nodes = [
        "fine",
        "table-fills",
        "deleted-pod",
        "overflow",
        "pool-of-stopped-server",
        "cluster-service-ports",
        "other-backend",
    ]
    .map(load);
    let badness = |asked: &[(&str, &_)]| {
        let health = ask(Subject::All, asked).health;
        [
            Health::Unknown,
            Health::Fine,
            Health::Warning,
            Health::FailsElsewhere,
            Health::Sick,
        ]
        .iter()
        .position(|other| *other == health)
    };
    for one in &nodes {
        let alone = badness(&[("a", one)]);
        for other in &nodes {
            assert!(badness(&[("a", one), ("b", other)]) >= alone);
        }
    }
}

#[test]
fn a_warning_does_not_hide_a_pool_that_hangs() {
    let verdict = ask(
        Subject::All,
        &[
            ("a", &load("table-fills")),
            ("b", &load("pool-of-stopped-server")),
        ],
    );
    assert_eq!(verdict.health, Health::FailsElsewhere);
}
