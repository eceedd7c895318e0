//! The figures of `why` and `calls` are the client's own, also after a flood.

use serde_json::{Value, json};
use tracer_diagnosis::{
    Answers,
    calls::{
        text,
        view::{Row, Unit, View},
    },
    recordings,
};
use tracer_model::{question::Subject, recording::Recording};

use crate::cases::{about, case, findings, of_node, verdict};

/// In `many-peers`, it called 10,000 addresses once each, and all refused. Six calls have an event.
const SCANNER: &str = "(netns)/anon-pod-977";
/// It looked up 5,000 names that do not exist, and the agent lost 383 answers.
const RESOLVER: &str = "(netns)/anon-pod-984";

fn pod(answers: &Answers, name: &str) -> Answers {
    about(answers, Subject::Pod(name.to_owned()))
}

/// The scanner's recording with an event for each of these addresses, within 25 s.
fn scan(servers: &[u32]) -> Answers {
    let (snapshot, events) = recordings::text("many-peers");
    let first: Value = serde_json::from_str(events.lines().next().unwrap()).unwrap();
    let event = |(place, server): (usize, &u32)| {
        let mut event = first.clone();
        let second = 28.0 + 25.0 * place as f64 / servers.len() as f64;
        event["time"] = json!(format!("2027-01-09T14:52:{second:09.6}Z"));
        event["source"] = json!(format!("240.0.10.185:{}", 30_000 + place));
        event["destination"] = json!(format!("240.1.{}.{}:81", server / 250, 1 + server % 250));
        serde_json::from_value(event).unwrap()
    };
    let recording = Recording {
        events: servers.iter().enumerate().map(event).collect(),
        ..Recording::of(serde_json::from_str(&snapshot).unwrap())
    };
    pod(&of_node(recording), SCANNER)
}

/// The failures of each finding, sorted.
fn failures(answers: &Answers) -> Vec<u64> {
    let verdict = verdict(answers);
    let all = findings(&verdict).iter();
    let mut all: Vec<u64> = all
        .map(|of| of["totals"][0]["failed"].as_u64().unwrap())
        .collect();
    all.sort_unstable();
    all
}

fn refused(row: &Row) -> u64 {
    let endings = row.endings.iter().filter(|of| of.ending == "refused");
    endings.map(|of| of.count).sum()
}

#[test]
fn ten_thousand_failing_peers_are_one_finding_however_many_have_events() {
    let burst = pod(case("many-peers"), SCANNER);
    let headline = verdict(&burst)["findings"][0]["headline"].clone();
    assert_eq!(headline, "Nobody listens at several destinations");
    let spread = [1, 5_000, 10_000].map(|events| scan(&Vec::from_iter(0..events)));
    for answers in spread.iter().chain([&burst]) {
        assert_eq!(failures(answers), [10_000]);
        let view = answers.calls(None).unwrap();
        assert!(!view.is_complete);
        assert!(view.rows.iter().all(|row| refused(row) == row.failed));
        let mut named = view.rows.iter().filter(|row| row.port.is_some());
        assert!(named.all(|row| row.failed == 1));
    }
    let rows = burst.calls(None).unwrap().rows;
    assert_eq!(rows.iter().map(|row| row.failed).sum::<u64>(), 10_000);
}

#[test]
fn a_scan_does_not_hide_the_outage_of_one_server() {
    let servers: Vec<u32> = (0..3_000).map(|call| call % 3 / 2 * call).collect();
    assert_eq!(failures(&scan(&servers)), [2_000, 8_000]);
}

#[test]
fn lookups_whose_answers_were_lost_are_not_served() {
    let answers = pod(case("many-peers"), RESOLVER);
    let verdict = verdict(&answers).to_string();
    assert!(verdict.contains("least 4,617 lookups") && !verdict.contains("of 5,000"));
    let view = answers.calls(None).unwrap();
    let row = &view.rows[0];
    assert_eq!((row.unit, row.queries), (Unit::Lookups, Some(5_000)));
    assert_eq!(
        (row.served, row.failed, row.sampled),
        (Some(0), 4_617, true)
    );
    assert!(text::text(&view).contains("4,617+"));
    assert!(view.names.iter().all(|name| name.failed > 0));
    assert_eq!(view.names.iter().map(|of| of.failed).sum::<u64>(), 4_617);
}

#[test]
fn a_lookup_is_not_counted_as_its_queries() {
    // A pod looks up two names 28 times each, with up to 8 queries. Every second lookup gets an address.
    let view = case("name-resolves-sometimes").calls(None).unwrap();
    let name = view.names.iter().find(|of| of.failed > 0).unwrap();
    let mut rows = view.rows.iter().filter(|row| row.unit == Unit::Lookups);
    let row = rows.find(|row| row.pods == name.pods).unwrap();
    assert_eq!((name.lookups, name.failed), (Some(28), 14));
    assert_eq!((row.served, row.failed), (Some(28), 28));
    assert_eq!(row.queries, Some(392));

    // Both queries of each lookup get SERVFAIL.
    let failing = case("lookups-steps-ndots1-short-failing-small-udp-cache-old_go");
    let name = &failing.calls(None).unwrap().names[0];
    assert_eq!((name.lookups, name.failed), (Some(118), 118));
}

#[test]
fn only_the_earlier_pod_with_a_name_is_deleted() {
    let view = case("members-return-with-their-names").calls(None).unwrap();
    assert_eq!((view.pods, view.deleted_pods), (3, 0));
    let is_deleted = |address: &str| {
        let mut ends = view.rows.iter().flat_map(|row| &row.called);
        let end = ends.find(|end| end.address.to_string() == address);
        end.unwrap().holders[0].is_deleted
    };
    let addresses = ["10.244.2.48", "10.244.1.51", "10.244.3.40", "10.244.3.37"];
    assert_eq!(addresses.map(is_deleted), [false, false, false, true]);
}

/// The view of a pod with one flow.
fn with_flow(mut flow: Value) -> View {
    let mut snapshot: Value = serde_json::from_str(&recordings::text("many-peers").0).unwrap();
    (flow["pod"], flow["side"]) = (json!(RESOLVER), json!("client"));
    (flow["address"], flow["port"]) = (json!("240.2.0.1"), json!(80));
    snapshot["flows"] = json!([flow]);
    let node = of_node(Recording::of(serde_json::from_value(snapshot).unwrap()));
    let to = ":80".parse().unwrap();
    pod(&node, RESOLVER).calls(Some(&to)).unwrap()
}

#[test]
fn each_call_has_one_state_and_a_connection_without_a_request_is_none() {
    let outcomes = json!({"answered": 4, "unused": 7, "one_way": 1, "reset": 2, "given_up": 3});
    let view = with_flow(json!({"outcomes": outcomes, "answers": 9, "open": 1, "waiting": 1}));
    let row = &view.rows[0];
    assert_eq!((row.served, row.answered), (Some(17), Some(9)));
    assert_eq!((row.failed, row.given_up), (5, 3));
    let text = text::text(&view);
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in ["OPEN ANSWERED WAITING FAILED GIVEN-UP", "tcp 1 9 1 2 3"] {
        assert!(words.contains(part), "{text}");
    }
}
