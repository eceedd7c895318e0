//! The share in `hit` is that of the calls since the first failure, if the counters show them.

use tracer_diagnosis::judge;

use super::scene::{Scene, time};

#[test]
fn the_share_begins_with_the_first_failure() {
    // The seconds of 20 failures, that of the last of 80 successes, and the agent's count since the first failure.
    let lasting = || (40..60).collect::<Vec<u64>>();
    for (seconds, success, counted, expected) in [
        (lasting(), 39, Some(20), Some(20)),
        // The reading with the first failure has the last successes too.
        (lasting(), 40, Some(23), Some(20)),
        (lasting(), 40, None, Some(20)),
        (lasting(), 59, Some(40), Some(40)),
        // An older agent: its counter began with an earlier fault.
        (lasting(), 59, None, None),
        // One burst: the successful calls ended first.
        (vec![40; 20], 39, Some(20), None),
    ] {
        let scene = Scene::new()
            .calls(("cart", "10.0.0.9:80", "timeout"), seconds)
            .succeed("cart", "connect", 80, success);
        let mut snapshot = scene.build();
        let episode = &mut snapshot.pods[0].figures.episodes[0];
        episode.recent_attempts_since_failure = counted;
        (episode.since, episode.attempts) = ("2025-12-31T23:58:00Z".into(), 300);
        let onset = serde_json::json!({"pod": "shop/cart", "kind": "connect_timeout", "server": "10.0.0.9:80", "since": time(40)});
        snapshot
            .node_facts
            .onsets
            .push(serde_json::from_value(onset).unwrap());
        let finding = &judge(&snapshot, &scene.events, None).findings[0];
        let hit = &finding.hit[0];
        assert_eq!(
            finding.totals[0].attempts_since_first_failure, expected,
            "{success} {counted:?}"
        );
        assert!(
            hit.starts_with(&format!("20 of {} ", expected.unwrap_or(100))),
            "{hit}"
        );
        assert_eq!(hit.contains("since the first failure"), expected.is_some());
        assert_eq!(finding.figures["connects"], 100);
    }
}
