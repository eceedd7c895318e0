//! Answers arrive in any order, and so do events of the same moment. A verdict must not depend on that.

use std::time::{Duration, SystemTime};

use proptest::{
    strategy::{Just, Strategy as _, ValueTree as _},
    test_runner::TestRunner,
};
use serde_json::Value;
use tracer_diagnosis::{Answer, Answers};
use tracer_model::{event::Field, question::Subject};

use crate::cases::{about, cases, check_all, difference, verdict};

fn shuffle<T: Clone>(runner: &mut TestRunner, all: &mut Vec<T>) {
    let places = Just((0..all.len()).collect::<Vec<_>>())
        .prop_shuffle()
        .new_tree(runner)
        .unwrap();
    *all = places
        .current()
        .into_iter()
        .map(|place| all[place].clone())
        .collect();
}

/// Cuts the times of events to half seconds, so that many are equal.
fn with_equal_times(answers: &Answers) -> Answers {
    let mut answers = answers.clone();
    for event in answers
        .observations
        .iter_mut()
        .flat_map(|of| &mut of.observation.events)
    {
        let time = humantime::parse_rfc3339(&event.time.to_string()).unwrap();
        let halves = time
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap()
            .as_millis() as u64
            / 500;
        event.time = Field::Known(SystemTime::UNIX_EPOCH + Duration::from_millis(halves * 500));
    }
    answers
}

fn without_asked(answers: &Answers) -> Value {
    let mut verdict = verdict(answers);
    verdict["nodes"]["asked"].take();
    verdict
}

/// How the verdicts of so many random orders differ from that of the recorded order.
fn differences(answers: &Answers, orders: usize) -> Vec<String> {
    let mut answers = with_equal_times(answers);
    let (expected, runner) = (without_asked(&answers), &mut TestRunner::deterministic());
    let differs = |_| {
        // Two nodes change places for certain.
        answers.observations.reverse();
        if answers.observations.len() > 2 {
            shuffle(runner, &mut answers.observations);
        }
        shuffle(runner, &mut answers.nodes.asked);
        for Answer { observation, .. } in &mut answers.observations {
            shuffle(runner, &mut observation.snapshot.pods);
            shuffle(runner, &mut observation.events);
            observation
                .events
                .sort_by_key(|of| of.time.known().copied());
        }
        difference(&expected, &without_asked(&answers))
    };
    (0..orders).filter_map(differs).collect()
}

#[test]
#[ignore = "slow: it judges each recording several times"]
fn the_order_of_nodes_pods_and_equal_events_changes_no_verdict() {
    check_all(|answers| {
        let mut found = differences(answers, 1);
        if answers.observations.len() > 1 {
            found.extend(differences(&about(answers, Subject::All), 1));
        }
        found
    });
}

/// The nodes have pods and addresses in common, and some have the same fault, so many things are tied.
#[test]
fn the_order_of_many_nodes_changes_no_verdict() {
    let nodes = cases(|_| true)
        .step_by(7)
        .flat_map(|(_, answers)| answers.observations);
    let nodes = nodes
        .filter(|of| of.observation.events.len() < 100)
        .flat_map(|of| [of.clone(), of]);
    let mut answers = about(
        &Answers {
            were_asked_at_once: true,
            ..Answers::default()
        },
        Subject::All,
    );
    for (number, mut node) in nodes.enumerate() {
        node.name = format!("node{number}");
        node.observation.snapshot.node.clone_from(&node.name);
        answers.nodes.asked.push(node.name.clone());
        answers.observations.push(node);
    }
    assert!(answers.observations.len() > 40);
    assert_eq!(differences(&answers, 4), [""; 0]);
}
