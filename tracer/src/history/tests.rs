//! Stories as somebody reads them afterwards.

use std::{
    fmt::Write as _,
    io::Write as _,
    time::{Duration, SystemTime},
};

use flate2::{Compression, write::GzEncoder};
use serde_json::Map;
use tracer_diagnosis::{
    evidence::{Evidence, Failure},
    judge,
    judge::explain,
    recordings,
    timeline::totals::{CONNECTS_FAILED, Words},
    verdict::finding::Weight,
};
use tracer_model::time::Time;
use tracer_model::{
    event::Signal,
    history::{Change, Entry, Severity, Ties},
    rule::Rule,
    snapshot::Snapshot,
};

use super::{
    archive::Archive,
    clock::Clock,
    failed::Failed,
    journal::{History, in_order, of_pod},
    observed::Observed,
    observer::Observer,
    record::Record,
    rows::{Claim, Peer, Row},
    saved::{self, Head},
    store::SavedHistory,
    tracker::Tracker,
};

mod counts;
mod course;
mod labels;
mod persistence;
mod recorded;

/// 13:00 on a machine that has run for a day.
const BOOT: &str = "2026-01-01T13:00:00Z";
const DAY: u64 = 86_400;

/// A node whose agent looks once a second.
struct Node {
    clock: Clock,
    tracker: Tracker,
    second: u64,
    /// What was added to the time of day.
    set: i64,
    records: Vec<Record>,
}

impl Node {
    fn new() -> Self {
        Self {
            clock: Clock::at(1, Duration::from_secs(DAY), day(0)),
            tracker: Tracker::default(),
            second: 0,
            set: 0,
            records: Vec::new(),
        }
    }

    fn now(&self) -> SystemTime {
        day(self.second.saturating_add_signed(self.set))
    }

    /// Books failures in the table of calls.
    fn book(&mut self, failed: Vec<Failed>) {
        let up = Duration::from_secs(DAY + self.second);
        let now = self.clock.read(up, self.now());
        self.tracker.add_failed(now, failed);
    }

    /// Looks once, and lets a second pass. A finding that fails in this second has one more failure in each of its rows.
    fn look(&mut self, observed: Vec<Observed>) {
        let failing = observed.iter().filter(|of| of.last == Some(self.now()));
        let claims = failing.flat_map(|of| &of.claims);
        let new = claims.map(|claim| failed(claim.row.clone(), 1)).collect();
        self.book(new);
        let up = Duration::from_secs(DAY + self.second);
        let now = self.clock.read(up, self.now());
        self.records
            .extend(self.tracker.update(now, &self.clock, observed));
        self.second += 1;
    }

    fn looks(&mut self, times: u64, mut observe: impl FnMut(&Self) -> Vec<Observed>) {
        for _ in 0..times {
            self.look(observe(self));
        }
    }

    /// Time, finding, change, severity and sentence of each entry.
    fn story(&self) -> String {
        let mut records = self.records.clone();
        in_order(&mut records);
        let mut text = String::new();
        for Record { at, entry, .. } in &records {
            writeln!(
                text,
                "{} {} {:?} {:?} {} {}: {}",
                &self.clock.time(*at).to_string()[11..19],
                entry.finding,
                entry.change,
                entry.severity,
                entry.rule,
                entry.pod_count,
                entry.sentence
            )
            .unwrap();
        }
        text
    }
}

fn day(second: u64) -> SystemTime {
    *Time::from(BOOT) + Duration::from_secs(DAY + second)
}

fn pods(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("shop/cart-{n}")).collect()
}

fn row(pod: &str, words: Words, peer: Peer) -> Row {
    let pod = pod.to_owned();
    Row { pod, words, peer }
}

/// The connects of a pod to a port of one server.
fn connects(pod: &str, port: u16) -> Row {
    row(
        pod,
        CONNECTS_FAILED,
        Peer::address(([10, 0, 0, 9], port).into(), false),
    )
}

fn failed(row: Row, count: u64) -> Failed {
    let uid = None;
    Failed { row, uid, count }
}

fn claim(row: Row, first: u64) -> Claim {
    Claim {
        row,
        first: Some(day(first)),
        last: None,
        is_incomplete: false,
    }
}

