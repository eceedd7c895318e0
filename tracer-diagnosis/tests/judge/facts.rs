//! Failed calls give `fails` only by one of five facts. Otherwise they give `warning`, unless they are declared as expected.

use serde_json::{Value, from_value};
use tracer_diagnosis::verdict::finding::Fact;
use tracer_model::{
    fails::{POD_ENDS, POD_LISTENS, TRIES},
    past::{Counts, Past, Period, Worsening},
};

use super::*;

const NONE: &Value = &Value::Null;
const DB: &str = "10.0.0.9:80";
/// The second of the question.
const NOW: u64 = 600;

/// The last connects of `shop/cart` end so, one in each second. `answered`: those that worked.
fn calls(result: &'static str, [failed, answered]: [u64; 2], fields: [&Value; 2]) -> Scene {
    let flow = json!([{"pod": "shop/cart", "side": "client", "address": "10.0.0.9", "port": 80,
        "outcomes": {"answered": answered}}]);
    Scene::new()
        .at(NOW)
        .with(|snapshot| snapshot.flows = from_value(flow).unwrap())
        .connects(("cart", DB, result), NOW - failed..NOW, fields)
        .succeed("cart", "connect", answered, NOW - 2)
}

/// One in five connects times out.
fn some_fail(past: Option<Box<Past>>) -> Scene {
    calls("timeout", [10, 40], [NONE; 2]).with(|snapshot| snapshot.flows[0].past = past)
}

fn period(second: u64, failed: u64, answered: u64) -> Period {
    Period {
        since: time(second),
        counts: Counts {
            answered,
            ..Counts::failed(failed)
        },
    }
}

/// `fact`: `None` for a warning. Returns the verdicts on the pod and on the node.
#[track_caller]
fn check(scene: &Scene, fact: Option<Fact>) -> [Verdict; 2] {
    let expected = match fact {
        Some(_) => (Health::FailsElsewhere, Weight::Elsewhere, fact),
        None => (Health::Warning, Weight::Noted, None),
    };
    let verdicts = [scene.pod("cart"), scene.node()];
    for verdict in &verdicts {
        let first = &verdict.findings[0];
        let found = (verdict.health, first.weight, first.fails_because);
        assert_eq!(found, expected, "{}", first.sentence);
    }
    verdicts
}

#[track_caller]
fn check_before(scene: &Scene, fact: Option<Fact>, words: &str) {
    for verdict in check(scene, fact) {
        let before = verdict.findings[0].before.as_deref().unwrap();
        assert!(before.contains(words), "{before}");
    }
}

#[test]
fn calls_that_were_better_before_fail() {
    for (replaced, fact, words) in [
        (
            false,
            Fact::BetterBefore,
            "500 were answered, and none failed",
        ),
        (
            true,
            Fact::BeganWithRollout,
            "at the peer's earlier address",
        ),
    ] {
        let past = Past {
            all: period(0, 10, 540),
            fails_more: Some(Worsening {
                before: period(0, 0, 500),
                after: period(NOW - 10, 10, 40),
                replaced,
            }),
            ..Past::default()
        };
        check_before(&some_fail(Some(past.into())), Some(fact), words);
    }
}

#[test]
fn a_steady_or_missing_past_gives_a_warning() {
    let steady = Past {
        all: period(0, 100, 400),
        ..Past::default()
    };
    check_before(
        &some_fail(Some(steady.into())),
        None,
        "100 of 500 have failed since 00:00",
    );
    check_before(&some_fail(None), None, "no past");
}

#[test]
fn the_text_says_once_that_the_past_is_missing() {
    let steady = Past {
        all: period(0, 100, 400),
        ..Past::default()
    };
    let two_rows = some_fail(None).calls(("cart", "10.0.0.8:80", "timeout"), [NOW - 3]);
    for (scene, times) in [
        (some_fail(None), 1),
        (two_rows, 1),
        (some_fail(Some(steady.into())), 0),
    ] {
        for verdict in [scene.pod("cart"), scene.node()] {
            let text = tracer_diagnosis::render::text::text(&verdict);
            let line = Vec::from_iter(text.split_whitespace()).join(" ");
            assert_eq!(line.matches("no past").count(), times, "{text}");
        }
    }
}

