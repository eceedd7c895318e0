//! Each failure is in one total, and a recreated object has a finding of its own.

use tracer_model::facts::{FailingCalls, MissingName};

use super::{persistence::restart, *};
use crate::history::lineage::Instance;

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

/// The pod looks all names up once a second. The snapshot has five of them, and adds up the window of the others.
#[test]
fn missing_names_add_up_to_the_lookups_of_their_pod() {
    let (mut snapshot, _) = recordings::load("fine");

    for (count, turns) in [(1, 0), (5, 1), (6, 0), (6, 1), (9, 0), (9, 1)] {
        let (mut node, mut observer) = (Node::new(), Observer::default());
        node.looks(100, |node| {
            let (total, failed) = (node.second + 1, (node.second + 1).min(60));
            let fact = |qname, failed, total| MissingName {
                pod: "shop/a".into(),
                qname,
                failed,
                total,
                // Each snapshot converts it from another clock.
                since: Time::millis(day(0) + Duration::from_millis(node.second % 2)),
                time: Time::millis(node.now()),
                ..MissingName::default()
            };
            let named = (0..count.min(5)).map(|n| {
                fact(
                    format!("n{}.example", (n + turns * node.second) % count),
                    failed,
                    total,
                )
            });
            let others = (count > 5)
                .then(|| fact(String::new(), (count - 5) * failed, (count - 5) * failed));
            snapshot.node_facts.names.missing = named.chain(others).collect();
            snapshot.time = Time::millis(node.now());
            observer.names.lookups = [("shop/a".into(), count * total)].into();
            let evidence = &Evidence::of(&snapshot, Vec::<&Failure>::new());
            explain(evidence, |of| observer.observe(evidence, of))
        });
        assert_eq!(
            totals(&node).iter().sum::<u64>(),
            count * 100,
            "{count} {turns}: {:?}",
            totals(&node)
        );
    }
}

#[test]
fn a_total_is_a_lower_bound_if_its_counter_began_anew_after_a_restart() {
    let dead = |node: &Node, failed| {
        let kind = FailureKind::Connect(Outcome::Refused);
        vec![Observed {
            rule: Rule::DeadEndpoint,
            total: Some(Total { kind, failed }),
            times: Vec::new(),
            ..refusals(node, "shop/a", "port-closed", "db", 0)
        }]
    };
    // 5 connects fail while no agent runs. Only a state directory keeps their count.
    for (counter, expected) in [(50, (50, false)), (20, (45, true))] {
        let mut node = Node::new();
        node.looks(10, |node| dead(node, 25));
        restart(&mut node, 2);
        node.looks(10, |node| dead(node, counter));
        let open = node.tracker.so_far().next().unwrap();
        let total = &open.entry.course.unwrap().totals[0];
        assert_eq!((total.count, total.at_least), expected);
    }
}

fn instance(name: &str, uid: Option<&str>, since: u64) -> (String, Instance) {
    (
        name.to_owned(),
        Instance {
            uid: uid.map(str::to_owned),
            since: Some(day(since)),
        },
    )
}

fn start_of(node: &Node, pod: &str) -> Option<SystemTime> {
    let mut onsets = node.tracker.onsets(&node.clock).into_iter();
    onsets.find(|of| of.calls.pod == pod)?.since.known()
}

#[test]
fn a_recreated_pod_or_service_inherits_no_start_and_no_total() {
    for (uid, pod_since, service_since, expected) in [
        ("2", 100, 0, &[100, 30][..]),
        ("1", 0, 100, &[100, 30]),
        ("2", 100, 100, &[100, 30]),
        // A new agent has its first event of the same pod, or the API server's clock is a little ahead.
        ("1", 100, 0, &[130]),
        ("1", 0, 3, &[130]),
    ] {
        for restarts in [false, true] {
            let of = |node: &Node, uid, pod_since, service_since| Observed {
                subjects: Subjects {
                    pods: [instance("shop/web-0", Some(uid), pod_since)].into(),
                    services: [instance("shop/db", None, service_since)].into(),
                },
                ..refused(node, &["shop/web-0"], "port-closed", "db")
            };
            let mut node = Node::new();
            node.looks(100, |node| vec![of(node, "1", 0, 0)]);
            if restarts {
                restart(&mut node, 0);
            }
            node.looks(30, |node| {
                let mut of = of(node, uid, pod_since, service_since);
                of.times.retain(|at| !restarts || *at >= day(100));
                vec![of]
            });
            assert_eq!(totals(&node), expected, "{uid} {service_since} {restarts}");
            assert_eq!(
                start_of(&node, "shop/web-0"),
                Some(day(130 - expected.last().unwrap()))
            );
        }
    }
}

#[test]
fn a_fault_of_several_pods_goes_on_when_one_is_recreated() {
    let mut node = Node::new();
    for (seconds, uid, since) in [(100, "1", 0), (30, "2", 100)] {
        node.looks(seconds, |node| {
            let mut of = refused(node, &["shop/a", "shop/b"], "port-closed", "db");
            of.subjects.pods = [
                instance("shop/a", Some(uid), since),
                instance("shop/b", Some("3"), 0),
            ]
            .into();
            vec![of]
        });
    }
    assert_eq!(totals(&node), [260]);
    assert_eq!(
        ["shop/a", "shop/b"].map(|pod| start_of(&node, pod)),
        [Some(day(100)), Some(day(0))]
    );
    let course = node.tracker.so_far().next().unwrap().entry.course.unwrap();
    assert_eq!(
        course.totals[0].earlier_pods,
        [("shop/a".into(), 100)].into()
    );
}
