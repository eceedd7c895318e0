//! Which changes get a line.

use serde_json::Value;
use tracer_diagnosis::{
    evidence::{
        Evidence,
        cluster::{Cluster, Node},
    },
    judge::{self, Question},
    render,
};
use tracer_model::{
    change::Change,
    directory::Directory,
    question::{Scope, Subject},
    recording::redact::Redactor,
};

use super::*;

fn change(second: u64, action: &str, object: &Value, more: &Value) -> Change {
    let mut change = json!({"time": time(second), "action": action, "object": object});
    change
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().cloned().unwrap_or_default());
    serde_json::from_value(change).unwrap()
}

/// From second 400 on, calls of shop/cart to shop/api-1 on n2 time out. The lines, if the node and the API server have these changes.
fn lines(of_node: &[Change], of_objects: &[Change]) -> Vec<String> {
    let more = json!({"backend": "10.1.2.3:8080", "peer": {"service": "shop/api", "pod": "shop/api-1", "node": "n2"}});
    let scene = (Scene::new()
        .at(440)
        .with(|of| of.node_facts.changes = of_node.to_vec()))
    .connects(
        ("cart", "10.96.0.9:80", "timeout"),
        400..440,
        [&more, &Value::Null],
    );
    let snapshot = scene.build();
    let node = Node {
        name: "n1",
        addresses: &[],
        evidence: &Evidence::of(&snapshot, &scene.events),
    };
    let question = Question {
        scope: &Scope::from_iter([Subject::Node("n1".into())]),
        home: Some(node),
    };
    let directory = Directory {
        changes: of_objects.to_vec(),
        ..Directory::default()
    };
    let cluster = Cluster::of(vec![node], None, true, (question.scope, &directory));
    let verdict = judge::judge(&cluster, &question, |of| {
        render::verdict::verdict(&cluster, &question, of, (None, Vec::new()))
    });
    let finding = &verdict.findings[0];
    assert_eq!(finding.cause, "unknown");
    assert!(
        finding
            .changed
            .iter()
            .all(|of| finding.sentence.contains(&of.sentence()))
    );
    finding.changed.iter().map(|of| of.text.clone()).collect()
}

fn policy(second: u64, pod: &str) -> Change {
    let object = json!({"kind": "network_policy", "policy": "shop/deny-all", "ingress": true, "egress": false});
    change(second, "created", &object, &json!({"pods": [pod]}))
}

fn forwarding(value: u8) -> Value {
    json!({"kind": "setting", "setting": "net.ipv4.ip_forward", "value": value})
}

fn rule(packets: &Value) -> Value {
    json!({"kind": "firewall", "table": "t", "chain": "c", "effect": "drop", "packets": packets})
}

fn route(range: &str) -> Value {
    json!({"kind": "route", "range": range})
}

#[test]
fn only_a_change_shortly_before_the_start_gets_a_line() {
    let of = |second| lines(&[], &[policy(second, "shop/api-1")]).concat();
    assert_eq!(
        of(396),
        "4 s before the first failure, NetworkPolicy shop/deny-all was created"
    );
    assert!(of(401).starts_with("around the first failure, "));
    assert_eq!([of(300), of(410)], ["", ""]);
}

#[test]
fn a_node_is_marked_as_not_ready_only_after_its_calls_fail() {
    let of = |node| {
        lines(
            &[],
            &[change(
                438,
                "down",
                &json!({"kind": "node", "node": node}),
                &Value::Null,
            )],
        )
        .concat()
    };
    assert_eq!(
        [of("n2"), of("n3")],
        ["38 s after the first failure, node n2 became not ready", ""]
    );
}

