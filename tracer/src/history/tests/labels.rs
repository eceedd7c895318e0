//! What the metrics show of a finding while it lasts.

use std::iter;

use super::*;
use crate::history::labels::of_open;

/// A client's calls to the Service `shop/orders`. `server` is the pod behind it, if the agent has its name.
fn unanswered(node: &Node, client: &str, server: Option<&str>) -> Vec<Observed> {
    vec![Observed {
        ties: Ties {
            services: ["shop/orders".to_owned()].into(),
            servers: server.into_iter().map(str::to_owned).collect(),
            ..Ties::default()
        },
        ..calls("10.96.0.9:80", client, node)
    }]
}

/// The subject of the only finding, and whether it is failing.
fn state(node: &Node) -> (String, bool) {
    let [only] = &of_open(&node.tracker)[..] else {
        panic!("{}", node.story());
    };
    (only.only_subject().to_owned(), only.is_failing)
}

#[test]
fn the_subject_outlasts_replaced_pods_missing_names_and_a_restart() {
    let mut node = Node::new();
    let failing = ("shop/db".to_owned(), true);
    for (client, server) in [
        ("web/front-0", Some("shop/db-7d9f8b6c5d-x2x4k")),
        ("web/front-0", None),
        ("web/front-1", Some("shop/db-5c4b7f9d8b-q7r2m")),
    ] {
        node.looks(30, |node| unanswered(node, client, server));
        assert_eq!(state(&node), failing);
    }

    let (last, open) = node.tracker.saved();
    let open = serde_json::from_value(serde_json::to_value(open).unwrap()).unwrap();
    let up = Duration::from_secs(DAY + node.second);
    let now = node.clock.read(up, node.now());
    node.tracker = Tracker::restore(last, open, now);
    assert_eq!(state(&node), failing);
}

#[test]
fn a_finding_is_not_failing_once_its_failures_stop() {
    let mut node = Node::new();
    node.looks(30, |node| unanswered(node, "web/front-0", None));
    assert_eq!(state(&node), ("shop/orders".to_owned(), true));
    node.looks(1, |_| Vec::new());
    assert_eq!(state(&node), ("shop/orders".to_owned(), false));
}

#[test]
fn a_finding_that_only_warns_is_not_failing_and_holds_back_no_event() {
    let mut node = Node::new();
    let look = |fails| {
        move |node: &Node| {
            let mut found = unanswered(node, "web/front-0", None);
            found[0].fails = fails;
            found
        }
    };
    for fails in [false, true, false] {
        node.looks(60, look(fails));
        assert_eq!(state(&node), ("shop/orders".to_owned(), fails));
        assert_eq!(node.tracker.affects("web/front-0"), fails);
    }
}

/// Tries every sequence of three severities. The first two end before or after the finding is first recorded.
#[test]
fn the_metric_has_the_worst_severity_of_the_history() {
    const ALL: [Severity; 3] = [Severity::Info, Severity::Warning, Severity::Critical];
    let orders = ALL.map(|first| ALL.map(|second| ALL.map(|third| [first, second, third])));
    for order in orders.as_flattened().as_flattened() {
        for seconds in [1, 2, 4, 10] {
            let mut node = Node::new();
            for (severity, seconds) in iter::zip(*order, [seconds, seconds, 10]) {
                node.looks(seconds, |node| {
                    vec![Observed {
                        severity,
                        ..calls("10.96.0.9:80", "web/front-0", node)
                    }]
                });
            }
            let recorded = node.records.iter().map(|of| of.entry.severity).max();
            let shown = node.tracker.shown().map(|of| of.severity).max();
            assert!(
                shown.is_some() && shown == recorded,
                "{order:?}, {seconds} s each: {shown:?}\n{}",
                node.story()
            );
        }
    }
}
