//! Connects that fail: where, how the destination reacts, and which failures are normal.

use serde_json::json;

use crate::diagnosis::evidence::{Facts, Recent};
use crate::diagnosis::failure::Failure;
use crate::diagnosis::finding::Weight;
use crate::diagnosis::{Health, Verdict, judge};
use crate::export::snapshot::{Conntrack, DeadEndpoint, Episode, Pod, Snapshot};

/// A pod whose connects ended with this result in the window: so many of so many.
pub(super) fn pod(name: &str, result: &'static str, failed: u64, attempts: u64) -> Pod {
    let mut pod = Pod {
        namespace: "shop".into(),
        pod: name.into(),
        ..Pod::default()
    };
    let episode = Episode {
        signal: "connect".into(),
        cause: result.into(),
        since: "2026-01-01T00:00:00Z".into(),
        recent_failed: failed,
        recent_attempts: attempts,
        ..Episode::default()
    };
    let share = failed as f64 / attempts as f64;
    pod.figures.failure_ratio.insert("connect".into(), share);
    pod.figures.episodes = vec![episode];
    pod
}

pub(super) fn snapshot(pods: Vec<Pod>) -> Snapshot {
    let mut snapshot: Snapshot = serde_json::from_str(include_str!("recorded/fine.json")).unwrap();
    snapshot.time = "2026-01-01T00:01:00Z".into();
    let mut total = pods[0].figures.episodes[0].clone();
    let episodes = pods.iter().map(|pod| &pod.figures.episodes[0]);
    (total.recent_failed, total.recent_attempts) = episodes.fold((0, 0), |(failed, all), e| {
        (failed + e.recent_failed, all + e.recent_attempts)
    });
    snapshot.total.episodes = vec![total];
    snapshot.pods = pods;
    snapshot
}

/// An event of that second of the window.
pub(super) fn event(kind: &str, pod: &str, second: u64, more: &serde_json::Value) -> Failure {
    let mut event = json!({"time": format!("2026-01-01T00:00:{second:02}Z"), "kind": kind, "node": "n",
        "pod": {"namespace": "shop", "name": pod}});
    let more = more.as_object().unwrap().clone();
    event.as_object_mut().unwrap().extend(more);
    Failure::parse(&event.to_string()).unwrap()
}

fn fails(pod: &str, second: u64, to: &str, result: &str) -> Failure {
    let more = json!({"source": format!("10.0.0.1:{}", 40_000 + second), "destination": to, "result": result});
    event("connect_failure", pod, second, &more)
}

/// The verdict on the node, and that on its first pod.
fn verdicts(snapshot: &Snapshot, events: &[Failure]) -> [Verdict; 2] {
    [None, snapshot.pods.first()].map(|pod| judge(snapshot, events, pod))
}

#[test]
fn a_server_that_restarts_is_no_finding() {
    let refused = |seconds: std::ops::Range<u64>| {
        let refused = seconds.map(|second| fails("cart", second, "10.0.0.9:80", "refused"));
        refused.collect::<Vec<_>>()
    };
    let six = snapshot(vec![pod("cart", "refused", 6, 60)]);
    let [node, cart] = verdicts(&six, &refused(20..26));
    assert_eq!((node.health, node.findings.len()), (Health::Fine, 0));
    assert_eq!(cart.findings[0].weight, Weight::Past);
    let told = &cart.findings[0].sentence;
    assert!(told.ends_with("accepts connections again"), "{told}");

    // It goes on, or may do so.
    let fails = |snapshot: &Snapshot, events: &[Failure]| {
        let [node, _] = verdicts(snapshot, events);
        assert_eq!(node.health, Health::FailsElsewhere, "{node:?}");
    };
    fails(&six, &refused(53..59));
    fails(&six, &refused(20..25));
    // The client has not reached it since.
    fails(
        &snapshot(vec![pod("cart", "refused", 6, 6)]),
        &refused(20..26),
    );
    let mut dead = six.clone();
    dead.pods[0].figures.dead_endpoints = vec![DeadEndpoint {
        destination: "10.0.0.9:80".into(),
        attempts: 6,
        ..DeadEndpoint::default()
    }];
    fails(&dead, &refused(20..26));
}

