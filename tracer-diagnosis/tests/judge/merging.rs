//! One fault is one finding, and two faults are two.

use serde_json::Value;
use tracer_model::snapshot::{Conntrack, DeadEndpoint};

use super::*;

const NONE: &Value = &Value::Null;

fn firewall() -> Value {
    json!({"reason": "netfilter_drop"})
}

fn policy(name: &str) -> Value {
    json!({"reason": "netfilter_drop", "policies": [name]})
}

/// Connection tracking may have forgotten a call before the agent asks for its backend.
#[test]
fn calls_with_an_unknown_backend_add_no_port_to_a_closed_one() {
    const SERVICE: &str = "10.96.0.7:80";
    let backend = json!({"backend": "10.0.0.9:8080", "reset_reason": "no_socket"});
    for unknown in [NONE, &json!({"reset_reason": "no_socket"})] {
        let node = Scene::new()
            .connects(("cart", SERVICE, "refused"), 40..55, [&backend, NONE])
            .connects(("cart", SERVICE, "refused"), 55..58, [unknown, NONE])
            .node();
        assert_eq!(causes(&node), ["port-closed"]);
        says(
            &node,
            &[
                "listens at 10.0.0.9:8080",
                "reach 10.0.0.9:8080, where",
                "18 of 18",
            ],
        );
    }
}

#[test]
fn a_cause_applies_to_lookups_connects_and_established_connections_alike() {
    for (drop, lookup_cause, cause) in [
        (policy("shop/deny"), "netfilter", "network-policy"),
        (firewall(), "netfilter", "firewall-rule"),
        (
            json!({"reason": "ip_rpfilter", "device": "eth1"}),
            "dropped",
            "reverse-path-filter",
        ),
        (json!({"reason": "tc_ingress"}), "dropped", "bpf-filter"),
    ] {
        let scene = Scene::new()
            .lookups(("web", "10.0.0.9:53", lookup_cause), 50..57, [NONE, &drop])
            .blocked("cart", "10.0.0.9:80", 50..56, &drop)
            .connects(("jobs", "10.0.0.9:81", "silent"), 50..55, [NONE, &drop]);
        let node = scene.node();
        assert_eq!(causes(&node), [cause]);
        says(
            &node,
            &[
                "7 of 7 lookups of shop/web",
                "6 of 6 TCP connects of shop/cart",
                "5 established connections of shop/jobs",
            ],
        );
        assert_eq!(
            node.findings[0].rules,
            [Rule::DnsKilledHere, Rule::SilentPeer, Rule::ConnectsFail]
        );
        for pod in ["web", "cart", "jobs"] {
            let own = scene.pod(pod);
            assert_eq!(causes(&own), [cause]);
            assert_eq!(
                own.findings[0].hit.len(),
                1,
                "a pod is shown only its own failures"
            );
        }
    }
}

#[test]
fn seven_faults_are_seven_findings() {
    let no_endpoints = |name: &str| json!({"peer": {"service": name, "no_ready_endpoints": true}});
    let scene = Scene::new()
        .blocked("a", "10.0.0.1:80", 50..56, &policy("shop/one"))
        .blocked("b", "10.0.0.2:80", 50..56, &policy("shop/two"))
        .blocked("c", "10.0.0.3:80", 50..56, &firewall())
        .blocked("d", "10.0.0.4:80", 50..56, &firewall())
        .connects(
            ("e", "10.96.0.5:80", "refused"),
            50..56,
            [&no_endpoints("shop/x"), &firewall()],
        )
        .connects(
            ("f", "10.96.0.6:80", "refused"),
            50..56,
            [&no_endpoints("shop/y"), &firewall()],
        )
        .calls(("g", "10.0.0.7:80", "refused"), 50..60);
    let node = scene.node();
    let mut pods: Vec<String> = node.findings.iter().map(|of| of.pods.concat()).collect();
    pods.sort_unstable();
    assert_eq!(
        pods,
        ["a", "b", "c", "d", "e", "f", "g"].map(|pod| format!("shop/{pod}"))
    );
    assert_eq!(node.sentences.len(), 7);
}

