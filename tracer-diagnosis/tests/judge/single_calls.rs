//! One call by hand is enough for an answer, and so is a question without a failed call.

use tracer_model::facts::ClosedPort;

use super::*;

/// A client outside the node sends one SYN to each of these ports of `shop/web`, in these seconds.
fn from_outside(reason: &str, tries: impl IntoIterator<Item = (u16, u64)>) -> Scene {
    tries.into_iter().fold(Scene::new(), |scene, (port, second)| {
        let packet = json!({
            "pod": {"namespace": "(unknown)", "name": "(unknown)"},
            "source": format!("192.0.2.9:{}", 40_000 + second), "destination": format!("10.0.0.5:{port}"),
            "reason": reason, "protocol": "tcp", "opens": true, "last_owner": "shop/web",
            "dropped_in": (reason == "no_socket").then_some("shop/web"),
        });
        scene.event("drop", "", second, &[&packet])
    })
}

fn refused(seconds: &[u64], listener: &str, still_closed: bool) -> Scene {
    from_outside("no_socket", seconds.iter().map(|second| (80, *second))).with(|snapshot| {
        snapshot.node_facts.closed_ports.push(ClosedPort {
            pod: Some("shop/web".into()),
            address: "10.0.0.5:80".parse().unwrap(),
            udp: false,
            listeners: Vec::from_iter(listener.parse().ok()),
            dual_stack: false,
            still_closed,
            time: time(51),
        });
    })
}

#[test]
fn one_call_from_outside_shows_its_cause_at_its_server() {
    for (scene, cause) in [
        (from_outside("netfilter_drop", [(80, 50)]), "firewall-rule"),
        (refused(&[50], "127.0.0.1:80", true), "listens-on-loopback"),
        (
            refused(&[50], "0.0.0.0:8080", true),
            "listens-on-other-port",
        ),
        (refused(&[50], "", true), "port-closed"),
    ] {
        let asked = scene.pod("web");
        assert_eq!(causes(&asked), [cause]);
        assert_eq!(asked.health, Health::Warning, "{cause}");
        assert_eq!(scene.pod("other").findings, []);
    }
}

#[test]
fn scans_monitors_restarts_and_rollouts_are_no_fault() {
    let mut ending = refused(&[50], "", true);
    std::sync::Arc::make_mut(&mut ending.events[0].rare)
        .port
        .closed_seconds = Some(0.3);
    let mut local = refused(&[60], "", true);
    std::sync::Arc::make_mut(&mut local.events[0].common).pod = "(host)/kubelet.service".into();
    #[expect(clippy::useless_vec, reason = "an array is too large for the stack")]
    for (name, scene) in vec![
        ("probe whose own event is still to come", local),
        ("scan", from_outside("netfilter_drop", (78..84).zip(40..))),
        (
            "monitor",
            refused(&[20, 25, 30, 35, 40, 45, 50], "0.0.0.0:8080", true),
        ),
        ("restart", refused(&[50], "", false)),
        ("rollout", ending),
        ("one lost SYN", from_outside("qdisc_drop", [(80, 50)])),
    ] {
        let verdict = scene.pod("web");
        let is_refused = matches!(name, "monitor" | "restart" | "rollout");
        assert!(verdict.has_no_fault(), "{name}");
        assert_eq!(verdict.findings.len(), usize::from(is_refused), "{name}");
    }
}

#[test]
fn a_call_by_hand_is_over_only_after_one_has_worked() {
    let scene = from_outside("netfilter_drop", [(80, 10)]);
    assert!(!scene.pod("web").findings[0].is_over);
    let flow = json!([{"pod": "shop/web", "side": "server", "address": "192.0.2.9", "port": 80, "idle_seconds": 5}]);
    let repaired = scene.with(|snapshot| snapshot.flows = serde_json::from_value(flow).unwrap());
    assert!(repaired.pod("web").findings[0].is_over);
}

#[test]
fn a_limit_without_failures_is_only_mentioned() {
    for (stopped, is_mentioned) in [(0.9, true), (0.1, false)] {
        let bursts = [5, 20].map(|to| json!({"from": to + 1, "to": to, "stopped": stopped}));
        let fact = json!([{"pod": "shop/cart", "time": time(60), "seconds": 40, "bursts": bursts}]);
        let scene = Scene::new()
            .with(|of| of.node_facts.throttling = serde_json::from_value(fact).unwrap());
        let verdict = scene.pod("cart");
        assert_eq!(verdict.health, Health::Fine);
        assert_eq!(verdict.sentences[0].contains("CPU limit"), is_mentioned);
        assert!(!scene.pod("web").sentences[0].contains("CPU limit"));
    }
}
