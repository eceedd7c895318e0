//! When a fault is over.

use serde_json::json;

use super::scene::Scene;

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