#[test]
fn one_client_with_two_causes_has_exact_counts_for_each() {
    let queue = json!({"reason": "tcp_listen_overflow", "dropped_in": "shop/api", "last_owner": "shop/api"});
    let scene = Scene::new()
        .blocked("cart", "10.0.0.8:80", 40..49, &firewall())
        .blocked("cart", "10.0.0.9:80", 50..56, &queue);
    let failed = |verdict: Verdict| -> Vec<String> {
        let hits = verdict
            .findings
            .iter()
            .map(|of| of.hit[0].split(" of ").next().unwrap().to_owned());
        hits.collect()
    };
    assert_eq!(
        causes(&scene.node()),
        ["firewall-rule", "accept-queue-full"]
    );
    assert_eq!(failed(scene.node()), ["9", "6"]);
    assert_eq!(causes(&scene.pod("api")), ["accept-queue-full"]);
    // Half of the events are missing.
    let sampled = scene.count("cart", ("connect", "timeout"), 15, 55);
    assert_eq!(failed(sampled.node()), ["about 18", "about 12"]);
}

#[test]
fn a_policy_keeps_its_name_if_only_one_event_has_it() {
    let scene = Scene::new()
        .blocked("cart", "10.0.0.9:80", 30..50, &firewall())
        .blocked("cart", "10.0.0.9:80", [50], &policy("shop/deny"))
        .blocked("cart", "10.0.0.9:80", 51..60, &firewall())
        .blocked("web", "10.0.0.9:80", 54..60, &firewall());
    assert_eq!(causes(&scene.pod("cart")), ["network-policy"]);
    assert_eq!(
        causes(&scene.pod("web")),
        ["firewall-rule"],
        "another pod may meet another rule"
    );
}

#[test]
fn a_policy_that_forgets_dns_over_tcp_is_named() {
    let scene = |truncated| {
        let scene = Scene::new().blocked("cart", "10.96.0.10:53", 54..60, &policy("shop/udp-only"));
        scene.figures("cart", |of| {
            (of.dns.truncated, of.dns.recent_truncated) = (9, truncated);
        })
    };
    let node = scene(6).node();
    assert_eq!(
        (causes(&node), node.findings[0].rule),
        (vec!["network-policy"], Rule::DnsOverTcpBlocked)
    );
    says(&node, &["shop/udp-only", "too large for UDP"]);
    assert_eq!(
        scene(0).node().findings[0].rule,
        Rule::ConnectsFail,
        "the truncated answers are old"
    );
}

#[test]
fn a_full_conntrack_table_does_not_hide_a_policy() {
    let table = Conntrack {
        entries: 600,
        limit: 600,
        drops: Some(30),
        ..Conntrack::default()
    };
    let scene = Scene::new()
        .with(|snapshot| snapshot.conntrack = Some(table))
        .blocked("cart", "10.0.0.9:80", 54..60, &firewall())
        .blocked("denied", "10.0.0.8:80", 54..60, &policy("shop/deny"));
    assert_eq!(causes(&scene.node()), ["conntrack-full", "network-policy"]);
    let denied = scene.pod("denied");
    assert_eq!(causes(&denied), ["network-policy", "conntrack-full"]);
    assert_eq!(
        denied.health,
        Health::FailsElsewhere,
        "the table has not harmed it"
    );
}

#[test]
fn dropped_answers_of_two_backends_always_give_the_same_sentence() {
    let mut scene = Scene::new().calls(("cart", "10.96.0.9:80", "timeout"), 54..60);
    for connect in scene.events.clone() {
        for backend in ["10.0.1.1:80", "10.0.2.2:80"] {
            let answer =
                json!({"reason": "tcp_csum", "source": backend, "destination": connect.source});
            scene = scene.event("drop", "cart", 59, &[&answer]);
        }
    }
    for _ in 0..20 {
        says(&scene.node(), &["wrong checksum", "10.0.1.1"]);
    }
}

