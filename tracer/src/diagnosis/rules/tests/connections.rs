//! TCP connections: destinations that are dead, silent, or unreachable.

use super::*;

/// A connection of that pod to a member of etcd ended so.
fn silence(result: &str, time: &str, pod: &str) -> Failure {
    let line = format!(
        r#"{{"time":"{time}","kind":"connect_failure","node":"n",
        "pod":{{"namespace":"kube-system","name":"{pod}"}},"source":"10.0.0.1:40000",
        "destination":"10.0.0.3:2380","result":"{result}"}}"#
    );
    Failure::parse(&line).unwrap()
}

#[test]
fn a_peer_that_fell_silent_is_told_with_who_waits_for_it() {
    let (mut snapshot, _) = recorded!("fine");
    snapshot.time = "2026-11-22T06:40:00Z".into();
    let long_ago = [silence("silent", "2026-11-22T06:30:00Z", "etcd-0")];
    assert_eq!(node(&snapshot, &long_ago).findings, []);
    let lately = [
        silence("silent", "2026-11-22T06:39:30Z", "etcd-0"),
        silence("silent", "2026-11-22T06:39:40Z", "etcd-0"),
        silence("silent", "2026-11-22T06:39:41Z", "etcd-1"),
    ];
    let verdict = node(&snapshot, &lately);
    assert_eq!(verdict.health, Health::FailsElsewhere);
    assert_eq!(
        first(&verdict),
        (
            "silent-peer",
            "10.0.0.3:2380 does not answer on established connections of 2 pods (3 times in the last 60 s \
             since 06:39:30 UTC)"
        )
    );
}

#[test]
fn a_peer_that_takes_connections_and_never_answers_is_told() {
    let (mut snapshot, _) = recorded!("fine");
    snapshot.time = "2026-11-22T06:40:00Z".into();
    let lately = [
        silence("unanswered", "2026-11-22T06:39:30Z", "etcd-0"),
        silence("unanswered", "2026-11-22T06:39:40Z", "etcd-0"),
    ];
    let verdict = node(&snapshot, &lately);
    assert_eq!(verdict.health, Health::FailsElsewhere);
    assert_eq!(
        first(&verdict),
        (
            "connections-unanswered",
            "10.0.0.3:2380 accepts connections of kube-system/etcd-0 but does not answer before the client \
             gives up (2 times in the last 60 s since 06:39:30 UTC)"
        )
    );
    // A request may be cancelled.
    assert_eq!(node(&snapshot, &lately[..1]).health, Health::Fine);
}

#[test]
fn a_dead_endpoint_is_told_with_who_it_was() {
    let (mut snapshot, events) = recorded!("fine");
    let dead = DeadEndpoint {
        destination: "10.0.0.9:8080".into(),
        attempts: 120,
        last_owner: Some("shop/db-1".into()),
        owner_gone_since: Some("2026-11-22T06:10:00Z".into()),
        ..DeadEndpoint::default()
    };
    let figures = &mut pod(&mut snapshot, "greedy").figures;
    figures.dead_endpoints = vec![dead];
    // Attempts of long ago accuse nobody.
    assert_eq!(node(&snapshot, &events).findings, []);
    let figures = &mut pod(&mut snapshot, "greedy").figures;
    figures.failure_ratio.insert("connect".into(), 0.5);
    let verdict = node(&snapshot, &events);
    assert_eq!(verdict.health, Health::FailsElsewhere);
    assert_eq!(first(&verdict).0, "dead-endpoint");
    insta::assert_snapshot!(first(&verdict).1);
    // Another pod does not call it.
    let victim = pod(&mut snapshot, "victim").clone();
    assert_eq!(judge(&snapshot, &events, Some(&victim)).findings, []);

    let figures = &mut pod(&mut snapshot, "greedy").figures;
    figures.dead_endpoints[0].last_owner = None;
    let verdict = node(&snapshot, &events);
    insta::assert_snapshot!(first(&verdict).1);
    assert!(
        verdict
            .unknown
            .iter()
            .any(|u| u.contains("whose address 10.0.0.9:8080 is"))
    );
}

