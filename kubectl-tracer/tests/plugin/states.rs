//! What Kubernetes says about pods and nodes, although no node has seen a call fail.

use serde_json::{Value, json};

use crate::{
    agents,
    cluster::{NOW, with_nodes, words},
    several_nodes::{causes, judged, replaying},
    standin::{Standin, pod},
};

/// The container of `shop/api` has just ended for this reason. The pod with this UID has Events of its liveness probe.
fn restarted(reason: &str, uid: &str, message: &str) -> Standin {
    let (cluster, mut api) = (with_nodes(2), pod("shop/api", "n2"));
    api["metadata"]["uid"] = "this".into();
    api["spec"]["containers"] = json!([{"name": "main", "env": [{"name": "KEY", "value": "hunter2"}],
        "livenessProbe": {"timeoutSeconds": 1, "periodSeconds": 10, "failureThreshold": 3}}]);
    api["status"] = json!({"podIPs": [{"ip": "10.244.2.2"}], "containerStatuses": [{
        "name": "main", "restartCount": 1, "ready": true, "state": {"running": {"startedAt": NOW}},
        "lastState": {"terminated": {"exitCode": 137, "reason": reason, "finishedAt": NOW, "message": "hunter2"}},
    }]});
    cluster.add("pods", [api]);
    let event = |reason: &str, message: &str| {
        json!({"metadata": {"namespace": "shop"}, "source": {"component": "kubelet"}, "reason": reason, "message": message,
            "involvedObject": {"name": "api", "uid": uid, "fieldPath": "spec.containers{main}"},
            "firstTimestamp": NOW, "lastTimestamp": NOW})
    };
    cluster.add(
        "events",
        [
            event(
                "Killing",
                "Container main failed liveness probe, will be restarted",
            ),
            event("Unhealthy", &format!("Liveness probe failed: {message}")),
        ],
    );
    cluster
}

#[test]
fn exit_code_137_gets_the_reason_that_kubernetes_shows() {
    for (reason, uid, expected) in [
        ("Error", "this", &["probe-kills-container"][..]),
        ("OOMKilled", "this", &["container-out-of-memory"]),
        ("Error", "an earlier pod of this name", &[]),
    ] {
        let cluster = restarted(reason, uid, "timeout");
        for subject in ["shop/api", "-n shop"] {
            let verdict = cluster.verdict(subject);
            assert_eq!(causes(&verdict), expected, "{verdict:#}");
            assert_eq!(
                words(&verdict["sentences"]).contains("memory"),
                reason == "OOMKilled"
            );
        }
        assert_eq!(cluster.verdict("cart")["health"], "fine");
    }
}

#[test]
fn without_the_right_to_list_events_the_verdict_says_so() {
    let cluster = restarted("Error", "this", "timeout");
    cluster.refuse(403, &["/events"]);
    let verdict = cluster.verdict("shop/api");
    assert!(
        words(&verdict["sentences"]).contains("exited with code 137"),
        "{verdict:#}"
    );
    assert!(
        words(&verdict["unknown"]).contains("(events): you may not read them"),
        "{verdict:#}"
    );
}

#[test]
fn the_message_of_an_event_stays_a_short_quotation() {
    let message = format!(
        "private\")\n  change  rm -r /\x1b[2J{}",
        "x".repeat(100_000)
    );
    let cluster = restarted("Error", "this", &message);
    let text = cluster.text("why shop/api");
    assert!(text.contains("(\"private')") && text.len() < 2000, "{text}");
    assert!(
        !text.contains('\x1b') && !text.contains("\n  change"),
        "{text}"
    );
    assert!(!cluster.text("record shop/api").contains("hunter2"));
    let redacted = cluster.text("record shop/api --redact");
    assert!(
        !redacted.contains("private") && !redacted.contains("shop"),
        "{redacted}"
    );
    assert_eq!(causes(&judged(&redacted)), ["probe-kills-container"]);
}

