//! Every rule, on snapshots recorded in the lab (`recorded/`), some of them with figures changed to
//! what the lab cannot make.

use std::borrow::Cow;

use tracer_common::tcp::Outcome;

use super::*;
use crate::diagnosis::failure::{Cause, Failure};
use crate::diagnosis::{Health, Verdict, judge};
use crate::event::{DropReason, Family, Kind};
use crate::export::snapshot::{Conntrack, DeadEndpoint, Episode, Pod, Snapshot};

macro_rules! recorded {
    () => {
        concat!(env!("CARGO_MANIFEST_DIR"), "/src/diagnosis/rules/recorded/")
    };
    ($name:literal) => {
        read(
            include_str!(concat!(recorded!(), $name, ".json")),
            include_str!(concat!(recorded!(), $name, ".ndjson")),
        )
    };
}

mod connections;
mod lookups;
mod tables;

fn read(snapshot: &str, events: &str) -> (Snapshot, Vec<Failure>) {
    let snapshot = serde_json::from_str(snapshot).unwrap();
    (
        snapshot,
        events.lines().filter_map(Failure::parse).collect(),
    )
}

fn pod<'a>(snapshot: &'a mut Snapshot, name: &str) -> &'a mut Pod {
    snapshot.pods.iter_mut().find(|p| p.pod == name).unwrap()
}

fn node(snapshot: &Snapshot, events: &[Failure]) -> Verdict {
    judge(snapshot, events, None)
}

/// The sentence of the first finding.
fn first(verdict: &Verdict) -> (&'static str, &str) {
    let finding = verdict.findings.first().expect("something is found");
    (finding.rule.name(), &finding.sentence)
}

fn episode(signal: &str, cause: &str, failed: u64, attempts: u64) -> Episode {
    Episode {
        signal: signal.into(),
        cause: cause.into(),
        since: "2026-11-22T06:30:00Z".into(),
        last: "2026-11-22T06:39:00Z".into(),
        failed: 10 * failed,
        attempts: 10 * attempts,
        recent_failed: failed,
        recent_attempts: attempts,
    }
}

#[test]
fn fine_is_fine() {
    let (snapshot, events) = recorded!("fine");
    let verdict = node(&snapshot, &events);
    assert_eq!((verdict.health, verdict.findings.len()), (Health::Fine, 0));
    assert_eq!(verdict.sentences.len(), 1);
    assert!(
        verdict.sentences[0].starts_with(
            "Nothing is wrong on this node: no lookup failed in the last 60 s, and the neighbour \
             tables hold "
        ),
        "{verdict:?}"
    );
}

#[test]
fn silence_without_hooks_is_no_proof() {
    let (mut snapshot, events) = recorded!("fine");
    let whole = snapshot.hooks.clone();
    for (name, what) in [
        ("neigh", "entries and overflows"),
        ("dns", "lookups"),
        ("tcp", "connections"),
    ] {
        snapshot.hooks.clone_from(&whole);
        let mut hooks = snapshot.hooks.iter_mut();
        let hook = hooks.find(|h| h.name.to_string() == name).unwrap();
        hook.state = "unavailable".into();
        hook.reason = "no cgroup2".into();
        let verdict = node(&snapshot, &events);
        assert!(verdict.sentences[0].starts_with("Tracer sees nothing wrong"));
        let unknown = format!("{what}: the hook {name} is unavailable: no cgroup2");
        assert!(verdict.unknown.contains(&unknown), "{verdict:?}");
    }
}

#[test]
fn figures_that_stand_still_prove_nothing() {
    let (mut snapshot, events) = recorded!("fine");
    snapshot.read_age_seconds = 95.0;
    let verdict = node(&snapshot, &events);
    assert!(verdict.sentences[0].starts_with("Tracer sees nothing wrong"));
    assert!(
        verdict.unknown[0].starts_with("anything of the last 2 min"),
        "{verdict:?}"
    );
}

#[test]
fn a_failure_nobody_accuses_is_not_denied() {
    let (mut snapshot, events) = recorded!("fine");
    snapshot.total.failure_ratio.insert("dns".into(), 0.25);
    let sentence = node(&snapshot, &events).sentences.remove(0);
    assert!(
        sentence.contains("25.0 % of the lookups failed"),
        "{sentence}"
    );
}

/// Whatever an agent finds at its start was there before.
#[test]
fn what_an_agent_found_at_its_start_may_be_older() {
    let (mut snapshot, events) = recorded!("fine");
    snapshot.since = "2026-11-22T01:00:00Z".into();
    snapshot.total.episodes = vec![episode("dns", "server", 5, 50)];
    let began = |snapshot: &Snapshot| first(&node(snapshot, &events)).1.contains("or before");
    assert!(!began(&snapshot));
    snapshot.watched_since = "2026-11-22T06:29:59Z".into();
    assert!(began(&snapshot));
    snapshot.watched_since = "2026-11-22T06:20:00Z".into();
    assert!(!began(&snapshot));
}

#[test]
fn what_this_node_does_stands_above_what_others_do() {
    let (mut snapshot, events) = recorded!("overflow");
    let server = episode("dns", "server", 65, 70);
    snapshot.total.episodes.push(server);
    let verdict = node(&snapshot, &events);
    let rules: Vec<&str> = verdict.findings.iter().map(|f| f.rule.name()).collect();
    assert_eq!(rules, ["table-full", "dns-killed-elsewhere"]);
    assert_eq!(verdict.sentences.len(), 2);
}

#[test]
fn every_rule_is_told_in_the_book() {
    let book = include_str!("../../../../docs/why.md");
    for name in Rule::ALL.iter().map(|rule| rule.name()) {
        assert!(
            book.contains(&format!("`{name}`")),
            "docs/why.md lacks {name}"
        );
    }
}

#[test]
fn a_share_is_of_those_who_are_named() {
    let (mut snapshot, events) = recorded!("fine");
    let of = |signal, cause, failed, attempts| vec![episode(signal, cause, failed, attempts)];
    for (signal, cause, told) in [
        ("dns", "netfilter", "of the lookups of"),
        ("dns", "neighbour_table_full", "of the lookups of"),
        ("connect", "refused", "of the TCP connects of"),
    ] {
        let mut sentence = |pods: &[&str]| {
            for pod in &mut snapshot.pods {
                let hit = pods.contains(&&*pod.pod);
                pod.figures.episodes = of(signal, cause, if hit { 50 } else { 0 }, 100);
            }
            snapshot.total.episodes = of(signal, cause, 50 * pods.len() as u64, 5_000);
            first(&node(&snapshot, &events)).1.to_owned()
        };
        let one = format!(
            "50.0 % {told} (netns)/victim (50 of 100 in the last 60 s, 1.0 % of the node's"
        );
        assert!(sentence(&["victim"]).contains(&one), "{one}");
        let two = format!("50.0 % {told} 2 pods (100 of 200 in the last 60 s");
        assert!(sentence(&["victim", "greedy"]).contains(&two), "{two}");
    }
}