#[test]
fn a_port_scan_is_no_finding() {
    let port = |n: u64| fails("monitor", n, &format!("10.0.0.9:{}", 8000 + n), "refused");
    let scan: Vec<Failure> = (0..59).map(port).collect();
    let alone = snapshot(vec![pod("monitor", "refused", 59, 60)]);
    let [node, monitor] = verdicts(&alone, &scan);
    assert_eq!((node.health, node.findings.len()), (Health::Fine, 0));
    let told = &monitor.findings[0].sentence;
    assert!(told.ends_with("like a port scan"), "{told}");

    // It does not hide another pod.
    let both = snapshot(vec![
        pod("monitor", "refused", 59, 60),
        pod("cart", "refused", 6, 6),
    ]);
    let mut events = scan;
    events.extend((50..56).map(|second| fails("cart", second, "10.0.0.7:80", "refused")));
    let [node, _] = verdicts(&both, &events);
    assert_eq!(node.findings[0].pods, ["shop/cart"], "{node:?}");
}

/// What a dead endpoint does, and what that leaves open.
#[test]
fn an_icmp_error_is_an_answer() {
    let told = |result| {
        let mut calling = snapshot(vec![pod("cart", result, 6, 6)]);
        calling.pods[0].figures.dead_endpoints = vec![DeadEndpoint {
            destination: "10.1.0.9:443".into(),
            attempts: 6,
            ..DeadEndpoint::default()
        }];
        let events = (50..56).map(|second| fails("cart", second, "10.1.0.9:443", result));
        let [node, _] = verdicts(&calling, &events.collect::<Vec<_>>());
        let finding = &node.findings[0];
        (finding.sentence.clone(), finding.unknown.clone().unwrap())
    };
    for (result, says, unknown) in [
        (
            "refused",
            "where connections are refused",
            "whether nobody listens at 10.1.0.9:443",
        ),
        (
            "unreachable",
            "which is reported to be unreachable",
            "which host reports that 10.1.0.9:443",
        ),
        (
            "timeout",
            "which does not answer",
            "whether the host of 10.1.0.9:443 is down",
        ),
    ] {
        let (sentence, open) = told(result);
        assert!(sentence.contains(says), "{sentence}");
        assert!(open.contains(unknown), "{open}");
    }
}

#[test]
fn a_firewall_in_the_pod_is_not_that_of_the_node() {
    let rejected = |dropped_in: Option<&str>| {
        let snapshot = snapshot(vec![pod("cart", "refused", 6, 6)]);
        let mut events = Vec::new();
        for second in 50..56 {
            let mut drop = json!({"reason": "netfilter_drop", "protocol": "tcp",
                "source": format!("10.0.0.1:{}", 40_000 + second), "destination": "10.0.0.9:80"});
            if let Some(pod) = dropped_in {
                drop["dropped_in"] = json!(pod);
            }
            events.push(event("drop", "cart", second, &drop));
            events.push(fails("cart", second, "10.0.0.9:80", "refused"));
        }
        let [node, _] = verdicts(&snapshot, &events);
        (
            node.findings[0].sentence.clone(),
            node.findings[0].unknown.clone().unwrap(),
        )
    };
    let (own, unknown) = rejected(Some("shop/cart"));
    assert!(
        own.ends_with("netfilter in the network namespace of shop/cart rejects them"),
        "{own}"
    );
    assert!(!unknown.contains("kube-proxy"), "{unknown}");
    for forwards in [None, Some("shop/router")] {
        let (node, unknown) = rejected(forwards);
        assert!(
            node.ends_with("netfilter on this node rejects them"),
            "{node}"
        );
        assert!(unknown.contains("kube-proxy"), "{unknown}");
    }
}

#[test]
fn resets_after_a_message_of_the_client_do_not_claim_that_it_waited() {
    let reset = |second: u64, interrupted: bool| {
        let more = json!({"source": format!("10.0.0.1:{}", 40_000 + second), "destination": "10.0.0.9:80",
            "result": "reset", "interrupted": interrupted});
        event("connect_failure", "cart", second, &more)
    };
    let snapshot = snapshot(vec![pod("cart", "refused", 0, 60)]);
    let told = |events: Vec<Failure>| {
        let told = verdicts(&snapshot, &events).map(|verdict| {
            let mut findings = verdict.findings.into_iter();
            findings.next().map(|finding| finding.sentence)
        });
        assert_eq!(told[0], told[1]);
        told[0].clone()
    };
    let each = |interrupted| (40..50).map(|second| reset(second, interrupted)).collect();
    let sentence = told(each(true)).unwrap();
    assert!(
        sentence
            .starts_with("10 connections of shop/cart to 10.0.0.9:80 were reset in the last 60 s")
            && sentence.ends_with("each after the client had sent the last data"),
        "{sentence}"
    );
    // Applications that hang up so after the answer.
    assert_eq!(told(each(false)), None);
    // A restart resets all connections at once.
    assert_eq!(told(vec![reset(40, true); 10]), None);
}

