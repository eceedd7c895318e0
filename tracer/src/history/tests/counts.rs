//! Each failed call is in one total.

use tracer_collector::aggregate::past::{Called, Table};
use tracer_diagnosis::timeline::totals::{LOOKUPS_FAILED, REQUESTS_FAILED};
use tracer_model::{facts::FailingCalls, owner::Owner, past::Counts};

use super::*;
use crate::history::{failed::of_table, ledger};

/// The totals of the findings that have ended, and then of the others.
fn totals(node: &Node) -> Vec<u64> {
    let all = node.records.iter().cloned().chain(node.tracker.so_far());
    let courses = all.filter_map(|of| of.entry.course);
    courses
        .map(|of| of.totals.iter().map(|of| of.count).sum())
        .collect()
}

/// Each of these pods is refused once a second. A look sees the last minute.
fn refused(node: &Node, pods: &[&str], cause: &'static str, object: &str) -> Observed {
    let calls = |pod: &&str| FailingCalls {
        pod: (*pod).to_owned(),
        ..FailingCalls::default()
    };
    Observed {
        pods: pods.iter().map(|&pod| pod.to_owned()).collect(),
        calls: pods.iter().map(calls).collect(),
        claims: (pods.iter())
            .map(|pod| claim(connects(pod, 80), node.second.saturating_sub(60)))
            .collect(),
        ..refusals(node, pods[0], cause, object, node.second.saturating_sub(60))
    }
}

#[test]
fn failures_are_counted_once_when_findings_split_or_merge() {
    let together = |node: &Node| vec![refused(node, &["shop/a", "shop/b"], "firewall-rule", "db")];
    let apart = |node: &Node| {
        ["shop/a", "shop/b"]
            .map(|pod| refused(node, &[pod], "network-policy", pod))
            .to_vec()
    };
    for seconds in [2, 20, 100] {
        for order in [
            [true, false, false],
            [false, true, true],
            [true, false, true],
            [false, true, false],
        ] {
            let mut node = Node::new();
            for is_together in order {
                node.looks(seconds, |node| {
                    if is_together {
                        together(node)
                    } else {
                        apart(node)
                    }
                });
            }
            let failed = 2 * node.second;
            node.looks(310, |_| Vec::new());
            assert_eq!(
                totals(&node).iter().sum::<u64>(),
                failed,
                "{seconds} {order:?}\n{}",
                node.story()
            );
        }
    }
}

/// The finding as a look sees it whose failures were booked before.
fn booked(node: &Node, of: Observed) -> Observed {
    let last = Some(node.now() - Duration::from_millis(1));
    Observed { last, ..of }
}

fn sentences(node: &Node) -> Vec<String> {
    node.tracker.so_far().map(|of| of.entry.sentence).collect()
}

/// The same pod also fails at another port, and its lookups fail, which no finding has.
#[test]
fn a_flood_has_the_count_of_its_row_in_the_table() {
    let (mut node, mut table) = (Node::new(), Table::default());
    let pod = Owner::Pod {
        namespace: "shop".into(),
        name: "a".into(),
        uid: None,
    };
    for second in 0..100 {
        for (port, count) in [(80, 51_773 + second), (81, 3)] {
            let called = Called::Connects(([10, 0, 0, 9], port).into());
            table.book(&pod, called, (Counts::failed(count), 0.0), node.now());
        }
        node.book(of_table(table.take_failed(), true));
        node.book(vec![failed(row("shop/a", LOOKUPS_FAILED, Peer::Others), 7)]);
        // The first failures come before their finding.
        let found =
            (second >= 3).then(|| booked(&node, refused(&node, &["shop/a"], "port-closed", "db")));
        node.look(Vec::from_iter(found));
    }
    let flooded = table.between(day(0), node.now()).next().unwrap();
    assert_eq!(flooded.calls.counts.failed, 5_182_250);
    assert_eq!(
        sentences(&node),
        ["goes on: port-closed of db; 5,182,250 TCP connects failed"]
    );
}

#[test]
fn a_finding_without_all_its_peers_gets_those_that_no_other_has() {
    let mut node = Node::new();
    for _ in 0..10 {
        node.book(
            (1..=100)
                .map(|port| failed(connects("shop/a", port), 1))
                .collect(),
        );
        let scan = Observed {
            claims: vec![claim(row("shop/a", CONNECTS_FAILED, Peer::Others), 0)],
            ..refused(&node, &["shop/a"], "port-scan", "host")
        };
        let all = [scan, refused(&node, &["shop/a"], "port-closed", "db")];
        node.look(all.map(|of| booked(&node, of)).into());
    }
    assert_eq!(totals(&node), [990, 10]);
}

