//! Connections that fail, and what only looks like a cause.

use serde_json::Value;
use tracer_diagnosis::evidence::hop::Hop;
use tracer_model::snapshot::DeadEndpoint;

use super::*;

const NONE: &Value = &Value::Null;
const DB: &str = "10.0.0.9:80";

#[test]
fn a_port_scan_is_only_a_warning_and_hides_no_fault() {
    let scan = (0..59).fold(Scene::new(), |scene, n| {
        scene.calls(
            ("monitor", &format!("10.0.0.9:{}", 8000 + n), "refused"),
            [n + 1],
        )
    });
    for verdict in [scan.node(), scan.pod("monitor")] {
        assert_eq!(
            (causes(&verdict), verdict.health),
            (vec!["port-scan"], Health::Warning)
        );
    }
    let both = scan.calls(("cart", "10.0.0.7:80", "refused"), 54..60);
    assert_eq!(both.node().findings[0].pods, ["shop/cart"]);
}

#[test]
fn repeated_refusals_at_many_ports_are_no_scan_when_their_events_are_omitted() {
    let mut scene = (0..59).fold(Scene::new(), |scene, n| {
        scene.calls(
            ("cart", &format!("10.0.0.9:{}", 8000 + n), "refused"),
            [n + 1; 5],
        )
    });
    scene.events.dedup_by_key(|of| of.destination);
    scene.events.iter_mut().for_each(|of| of.count = 5);
    assert!(!causes(&scene.pod("cart")).contains(&"port-scan"));
}

#[test]
fn each_connect_result_has_its_own_open_question() {
    for (result, words, unknown) in [
        ("refused", "are refused", "whether nobody listens"),
        (
            "unreachable",
            "get the error \"unreachable\"",
            "which router",
        ),
        ("timeout", "does not answer", "whether the packets are lost"),
    ] {
        let node = Scene::new().calls(("cart", DB, result), 54..60).node();
        says(&node, &[words]);
        assert!(node.unknown[0].starts_with(unknown), "{node:?}");
        assert_eq!((node.findings[0].hop, node.is_blameless), (None, true));
    }
}

#[test]
fn failure_to_a_local_destination_involves_this_node() {
    let refused = |to, more: &Value, drop: &Value| {
        Scene::new()
            .connects(("cart", to, "refused"), 54..60, [more, drop])
            .node()
            .is_blameless
    };
    for to in ["127.0.0.1:80", "[::1]:80", "[::ffff:127.0.0.1]:80"] {
        assert!(!refused(to, NONE, NONE), "{to}");
    }
    assert!(!refused(DB, &json!({"last_owner": "shop/db"}), NONE));
    assert!(!refused(DB, NONE, &json!({"reason": "no_socket"})));
}

#[test]
fn a_closed_port_behind_a_service_is_found_by_the_clients_port() {
    let unheard = json!({"reason": "no_socket", "destination": "10.0.0.9:8080", "last_owner": "shop/api",
        "dropped_in": "shop/api"});
    let scene = Scene::new().connects(
        ("cart", "10.96.0.9:80", "refused"),
        54..60,
        [NONE, &unheard],
    );
    for verdict in [scene.node(), scene.pod("cart"), scene.pod("api")] {
        says(&verdict, &["nobody listens at port 8080 of shop/api"]);
    }
}

#[test]
fn a_firewall_is_found_where_it_is() {
    for (dropped_in, hop, words) in [
        (None, Hop::ClientNode, "netfilter on this node rejects"),
        (
            Some("shop/router"),
            Hop::ClientNode,
            "netfilter on this node rejects",
        ),
        (
            Some("shop/cart"),
            Hop::ClientPod,
            "in the network namespace of shop/cart rejects",
        ),
        (
            Some("shop/db"),
            Hop::ServerPod,
            "in the network namespace of shop/db rejects",
        ),
    ] {
        let drop =
            json!({"reason": "netfilter_drop", "dropped_in": dropped_in, "last_owner": "shop/db"});
        let node = Scene::new()
            .connects(("cart", DB, "refused"), 54..60, [NONE, &drop])
            .node();
        says(&node, &[words]);
        assert_eq!(
            (node.findings[0].hop, node.health),
            (Some(hop), Health::FailsElsewhere)
        );
    }
}