#[test]
fn connects_that_never_work_fail_if_the_caller_keeps_trying() {
    check(
        &calls("timeout", [TRIES, 0], [NONE; 2]),
        Some(Fact::NothingWorks),
    );
    check(&calls("timeout", [TRIES - 1, 0], [NONE; 2]), None);
}

#[test]
fn calls_fail_if_another_replica_answers_them() {
    let (snapshot, events) = recordings::load("silent-replica");
    let judge = |pod| tracer_diagnosis::judge(&snapshot, &events, pod);
    let node = judge(None);
    let client = (snapshot.pods.iter())
        .find(|pod| tracer_diagnosis::words::name(pod) == node.findings[0].pods[0]);
    assert!(client.is_some());
    for verdict in [judge(client), node] {
        assert_eq!(verdict.health, Health::FailsElsewhere);
        assert_eq!(
            verdict.findings[0].fails_because,
            Some(Fact::DependsOnReceiver)
        );
    }
}

#[test]
fn a_proven_cause_counts_only_if_it_says_more_than_the_error() {
    for (reason, cause, fact) in [
        ("netfilter_drop", "firewall-rule", Some(Fact::ProvenCause)),
        ("no_socket", "port-closed", None),
    ] {
        let drop = json!({"reason": reason, "dropped_in": "shop/db", "last_owner": "shop/db"});
        for verdict in check(&calls("refused", [10, 40], [NONE, &drop]), fact) {
            assert_eq!(causes(&verdict), [cause]);
        }
    }
}

#[test]
fn a_pod_that_ends_or_starts_has_a_limited_allowance() {
    // So many seconds before the last call.
    let ago = |seconds: f64| {
        time(
            (0..NOW)
                .rfind(|at| (NOW - 1 - at) as f64 >= seconds)
                .unwrap(),
        )
    };
    let refused = || calls("refused", [5, 0], [&json!({"last_owner": "shop/db"}), NONE]);
    let ended = |seconds| {
        refused().with(|snapshot| {
            snapshot
                .vacant_addresses
                .insert([10, 0, 0, 9].into(), ago(seconds));
        })
    };
    check_before(&ended(POD_ENDS - 1.0), None, "has just been deleted");
    check(&ended(POD_ENDS), Some(Fact::NothingWorks));
    let started = |seconds| {
        let new = json!([{"namespace": "shop", "pod": "db", "since": ago(seconds)}]);
        refused().with(|snapshot| snapshot.new_pods = from_value(new).unwrap())
    };
    check_before(&started(POD_LISTENS - 1.0), None, "is new");
    check(&started(POD_LISTENS), Some(Fact::NothingWorks));
}

fn declare(scene: Scene, port: u16) -> Scene {
    let all =
        json!([{"pod": "shop/cart", "declared_on": "namespace shop", "entries": [{"port": port}]}]);
    scene.with(|snapshot| snapshot.node_facts.expected = from_value(all).unwrap())
}

#[test]
fn declared_failures_are_fine_and_still_counted() {
    let refused = calls("refused", [10, 0], [NONE; 2]);
    check(&declare(refused.clone(), 81), Some(Fact::NothingWorks));
    let scene = declare(refused, 80);
    for verdict in [scene.pod("cart"), scene.node()] {
        let counts = Vec::from_iter(verdict.calls.iter().map(|row| (row.expected, row.failed)));
        assert_eq!((verdict.health, counts), (Health::Fine, vec![(10, 0)]));
    }
    let pod = scene.pod("cart");
    assert_eq!(pod.findings[0].expected.as_deref(), Some("namespace shop"));
}

#[test]
fn no_declaration_hides_a_sick_node() {
    let drop = json!({"reason": "netfilter_drop"});
    let scene = declare(calls("timeout", [10, 0], [NONE, &drop]), 80);
    for verdict in [scene.pod("cart"), scene.node()] {
        assert_eq!(
            (verdict.health, verdict.calls[0].failed),
            (Health::Sick, 10)
        );
    }
}