#[test]
fn a_total_is_a_lower_bound_beyond_the_limit_of_the_ledger() {
    let mut node = Node::new();
    node.book(vec![failed(connects("shop/a", 80), 1); ledger::MOST + 1]);
    node.looks(10, |node| {
        vec![booked(
            node,
            refused(node, &["shop/a"], "port-closed", "db"),
        )]
    });
    assert_eq!(
        sentences(&node),
        ["goes on: port-closed of db; at least 20,000 TCP connects failed"]
    );
}

#[test]
fn a_fault_goes_on_when_a_pod_is_recreated_but_the_pod_begins_anew() {
    let mut node = Node::new();
    // The last call of the earlier pod times out late.
    for (seconds, uid, first) in [(100, "1", 0), (30, "2", 100), (1, "1", 100)] {
        for _ in 0..seconds {
            let own = Failed {
                uid: Some(uid.into()),
                ..failed(connects("shop/a", 80), 1)
            };
            node.book(vec![own, failed(connects("shop/b", 80), 1)]);
            let mut of = refused(&node, &["shop/a", "shop/b"], "port-closed", "db");
            of.claims[0].first = Some(day(first));
            node.look(vec![booked(&node, of)]);
        }
    }
    let onsets = node.tracker.onsets(&node.clock);
    assert_eq!(
        Vec::from_iter(onsets.iter().map(|of| *of.since)),
        [day(100), day(0)]
    );
    let course = node.tracker.so_far().next().unwrap().entry.course.unwrap();
    assert_eq!(course.totals[0].count, 262);
    assert_eq!(
        course.totals[0].earlier_pods,
        [("shop/a".into(), 101)].into()
    );
}

/// The node's counter also has an earlier fault.
#[test]
fn a_full_table_has_the_growth_of_the_counter_of_the_node() {
    let (mut snapshot, failures) = recordings::load("overflow");
    let is_refusal = |of: &&mut tracer_model::snapshot::Episode| of.signal == Signal::Neighbour;
    let mut observer = Observer::default();
    for growth in [1000, 0, 70] {
        let episode = snapshot.total.episodes.iter_mut().find(is_refusal).unwrap();
        episode.failed += growth;
        let expected = if growth == 1000 {
            episode.recent_failed
        } else {
            growth
        };
        let evidence = &Evidence::of(&snapshot, Vec::from_iter(&failures));
        let (_, new) = explain(evidence, |of| observer.observe(evidence, of));
        let refused = new
            .iter()
            .filter(|of| of.row.words.1 == "new entries were refused");
        assert_eq!(refused.map(|of| of.count).sum::<u64>(), expected);
        // No event is counted twice.
        assert!(growth > 0 || new.is_empty(), "{new:?}");
    }
}

/// A snapshot has the rows of the window under the same keys as the table.
#[test]
fn the_recorded_findings_have_their_rows() {
    let (mut compared, mut missing) = (0, Vec::new());
    for (_, path) in recordings::all() {
        for (name, snapshot, failures) in recorded::nodes(&path) {
            if snapshot.lacks(tracer_model::snapshot::Part::Connects) {
                continue;
            }
            let (connects, flows) = (&snapshot.connects_by_server, &snapshot.flows);
            let connects = connects
                .iter()
                .map(|of| row(&of.pod, CONNECTS_FAILED, Peer::address(of.called, false)));
            let requests = (flows.iter()).filter_map(|of| {
                Some(row(
                    &of.pod,
                    REQUESTS_FAILED,
                    Peer::address(of.called()?, of.via_proxy),
                ))
            });
            let lookups = snapshot.lookups_by_server.iter();
            let lookups =
                lookups.map(|of| row(&of.pod, LOOKUPS_FAILED, Peer::address(of.server, false)));
            let rows: Vec<Row> = connects.chain(requests).chain(lookups).collect();
            for finding in first_look(&snapshot, &failures) {
                let claimed = || finding.claims.iter().map(|claim| &claim.row);
                // The snapshot may have left the pod out.
                let is_comparable = |own: &Row| {
                    own.peer != Peer::Others
                        && rows
                            .iter()
                            .any(|of| (&of.pod, of.words) == (&own.pod, own.words))
                };
                if claimed().any(is_comparable) {
                    compared += 1;
                    if !claimed().any(|own| rows.contains(own)) {
                        missing.push(format!(
                            "{name}: {} {:?}",
                            finding.cause, finding.claims[0].row
                        ));
                    }
                }
            }
        }
    }
    assert!(
        compared >= 20 && missing.is_empty(),
        "{compared}: {missing:#?}"
    );
}