#[test]
fn a_dead_endpoint_of_before_is_not_held_against_who_fails_elsewhere() {
    let (mut snapshot, _) = recorded!("fine");
    snapshot.time = "2026-11-22T06:40:00Z".into();
    let dead = DeadEndpoint {
        destination: "10.0.0.9:8080".into(),
        attempts: 120,
        ..DeadEndpoint::default()
    };
    let fails = |snapshot: &mut Snapshot, who: &str, failed| {
        let figures = &mut pod(snapshot, who).figures;
        figures.failure_ratio.insert("connect".into(), 0.5);
        figures.episodes = vec![episode("connect", "refused", failed, 12)];
    };
    fails(&mut snapshot, "greedy", 6);
    pod(&mut snapshot, "greedy").figures.dead_endpoints = vec![dead];
    snapshot.total.episodes = vec![episode("connect", "refused", 6, 12)];
    let refused = |towards: &str| {
        let line = format!(
            r#"{{"time":"2026-11-22T06:39:58Z","kind":"connect_failure","node":"n",
            "pod":{{"namespace":"(netns)","name":"greedy"}},"source":"10.0.0.1:40000",
            "destination":"{towards}","result":"refused"}}"#
        );
        Failure::parse(&line).unwrap()
    };
    let rules = |snapshot: &Snapshot, events: &[Failure]| {
        let findings = node(snapshot, events).findings.into_iter();
        findings.map(|f| f.rule.name()).collect::<Vec<_>>()
    };
    let elsewhere = [refused("10.0.0.8:80")];
    assert_eq!(rules(&snapshot, &elsewhere), ["connects-fail"]);
    // Told before somebody set the clock back by an hour: of no use now.
    let mut later = refused("10.0.0.8:80");
    later.time = "2026-11-22T07:39:30Z".into();
    assert_eq!(rules(&snapshot, &[later]), ["dead-endpoint"]);
    let there = [refused("10.0.0.8:80"), refused("10.0.0.9:8080")];
    assert_eq!(rules(&snapshot, &there), ["dead-endpoint"]);
    // Many failures elsewhere are told too.
    let mut both = vec![refused("10.0.0.8:80"); 5];
    both.push(refused("10.0.0.9:8080"));
    assert_eq!(rules(&snapshot, &both), ["dead-endpoint", "connects-fail"]);
    // Behind a Service it is the backend that is dead.
    let mut behind = refused("10.96.0.10:80");
    behind.backend = Some("10.0.0.9:8080".into());
    assert_eq!(rules(&snapshot, &[behind]), ["dead-endpoint"]);
    // What of it is lost does not excuse it.
    assert_eq!(rules(&snapshot, &[]), ["dead-endpoint"]);

    // Nor does it explain what befalls others.
    fails(&mut snapshot, "victim", 3);
    snapshot.total.episodes = vec![episode("connect", "refused", 9, 24)];
    let verdict = node(&snapshot, &there);
    let told: Vec<_> = verdict.findings.iter().map(|f| &*f.sentence).collect();
    assert_eq!(told.len(), 2, "{told:?}");
    assert_eq!(
        told.iter().find(|sentence| sentence.contains("victim")),
        Some(
            &"25.0 % of the TCP connects of (netns)/victim (3 of 12 in the last 60 s) are refused since \
              06:30:00 UTC or before"
        )
    );
}

#[test]
fn one_broken_connection_does_not_hide_what_others_lose() {
    let (snapshot, mut events) = recorded!("client-elsewhere");
    let dropped = node(&snapshot, &events);
    assert_eq!(first(&dropped).0, "packets-dropped");
    events.push(Failure {
        kind: Kind::ConnectFailure.into(),
        cause: Outcome::Silent.into(),
        source: Some("10.244.0.5:80".into()),
        towards: Some("203.0.113.9:50000".into()),
        drop_reason: None,
        ..events.last().unwrap().clone()
    });
    let both = node(&snapshot, &events);
    assert_eq!(first(&both), first(&dropped));
}

#[test]
fn connects_that_fail_are_told_by_result() {
    let (mut snapshot, events) = recorded!("fine");
    snapshot.total.failure_ratio.insert("connect".into(), 0.25);
    insta::assert_snapshot!(first(&node(&snapshot, &events)).1);
    snapshot.total.episodes = vec![episode("connect", "refused", 3, 12)];
    let verdict = node(&snapshot, &events);
    assert_eq!(first(&verdict).0, "connects-fail");
    insta::assert_snapshot!(first(&verdict).1);
}

