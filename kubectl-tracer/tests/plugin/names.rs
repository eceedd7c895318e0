//! The subject of a question is named as with kubectl.

use serde_json::json;

use crate::{
    cluster::{service, slice, with_nodes, words},
    standin::{Standin, pod},
};

/// The subject of the verdict, and the words that node n1 gets.
#[track_caller]
fn asked(cluster: &Standin, line: &str) -> (String, String, String) {
    let verdict = cluster.verdict(line);
    let arguments = cluster
        .state()
        .execs
        .iter()
        .find(|exec| exec.pod == "n1")
        .unwrap()
        .arguments[3..]
        .join(" ");
    (
        verdict["subject"].as_str().unwrap().to_owned(),
        arguments,
        words(&verdict["nodes"]["asked"]),
    )
}

fn add_workload(cluster: &Standin, plural: &str, app: &str) {
    let expressions = json!([
        {"key": "tier", "operator": "In", "values": ["a", "b"]},
        {"key": "old", "operator": "DoesNotExist"},
    ]);
    let selector = json!({"matchLabels": {"app": app}, "matchExpressions": expressions});
    cluster.add(
        plural,
        [json!({"metadata": {"namespace": "shop", "name": app}, "spec": {"selector": selector}})],
    );
}

#[test]
fn workload_stands_for_its_pods() {
    let cluster = with_nodes(3);
    for (kind, names) in [
        (
            "deployment",
            "deploy/web,deployment web,deployments.apps/web,Deployment/web",
        ),
        ("statefulset", "sts/web,statefulsets web"),
        ("daemonset", "ds/web,daemonset.v1.apps/web"),
        ("replicaset", "rs/web"),
        ("job", "job/web,jobs.batch/web"),
    ] {
        add_workload(&cluster, &format!("{kind}s"), "web");
        for name in names.split(',') {
            let expected = (
                format!("{kind} shop/web"),
                "pod=shop/web-1 pod=shop/web-2".into(),
                "n1 n2".into(),
            );
            assert_eq!(asked(&cluster, name), expected);
        }
    }
    assert!(cluster.count("/namespaces/shop/pods?labelSelector=app=web,tier in (a,b),!old&") > 0);
}

#[test]
fn each_subject_selects_its_words_and_nodes() {
    let cluster = with_nodes(3);
    cluster.add("services", [service("prices")]);
    cluster.add("endpointslices", [slice("prices", [2, 2])]);
    let pods = "pod=shop/web-1 pod=shop/web-2";
    let ways = "cart,shop/cart,po/cart,pod cart,pod/shop/cart,-nshop cart,--namespace=shop shop/cart,--pod pod/cart";
    for (lines, subject, words, nodes) in [
        (ways, "pod shop/cart", "pod=shop/cart", "n1"),
        ("node/n1,no n1,--node n1", "node n1", "node=n1", "n1"),
        ("-n shop", "namespace shop", "namespace=shop", "n1 n2"),
        (
            "-l app=web,-lapp=web,--selector=app=web,pods -l app=web",
            "pods with app=web in namespace shop",
            pods,
            "n1 n2",
        ),
        (
            "-A -l app=web",
            "pods with app=web in all namespaces",
            pods,
            "n1 n2",
        ),
        (
            "-A,--all-namespaces,--,-A=false",
            "the cluster",
            "all",
            "n1 n2 n3",
        ),
        (
            "svc/prices,service prices",
            "Service shop/prices",
            "service=shop/prices pod=shop/prices-2",
            "n2 n1 n3",
        ),
    ] {
        for line in lines.split(',') {
            assert_eq!(
                asked(&cluster, line),
                (subject.into(), words.into(), nodes.into()),
                "{line}"
            );
        }
    }
}

#[test]
fn without_a_subject_the_only_node_is_asked() {
    assert_eq!(asked(&with_nodes(1), "").1, "node=n1");
}

#[test]
fn deleted_pod_is_asked_for_on_its_node() {
    let cluster = with_nodes(2);
    assert_eq!(
        cluster.passed("why gone --node n2 --at 13:35"),
        "why shop/gone --at 13:35"
    );
    assert_eq!(cluster.count("pods/gone"), 0);
}

#[test]
fn pod_in_a_namespace_called_deploy_wins() {
    let cluster = with_nodes(2);
    cluster.add("pods", [pod("deploy/web", "n1")]);
    add_workload(&cluster, "deployments", "web");
    assert_eq!(
        cluster.passed("why deploy/web --at 1:00"),
        "why deploy/web --at 1:00"
    );
    assert_eq!(
        asked(&cluster, "deploy/web -n shop").0,
        "deployment shop/web"
    );
}

#[test]
fn commands_for_one_node_take_a_node_or_an_only_pod() {
    let cluster = with_nodes(2);
    add_workload(&cluster, "deployments", "web");
    add_workload(&cluster, "deployments", "cart");
    cluster.passed("doctor node/n2");
    assert_eq!(cluster.execs(), ["n2: doctor"]);
    assert_eq!(cluster.passed("top deploy/cart --once"), "top --once");
    assert_eq!(
        cluster.passed("events deploy/cart"),
        "events --for=1h --pod=shop/cart"
    );
}

#[test]
fn impossible_questions_are_refused() {
    let cluster = with_nodes(2);
    add_workload(&cluster, "jobs", "none");
    cluster.add(
        "pods",
        [json!({"metadata": {"namespace": "shop", "name": "pending"}})],
    );
    for (line, code, message) in [
        ("agent", 2, "unknown command agent"),
        ("top -A --sort p99", 2, "--sort is for one pod or node"),
        ("top -A --interval 1ms", 2, "from 100ms to 1h"),
        ("top -A --color pink", 2, "auto, always or never"),
        ("top -A -o json", 2, "use why"),
        (
            "record",
            2,
            "which node? Name a pod, or a node, such as node/n1",
        ),
        ("why --at 13:35", 2, "which node?"),
        ("why a b", 2, "a and b are two pods"),
        ("why a b c", 2, "c is one name too many"),
        ("why a/b -n c", 2, "not in the namespace c"),
        ("why a/b/c", 2, "no pod"),
        ("why --node", 2, "--node needs a value"),
        ("why cart -A", 2, "cannot be combined"),
        ("why job/none --node n1", 2, "cannot be combined"),
        ("why node/n1 --node n2", 2, "two nodes"),
        ("why node/..", 2, "no name of a node"),
        ("why -A --at 13:35", 2, "--at is for one pod or node"),
        ("why -A --agent x", 2, "--agent is for one pod or node"),
        ("why -A --since soon", 2, "a time range such as 2h"),
        ("why -A --redact", 2, "why cannot redact"),
        ("why -l a=b --prometheus x --since 1h", 2, "has only nodes"),
        ("why --node-timeout 5s", 2, "whole number of seconds"),
        ("why -o name", 2, "text, wide, json, yaml or markdown"),
        ("version -o wide", 2, "wide is for why"),
        ("why --from a", 2, "tracer why --from FILE"),
        ("why --from=a", 2, "tracer why --from FILE"),
        ("why svc/gone", 1, "cannot get the Service gone"),
        ("why deploy/gone", 1, "cannot get the deployment gone"),
        ("why job/none", 1, "found no pod for: job shop/none"),
        ("why pending", 1, "has no node yet"),
        ("why gone", 1, "If the pod was deleted"),
    ] {
        cluster.run(line).fails(code, message);
    }
    cluster.run("").assert(2, "Usage:");
    assert_eq!(cluster.count("/exec"), 0);
}