#[test]
fn only_a_drop_of_the_same_calls_explains_them() {
    let health = |pod, to: &str, reason: &str| {
        let scene = Scene::new().calls(("cart", DB, "timeout"), [58]);
        let source = if pod == "cart" {
            scene.events[0].source.unwrap()
        } else {
            "10.9.9.9:40000".parse().unwrap()
        };
        let drop = json!({"reason": reason, "source": source, "destination": to});
        scene.event("drop", pod, 57, &[&drop]).node().health
    };
    assert_eq!(health("cart", DB, "netfilter_drop"), Health::Sick);
    assert_eq!(health("cart", DB, "neigh_failed"), Health::Warning);
    assert_eq!(health("web", DB, "netfilter_drop"), Health::Warning);
    assert_eq!(
        health("cart", "10.0.0.8:80", "netfilter_drop"),
        Health::Warning
    );
}

/// The address of a deleted pod may belong to a pod on another node by now.
#[test]
fn missing_route_is_the_cause_only_if_the_address_was_reassigned() {
    let drop = json!({"reason": "ip_outnoroutes"});
    for (peer, cause) in [
        (json!({"pod": "shop/db-0", "gone": true}), "deleted-pod"),
        (json!({"pod": "shop/web-1", "node": "n2"}), "no-route"),
    ] {
        let more = json!({"peer": peer, "last_owner": "shop/db-0", "owner_gone_since": time(10)});
        let scene = Scene::new().connects(("cart", DB, "timeout"), 54..60, [&more, &drop]);
        assert_eq!(causes(&scene.node()), [cause]);
    }
}

#[test]
fn a_wrong_mac_address_is_named_but_not_a_flooded_copy() {
    for (dropped_in, cause) in [("shop/api", "wrong-mac-address"), ("shop/other", "unknown")] {
        let drop =
            json!({"reason": "otherhost", "last_owner": "shop/api", "dropped_in": dropped_in});
        assert_eq!(
            causes(&Scene::new().blocked("cart", DB, 54..60, &drop).node()),
            [cause]
        );
    }
}

#[test]
fn a_dead_endpoint_counts_only_while_it_is_called() {
    let dead = DeadEndpoint {
        destination: DB.into(),
        attempts: 120,
        ..DeadEndpoint::default()
    };
    let scene = Scene::new().dead("cart", dead);
    let rules = |scene: Scene| {
        scene
            .node()
            .findings
            .iter()
            .map(|of| of.rule)
            .collect::<Vec<_>>()
    };
    assert_eq!(rules(scene.clone()), []);
    let other = scene
        .clone()
        .calls(("cart", "10.0.0.8:80", "timeout"), 54..60);
    assert_eq!(rules(other.clone()), [Rule::ConnectsFail]);
    assert_eq!(
        rules(other.calls(("cart", DB, "timeout"), 50..60)),
        [Rule::DeadEndpoint, Rule::ConnectsFail]
    );
    let behind = json!({"backend": DB});
    assert_eq!(
        rules(scene.connects(("cart", "10.96.0.9:80", "timeout"), 54..60, [&behind, NONE])),
        [Rule::DeadEndpoint]
    );
}

#[test]
fn events_from_before_the_clock_was_set_back_are_not_used() {
    assert_eq!(
        causes(
            &Scene::new()
                .calls(("cart", DB, "silent"), 3000..3006)
                .node()
        ),
        [""; 0]
    );
}

#[test]
fn resets_are_a_finding_only_if_they_interrupt_calls() {
    let resets = |interrupted: bool, seconds: Vec<u64>| {
        let more = json!({"interrupted": interrupted});
        Scene::new()
            .connects(("cart", DB, "reset"), seconds, [&more, NONE])
            .node()
    };
    says(
        &resets(true, (50..60).collect()),
        &["10 established connections of shop/cart to 10.0.0.9:80 were reset"],
    );
    assert_eq!(resets(false, (50..60).collect()).findings, []);
    assert_eq!(resets(true, vec![50; 10]).health, Health::Warning);
}

#[test]
fn unanswered_requests_without_a_past_are_a_warning() {
    for seconds in [58..59, 40..60] {
        let scene = Scene::new().calls(("cart", DB, "unanswered"), seconds);
        assert_eq!(scene.node().health, Health::Warning);
    }
}