#[test]
fn a_failure_that_may_be_over_is_told_with_its_last_time() {
    let told = |last: &str| {
        let mut snapshot = snapshot(vec![pod("cart", "timeout", 6, 60)]);
        snapshot.total.episodes[0].last = last.into();
        let [node, _] = verdicts(&snapshot, &[]);
        node.sentences[0].clone()
    };
    let over = told("2026-01-01T00:00:30Z");
    assert!(
        over.ends_with("; the last failure was at 00:00:30 UTC."),
        "{over}"
    );
    let goes_on = told("2026-01-01T00:00:55Z");
    assert!(!goes_on.contains("the last failure"), "{goes_on}");
}

/// The address of a deleted pod may belong to a pod on another node by now.
#[test]
fn a_missing_route_is_no_cause_for_a_deleted_pod_but_for_its_successor() {
    let sentence = |peer: serde_json::Value| {
        let to = "10.0.0.9:80";
        let source = "10.0.0.1:40000";
        let dropped = json!({"reason": "ip_outnoroutes", "source": source, "destination": to,
            "last_owner": "shop/db-0", "owner_gone_since": "2026-01-01T00:00:10Z"});
        let failed =
            json!({"source": source, "destination": to, "result": "timeout", "peer": peer});
        let events = [
            event("drop", "cart", 40, &dropped),
            event("connect_failure", "cart", 41, &failed),
        ];
        let [node, _] = verdicts(&snapshot(vec![pod("cart", "timeout", 1, 2)]), &events);
        node.findings[0].sentence.to_string()
    };
    let gone = sentence(json!({"pod": "shop/db-0", "gone": true}));
    assert!(!gone.contains("no route"), "{gone}");
    let moved = sentence(json!({"pod": "shop/web-1", "node": "n2"}));
    assert!(moved.contains("no route"), "{moved}");
}

#[test]
fn the_more_frequent_of_two_causes_does_not_explain_the_other() {
    let pods = [("api", 0), ("denied", 9), ("cart", 6)];
    let snapshot = snapshot(
        pods.map(|(name, failed)| pod(name, "timeout", failed, 20))
            .into(),
    );
    let mut events = Vec::new();
    for (client, seconds, reason) in [
        ("denied", 30..39, "netfilter_drop"),
        ("cart", 40..46, "tcp_listen_overflow"),
    ] {
        for second in seconds {
            let more = json!({"source": format!("10.0.0.{}:{}", second / 10, 40_000 + second), "destination": "10.0.0.9:80",
                "last_owner": "shop/api", "dropped_in": "shop/api", "opens": true, "reason": reason, "result": "timeout"});
            events
                .extend(["drop", "connect_failure"].map(|kind| event(kind, client, second, &more)));
        }
    }
    for verdict in verdicts(&snapshot, &events) {
        let [filter, queue] = &verdict.findings[..] else {
            panic!("{verdict:#?}");
        };
        for (finding, words, failed) in [
            (filter, ["shop/denied", "netfilter"], 9),
            (
                queue,
                ["shop/cart", "shop/api accepts connections too slowly"],
                6,
            ),
        ] {
            assert!(
                words.iter().all(|words| finding.sentence.contains(words)),
                "{finding:?}"
            );
            assert_eq!(finding.figures["failed_because_of_it"], failed);
        }
    }
}

#[test]
fn a_wrong_mac_address_is_named_but_not_a_flooded_copy() {
    let is_named = |dropped_in: &str| {
        let more = json!({"source": "10.0.0.1:40000", "destination": "10.0.0.9:80", "last_owner": "shop/api",
            "dropped_in": dropped_in, "reason": "otherhost", "result": "timeout"});
        let events = ["drop", "connect_failure"].map(|kind| event(kind, "cart", 50, &more));
        let [node, _] = verdicts(&snapshot(vec![pod("cart", "timeout", 1, 2)]), &events);
        node.findings[0].sentence.contains("MAC address")
    };
    assert!(is_named("shop/api") && !is_named("shop/other"));
}