#[test]
fn servers_that_fall_silent_together_are_one_fault() {
    let on = |node: &str| json!({"peer": {"node": node}});
    let scene = |starts: &[(u64, &Value)]| {
        starts
            .iter()
            .enumerate()
            .fold(Scene::new(), |scene, (host, (start, peer))| {
                let call = (
                    &*format!("client-{host}"),
                    &*format!("10.1.0.{host}:80"),
                    "timeout",
                );
                scene.connects(call, *start..60, [peer, NONE])
            })
    };
    let (n2, n3) = (on("n2"), on("n3"));
    let node = scene(&[(40, &n2), (45, &n2)]).node();
    assert_eq!(causes(&node), ["unknown"]);
    says(&node, &["2 destinations on node n2"]);
    assert_eq!(node.next, "kubectl tracer why --node n2");
    for (starts, findings) in [
        (&[(10, &n2), (45, &n2)][..], 2),
        (&[(40, &n2), (40, &n3)], 2),
        (&[(40, NONE), (41, NONE)], 2),
        (&[(40, NONE), (41, NONE), (45, NONE)], 1),
        (&[(10, NONE), (25, NONE), (45, NONE)], 3),
    ] {
        assert_eq!(scene(starts).node().findings.len(), findings, "{starts:?}");
    }
}

#[test]
fn single_failures_towards_many_servers_are_one_finding() {
    let scene = (0..50).fold(Scene::new(), |scene, host| {
        scene.calls(
            ("crawler", &format!("203.0.113.{host}:443"), "refused"),
            [host + 5],
        )
    });
    assert_eq!(causes(&scene.node()), ["unknown"]);
    says(&scene.node(), &["50 destinations", "50 of 50"]);
}

#[test]
fn thousands_of_callers_of_a_dead_endpoint_are_one_finding_even_without_events() {
    const PODS: usize = 1000;
    let dead = DeadEndpoint {
        destination: "10.0.0.9:80".into(),
        attempts: 3,
        last_owner: Some("shop/db-1".into()),
        owner_gone_since: Some(time(1)),
        since: time(2),
    };
    let scene = (0..PODS).fold(Scene::new(), |scene, n| {
        let pod = format!("cart-{n}");
        scene
            .count(&pod, ("connect", "timeout"), 3, 56)
            .dead(&pod, dead.clone())
    });
    let node = scene.node();
    assert_eq!(
        (causes(&node), node.findings[0].pods.len()),
        (vec!["deleted-pod"], PODS)
    );
    says(
        &node,
        &[
            "shop/db-1 until 00:00:01 UTC",
            "3,000 of 3,000 TCP connects of 1,000 pods",
        ],
    );
}

#[test]
fn a_pod_without_events_joins_the_others_but_its_own_verdict_claims_no_cause() {
    let scene = Scene::new()
        .blocked("cart", "10.0.0.9:80", 54..60, &firewall())
        .count("web", ("connect", "timeout"), 6, 58);
    assert_eq!(causes(&scene.node()), ["firewall-rule"]);
    assert_eq!(causes(&scene.pod("web")), ["unknown"]);
}

#[test]
fn rules_and_old_entries_for_one_deleted_pod_are_one_fault() {
    let gone = json!({"last_owner": "shop/api-2", "owner_gone_since": time(10)});
    let mut drop =
        json!({"reason": "ip_innoroutes", "destination": "10.0.0.9:80", "asked": "10.96.0.9:80"});
    drop.as_object_mut()
        .unwrap()
        .extend(gone.as_object().unwrap().clone());
    let scene = Scene::new()
        .blocked("cart", "10.96.0.9:80", 11..14, &drop)
        .connects(
            ("web", "10.96.0.9:80", "established"),
            54..60,
            [NONE, &drop],
        );
    assert_eq!(causes(&scene.node()), ["stale-service-rule"]);
    assert_eq!(causes(&scene.pod("cart")), ["deleted-backend"]);
}

#[test]
fn findings_merged_for_the_node_are_merged_for_each_pod() {
    let scene = Scene::new()
        .lookups(("cart", "10.1.0.1:53", "no_answer"), 50..60, [NONE; 2])
        .calls(("cart", "10.1.0.2:80", "timeout"), 50..60);
    assert_eq!(scene.pod("cart").findings.len(), 2);
    let scene = scene.calls(("web", "10.1.0.3:80", "timeout"), 50..60);
    for verdict in [scene.node(), scene.pod("cart")] {
        assert_eq!(causes(&verdict), ["unknown"]);
    }
}
