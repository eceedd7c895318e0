//! Facts about the node explain failures, and accuse nobody where nothing fails or something else does.

use super::*;
use crate::diagnosis::{Health, Verdict, judge};
use crate::export::node_facts::{DuplicateAddress, NodeFacts};
use crate::export::snapshot::Snapshot;

fn fine() -> Snapshot {
    let mut snapshot: Snapshot =
        serde_json::from_str(include_str!("../recorded/fine.json")).unwrap();
    snapshot.time = "2026-11-22T06:39:07Z".into();
    snapshot.watched_since = "2026-11-22T05:00:00Z".into();
    snapshot
}

fn episode(signal: &str, cause: &str, failed: u64, since: &str) -> Episode {
    Episode {
        signal: signal.into(),
        cause: cause.into(),
        since: since.into(),
        last: "2026-11-22T06:39:00Z".into(),
        failed,
        attempts: 50,
        recent_failed: failed,
        recent_attempts: 50,
    }
}

/// What this pod and the whole node have.
fn has_failed(snapshot: &mut Snapshot, pod: &str, episodes: &[Episode]) {
    let found = snapshot.pods.iter_mut().find(|p| p.pod == pod).unwrap();
    found.figures.episodes = episodes.to_vec();
    snapshot.total.episodes = episodes.to_vec();
}

fn wait(pod: &str, share: f64, periods: Option<(u64, u64)>) -> CpuWait {
    CpuWait {
        namespace: "(netns)".into(),
        pod: pod.into(),
        addresses: vec![[10, 0, 0, 53].into()],
        time: "2026-11-22T06:39:01Z".into(),
        seconds: 10.0,
        share,
        periods: periods.map(|(all, _)| all),
        throttled_periods: periods.map(|(_, throttled)| throttled),
    }
}

fn failures(events: &str) -> Vec<Failure> {
    events.lines().filter_map(Failure::parse).collect()
}

fn sentences(verdict: &Verdict) -> String {
    let sentences = verdict.findings.iter().map(|f| &*f.sentence);
    sentences.collect::<Vec<_>>().join("\n")
}

/// A DNS server that leaves 5 of 50 queries unanswered, with this measurement.
fn silent_server(wait: CpuWait) -> Verdict {
    let mut snapshot = fine();
    let silent = episode("served", "unanswered", 5, "2026-11-22T06:38:30Z");
    has_failed(&mut snapshot, "hub", &[silent]);
    snapshot.node_facts.cpu_waits = vec![wait];
    judge(&snapshot, [], None)
}

#[test]
fn a_server_without_cpu_time_is_explained_by_its_limit_or_a_busy_node() {
    let throttled = silent_server(wait("hub", 0.97, Some((100, 99))));
    assert_eq!(throttled.findings.len(), 1);
    assert_eq!(
        sentences(&throttled),
        "(netns)/hub left 5 of 50 DNS queries (10.0 %) unanswered in the last 60 s, since 06:38:30 UTC; one of its threads spent \
         97 % of the last 10 s waiting for a CPU, because its CPU limit throttles it (99 of 100 periods)"
    );
    // The thread may not be the one that answers.
    assert!(
        throttled
            .unknown
            .iter()
            .any(|u| u.contains("why that server"))
    );
    let busy = sentences(&silent_server(wait("hub", 0.97, Some((0, 0)))));
    assert!(
        busy.ends_with("waiting for a CPU, because the node's CPUs are busy"),
        "{busy}"
    );
    // Nobody knows why.
    for periods in [None, Some((100, 30))] {
        let unknown = sentences(&silent_server(wait("hub", 0.97, periods)));
        assert!(unknown.ends_with("waiting for a CPU"), "{unknown}");
    }
    let earlier = CpuWait {
        time: "2026-11-22T06:38:40Z".into(),
        ..wait("hub", 0.97, None)
    };
    let earlier = sentences(&silent_server(earlier));
    assert!(
        earlier.contains("97 % of the 10 s before 06:38:40 UTC"),
        "{earlier}"
    );
}

#[test]
fn harmless_throttling_is_not_mentioned() {
    for wait in [
        wait("hub", 0.2, Some((100, 60))),
        // Another pod.
        wait("greedy", 0.97, Some((100, 99))),
    ] {
        let told = sentences(&silent_server(wait));
        assert!(!told.contains("CPU"), "{told}");
    }
    let mut snapshot = fine();
    snapshot.node_facts.cpu_waits = vec![wait("hub", 0.97, Some((100, 99)))];
    assert_eq!(judge(&snapshot, [], None).health, Health::Fine);
}

