//! When a fault is over.

use serde_json::json;

use super::scene::{Scene, time};

fn is_over(seconds: &[u64]) -> bool {
    let bursts = seconds.iter().flat_map(|second| [*second; 12]);
    let call = ("cart", "10.96.0.9:80", "refused");
    let details = [&json!({}), &json!({"reason": "netfilter_drop"})];
    let scene = Scene::new().connects(call, bursts.collect::<Vec<_>>(), details);
    scene.succeed("cart", "connect", 10, 59).node().findings[0].is_over
}

#[test]
fn a_flapping_fault_is_over_only_after_a_longer_pause_than_it_had() {
    assert!(is_over(&[48]));
    assert!(!is_over(&[16, 32, 48]));
    assert!(is_over(&[2, 18, 34]));
}

/// A rule in a chain whose name is a verb drops the calls in these seconds. Later calls succeed.
fn blocked_by_chain(seconds: std::ops::Range<u64>) -> String {
    let rule = json!({"kind": "nftables", "family": "ip", "table": "filter", "chain": "blocks", "number": 1});
    let found = json!({"source": "10.200.31.167", "destination": "10.0.0.9:80", "time": time(seconds.end), "rules": [rule]});
    let scene = Scene::new()
        .with(|of| of.node_facts.firewall_matches = vec![serde_json::from_value(found).unwrap()])
        .blocked(
            "cart",
            "10.0.0.9:80",
            seconds,
            &json!({"reason": "netfilter_drop"}),
        );
    scene
        .succeed("cart", "connect", 10, 59)
        .node()
        .findings
        .remove(0)
        .sentence
}

#[test]
fn the_past_tense_changes_verbs_and_no_names() {
    for (seconds, verb) in [(20..30, "blocked calls"), (50..60, "blocks calls")] {
        let sentence = blocked_by_chain(seconds);
        assert!(
            sentence.contains(verb) && sentence.contains("chain blocks in"),
            "{sentence}"
        );
    }
}

#[test]
fn a_fault_that_is_over_has_no_advice_unless_it_was_one_burst() {
    let state = json!({"kind": "no_local_pod", "external": false, "pods": 2});
    let peer = json!({"peer": {"service": "shop/pay", "service_state": state}});
    for (seconds, is_over, has_advice) in [
        (20..30, true, false),
        (20..23, true, true),
        (50..60, false, true),
    ] {
        let seconds = seconds.flat_map(|second| [second; 4]);
        let details = [&peer, &json!({"reason": "netfilter_drop"})];
        let scene = Scene::new().connects(("cart", "10.96.0.9:80", "timeout"), seconds, details);
        let finding = scene
            .succeed("cart", "connect", 10, 59)
            .node()
            .findings
            .remove(0);
        assert_eq!(
            (
                finding.is_over,
                finding.why.contains("run a pod on each node")
            ),
            (is_over, has_advice),
            "{}",
            finding.why
        );
    }
}
