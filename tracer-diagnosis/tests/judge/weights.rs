//! An event counts for all failures that it stands for.

use serde_json::{Value, json};

use super::scene::Scene;

/// A thousand timeouts at a server that a policy would deny, of which the last `run` came without a success between them.
/// The first event stands for all but the `kept` latest.
fn timeouts(run: u64, kept: usize) -> Scene {
    let mut scene = Scene::new();
    for call in 1..=1000_u64 {
        let in_a_row = (call + run).saturating_sub(1000).max(1);
        let more = json!({"in_a_row": in_a_row, "peer": {"would_deny": ["shop/deny"]}});
        let ends = ("cart", "10.0.0.9:80", "timeout");
        scene = scene.connects(ends, [9 + call / 20], [&more, &Value::Null]);
    }
    scene.events[0].count += scene.events.drain(1..1000 - kept).count() as u64;
    scene
}

#[test]
fn a_policy_is_suspected_only_if_it_lets_no_call_through() {
    for (run, is_suspected) in [(3, false), (100, false), (600, true), (1000, true)] {
        for kept in [999, 100, 5, 1] {
            let cause = timeouts(run, kept).node().findings[0].cause;
            assert_eq!(
                cause == "network-policy-would-deny",
                is_suspected,
                "{cause} for a run of {run} with {kept} events"
            );
        }
    }
}
