//! Neighbour tables and the table of connection tracking.

use tracer_diagnosis::judge;
use tracer_model::{
    event::Signal,
    snapshot::{Conntrack, Snapshot},
};

use super::*;

#[test]
fn a_raised_limit_is_noticed() {
    let (mut snapshot, events) = recordings::load("overflow");
    snapshot.tables[0].limits = [8192, 16384, 32768];
    let node = judge(&snapshot, &events, None);
    says(&node, &["its limit has been raised since"]);
    assert!(!node.next.contains("sysctl"), "{node:?}");
}

#[test]
fn lookups_that_end_after_the_refusals_left_the_window_still_have_that_cause() {
    let (mut snapshot, events) = recordings::load("overflow");
    let pods = snapshot.pods.iter_mut().map(|pod| &mut pod.figures);
    let episodes = pods
        .chain([&mut snapshot.total])
        .flat_map(|of| &mut of.episodes);
    episodes
        .filter(|of| of.signal == Signal::Neighbour)
        .for_each(|of| of.recent_failed = 0);
    let node = judge(&snapshot, &events, None);
    assert_eq!(
        (node.health, node.findings[0].rule),
        (Health::Sick, Rule::TableFull)
    );
    says(&node, &["30 of 70 lookups"]);
}

/// A restart of the agent has parted them from their refusals.
#[test]
fn lookups_without_details_belong_to_the_table_that_has_refused_most() {
    let scene = Scene::new().count("cart", ("dns", "neighbour_table_full"), 5, 58);
    let scene = scene.figures("", |of| {
        of.neighbour.entry("ipv6".into()).or_default().table_full = 30;
    });
    says(&scene.node(), &["the IPv6 neighbour table"]);
}

#[test]
fn two_full_tables_are_two_findings() {
    let scene = Scene::new()
        .count("cart", ("neighbour", "ipv4_table_full"), 30, 58)
        .count("cart", ("neighbour", "ipv6_table_full"), 30, 58)
        .count("cart", ("dns", "neighbour_table_full"), 10, 58);
    let node = scene.node();
    assert_eq!(causes(&node), ["neighbour-table-full"; 2]);
    assert_eq!(node.sentences.concat().matches("lookups").count(), 1);
}

/// The first refusals warn of many more.
#[test]
fn one_refused_neighbour_entry_makes_the_node_sick() {
    for kind in [
        ("neighbour", "ipv4_table_full"),
        ("dns", "neighbour_table_full"),
    ] {
        let scene = Scene::new()
            .succeed("cart", kind.0, 10_000, 50)
            .count("cart", kind, 1, 58);
        let node = scene.count("web", ("dns", "no_answer"), 950, 58).node();
        assert_eq!(
            (node.health, node.findings[0].rule),
            (Health::Sick, Rule::TableFull)
        );
    }
}

#[test]
fn a_table_that_was_full_is_reported_for_an_hour() {
    let (mut snapshot, _) = recordings::load("overflow");
    let pods = snapshot.pods.iter_mut().map(|pod| &mut pod.figures);
    let episodes = pods
        .chain([&mut snapshot.total])
        .flat_map(|of| &mut of.episodes);
    episodes.for_each(|of| of.recent_failed = 0);
    snapshot.tables[0].pressure = "normal".into();
    let node = judge(&snapshot, [], None);
    assert_eq!(
        (node.health, node.findings.len(), node.findings[0].rule),
        (Health::Fine, 1, Rule::WasFull)
    );
    says(&node, &["was full", "120 new entries"]);
    snapshot.time = "2026-11-22T09:00:00Z".into();
    assert_eq!(judge(&snapshot, [], None).findings, []);
}

fn fill(snapshot: &mut Snapshot, entries: u64, seconds_left: Option<f64>) {
    let table = &mut snapshot.tables[0];
    (table.entries, table.limits[2]) = (Some(entries), 1024);
    (table.pressure, table.time_until_full_seconds) = ("rising".into(), seconds_left);
}

#[test]
fn a_table_that_fills_comes_first_unless_much_fails_already() {
    let scene = Scene::new().with(|snapshot| fill(snapshot, 812, Some(240.0)));
    says(
        &scene.node(),
        &["812 of 1,024 entries", "full in about 4 min"],
    );
    for (failed, first) in [(900, "unknown"), (20, "neighbour-table-filling")] {
        // None has been answered since second 50.
        let call = ("cart", "10.96.0.10:53", "no_answer");
        let seconds = (0..failed).map(|number| 55 + 5 * number / failed);
        let failing = scene
            .clone()
            .lookups(call, seconds, [&serde_json::Value::Null; 2]);
        let failing = failing.succeed("cart", "dns", 1000 - failed, 50);
        let node = failing.node();
        assert_eq!(
            (node.health, node.findings.len()),
            (Health::FailsElsewhere, 2),
            "{failed}"
        );
        assert_eq!(node.findings[0].cause, first);
        assert!(!failing.pod("cart").is_blameless);
    }
    // The agent's pressure outlasts its reason by 30 s.
    assert_eq!(
        scene
            .with(|snapshot| fill(snapshot, 12, None))
            .node()
            .findings,
        []
    );
}

#[test]
fn a_table_thrashes_only_if_many_entries_are_created_again() {
    for (again, others, expected) in [(19, 81, &[][..]), (340, 460, &["neighbour-table-thrashes"])]
    {
        let scene = Scene::new().count("cart", ("neighbour", "ipv4_recreated"), again, 58);
        assert_eq!(
            causes(&scene.succeed("cart", "neighbour", others, 58).node()),
            expected
        );
    }
}

fn conntrack(entries: u64, limit: u64) -> Scene {
    let table = Conntrack {
        entries,
        limit,
        drops: Some(30),
        ..Conntrack::default()
    };
    Scene::new().with(|snapshot| snapshot.conntrack = Some(table))
}

#[test]
fn connection_tracking_is_full_only_near_its_limit() {
    for (entries, limit, health) in [
        (900, 1000, Health::Fine),
        (5000, 0, Health::Fine),
        (960, 1000, Health::Warning),
        (1000, 1000, Health::Sick),
    ] {
        assert_eq!(
            conntrack(entries, limit).node().health,
            health,
            "{entries}/{limit}"
        );
    }
    let node = conntrack(1000, 1000).node();
    assert_eq!(node.next, "sysctl -w net.netfilter.nf_conntrack_max=2000");
    assert!(node.unknown[0].starts_with("who holds the entries"));
}

#[test]
fn a_table_that_was_full_explains_no_later_drops() {
    for (seconds, cause) in [(35..41, "conntrack-full"), (50..56, "firewall-rule")] {
        let scene = conntrack(10, 600)
            .with(|snapshot| snapshot.node_facts.conntrack_full_at = Some(time(45)));
        let scene = scene.blocked(
            "cart",
            "10.0.0.9:80",
            seconds,
            &json!({"reason": "netfilter_drop"}),
        );
        assert_eq!(causes(&scene.node()), [cause]);
    }
}