/// What this rule finds, without anything known of it.
fn observed(rule: Rule) -> Observed {
    Observed {
        rule,
        rules: Vec::new(),
        cause: "",
        hop: "",
        objects: Vec::new(),
        destination: None,
        headline: String::new(),
        hit: String::new(),
        notices: Vec::new(),
        is_episode: false,
        subject: String::new(),
        pod: None,
        severity: Severity::default(),
        fails: true,
        share: 0.0,
        pods: Vec::new(),
        sentence: String::new(),
        next: String::new(),
        figures: Map::new(),
        first: None,
        last: None,
        first_in_window: None,
        claims: Vec::new(),
        blamed_pod: None,
        first_event: None,
        is_over: false,
        calls: Vec::new(),
        dead_calls: Vec::new(),
        backends: [].into(),
        ties: Ties::default(),
        changed: Vec::new(),
        trace: None,
    }
}

#[test]
fn a_failure_that_turns_out_harmless_within_seconds_leaves_no_finding() {
    for (seconds, entries) in [(2, 0), (10, 1)] {
        let mut node = Node::new();
        node.looks(seconds, |node| {
            vec![Observed {
                cause: "unknown",
                objects: vec!["connect".into()],
                severity: Severity::Warning,
                last: Some(node.now()),
                ..observed(Rule::ConnectsFail)
            }]
        });
        node.looks(10, |_| Vec::new());
        assert_eq!(
            (node.records.len(), node.tracker.shown().count()),
            (entries, entries)
        );
    }
}

fn fills(share: f64) -> Observed {
    Observed {
        subject: "ipv4".into(),
        severity: Severity::Warning,
        share,
        sentence: format!("{:.0} %", 100.0 * share),
        ..observed(Rule::TableFills)
    }
}

/// A full table that refuses one entry each second.
fn full(node: &Node, since: u64) -> Observed {
    let words = ("new entry was refused", "new entries were refused");
    Observed {
        subject: "ipv4".into(),
        severity: Severity::Critical,
        share: 0.05,
        pods: pods(37),
        sentence: "4.8 % fail".into(),
        headline: "IPv4 neighbour table full".into(),
        is_episode: true,
        first: Some(day(since)),
        last: Some(node.now()),
        claims: vec![claim(row("", words, Peer::Others), since)],
        ..observed(Rule::TableFull)
    }
}

fn calls(destination: &str, pod: &str, node: &Node) -> Observed {
    Observed {
        subject: destination.into(),
        severity: Severity::Warning,
        pods: vec![pod.into()],
        sentence: format!("{pod} calls {destination}"),
        first: Some(node.now()),
        last: Some(node.now()),
        destination: destination.parse().ok(),
        headline: format!("calls to {destination} failing"),
        ..observed(Rule::DeadEndpoint)
    }
}

