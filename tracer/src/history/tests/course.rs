//! The start that verdicts get, and the totals before the end.

use tracer_model::facts::FailingCalls;

use super::{persistence::restart, *};

/// Connects fail in the first 5 of every 20 seconds, until the second `end`. A look sees those of the last minute.
fn flapping(node: &Node, end: u64) -> Observed {
    let seconds = node.second.saturating_sub(60)..=node.second.min(end);
    let times: Vec<SystemTime> = seconds.filter(|at| at % 20 < 5).map(day).collect();
    Observed {
        first: times.first().copied(),
        last: times.last().copied(),
        is_over: node.second > end + 20,
        calls: vec![FailingCalls::default()],
        ..refusals(node, "shop/a", "port-closed", "db", 0)
    }
}

fn starts(node: &Node) -> Vec<SystemTime> {
    let onsets = node.tracker.onsets(&node.clock).into_iter();
    onsets.map(|of| *of.since).collect()
}

fn so_far(node: &Node) -> String {
    node.tracker.so_far().map(|of| of.entry.sentence).collect()
}

#[test]
fn a_flapping_fault_keeps_its_start_across_a_restart() {
    let mut node = Node::new();
    node.looks(400, |node| vec![flapping(node, 1000)]);
    restart(&mut node, 30);
    assert_eq!(starts(&node), [day(0)]);
    node.looks(100, |node| vec![flapping(node, 1000)]);
    assert_eq!(starts(&node), [day(0)]);
    node.looks(310, |_| Vec::new());
    assert_eq!(starts(&node), []);
}

#[test]
fn the_total_is_there_soon_after_the_last_failure_and_the_metric_stays() {
    let mut node = Node::new();
    node.looks(100, |node| vec![flapping(node, 184)]);
    assert_eq!(
        so_far(&node),
        "goes on: port-closed of db; 25 TCP connects failed"
    );
    node.looks(110, |node| vec![flapping(node, 184)]);
    assert_eq!(
        so_far(&node),
        "resolved: port-closed of db; 50 TCP connects failed"
    );
    assert_eq!((node.records.len(), node.tracker.shown().count()), (1, 1));
}

#[test]
fn a_fault_does_not_begin_with_the_counter_of_an_earlier_one() {
    let mut node = Node::new();
    node.second = 200;
    node.looks(10, |node| {
        vec![Observed {
            first: Some(day(0)),
            first_event: Some(day(200)),
            calls: vec![FailingCalls::default()],
            ..refusals(node, "shop/a", "port-closed", "db", 200)
        }]
    });
    assert_eq!(starts(&node), [day(200)]);
    assert!(so_far(&node).ends_with("; 10 TCP connects failed"));
}

/// The recordings have every kind of symptom.
#[test]
fn each_recorded_fault_takes_its_start_from_the_history_and_keeps_its_cause() {
    let long_ago = "2020-01-01T00:00:00Z";
    for name in recordings::names() {
        let (mut snapshot, failures) = recordings::load(&name);
        // No fault is older than its pods.
        snapshot.new_pods.clear();
        snapshot.node_facts.lifecycle.pods.clear();
        let before = judge(&snapshot, &failures, None).findings;
        let mut node = Node::new();
        node.look(first_look(&snapshot, &failures));
        snapshot.node_facts.onsets = node.tracker.onsets(&node.clock);
        for onset in &mut snapshot.node_facts.onsets {
            onset.since = long_ago.into();
        }
        let after = judge(&snapshot, &failures, None).findings;
        assert_eq!(before.len(), after.len(), "{name}");
        for (before, after) in before.iter().zip(after) {
            assert_eq!(
                (before.cause, before.weight),
                (after.cause, after.weight),
                "{name}"
            );
            if before.since.is_some() && before.weight > Weight::Noted {
                assert_eq!(
                    after.since,
                    Time::from(long_ago).known(),
                    "{name}: {}",
                    after.cause
                );
            }
        }
    }
}

#[test]
fn the_known_cause_that_has_held_longest_describes_a_finding() {
    let mut node = Node::new();
    for (looks, cause, rank) in [
        (2, "firewall-rule", 2),
        (20, "service-pods-not-ready", 1),
        (60, "unknown", 0),
    ] {
        node.looks(looks, |node| {
            vec![Observed {
                ties: Ties {
                    cause: cause.into(),
                    rank,
                    ..Ties::default()
                },
                ..refusals(node, "shop/a", cause, "db", 0)
            }]
        });
    }
    let course = node.tracker.so_far().next().unwrap().entry.course.unwrap();
    assert_eq!(course.ties.cause, "service-pods-not-ready");
}
