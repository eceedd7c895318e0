//! Facts about the node explain failures, and accuse nobody if nothing fails or something else does.

use serde_json::Value;
use tracer_diagnosis::judge;
use tracer_model::facts::{CpuWait, DuplicateAddress, NetworkLoss, RouteDeletion};

use super::*;

const NONE: &Value = &Value::Null;

fn wait(pod: &str, share: f64, periods: Option<(u64, u64)>) -> CpuWait {
    CpuWait {
        namespace: "shop".into(),
        pod: pod.into(),
        addresses: vec![[10, 0, 0, 53].into()],
        time: time(55),
        seconds: 10.0,
        share,
        periods: periods.map(|(all, _)| all),
        throttled_periods: periods.map(|(_, throttled)| throttled),
    }
}

fn waiting(wait: CpuWait) -> Scene {
    Scene::new().with(|snapshot| snapshot.node_facts.cpu_waits = vec![wait])
}

fn silent_server(wait: CpuWait) -> Verdict {
    waiting(wait)
        .count("dns", ("served", "unanswered"), 5, 58)
        .node()
}

#[test]
fn a_server_without_cpu_time_is_explained_by_its_limit_or_a_busy_node() {
    for (periods, cause, words) in [
        (
            Some((100, 99)),
            "cpu-throttled",
            "97 % of the last 10 s waiting for a CPU, and it used up its limit in 99 of 100 periods",
        ),
        (
            Some((0, 0)),
            "cpu-starved",
            "because the node's CPUs were busy",
        ),
        (Some((100, 30)), "cpu-starved", "waiting for a CPU."),
        (None, "cpu-starved", "waiting for a CPU."),
    ] {
        let node = silent_server(wait("dns", 0.97, periods));
        assert_eq!(causes(&node), [cause]);
        says(&node, &[words]);
    }
    let earlier = CpuWait {
        time: time(30),
        ..wait("dns", 0.97, None)
    };
    says(
        &silent_server(earlier),
        &["97 % of the 10 s before 00:00:30 UTC"],
    );
}

#[test]
fn harmless_throttling_is_not_mentioned() {
    for wait in [
        wait("dns", 0.2, Some((100, 60))),
        wait("other", 0.97, Some((100, 99))),
    ] {
        assert_eq!(causes(&silent_server(wait)), ["unknown"]);
    }
    assert_eq!(
        waiting(wait("dns", 0.97, Some((100, 99)))).node().findings,
        []
    );
}

#[test]
fn all_symptoms_of_a_throttled_server_are_one_finding() {
    let overflow = json!({"reason": "socket_rcvbuff", "dropped_in": "shop/dns"});
    let scene = waiting(wait("dns", 0.97, Some((100, 99))))
        .count("dns", ("served", "unanswered"), 5, 58)
        .count("dns", ("receive", "socket_buffer_full"), 6, 58)
        .lookups(("cart", "10.0.0.53:53", "no_answer"), 55..60, [NONE; 2])
        .lookups(
            ("web", "10.0.0.53:53", "socket_buffer_full"),
            54..60,
            [NONE, &overflow],
        )
        .calls(("probe", "10.0.0.53:8080", "unanswered"), 57..60);
    assert_eq!(causes(&scene.node()), ["cpu-throttled"]);
    // Neither a firewall on the way nor another server.
    let others = scene
        .blocked(
            "denied",
            "10.0.0.53:9153",
            54..60,
            &json!({"reason": "netfilter_drop"}),
        )
        .lookups(("jobs", "10.0.0.54:53", "no_answer"), 55..60, [NONE; 2]);
    assert_eq!(causes(&others.pod("denied")), ["firewall-rule"]);
    assert_eq!(causes(&others.pod("jobs")), ["unknown"]);
}

fn loss(counter: &str, grown: u64) -> Vec<NetworkLoss> {
    vec![NetworkLoss {
        device: "eth0".into(),
        counter: counter.into(),
        grown,
        seconds: 50.0,
    }]
}

#[test]
fn losses_of_the_network_card_are_shown_only_if_they_can_explain_the_failures() {
    for (cause, counter, grown, is_shown) in [
        ("no_answer", "linklocal_allowance_exceeded", 1204, true),
        ("no_answer", "linklocal_allowance_exceeded", 3, false),
        ("no_answer", "softnet_time_squeeze", 90_000, false),
        ("server", "bw_in_allowance_exceeded", 90_000, false),
    ] {
        let scene =
            Scene::new().with(|snapshot| snapshot.node_facts.network_losses = loss(counter, grown));
        assert_eq!(scene.node().findings, []);
        let node = scene.count("cart", ("dns", cause), 40, 58).node();
        assert_eq!(node.sentences[0].contains(counter), is_shown, "{node:?}");
    }
    let (mut snapshot, events) = recordings::load("resolver-limit");
    snapshot.node_facts.network_losses = loss("linklocal_allowance_exceeded", 1204);
    says(
        &judge(&snapshot, &events, None),
        &["the network card dropped 1,204 packets"],
    );
}