/// Each connection falls silent, and is then given up.
#[test]
fn large_packets_are_lost_towards_many_hosts_and_each_connection_counts_once() {
    let mut events = Vec::new();
    for (n, result) in (0..12).flat_map(|n| [(n, "silent"), (n, "unanswered")]) {
        let more = json!({"source": format!("10.0.0.1:{}", 40_000 + n), "destination": format!("10.1.0.{}:443", n % 3),
            "result": result, "missing": "sent", "mtu": 1450});
        events.push(event("connect_failure", "cart", 50, &more));
    }
    for verdict in verdicts(&snapshot(vec![pod("cart", "timeout", 0, 12)]), &events) {
        let counts = verdict
            .findings
            .iter()
            .map(|f| f.figures["connections"].as_u64());
        assert_eq!(counts.collect::<Vec<_>>(), [Some(4); 3]);
        assert!(verdict.next.contains("-s 1422 "), "{}", verdict.next);
    }
}

#[test]
fn only_recent_truncated_answers_show_that_dns_needs_tcp() {
    for (recent, rule) in [(0, "connects-fail"), (1, "dns-over-tcp-blocked")] {
        let mut cart = pod("cart", "timeout", 1, 2);
        (
            cart.figures.dns.truncated,
            cart.figures.dns.recent_truncated,
        ) = (9, Some(recent));
        let [node, _] = verdicts(
            &snapshot(vec![cart]),
            &[fails("cart", 50, "10.0.0.9:53", "timeout")],
        );
        assert_eq!(node.findings[0].rule.name(), rule);
    }
}

#[test]
fn thousands_of_callers_of_a_dead_endpoint_are_named_a_few_times_only() {
    const PODS: usize = 2500;
    let caller = |n| {
        let mut pod = pod(&format!("cart-{n}"), "timeout", 3, 3);
        pod.figures.dead_endpoints = vec![DeadEndpoint {
            destination: "10.0.0.9:80".into(),
            attempts: 3,
            ..DeadEndpoint::default()
        }];
        pod
    };
    let snapshot = &snapshot((0..PODS).map(caller).collect());
    let found = super::findings(&Facts {
        snapshot,
        recent: &Recent::of(snapshot, []),
        pod: None,
        most: 200,
        part: None,
    });
    assert_eq!(found[0].pods.len(), PODS);
    assert!(
        found[0]
            .sentence
            .ends_with("2,499 more pods have the same problem")
    );
    assert!(found.iter().map(|f| f.pods.len()).sum::<usize>() <= 3 * PODS);
}

/// A connect that times out, and its packet that netfilter dropped.
fn blocked(pod: &str, second: u64, to: &str) -> [Failure; 2] {
    let connect = fails(pod, second, to, "timeout");
    let more = json!({"reason": "netfilter_drop", "source": connect.source, "destination": to, "opens": true});
    [event("drop", pod, second, &more), connect]
}

#[test]
fn two_small_causes_matter_together() {
    let mut events: Vec<Failure> = (50..54)
        .flat_map(|at| blocked("cart", at, "10.0.0.9:80"))
        .collect();
    events.extend((54..58).map(|at| fails("cart", at, "10.0.0.8:80", "timeout")));
    let [node, _] = verdicts(&snapshot(vec![pod("cart", "timeout", 8, 1000)]), &events);
    assert_ne!(node.health, Health::Fine, "{node:?}");
}

#[test]
fn a_table_that_was_full_explains_no_later_drops() {
    let mut snapshot = snapshot(vec![pod("cart", "timeout", 6, 60)]);
    snapshot.conntrack = Some(Conntrack {
        entries: 10,
        limit: 600,
        drops: Some(30),
        ..Conntrack::default()
    });
    snapshot.node_facts.conntrack_full_at = Some("2026-01-01T00:00:45Z".into());
    for (seconds, is_blocked) in [(35..41, false), (50..56, true)] {
        let burst = (1..31).map(|at| blocked("crawler", at, "10.0.0.7:80")[0].clone());
        let own = seconds.flat_map(|at| blocked("cart", at, "10.0.0.9:80"));
        let [node, _] = verdicts(&snapshot, &burst.chain(own).collect::<Vec<_>>());
        let text = node.sentences.concat();
        assert!(text.contains("was full"), "{text}");
        assert_eq!(text.contains("10.0.0.9:80"), is_blocked, "{text}");
    }
}
