//! Lookups that fail here or elsewhere, and the servers that they ask.

use serde_json::Value;
use tracer_diagnosis::evidence::hop::Hop;

use super::*;

const NONE: &Value = &Value::Null;
const DNS: &str = "10.96.0.10:53";

#[test]
fn conntrack_drops_are_not_blamed_on_a_rule() {
    let invalid = json!({"drop_reason": "conntrack_invalid"});
    let node = Scene::new()
        .lookups(("cart", DNS, "netfilter"), 54..60, [&invalid, NONE])
        .node();
    assert_eq!(causes(&node), ["kernel-drop"]);
    says(&node, &["conntrack_invalid"]);
}

#[test]
fn few_failed_lookups_among_many_do_not_make_the_node_sick() {
    for (failed, all, health) in [
        (4, 10_000, Health::Warning),
        (5, 10_000, Health::Sick),
        (4, 400, Health::Sick),
        (1, 1, Health::Sick),
    ] {
        let scene = Scene::new().count("cart", ("dns", "netfilter"), failed, 58);
        let node = scene.succeed("cart", "dns", all - failed, 50).node();
        assert_eq!(
            (node.health, causes(&node)),
            (health, vec!["firewall-rule"]),
            "{failed} of {all}"
        );
    }
}

/// The server is down, and a scanner meets a network policy.
#[test]
fn few_local_failures_rank_below_many_remote_failures() {
    let scene = Scene::new()
        .count("scanner", ("dns", "netfilter"), 1, 58)
        .count("cart", ("dns", "no_answer"), 950, 58)
        .count("statsd", ("receive", "socket_buffer_full"), 1, 58);
    assert_eq!(
        causes(&scene.node()),
        ["unknown", "firewall-rule", "receive-buffer-full"]
    );
    assert_eq!(scene.node().health, Health::FailsElsewhere);
}

#[test]
fn datagrams_that_several_pods_lose_add_up() {
    let lost = ("receive", "socket_buffer_full");
    let one = Scene::new().count("a", lost, 4, 58);
    assert_eq!(one.node().health, Health::FailsElsewhere);
    assert_eq!(one.count("b", lost, 1, 58).node().health, Health::Sick);
}

#[test]
fn late_answers_make_no_node_sick_and_excuse_no_other_drop() {
    let late = json!({"drop_reason": "no_socket"});
    let scene = Scene::new().lookups(("cart", DNS, "dropped"), 40..60, [&late, NONE]);
    assert_eq!(scene.node().health, Health::FailsElsewhere);
    says(&scene.node(), &["after their clients have given up"]);
    let scene = scene.lookups(
        ("cart", DNS, "dropped"),
        54..60,
        [NONE, &json!({"reason": "udp_csum"})],
    );
    assert_eq!(causes(&scene.node()), ["unknown", "bad-checksum"]);
}

#[test]
fn a_silent_server_here_and_its_clients_are_one_fault() {
    let scene = Scene::new().lookups(("cart", DNS, "no_answer"), 40..60, [NONE; 2]);
    let same = scene
        .clone()
        .count("coredns", ("served", "unanswered"), 20, 59);
    for verdict in [same.node(), same.pod("cart"), same.pod("coredns")] {
        assert_eq!(
            (causes(&verdict), verdict.findings[0].hop),
            (vec!["unknown"], Some(Hop::ServerPod))
        );
        says(&verdict, &["shop/coredns leaves lookups unanswered"]);
    }
    // Its silence is not what these clients see.
    let other = scene.count("coredns", ("served", "unanswered"), 2, 59);
    assert_eq!(other.node().findings.len(), 2);
    assert_eq!(other.pod("cart").findings[0].hop, None);
}

#[test]
fn only_the_kernel_can_show_that_nobody_listens() {
    for (reason, cause) in [("no_socket", "port-closed"), ("econnrefused", "unknown")] {
        let more = json!({"drop_reason": reason});
        let scene = Scene::new().lookups(("cart", DNS, "port_unreachable"), 54..60, [&more, NONE]);
        assert_eq!(causes(&scene.node()), [cause]);
    }
}

#[test]
fn failure_ratio_covers_only_the_named_pods() {
    let scene = Scene::new()
        .succeed("busy", "dns", 5000, 59)
        .succeed("cart", "dns", 50, 50);
    let node = scene.count("cart", ("dns", "netfilter"), 50, 58).node();
    says(&node, &["50 of 100 lookups of shop/cart (50.0 %)"]);
}

#[test]
fn lookups_of_one_type_are_pointed_out_only_if_the_other_type_succeeds() {
    for (succeeded, is_said) in [(6, true), (0, false)] {
        let more = json!({"qtype": "AAAA", "outcome": "servfail"});
        let scene = Scene::new().lookups(("cart", DNS, "server"), 54..60, [&more, NONE]);
        let node = scene.succeed("cart", "dns", succeeded, 59).node();
        says(&node, &["SERVFAIL"]);
        assert_eq!(node.findings[0].sentence.contains("(AAAA)"), is_said);
    }
}