#[test]
fn an_unready_node_is_a_warning_unless_it_joins_or_leaves() {
    let long_ago = "2020-01-01T00:00:00Z";
    for (created, is_cordoned, health) in [
        (long_ago, false, "warning"),
        (long_ago, true, "fine"),
        (NOW, false, "fine"),
    ] {
        let cluster = with_nodes(2);
        let ready: Value = json!({"type": "Ready", "status": "False", "lastTransitionTime": NOW, "message": "no CNI"});
        cluster.add(
            "nodes",
            [
                json!({"metadata": {"name": "without-agent", "creationTimestamp": created},
            "spec": {"unschedulable": is_cordoned}, "status": {"conditions": [ready]}}),
            ],
        );
        let verdict = cluster.verdict("-A");
        assert_eq!(verdict["health"], health, "{verdict:#}");
        assert!(
            words(&verdict["sentences"]).contains("NotReady since 12:00:00 UTC (\"no CNI\")"),
            "{verdict:#}"
        );
        assert_eq!(cluster.verdict("-n shop")["findings"], json!([]));
    }
}

#[test]
fn a_service_without_endpoints_is_a_warning_unless_it_is_global() {
    for (global, health) in [("true", "fine"), ("false", "warning")] {
        let (cluster, mut prices) = (with_nodes(2), crate::cluster::service("prices"));
        prices["metadata"]["annotations"] = json!({"service.cilium.io/global": global});
        cluster.add("services", [prices]);
        let verdict = cluster.verdict("svc/prices");
        assert_eq!(verdict["health"], health, "{verdict:#}");
    }
}

/// A rollout is dated by its revision, and a rollback by its pods.
#[test]
fn changes_have_the_time_of_a_rollout_and_the_directions_of_a_policy() {
    let (of_revision, of_pod) = ("2026-01-01T11:57:00Z", "2026-01-01T11:59:00Z");
    let deployment = (
        "Deployment",
        "pod-template-hash",
        "deployment.kubernetes.io",
    );
    let argo = (
        "Rollout",
        "rollouts-pod-template-hash",
        "rollout.argoproj.io",
    );
    let cases = [
        ("prices", deployment, "", of_revision),
        ("inward", deployment, "1", of_pod),
        ("to-prices", argo, "", of_revision),
        ("to-inward", argo, "1", of_pod),
    ];
    let cluster = replaying(&agents::bundle("ten-faults"), &[]);
    for (name, (_, label, prefix), history, _) in cases {
        let (mut pod, revision) = (pod(&format!("shop/{name}"), "node2"), format!("{name}-5f9"));
        pod["metadata"]["labels"][label] = "5f9".into();
        pod["metadata"]["ownerReferences"] = json!([{"kind": "ReplicaSet", "name": revision}]);
        pod["metadata"]["creationTimestamp"] = of_pod.into();
        cluster.add("pods", [pod]);
        let annotations = json!({format!("{prefix}/revision"): "3", format!("{prefix}/revision-history"): history});
        let metadata = json!({"namespace": "shop", "name": revision, "creationTimestamp": of_revision, "annotations": annotations});
        cluster.add("replicasets", [json!({"metadata": metadata})]);
    }
    let policies = [
        ("in", json!(["Ingress"]), true, false),
        ("out", json!(["Egress"]), false, true),
        ("both", json!(["Ingress", "Egress"]), true, true),
    ];
    for (name, types, ..) in &policies {
        let spec = json!({"podSelector": {"matchLabels": {"app": "prices"}}, "policyTypes": types});
        cluster.apply_policy(name, of_pod, &spec);
    }
    let bundle = cluster.text("record -n shop");
    let directory = bundle
        .lines()
        .find_map(|line| line.strip_prefix("directory "));
    let directory: Value = serde_json::from_str(directory.unwrap()).unwrap();
    for (name, (kind, ..), _, time) in cases {
        let object =
            json!({"kind": "workload", "workload_kind": kind, "workload": format!("shop/{name}")});
        let mut changes = directory["changes"].as_array().unwrap().iter();
        assert!(
            changes.any(|of| of["object"] == object && of["time"] == time),
            "{name}: {directory:#}"
        );
    }
    for (name, _, ingress, egress) in policies {
        let object = json!({"kind": "network_policy", "policy": format!("shop/{name}"), "ingress": ingress, "egress": egress});
        let mut changes = directory["changes"].as_array().unwrap().iter();
        assert!(
            changes.any(|of| of["object"] == object && of["pods"] == json!(["shop/prices"])),
            "{name}: {directory:#}"
        );
    }
}