#[test]
fn table_that_fills_and_overflows_is_one_finding() {
    let mut node = Node::new();
    node.looks(780, |_| vec![fills(0.71)]);
    let since = node.second;
    node.looks(4000, |node| vec![full(node, since)]);
    node.looks(320, |_| Vec::new());
    insta::assert_snapshot!(node.story(), @"
    13:00:00 1 Started Warning table-fills 0: 71 %
    13:13:00 1 Changed Critical table-full 37: 4.8 % fail
    14:19:39 1 Ended Critical table-full 37: resolved: IPv4 neighbour table full; 4,000 new entries were refused
    ");
}

#[test]
fn a_table_that_stays_filled_does_not_hide_when_it_was_full() {
    let mut node = Node::new();
    node.looks(100, |node| vec![full(node, 0)]);
    // The rule reports the refusals as long as they are in its window.
    node.looks(60, |node| {
        vec![Observed {
            last: Some(day(99)),
            ..full(node, 0)
        }]
    });
    node.looks(400, |_| vec![fills(0.75)]);
    insta::assert_snapshot!(node.story(), @"
    13:00:00 1 Started Critical table-full 37: 4.8 % fail
    13:01:39 1 Ended Critical table-full 37: resolved: IPv4 neighbour table full; 100 new entries were refused
    13:02:40 2 Started Warning table-fills 0: 75 %
    ");
}

#[test]
fn a_finding_names_the_pods_that_it_affects_now() {
    let mut node = Node::new();
    let shown = |node: &Node| -> Vec<String> {
        let shown = node.tracker.shown();
        shown.flat_map(|of| of.pods.to_vec()).collect()
    };
    node.looks(600, |node| vec![calls("10.0.0.9:80", "shop/a", node)]);
    assert_eq!(shown(&node), ["shop/a"]);
    node.looks(600, |node| vec![calls("10.0.0.9:80", "shop/b", node)]);
    assert_eq!(shown(&node), ["shop/b"]);
    insta::assert_snapshot!(node.story(), @"
    13:00:00 1 Started Warning dead-endpoint 1: shop/a calls 10.0.0.9:80
    13:10:00 1 Changed Warning dead-endpoint 1: shop/b calls 10.0.0.9:80
    ");
}

/// A pod calls a deleted one each second. Three failures make a dead endpoint, and with the first answer it is none any more.
#[test]
fn a_dead_endpoint_has_the_first_failure_and_all_of_them() {
    let mut node = Node::new();
    let (pod, address) = ("shop/a", "10.0.0.9:80");
    let general = |last: u64, failures: u64| Observed {
        subject: "timeout".into(),
        severity: Severity::Warning,
        pods: vec![pod.into()],
        sentence: format!("{failures} connects of {pod} get no answer"),
        first: Some(day(0)),
        last: Some(day(last)),
        destination: address.parse().ok(),
        headline: format!("calls to {address} failing"),
        claims: vec![claim(connects(pod, 80), 0)],
        ..observed(Rule::ConnectsFail)
    };
    node.looks(8, |node| vec![general(node.second, node.second + 1)]);
    node.looks(20, |node| vec![attempts(node)]);
    // One more fails before the next look, and is in the window for a minute.
    node.looks(60, |_| vec![general(28, 29)]);
    node.looks(310, |_| Vec::new());
    insta::assert_snapshot!(node.story(), @"
    13:00:00 1 Started Warning connects-fail 1: 6 connects of shop/a get no answer
    13:00:08 1 Changed Warning dead-endpoint 1: shop/a calls 10.0.0.9:80
    13:00:28 1 Ended Warning dead-endpoint 1: resolved: calls to 10.0.0.9:80 failing; 29 TCP connects failed
    ");
}

/// The first calls time out, and the later ones find no neighbour: only these had a finding before the cause was known.
#[test]
fn a_cause_that_is_known_soon_has_its_own_first_failure() {
    let mut node = Node::new();
    node.second = 4;
    node.looks(3, |node| {
        vec![Observed {
            rule: Rule::ConnectsFail,
            subject: "unreachable".into(),
            first: Some(day(4)),
            ..calls("10.0.0.9:80", "shop/a", node)
        }]
    });
    node.looks(20, |node| {
        vec![Observed {
            first: Some(day(0)),
            ..calls("10.0.0.9:80", "shop/a", node)
        }]
    });
    insta::assert_snapshot!(node.story(), @"13:00:00 1 Started Warning dead-endpoint 1: shop/a calls 10.0.0.9:80");
}

/// Attempts at an endpoint that has been dead from the start.
fn attempts(node: &Node) -> Observed {
    Observed {
        first: Some(day(0)),
        claims: vec![claim(connects("shop/a", 80), 0)],
        ..calls("10.0.0.9:80", "shop/a", node)
    }
}

#[test]
fn finding_on_a_long_dead_endpoint_starts_with_the_new_calls() {
    let mut node = Node::new();
    // The agent has looked before.
    node.second = 7200;
    node.looks(60, |node| {
        vec![Observed {
            first_in_window: Some(node.now()),
            ..attempts(node)
        }]
    });
    node.looks(310, |_| Vec::new());
    insta::assert_snapshot!(node.story(), @"
    15:00:00 1 Started Warning dead-endpoint 1: shop/a calls 10.0.0.9:80
    15:00:59 1 Ended Warning dead-endpoint 1: resolved: calls to 10.0.0.9:80 failing; 60 TCP connects failed
    ");
}

#[test]
fn lookups_that_fail_are_not_hidden_by_slow_ones() {
    let lookups = |rule: Rule, node: &Node| Observed {
        subject: format!("{rule:?}"),
        severity: Severity::Warning,
        pods: pods(1),
        sentence: format!("{rule:?}"),
        first: Some(node.now()),
        last: Some(node.now()),
        ..observed(rule)
    };
    let mut node = Node::new();
    node.looks(60, |node| vec![lookups(Rule::DnsSlow, node)]);
    node.looks(60, |node| {
        vec![
            lookups(Rule::DnsSlow, node),
            lookups(Rule::DnsKilledElsewhere, node),
        ]
    });
    insta::assert_snapshot!(node.story(), @"
    13:00:00 1 Started Warning dns-slow 1: DnsSlow
    13:01:00 2 Started Warning dns-killed-elsewhere 1: DnsKilledElsewhere
    ");
}

#[test]
fn setting_the_clock_neither_ends_a_finding_nor_changes_the_order() {
    let mut node = Node::new();
    node.looks(30, |node| vec![calls("10.0.0.9:80", "shop/a", node)]);
    node.set = -7200;
    node.looks(30, |node| {
        vec![
            calls("10.0.0.9:80", "shop/a", node),
            calls("10.0.0.8:80", "shop/b", node),
        ]
    });
    node.set = 90_000;
    node.looks(30, |node| vec![calls("10.0.0.9:80", "shop/a", node)]);
    node.looks(310, |_| Vec::new());
    insta::assert_snapshot!(node.story(), @"
    14:00:00 1 Started Warning dead-endpoint 1: shop/a calls 10.0.0.9:80
    14:00:30 2 Started Warning dead-endpoint 1: shop/b calls 10.0.0.8:80
    14:00:59 2 Ended Warning dead-endpoint 1: resolved: calls to 10.0.0.8:80 failing
    14:01:29 1 Ended Warning dead-endpoint 1: resolved: calls to 10.0.0.9:80 failing
    ");
}

#[test]
fn a_pod_that_calls_thousands_of_addresses_has_a_few_findings() {
    let mut node = Node::new();
    node.looks(3000, |node| {
        let scanned = (0..3).map(|n| format!("10.1.{}.{n}:80", node.second));
        let mut all: Vec<Observed> = scanned.map(|to| calls(&to, "bad/scanner", node)).collect();
        all.push(calls("10.0.0.9:80", "shop/a", node));
        all
    });
    let of = |pod: &str| {
        node.records
            .iter()
            .filter(|record| record.names(pod))
            .count()
    };
    assert_eq!(of("shop/a"), 1);
    assert!(of("bad/scanner") < 120, "{}", of("bad/scanner"));
}

#[test]
fn shared_finding_keeps_its_subject_when_one_pod_is_over_its_limit() {
    let mut node = Node::new();
    node.looks(6, |node| {
        let scanned = (0..30).map(|n| format!("10.1.0.{n}:80"));
        scanned.map(|to| calls(&to, "bad/scanner", node)).collect()
    });
    let subjects = node.records.iter().map(|record| &*record.entry.subject);
    assert_eq!(subjects.filter(|of| *of == "(other)").count(), 1);
    node.looks(20, |_| Vec::new());
    node.looks(6, |node| {
        vec![Observed {
            pods: vec!["bad/scanner".into(), "shop/a".into()],
            ..calls("10.0.0.7:80", "bad/scanner", node)
        }]
    });
    let last = &node.records.last().unwrap().entry;
    assert_eq!((&*last.subject, last.pod_count), ("10.0.0.7:80", 2));
}

#[test]
fn a_finding_that_changes_all_day_does_not_fill_the_history() {
    let mut node = Node::new();
    node.looks(DAY, |node| {
        vec![fills(if node.second / 70 % 2 == 0 { 0.3 } else { 0.9 })]
    });
    assert!(
        (10..80).contains(&node.records.len()),
        "{}",
        node.records.len()
    );
}

/// What a new observer finds.
fn first_look(snapshot: &Snapshot, failures: &[Failure]) -> Vec<Observed> {
    let evidence = &Evidence::of(snapshot, Vec::from_iter(failures));
    explain(evidence, |of| Observer::default().observe(evidence, of).0)
}

/// The history follows the same faults that `tracer why` shows.
#[test]
fn each_recorded_incident_has_the_causes_of_its_verdict() {
    for name in recordings::names() {
        let (snapshot, failures) = recordings::load(&name);
        let observed = first_look(&snapshot, &failures);
        for finding in judge(&snapshot, &failures, None).findings {
            // A chain also lists the pods of its effects.
            let is_same = |of: &Observed| {
                of.cause == finding.cause
                    && (of.pods == finding.pods
                        || !finding.effects.is_empty() && finding.pods.starts_with(&of.pods))
            };
            let is_followed = finding.weight == Weight::Harmless || observed.iter().any(is_same);
            assert!(is_followed, "{name}: {finding:?}");
        }
    }
}

#[test]
fn failures_minor_for_the_node_but_major_for_a_pod_are_a_warning() {
    let (mut snapshot, events) = recordings::load("recreated-client");
    for episode in &mut snapshot.total.episodes {
        if episode.signal == Signal::Connect {
            episode.recent_attempts = 400_000;
        }
    }
    let observed = first_look(&snapshot, &events);
    let followed = observed.iter().find(|of| of.cause == "port-closed");
    assert_eq!(followed.unwrap().severity, Severity::Warning);
}

/// Refused connects of a pod with this cause, one each second since `first`.
fn refusals(node: &Node, pod: &str, cause: &'static str, object: &str, first: u64) -> Observed {
    Observed {
        cause,
        objects: vec![object.into()],
        subject: "refused".into(),
        severity: Severity::Warning,
        pods: vec![pod.into()],
        headline: format!("{cause} of {object}"),
        sentence: format!("{pod} is refused by {object}"),
        first: Some(day(first)),
        last: Some(node.now()),
        is_episode: true,
        claims: vec![claim(connects(pod, 80), first)],
        ..observed(Rule::ConnectsFail)
    }
}

#[test]
fn two_faults_with_the_same_symptom_have_their_own_entries_and_counts() {
    let mut node = Node::new();
    node.looks(20, |node| {
        vec![refusals(node, "shop/a", "port-closed", "db", 0)]
    });
    node.looks(20, |node| {
        vec![
            refusals(node, "shop/b", "port-closed", "api", 20),
            refusals(node, "shop/a", "port-closed", "db", 0),
        ]
    });
    node.looks(310, |_| Vec::new());
    insta::assert_snapshot!(node.story(), @"
    13:00:00 1 Started Warning connects-fail 1: shop/a is refused by db
    13:00:20 2 Started Warning connects-fail 1: shop/b is refused by api
    13:00:39 1 Ended Warning connects-fail 1: resolved: port-closed of db; 40 TCP connects failed
    13:00:39 2 Ended Warning connects-fail 1: resolved: port-closed of api; 20 TCP connects failed
    ");
}

#[test]
fn a_cause_that_is_found_later_continues_the_finding() {
    let mut node = Node::new();
    node.looks(8, |node| {
        vec![refusals(node, "shop/a", "unknown", "10.0.0.9", 0)]
    });
    node.looks(8, |node| {
        vec![refusals(node, "shop/a", "port-closed", "db", 0)]
    });
    let entries = node
        .records
        .iter()
        .map(|of| (of.entry.finding, &*of.entry.cause));
    assert_eq!(
        entries.collect::<Vec<_>>(),
        [(1, "unknown"), (1, "port-closed")]
    );
}

#[test]
fn a_notice_is_due_once_its_finding_has_lasted() {
    let (snapshot, events) = recordings::load("recreated-client");
    let observed = first_look(&snapshot, &events);
    let mut node = Node::new();
    for is_due in [false, true] {
        node.looks(20, |node| {
            vec![Observed {
                first: Some(day(0)),
                last: Some(node.now()),
                ..observed[0].clone()
            }]
        });
        let now = node
            .clock
            .read(Duration::from_secs(DAY + node.second), node.now());
        let notices = node.tracker.notices(now, Duration::from_secs(30));
        assert_eq!((&*notices[0].0.pod, notices[0].1), ("shop/web-0", is_due));
    }
    node.looks(40, |_| Vec::new());
    let now = node
        .clock
        .read(Duration::from_secs(DAY + node.second), node.now());
    assert!(!node.tracker.is_empty() && !node.tracker.affects("shop/web-0"));
    assert_eq!(node.tracker.notices(now, Duration::from_secs(30)), []);
    // Network namespaces get no events.
    let (snapshot, events) = recordings::load("overflow");
    assert_eq!(first_look(&snapshot, &events)[0].notices, []);
}

#[test]
fn a_pod_has_no_causes_from_before_it_was_affected() {
    let record = |finding, change, pods: &[&str]| Record {
        entry: Entry {
            finding,
            change,
            pods: pods.iter().map(|pod| (*pod).to_owned()).collect(),
            pod_count: pods.len() as u64,
            ..Entry::default()
        },
        ..Record::default()
    };
    let records = vec![
        record(1, Change::Started, &[]),
        record(1, Change::Changed, &["shop/a"]),
        record(1, Change::Changed, &["shop/a", "shop/b"]),
        record(2, Change::Started, &["shop/a"]),
        record(1, Change::Changed, &["shop/a"]),
        record(1, Change::Ended, &["shop/a", "shop/b", "shop/c"]),
        record(3, Change::Started, &["shop/a"]),
    ];
    let places = |pod, affecting: &[u64]| -> Vec<usize> {
        let about = of_pod(records.clone(), pod, affecting);
        let place = |one: &Record| records.iter().rposition(|record| record == one).unwrap();
        about.iter().map(place).collect()
    };
    // The entry that names only shop/a is about the failures of that pod.
    assert_eq!(places("shop/b", &[]), [0, 2, 5]);
    // Affected between two entries: the last one before has the cause.
    assert_eq!(places("shop/c", &[3]), [0, 4, 5, 6]);
    assert!(places("shop/d", &[]).is_empty());
}

#[test]
fn table_full_is_not_backdated_to_the_preceding_warning() {
    let mut node = Node::new();
    node.looks(3, |_| vec![fills(0.9)]);
    node.looks(10, |node| vec![full(node, 3)]);
    assert_eq!(
        node.story(),
        "13:00:00 1 Started Warning table-fills 0: 90 %\n13:00:03 1 Changed Critical table-full 37: 4.8 % fail\n"
    );
}