#[test]
fn clients_of_a_starved_server_are_told_too() {
    let mut snapshot = fine();
    let no_answer = episode("dns", "no_answer", 5, "2026-11-22T06:38:30Z");
    has_failed(&mut snapshot, "victim", &[no_answer]);
    snapshot.node_facts.cpu_waits = vec![wait("hub", 0.97, Some((100, 99)))];
    let lookup = |server: &str| {
        failures(&format!(
            r#"{{"time":"2026-11-22T06:38:50Z","kind":"dns_failure","node":"n","pod":{{"namespace":"(netns)","name":"victim"}},"qname":"a.","server":"{server}:53","cause":"no_answer"}}"#
        ))
    };
    let told = judge(&snapshot, &lookup("10.0.0.53"), None);
    assert!(
        sentences(&told).contains("a thread of (netns)/hub spent 97 %"),
        "{told:?}"
    );
    assert!(!told.is_blameless);
    let other = judge(&snapshot, &lookup("10.0.0.54"), None);
    assert!(!sentences(&other).contains("CPU"), "{other:?}");
}

#[test]
fn a_hanging_server_is_explained_only_if_it_had_no_cpu_time() {
    let mut snapshot: Snapshot =
        serde_json::from_str(include_str!("../recorded/hanging-server.json")).unwrap();
    let events = failures(include_str!("../recorded/hanging-server.ndjson"));
    let before = sentences(&judge(&snapshot, &events, None));
    let starved = CpuWait {
        time: snapshot.time.clone(),
        ..wait("fr-api", 0.97, Some((100, 99)))
    };
    let idle = CpuWait {
        share: 0.01,
        ..starved.clone()
    };
    snapshot.node_facts.cpu_waits = vec![idle];
    assert_eq!(sentences(&judge(&snapshot, &events, None)), before);
    snapshot.node_facts.cpu_waits = vec![starved];
    let told = sentences(&judge(&snapshot, &events, None));
    assert_eq!(
        told.matches("a thread of (netns)/fr-api spent 97 %")
            .count(),
        1,
        "{told}"
    );
}

fn loss(counter: &str, grown: u64) -> Vec<NetworkLoss> {
    vec![NetworkLoss {
        device: "eth0".into(),
        counter: counter.into(),
        grown,
        seconds: 50.0,
    }]
}

#[test]
fn the_limit_of_the_network_card_explains_unanswered_lookups() {
    let mut snapshot = fine();
    let no_answer = episode("dns", "no_answer", 40, "2026-11-22T06:38:30Z");
    has_failed(&mut snapshot, "victim", &[no_answer]);
    snapshot.node_facts.network_losses = loss("linklocal_allowance_exceeded", 1204);
    let told = sentences(&judge(&snapshot, [], None));
    assert!(
        told.ends_with(
            "; in the last 50 s, the network card dropped 1,204 packets to link-local addresses above EC2's limit \
             (linklocal_allowance_exceeded)"
        ),
        "{told}"
    );
    // A burst that happened at the same time, and what is no loss.
    for (counter, grown) in [
        ("linklocal_allowance_exceeded", 3),
        ("softnet_time_squeeze", 90_000),
    ] {
        snapshot.node_facts.network_losses = loss(counter, grown);
        let told = sentences(&judge(&snapshot, [], None));
        assert!(
            !told.contains("network card") && !told.contains(counter),
            "{told}"
        );
    }
}

#[test]
fn the_network_card_is_not_accused_where_nothing_is_unanswered() {
    let mut snapshot = fine();
    snapshot.node_facts.network_losses = loss("bw_in_allowance_exceeded", 90_000);
    assert_eq!(judge(&snapshot, [], None).findings, []);
    let refused = episode("dns", "server", 40, "2026-11-22T06:38:30Z");
    has_failed(&mut snapshot, "victim", &[refused]);
    let told = sentences(&judge(&snapshot, [], None));
    assert!(!told.contains("network card"), "{told}");
}

#[test]
fn a_forwarder_that_exceeds_the_limit_of_its_resolver_is_explained() {
    let mut snapshot: Snapshot =
        serde_json::from_str(include_str!("../recorded/resolver-limit.json")).unwrap();
    let events = failures(include_str!("../recorded/resolver-limit.ndjson"));
    snapshot.node_facts.network_losses = loss("linklocal_allowance_exceeded", 1204);
    let told = sentences(&judge(&snapshot, &events, None));
    assert!(
        told.contains("the network card dropped 1,204 packets"),
        "{told}"
    );
}

