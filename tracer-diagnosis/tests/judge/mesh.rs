//! Sidecars, and Istio's ambient mode.

use serde_json::Value;

use super::*;

const NONE: &Value = &Value::Null;
const DNS: &str = "10.96.0.10:53";

fn mentions(scene: &Scene, words: &str) -> bool {
    scene.node().findings[0].sentence.contains(words)
}

#[test]
fn an_ended_proxy_is_not_confused_with_one_that_never_listened() {
    let api = "10.0.0.9:80";
    let scene =
        |drop: &Value| Scene::new().connects(("cart", api, "refused"), 40..60, [NONE, drop]);
    let mut drop = json!({"reason": "no_socket", "destination": "127.0.0.1:4140", "asked": api, "dropped_in": "shop/cart"});
    assert!(!mentions(&scene(&drop), "stopped"));
    drop["closed_seconds"] = json!(20.0);
    drop["exit_signal"] = json!(9);
    let node = scene(&drop).node();
    assert_eq!(causes(&node), ["mesh-proxy-not-listening"]);
    says(&node, &["stopped listening at 00:00:39", "SIGKILL"]);
}

#[test]
fn the_tunnel_port_is_explained_only_where_a_filter_may_block_it() {
    let (filter, checksum) = (
        json!({"reason": "tc_ingress"}),
        json!({"reason": "tcp_csum"}),
    );
    for (to, result, drop, is_said) in [
        ("10.0.0.9:15008", "timeout", &filter, true),
        ("10.0.0.9:15008", "timeout", NONE, true),
        ("10.0.0.9:15008", "timeout", &checksum, false),
        ("10.0.0.9:15008", "refused", NONE, false),
        ("10.0.0.9:8080", "timeout", &filter, false),
    ] {
        let scene = Scene::new().connects(
            ("cart", to, result),
            30..60,
            [&json!({"comm": "ztunnel"}), drop],
        );
        assert_eq!(mentions(&scene, "HBONE"), is_said, "{to} {result} {drop}");
    }
}

#[test]
fn blocked_probes_are_known_by_their_source() {
    for (source, is_said) in [("169.254.7.127:40000", true), ("192.168.0.1:40000", false)] {
        let drop = json!({"reason": "tc_egress", "source": source});
        let scene = Scene::new().blocked("kubelet", "10.0.0.9:80", 40..60, &drop);
        assert_eq!(mentions(&scene, "ambient"), is_said, "{source}");
    }
}

#[test]
fn captured_lookups_have_the_cause_of_the_proxys_own() {
    let drop = json!({"reason": "netfilter_drop"});
    for (cause, outcome) in [("no_answer", "timeout"), ("server", "servfail")] {
        let verdict = |other: Value| {
            let scene = Scene::new().lookups(
                ("cart", DNS, cause),
                40..60,
                [&json!({"outcome": outcome}), NONE],
            );
            scene
                .lookups(("cart", DNS, "netfilter"), 40..60, [&other, &drop])
                .node()
        };
        let captured = verdict(json!({"comm": "pilot-agent"}));
        assert_eq!(causes(&captured), ["firewall-rule"]);
        says(&captured, &["20 of 20 lookups"]);
        for unrelated in [
            json!({"comm": "curl"}),
            json!({"comm": "pilot-agent", "qname": "istiod.test"}),
        ] {
            assert_eq!(verdict(unrelated).findings.len(), 2);
        }
    }
}

#[test]
fn the_note_on_meshes_names_the_pods_with_a_sidecar() {
    let scene = Scene::new()
        .succeed("cart", "connect", 9, 59)
        .succeed("web", "connect", 9, 59)
        .figures("web", |of| of.proxied_connects = 9);
    let note = |verdict: Verdict| verdict.blind_spots.concat();
    assert!(note(scene.node()).contains("a mesh proxy answers in shop/web:"));
    assert!(note(scene.pod("web")).contains("mesh"));
    assert!(!note(scene.pod("cart")).contains("mesh"));
}