/// Each connection falls silent, and is then given up.
#[test]
fn large_packets_towards_many_hosts_are_one_fault_and_each_connection_counts_once() {
    let mut scene = Scene::new().with(super::output::with_process);
    for (n, result) in (0..12).flat_map(|n| [(n, "silent"), (n, "unanswered")]) {
        let event = json!({"source": format!("10.0.0.1:{}", 40_000 + n), "destination": format!("10.1.0.{}:443", n % 3),
            "result": result, "missing": "sent", "mtu": 1450});
        scene = scene.event("connect_failure", "cart", 50, &[&event]);
    }
    for verdict in [scene.node(), scene.pod("cart")] {
        assert_eq!(causes(&verdict), ["large-packets-lost"]);
        assert_eq!(verdict.findings[0].figures["connections"], 12);
        assert!(verdict.next.contains("-s 1422 "), "{}", verdict.next);
    }
}

/// Six clients on other nodes have lost one packet each.
fn requests(change: &Value) -> Scene {
    (1..7).fold(Scene::new(), |scene, host| {
        let drop = json!({"reason": "netfilter_drop", "source": format!("[fd00:9::{host}]:40000"),
            "opens": true, "destination": "[fd00::5]:50051", "last_owner": "shop/web",
            "pod": {"namespace": "(unknown)", "name": "(unknown)"}});
        scene.event("drop", "", 58, &[&drop, change])
    })
}

#[test]
fn requests_of_other_nodes_are_in_the_verdict_on_their_server() {
    let web = requests(NONE).pod("web");
    assert_eq!(
        (web.health, web.findings[0].hop),
        // Only the clients' nodes know whether these calls ever worked.
        (Health::Warning, Some(Hop::ServerNode))
    );
    says(&web, &["6 TCP SYNs from 6 addresses to [fd00::5]:50051"]);
    let query = json!({"opens": false, "destination": "[fd00::5]:53", "reason": "no_socket"});
    assert_eq!(causes(&requests(&query).pod("web")), ["port-closed"]);
}

#[test]
fn unrelated_packets_to_a_servers_address_are_not_in_its_verdict() {
    for lookalike in [
        json!({"opens": false}),
        json!({"dropped_in": "(unknown)/(unknown)"}),
        json!({"last_owner": "shop/other"}),
        json!({"owner_gone_since": time(10)}),
    ] {
        assert_eq!(requests(&lookalike).pod("web").findings, [], "{lookalike}");
    }
}

#[test]
fn the_holder_of_a_source_port_is_named_only_if_most_packets_have_one() {
    let packets = |packets: &[(u16, Option<&str>)]| {
        let scene = Scene::new().calls(("cart", DB, "timeout"), [58]);
        let scene = packets.iter().fold(scene, |scene, (port, holder)| {
            let pod = holder
                .filter(|of| of.starts_with("10.0.0.6"))
                .map(|_| "shop/jobs");
            let drop = json!({"reason": "netfilter_drop", "source": "192.168.0.1:40052",
                "destination": DB, "opens": true, "client": format!("10.0.0.5:{port}"),
                "port_holder": holder, "port_holder_pod": pod});
            scene.event("drop", "cart", 57, &[&drop])
        });
        scene.node()
    };
    let (jobs, outside) = (Some("10.0.0.6:7000"), Some("10.0.0.7:7000"));
    says(
        &packets(&[(1, jobs), (1, jobs)]),
        &["no source port is free", "shop/jobs holds them"],
    );
    says(
        &packets(&[(1, jobs), (1, jobs), (2, outside)]),
        &["shop/jobs holds most of them"],
    );
    says(
        &packets(&[(1, outside), (1, outside)]),
        &["10.0.0.7 holds them"],
    );
    // Perhaps two clients got the same port at the same time.
    says(
        &packets(&[(1, jobs), (2, jobs)]),
        &["already in use", "by shop/jobs"],
    );
    says(
        &packets(&[(1, Some("10.0.0.5:1"))]),
        &["a race in connection tracking"],
    );
    assert_eq!(
        causes(&packets(&[(1, None), (1, None), (1, jobs)])),
        ["firewall-rule"]
    );
}

#[test]
fn polls_and_repeated_requests_without_a_past_are_a_warning() {
    for name in [
        "long-polls-at-busy-server",
        "first-long-polls-at-busy-server",
        "short-polls-at-busy-server",
        "long-polls-through-service",
        "rounds-of-polls-at-proxy",
        "proxy-retries",
    ] {
        let (snapshot, events) = recordings::load(name);
        let verdict = tracer_diagnosis::judge(&snapshot, &events, None);
        assert_eq!(verdict.health, Health::Warning, "{name}");
    }
}