fn deleted_by(program: &str) -> Scene {
    let deletion = RouteDeletion {
        time: time(100),
        by: Some(program.into()),
        rules: 112,
        ..RouteDeletion::default()
    };
    Scene::new()
        .at(200)
        .with(|snapshot| snapshot.node_facts.route_deletions = vec![deletion])
}

#[test]
fn deleted_rules_are_the_likely_cause_if_the_kernel_misses_a_route_at_once() {
    assert_eq!(deleted_by("ip").node().findings, []);
    let after = |second| {
        deleted_by("ip")
            .count("cart", ("dns", "no_route"), 12, second)
            .node()
    };
    let node = after(100);
    assert_eq!(node.health, Health::Sick);
    says(
        &node,
        &[
            "The program ip deleted routing rules on node lab (likely)",
            "finds no route",
        ],
    );
    assert_eq!(causes(&after(120)), ["no-route"]);
    says(
        &after(120),
        &["began 20 s after the program ip deleted 112 routing rules"],
    );
}

#[test]
fn a_deletion_that_only_came_before_the_failures_is_no_cause() {
    for (result, second, is_mentioned) in [
        ("timeout", 108, true),
        ("timeout", 90, false),
        ("timeout", 168, false),
        ("refused", 108, false),
    ] {
        let node = deleted_by("systemd-networkd")
            .count("cart", ("connect", result), 12, second)
            .node();
        assert_eq!(causes(&node), ["unknown"], "{result} {second}");
        let finding = json!(node.findings[0]).to_string();
        for words in [
            "8 s after systemd-networkd deleted 112 routing rules",
            "ManageForeignRoutingPolicyRules=no",
        ] {
            assert_eq!(finding.contains(words), is_mentioned, "{finding}");
        }
    }
}

#[test]
fn a_deleted_route_is_the_cause_for_the_pod_that_has_lost_it() {
    let scene = deleted_by("ip").with(|of| {
        let deletion = &mut of.node_facts.route_deletions[0];
        (deletion.rules, deletion.routes, deletion.pods) = (0, 1, vec!["shop/cart".into()]);
    });
    let scene = scene.count("cart", ("connect", "timeout"), 12, 108).count(
        "web",
        ("connect", "timeout"),
        12,
        108,
    );
    assert_eq!(causes(&scene.pod("cart")), ["routes-deleted"]);
    assert_eq!(causes(&scene.pod("web")), ["unknown"]);
}

#[test]
fn a_duplicate_address_explains_only_the_ipv6_calls_of_its_pod() {
    let duplicate = DuplicateAddress {
        namespace: "shop".into(),
        pod: "new".into(),
        address: "fd00::5".into(),
    };
    let scene = Scene::new()
        .with(|snapshot| snapshot.node_facts.duplicate_addresses = vec![duplicate])
        .lookups(("new", "[fd01::7]:53", "no_route"), 54..60, [NONE; 2]);
    assert_eq!(causes(&scene.node()), ["duplicate-address"]);
    assert_eq!(scene.pod("other").findings, []);
    assert_eq!(
        scene
            .calls(("new", "10.0.0.9:80", "timeout"), 54..60)
            .node()
            .findings
            .len(),
        2
    );
}

#[test]
fn only_an_open_connection_to_the_api_server_makes_dropped_packets_an_alarm() {
    for (unit, port, packets, pause, health) in [
        ("k3s", 6443, 20, 1, Health::Sick),
        ("kubelet", 443, 20, 1, Health::Sick),
        // The pull of an image.
        ("containerd", 443, 20, 1, Health::Fine),
        // The last packets of a closed socket, a reload of the rules, and a rate limit for another server.
        ("kubelet", 6443, 9, 1, Health::Fine),
        ("kubelet", 6443, 20, 0, Health::Fine),
        ("kubelet", 873, 20, 1, Health::Fine),
    ] {
        let to = format!("192.0.2.10:{port}");
        let rule =
            json!({"kind": "nftables", "family": "ip", "table": "t", "chain": "c", "number": 1});
        let found =
            json!([{"source": "192.0.2.1", "destination": to, "rules": [rule], "time": time(59)}]);
        let mut scene = Scene::new();
        scene.snapshot.node_facts.firewall_matches = serde_json::from_value(found).unwrap();
        let packet = json!({
            "pod": {"namespace": "(host)", "name": format!("{unit}.service")},
            "reason": "netfilter_drop", "protocol": "tcp", "source": "192.0.2.1:50000", "destination": to,
        });
        for number in 0..packets {
            scene = scene.event("drop", "", 40 + number * pause, &[&packet]);
        }
        assert_eq!(scene.node().health, health, "{port} {packets} {pause}");
    }
}