#[test]
fn only_a_change_on_the_path_gets_a_line() {
    let device = json!({"kind": "device", "device": "d0"});
    let workload =
        json!({"kind": "workload", "workload_kind": "Deployment", "workload": "shop/cart"});
    let none = &Value::Null;
    for (action, object, more, touches) in [
        ("deleted", route("10.1.2.0/24"), none, true),
        ("deleted", route("10.1.3.0/24"), none, false),
        ("deleted", route("10.96.0.0/16"), none, false),
        (
            "created",
            route("10.1.0.0/16"),
            &json!({"except": ["10.1.2.0/24"]}),
            false,
        ),
        (
            "down",
            device.clone(),
            &json!({"ranges": ["0.0.0.0/0"]}),
            true,
        ),
        (
            "down",
            device,
            &json!({"ranges": ["10.1.2.4"], "pods": ["shop/other"]}),
            false,
        ),
        (
            "created",
            rule(&json!({"ports": [[8080, 8080]]})),
            none,
            true,
        ),
        (
            "created",
            rule(&json!({"destinations": "10.1.2.3", "ports": [[22, 22]]})),
            none,
            false,
        ),
        ("created", rule(&json!({"ipv6": true})), none, false),
        ("changed", forwarding(0), none, true),
        ("changed", forwarding(1), none, false),
        (
            "deleted",
            json!({"kind": "pod", "pod": "shop/api-1"}),
            none,
            true,
        ),
        (
            "created",
            json!({"kind": "pod", "pod": "shop/cart"}),
            none,
            false,
        ),
        (
            "changed",
            workload.clone(),
            &json!({"pods": ["shop/cart"]}),
            true,
        ),
        ("created", workload, &json!({"pods": ["shop/cart"]}), false),
        (
            "changed",
            json!({"kind": "service", "service": "shop/api"}),
            none,
            true,
        ),
        (
            "changed",
            json!({"kind": "service", "service": "shop/db"}),
            none,
            false,
        ),
        (
            "of_a_later_release",
            json!({"kind": "of_a_later_release", "x": 1}),
            none,
            false,
        ),
    ] {
        let found = lines(&[change(396, action, &object, more)], &[]);
        assert_eq!(
            found.len(),
            usize::from(touches),
            "{action} {object} {more}"
        );
    }
    // It selects the client, but only for calls to it.
    assert_eq!(lines(&[], &[policy(396, "shop/cart")]).len(), 0);
}

#[test]
fn the_three_most_specific_are_shown() {
    let objects = [
        rule(&json!({})),
        route("10.1.2.0/24"),
        route("10.1.0.0/16"),
        forwarding(0),
    ];
    let found = lines(
        &objects.map(|of| change(398, "created", &of, &Value::Null)),
        &[policy(380, "shop/api-1")],
    );
    assert_eq!(found.len(), 3);
    assert!(
        found[0].contains("NetworkPolicy") && !found.concat().contains("rule"),
        "{found:?}"
    );
}

#[test]
fn what_flaps_is_counted() {
    let again = json!({"repeats": 2, "again": [time(415), time(432)]});
    assert_eq!(
        lines(&[change(398, "changed", &forwarding(0), &again)], &[]),
        [
            "2 s before the first failure, net.ipv4.ip_forward was set to 0 on node n1; it flaps: 3 times in 34 s, last at 00:07:12 UTC"
        ]
    );
}

#[test]
fn names_and_addresses_of_changes_are_redacted() {
    let more = json!({"by": "secret", "pods": ["secret/secret"], "ranges": ["10.1.0.0/16"], "except": ["10.1.2.3"]});
    let objects = [
        json!({"kind": "route", "range": "10.1.2.0/24", "gateway": "10.1.0.1", "device": "secret"}),
        json!({"kind": "neighbour", "address": "10.1.0.1", "mac": "secret"}),
        json!({"kind": "firewall", "table": "secret", "chain": "secret", "effect": "nat", "packets": {"sources": "10.1.2.3"}}),
        json!({"kind": "setting", "setting": "net.ipv4.conf.DEVICE.rp_filter", "device": "secret"}),
        json!({"kind": "workload", "workload_kind": "Deployment", "workload": "secret/secret"}),
    ];
    let directory = Directory {
        changes: objects.map(|of| change(1, "deleted", &of, &more)).into(),
        ..Directory::default()
    };
    let text = json!(Redactor::default().directory(&directory).unwrap()).to_string();
    assert!(
        !text.contains("secret") && !text.contains("10.1."),
        "{text}"
    );
    for kept in ["deleted", ".0/24", "\"nat\"", "rp_filter", "Deployment"] {
        assert!(text.contains(kept), "{kept}: {text}");
    }
}

#[test]
fn a_change_never_changes_a_cause() {
    for of in &*recorded::RECORDED {
        let (name, mut snapshot, before) = (&of.name, of.snapshot.clone(), &of.verdicts[0]);
        for since in before.findings.iter().filter_map(|of| of.since) {
            let at = json!({"time": tracer_diagnosis::words::rfc3339(since)});
            let decoys = [forwarding(0), route("0.0.0.0/0"), rule(&json!({}))];
            snapshot
                .node_facts
                .changes
                .extend(decoys.map(|of| change(0, "deleted", &of, &at)));
        }
        let after = tracer_diagnosis::judge(&snapshot, &of.events, None);
        assert_eq!(
            (causes(&after), after.health),
            (causes(before), before.health),
            "{name}"
        );
    }
}