/// Pods that call the same dead address, so many times each, beside a table that fills.
fn call_the_dead(snapshot: &mut Snapshot, pods: &[&str], each: u64, attempts: u64) {
    let table = &mut snapshot.tables[0];
    table.entries = Some(table.limits[2] * 98 / 100);
    table.time_until_full_seconds = Some(30.0);
    table.pressure = "critical".into();
    let failed = each * pods.len() as u64;
    snapshot.total.episodes = vec![episode("connect", "refused", failed, attempts)];
    for name in pods {
        let figures = &mut pod(snapshot, name).figures;
        figures.failure_ratio.insert("connect".into(), 1.0);
        figures.episodes = vec![episode("connect", "refused", each, each)];
        figures.dead_endpoints = vec![DeadEndpoint {
            destination: "10.0.0.9:8080".into(),
            attempts: 120,
            ..DeadEndpoint::default()
        }];
    }
}

#[test]
fn an_outage_stands_above_a_warning_and_one_clients_matter_below() {
    let two = &["greedy", "victim"][..];
    for (pods, each, attempts, health, rule) in [
        (two, 4, 100, Health::FailsElsewhere, "dead-endpoint"),
        (&two[..1], 10, 1_000, Health::Warning, "table-fills"),
        (&two[..1], 2, 2, Health::Warning, "table-fills"),
    ] {
        let (mut snapshot, events) = recorded!("fine");
        call_the_dead(&mut snapshot, pods, each, attempts);
        let verdict = node(&snapshot, &events);
        assert_eq!((verdict.health, first(&verdict).0), (health, rule));
        // Both are told, and a node that is about to fail is not called well.
        let told = verdict.sentences.join(" ");
        assert!(
            told.contains("neighbour table") && told.contains("10.0.0.9"),
            "{told}"
        );
        assert!(!told.contains("othing is wrong"), "{told}");
        let caller = pod(&mut snapshot, "greedy").clone();
        let told = judge(&snapshot, &events, Some(&caller)).sentences;
        assert!(!told[0].contains("othing is wrong"), "{told:?}");
    }
}

/// Whoever's fault it is, the node is not told to be well.
#[test]
fn what_nobody_answers_here_fails_here() {
    let elsewhere = |snapshot: &Snapshot, events: &[Failure]| {
        let verdict = node(snapshot, events);
        assert_eq!(verdict.health, Health::FailsElsewhere);
        crate::diagnosis::text::text(&verdict).contains("no cause seen here")
    };
    let snapshot = include_str!("../recorded/netfilter.json");
    let snapshot = snapshot.replace("\"netfilter\"", "\"port_unreachable\"");
    let events = include_str!("../recorded/netfilter.ndjson");
    let events = events.replace("\"netfilter\"", "\"port_unreachable\"");
    for (reason, is_elsewhere) in [("no_socket", false), ("econnrefused", true)] {
        let (all, recorded) = read(&snapshot, &events.replace("netfilter_drop", reason));
        assert_eq!(elsewhere(&all, &recorded), is_elsewhere, "{reason}");
    }

    let (mut snapshot, _) = recorded!("fine");
    snapshot.total.episodes = vec![episode("connect", "refused", 10, 10)];
    for (destination, is_elsewhere) in [
        ("10.0.0.9:80", true),
        ("127.0.0.1:80", false),
        ("[::1]:80", false),
        ("[::ffff:127.0.0.1]:80", false),
    ] {
        let refused = Failure {
            time: snapshot.time.clone(),
            kind: Kind::ConnectFailure.into(),
            cause: Outcome::Refused.into(),
            towards: Some(destination.into()),
            ..Failure::default()
        };
        let answer = elsewhere(&snapshot, std::slice::from_ref(&refused));
        assert_eq!(answer, is_elsewhere, "{destination}");
        // Who is asked is a pod that is there, or nobody listens at a port of this node.
        let of_pod = Failure {
            owner: Some("shop/db".into()),
            ..refused.clone()
        };
        assert!(!elsewhere(&snapshot, &[of_pod]));
        let dropped = Failure {
            kind: Kind::Drop.into(),
            cause: Cause::None,
            drop_reason: Some(DropReason::NoSocket),
            ..refused.clone()
        };
        assert!(!elsewhere(&snapshot, &[refused, dropped]));
    }
    // Of a pod that is there and answers nobody.
    let (mut snapshot, events) = recorded!("fine");
    for (owner, is_elsewhere) in [(None, true), (Some("shop/db"), false)] {
        call_the_dead(&mut snapshot, &["greedy"], 10, 10);
        let table = &mut snapshot.tables[0];
        (table.entries, table.time_until_full_seconds) = (Some(1), None);
        table.pressure = "none".into();
        let called = &mut pod(&mut snapshot, "greedy").figures.dead_endpoints[0];
        called.last_owner = owner.map(str::to_owned);
        assert_eq!(elsewhere(&snapshot, &events), is_elsewhere, "{owner:?}");
    }
}