fn networkd() -> RouteDeletion {
    RouteDeletion {
        time: "2026-11-22T06:03:12Z".into(),
        by: Some("systemd-networkd".into()),
        rules: 112,
        ..RouteDeletion::default()
    }
}

#[test]
fn deleted_rules_are_reported_with_the_failures_that_follow() {
    let mut snapshot = fine();
    snapshot.node_facts.route_deletions = vec![networkd()];
    assert_eq!(judge(&snapshot, [], None).health, Health::Fine);

    let timeouts = episode("connect", "timeout", 12, "2026-11-22T06:03:20Z");
    has_failed(&mut snapshot, "victim", &[timeouts]);
    let verdict = judge(&snapshot, [], None);
    let deleted = verdict
        .findings
        .iter()
        .find(|f| f.rule == Rule::RoutesDeleted);
    let deleted = deleted.unwrap();
    assert_eq!(
        &*deleted.sentence,
        "systemd-networkd deleted 112 routing rules on this node at 06:03:12 UTC, and lookups or TCP connects of \
         (netns)/victim began to fail within a minute (12 in the last 60 s)"
    );
    assert_eq!(
        deleted.next,
        "ip rule; ip route  # and set ManageForeignRoutingPolicyRules=no in /etc/systemd/networkd.conf"
    );
    assert_eq!(verdict.health, Health::FailsElsewhere);
    // The name of a program is no word of the sentence.
    snapshot.node_facts.route_deletions[0].by = Some("ip".into());
    let sentences = judge(&snapshot, [], None).sentences.join(" ");
    assert!(sentences.contains("The program ip deleted"), "{sentences}");
    // The kernel itself finds no route.
    let no_route = episode("dns", "no_route", 12, "2026-11-22T06:03:12Z");
    has_failed(&mut snapshot, "victim", &[no_route]);
    assert_eq!(judge(&snapshot, [], None).health, Health::Sick);
}

#[test]
fn failures_of_another_time_or_kind_do_not_accuse_who_deleted_rules() {
    for (signal, cause, failed, since) in [
        ("connect", "timeout", 12, "2026-11-22T06:03:02Z"),
        ("connect", "timeout", 12, "2026-11-22T06:04:20Z"),
        ("connect", "refused", 12, "2026-11-22T06:03:20Z"),
        ("connect", "timeout", 2, "2026-11-22T06:03:20Z"),
    ] {
        let mut snapshot = fine();
        snapshot.node_facts.route_deletions = vec![networkd()];
        has_failed(
            &mut snapshot,
            "victim",
            &[episode(signal, cause, failed, since)],
        );
        let verdict = judge(&snapshot, [], None);
        let is_accused = verdict
            .findings
            .iter()
            .any(|f| f.rule == Rule::RoutesDeleted);
        assert!(!is_accused, "{signal} {cause} {failed} {since}");
    }
}

#[test]
fn a_duplicate_address_names_its_pod() {
    let mut snapshot = fine();
    snapshot.node_facts.duplicate_addresses = vec![DuplicateAddress {
        namespace: "(netns)".into(),
        pod: "victim".into(),
        address: "fd00::5".into(),
    }];
    let verdict = judge(&snapshot, [], None);
    assert_eq!(
        sentences(&verdict),
        "(netns)/victim cannot use its address fd00::5, because another host has the same one (duplicate address \
         detection failed)"
    );
    assert_eq!(
        verdict.next,
        "ip netns exec victim ip -6 address show dadfailed"
    );
    let hub = snapshot.pods.iter().find(|pod| pod.pod == "hub").cloned();
    assert_eq!(judge(&snapshot, [], hub.as_ref()).findings, []);
}

#[test]
fn facts_survive_their_way_to_the_reader() {
    let mut snapshot = fine();
    assert!(
        !serde_json::to_string(&snapshot)
            .unwrap()
            .contains("node_facts")
    );
    snapshot.node_facts = NodeFacts {
        conntrack_full_at: None,
        cpu_waits: vec![wait("hub", 0.97, None)],
        network_losses: loss("rx_missed_errors", 5),
        route_deletions: vec![networkd()],
        duplicate_addresses: vec![DuplicateAddress::default()],
    };
    let read: Snapshot = serde_json::from_str(&serde_json::to_string(&snapshot).unwrap()).unwrap();
    assert_eq!(read.node_facts, snapshot.node_facts);
}
