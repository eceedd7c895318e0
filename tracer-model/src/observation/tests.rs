//! The limits of the line. The tests of the diagnosis compare verdicts.

use std::io::Write as _;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use flate2::{Compression, write::ZlibEncoder};
use serde_json::json;

use super::*;
use crate::nodes::NoAnswer;

fn snapshot() -> serde_json::Value {
    json!(Snapshot {
        time: "2026-01-01T00:01:00Z".into(),
        window_seconds: 60.0,
        ..Snapshot::default()
    })
}

fn line(evidence: &str) -> String {
    let mut packer = ZlibEncoder::new(Vec::new(), Compression::default());
    packer.write_all(evidence.as_bytes()).unwrap();
    let evidence = BASE64_STANDARD.encode(packer.finish().unwrap());
    format!(r#"{{"tracer_report":2,"newer_field":1,"evidence":"{evidence}"}}"#)
}

fn error(line: &str) -> Option<NoAnswer> {
    Observation::read_within(line, 16 << 10).err()
}

#[test]
fn other_formats_and_damaged_lines_have_their_own_reasons() {
    let good = line(&snapshot().to_string());
    assert_eq!(error(&format!("{good}\r\nask node n2\n")), None);
    assert_eq!(
        error(r#"{"tracer_report":1,"node":"n"}"#),
        Some(NoAnswer::OlderAgent)
    );
    assert_eq!(error(r#"{"tracer_report":20}"#), Some(NoAnswer::NewerAgent));
    let cut = format!("{}\"}}", &good[..good.len() - 42]);
    let without_time = line(&json!(Snapshot::default()).to_string());
    let nested = line(&format!("{}\n{}", snapshot(), "[".repeat(1000)));
    let infinite = line(&snapshot().to_string().replace("60.0", "1e999"));
    for bad in [
        "",
        "{}",
        r#"{"tracer_report":2}"#,
        &cut,
        &line(""),
        &without_time,
        &nested,
        &infinite,
    ] {
        assert_eq!(error(bad), Some(NoAnswer::Malformed), "{bad}");
    }
}

#[test]
fn bytes_events_and_objects_are_limited() {
    let with_events = |count| line(&format!("{}{}", snapshot(), "\n{}".repeat(count)));
    assert_eq!(error(&with_events(128)), None);
    let mut many = snapshot();
    many["new_pods"] = vec![json!({}); 2100].into();
    let bomb = line(&format!("{}{}", snapshot(), " ".repeat(1 << 20)));
    let long = format!("{}{}", with_events(0), " ".repeat(16 << 10));
    for large in [with_events(129), line(&many.to_string()), bomb, long] {
        assert_eq!(error(&large), Some(NoAnswer::TooLarge));
    }
}

#[test]
fn huge_numbers_are_read_as_a_size_that_sums_can_hold() {
    let mut huge = snapshot();
    (huge["total"]["resets"], huge["window_seconds"]) = (u64::MAX.into(), 1e308.into());
    let read = Observation::read(&line(&huge.to_string()))
        .unwrap()
        .snapshot;
    assert_eq!(
        (read.total.resets, read.window_seconds as u64),
        (1 << 40, 1 << 40)
    );
}

#[test]
fn a_flow_keeps_its_first_and_latest_events_and_its_count() {
    let event = |second: u32| {
        let event = json!({"time": format!("2026-01-01T00:00:{second:02}Z"), "kind": "drop", "reason": "netfilter_drop",
            "source": format!("10.0.0.1:{}", 40_000 + second), "destination": "10.0.0.2:80"});
        serde_json::from_value(event).unwrap()
    };
    let mut observation = Observation {
        snapshot: serde_json::from_value(snapshot()).unwrap(),
        events: (10..60).map(event).collect(),
        ..Observation::default()
    };
    for most in [20, 4] {
        observation.thin(&Scope::default(), most);
    }
    let kept = observation
        .events
        .iter()
        .map(|of| format!("{}+{}", &of.time.to_string()[17..19], of.omitted));
    assert_eq!(kept.collect::<Vec<_>>(), ["10+46", "57+0", "58+0", "59+0"]);
    assert_eq!(
        (observation.events_omitted, observation.flows_omitted),
        (46, 0)
    );
}

#[test]
fn a_flow_keeps_an_event_that_names_the_pod_of_its_service() {
    for read in 10..60 {
        let event = |second: u32| {
            let state =
                json!({"kind": "backends", "pod": (second == read).then_some("shop/api-0")});
            let event = json!({"time": format!("2026-01-01T00:00:{second:02}Z"), "kind": "connect_failure", "result": "refused",
                "destination": "10.96.0.2:80", "peer": {"service": "shop/api", "service_state": state}});
            serde_json::from_value(event).unwrap()
        };
        let mut observation = Observation {
            snapshot: serde_json::from_value(snapshot()).unwrap(),
            events: (10..60).map(event).collect(),
            ..Observation::default()
        };
        observation.thin(&Scope::default(), 4);
        let kept = json!(observation.events).to_string();
        assert!(kept.contains("shop/api-0"), "{read}: {kept}");
    }
}

#[test]
fn too_many_facts_are_cut_and_those_of_the_question_stay() {
    let mut snapshot = snapshot();
    let stalled = |number: u64| json!({"pod": format!("shop/{:x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))});
    snapshot["node_facts"] =
        json!({"stalled_servers": (0..1000).rev().map(stalled).collect::<Vec<_>>()});
    let recording = Recording {
        snapshot: serde_json::from_value(snapshot).unwrap(),
        ..Recording::default()
    };
    let scope = Scope::from_iter(["pod=shop/0".parse().unwrap()]);
    let read =
        Observation::read_within(&Observation::of(recording, &scope, 0).to_line(), 0).unwrap();
    let kept = &read.snapshot.node_facts.stalled_servers;
    assert!(kept.len() < 1000 && kept[0].pod == "shop/0");
    assert_eq!(kept.len() as u64 + read.facts_omitted, 1000);
}

/// The observation of a healthy node on which `shop/api` has 2,000 clients, and `shop/cart` has one.
fn of_busy_node(subject: &str, limit: usize) -> Observation {
    let flow = |pod, client: u32| {
        let address = std::net::Ipv4Addr::from(0x0a00_0000 + client);
        json!({"pod": pod, "side": "server", "address": address, "port": 80, "answers": client})
    };
    let mut snapshot = snapshot();
    let flows = (1..=2000).map(|client| flow("shop/api", client));
    snapshot["flows"] = flows.chain([flow("shop/cart", 1)]).collect();
    let recording = Recording {
        snapshot: serde_json::from_value(snapshot).unwrap(),
        events: Vec::new(),
        is_redacted: false,
    };
    let scope = Scope::from_iter(subject.parse());
    let line = Observation::of(recording, &scope, limit).to_line();
    Observation::read_within(&line, limit).unwrap()
}

#[test]
fn a_healthy_node_sends_no_flows_unless_the_question_may_need_them() {
    for subject in ["all", "node=n1", "namespace=other", "service=other/db"] {
        let snapshot = of_busy_node(subject, LIMIT).snapshot;
        assert!(snapshot.flows.is_empty() && !snapshot.lacks(Part::Flows));
    }
}

#[test]
fn flows_of_the_subject_stay_and_the_others_keep_their_sum() {
    for limit in [LEAST_LIMIT, LIMIT] {
        let observation = of_busy_node("pod=shop/cart", limit);
        let flows = observation.snapshot.flows;
        assert_eq!(
            (&*flows[0].pod, flows[0].address),
            ("shop/cart", [10, 0, 0, 1].into())
        );
        let answers: u64 = flows[1..].iter().map(|of| of.traffic.answers).sum();
        assert_eq!((answers, observation.facts_omitted), (2_001_000, 0));
    }
}

#[test]
fn flows_inside_a_pod_that_do_not_fit_are_counted_as_omitted() {
    let mut snapshot = of_busy_node("pod=shop/cart", LIMIT).snapshot;
    let mut flow = snapshot.flows.swap_remove(0);
    flow.address = [127, 0, 0, 1].into();
    snapshot.flows = vec![flow; 10].into();
    flows::shorten(&mut snapshot, &Scope::default(), 8);
    assert_eq!((snapshot.flows.len(), snapshot.flows_omitted), (6, 4));
}

/// The observation of a node on which 250 pods have one UDP peer and one DNS server each, and `shop/stats` has 1,000 clients.
fn of_node_with_datagrams(subject: &str, limit: usize) -> Snapshot {
    let row = |pod: &str, peer: u32| {
        let address = std::net::Ipv4Addr::from(peer.wrapping_mul(0x9e37_79b9));
        json!({"pod": pod, "side": "server", "address": address, "port": 8125, "received": peer})
    };
    let pods = || (0..250).map(|number| format!("web/app-{number}"));
    let mut snapshot = snapshot();
    let clients = (1..=1000).map(|client| row("shop/stats", client));
    snapshot["datagrams"] = clients.chain(pods().map(|pod| row(&pod, 1))).collect();
    let lookups = |pod| json!({"pod": pod, "server": "10.96.0.10:53", "lookups": 3});
    snapshot["lookups_by_server"] = pods().map(lookups).collect();
    (snapshot["node"], snapshot["flows"]) = ("n1".into(), json!([]));
    let recording = Recording {
        snapshot: serde_json::from_value(snapshot).unwrap(),
        ..Recording::default()
    };
    let line = Observation::of(recording, &Scope::from_iter(subject.parse()), limit).to_line();
    let observation = Observation::read_within(&line, limit).unwrap();
    assert!(!observation.may_lack_faults());
    observation.snapshot
}

#[test]
fn only_the_datagrams_and_lookups_of_the_subject_are_sent() {
    for (subject, rows) in [
        ("all", 0),
        ("node=n2", 0),
        ("node=n1", 1500),
        ("namespace=web", 500),
        ("pod=web/app-7", 2),
        ("pod=shop/stats", 1000),
    ] {
        let snapshot = of_node_with_datagrams(subject, LIMIT);
        assert_eq!(peer_rows::len(&snapshot), rows, "{subject}");
        assert!(snapshot.peer_rows_cut.is_empty(), "{subject}");
    }
}

#[test]
fn datagrams_that_do_not_fit_are_merged_and_counted() {
    for (subject, limit, others) in [
        ("pod=shop/stats", LEAST_LIMIT, 0),
        ("node=n1", 64 << 10, 250),
    ] {
        let snapshot = of_node_with_datagrams(subject, limit);
        let rows = &snapshot.datagrams;
        let (merged, named): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row.merged);
        let received: u64 = rows.iter().map(|row| row.received).sum();
        assert_eq!(received, 500_500 + others);
        assert_eq!((merged.len(), merged[0].port), (1, 8125));
        assert_eq!(
            named.len() as u64 + snapshot.peer_rows_cut.datagrams,
            1000 + others
        );
    }
}