#[test]
fn connects_that_a_rule_of_this_node_kills_are_the_nodes() {
    let (mut snapshot, _) = recorded!("fine");
    let now = snapshot.time.clone();
    let event = |kind: Kind, pod: &str, towards: &str| Failure {
        time: now.clone(),
        kind: kind.into(),
        namespace: "(netns)".into(),
        pod: pod.into(),
        towards: Some(towards.into()),
        ..Failure::default()
    };
    let failed = || Failure {
        cause: Outcome::Timeout.into(),
        ..event(Kind::ConnectFailure, "greedy", "10.0.0.9:8080")
    };
    let dropped = |pod, towards, reason: &'static str| Failure {
        drop_reason: Some(Cow::Borrowed(reason).into()),
        ..event(Kind::Drop, pod, towards)
    };
    let fails = vec![episode("connect", "timeout", 10, 10)];
    snapshot.total.episodes = fails.clone();
    pod(&mut snapshot, "greedy").figures.episodes = fails;
    let (there, elsewhere) = ("10.0.0.9:8080", "10.0.0.8:8080");
    for is_dead in [false, true] {
        if is_dead {
            let figures = &mut pod(&mut snapshot, "greedy").figures;
            figures.failure_ratio.insert("connect".into(), 1.0);
            figures.dead_endpoints = vec![DeadEndpoint {
                destination: there.into(),
                attempts: 10,
                ..DeadEndpoint::default()
            }];
        }
        for (drop, health) in [
            (dropped("greedy", there, "netfilter_drop"), Health::Sick),
            (
                dropped("greedy", there, "neigh_failed"),
                Health::FailsElsewhere,
            ),
            (
                dropped("victim", there, "netfilter_drop"),
                Health::FailsElsewhere,
            ),
            (
                dropped("greedy", elsewhere, "netfilter_drop"),
                Health::FailsElsewhere,
            ),
        ] {
            let verdict = node(&snapshot, &[failed(), drop]);
            assert_eq!(verdict.health, health, "{verdict:?}");
            let killed = first(&verdict).1.ends_with("drops the packets");
            assert_eq!(killed, health == Health::Sick, "{verdict:?}");
        }
        // Behind a Service it is the backend's packets that are dropped.
        let mut behind = failed();
        behind.backend = Some(elsewhere.into());
        let drop = dropped("greedy", elsewhere, "netfilter_drop");
        assert_eq!(node(&snapshot, &[behind, drop]).health, Health::Sick);
    }
    // One that rejects them may be of a Service without endpoints.
    let fails = vec![episode("connect", "refused", 10, 10)];
    snapshot.total.episodes = fails.clone();
    pod(&mut snapshot, "greedy").figures.episodes = fails;
    let mut rejected = failed();
    rejected.cause = Outcome::Refused.into();
    let drop = dropped("greedy", there, "netfilter_drop");
    let events = [rejected, drop];
    for rule in ["dead-endpoint", "connects-fail"] {
        let verdict = node(&snapshot, &events);
        assert_eq!(verdict.health, Health::FailsElsewhere);
        assert_eq!(first(&verdict).0, rule);
        assert!(first(&verdict).1.ends_with("rejects them"), "{verdict:?}");
        pod(&mut snapshot, "greedy").figures.dead_endpoints.clear();
    }
}
