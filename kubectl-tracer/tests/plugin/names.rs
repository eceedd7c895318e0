//! The subject of a question is named as with kubectl.

use std::time::SystemTime;

use serde_json::{Value, json};

use crate::{
    cluster::{node, service, slice, with_nodes, words},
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
                format!("workload={kind}/shop/web pod=shop/web-1 pod=shop/web-2"),
                "n1 n2".into(),
            );
            assert_eq!(asked(&cluster, name), expected);
        }
    }
    assert!(cluster.count("/namespaces/shop/pods?labelSelector=app=web,tier in (a,b),!old&") > 0);
}

#[test]
fn workload_is_asked_where_its_pods_were_deleted_and_where_its_services_are_called() {
    let cluster = with_nodes(5);
    add_workload(&cluster, "statefulsets", "web");
    let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let stopped = |(pod, node, time): (&str, &str, &str)| {
        json!({
            "metadata": {"namespace": "shop", "name": pod}, "reason": "Killing", "lastTimestamp": time,
            "involvedObject": {"kind": "Pod", "name": pod}, "source": {"host": node},
        })
    };
    let events = [
        ("web-3", "n3", &*now),
        ("web-4", "n4", "2020-01-01T00:00:00Z"),
        ("web-5", "removed-node", &now),
        ("db-0", "n5", &now),
    ];
    cluster.add("events", events.map(stopped));
    cluster.add("services", [service("cart")]);
    assert_eq!(asked(&cluster, "sts/web").2, "n1 n2 n3");
    cluster.add("services", [service("web")]);
    assert_eq!(asked(&cluster, "sts/web").2, "n1 n2 n3 n4 n5");
}

#[test]
fn service_has_the_deleted_pods_of_a_workload_only_if_it_selects_all_its_pods() {
    let cluster = with_nodes(2);
    let metadata = json!({"namespace": "shop", "name": "db"});
    let spec = json!({"selector": {"matchLabels": {"app": "db"}}});
    cluster.add(
        "statefulsets",
        [json!({"metadata": metadata, "spec": spec})],
    );
    let member = |(name, role)| {
        let mut pod = owned(pod("shop/db", "n1"), name, "apps/v1 StatefulSet db");
        pod["metadata"]["labels"] = json!({"app": "db", "role": role});
        pod
    };
    cluster.add(
        "pods",
        [("db-0", "primary"), ("db-1", "replica")].map(member),
    );
    let mut primary = service("primary");
    primary["spec"]["selector"] = json!({"role": "primary"});
    cluster.add("services", [service("db"), primary]);
    assert_eq!(
        asked(&cluster, "svc/db").1,
        "service=shop/db workload=statefulset/shop/db pod=shop/db-0 pod=shop/db-1"
    );
    assert_eq!(
        asked(&cluster, "svc/primary").1,
        "service=shop/primary pod=shop/db-0"
    );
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
        cluster.passed("events cart"),
        "events --for=1h --pod=shop/cart"
    );
}

/// An object of the namespace `shop`, whose uid is its name. `owner` is `APIVERSION KIND NAME`.
fn owned(mut object: Value, name: &str, owner: &str) -> Value {
    let owner = match owner.split(' ').collect::<Vec<_>>()[..] {
        [version, kind, name] => {
            json!([{"apiVersion": version, "kind": kind, "name": name, "uid": name}])
        }
        _ => json!([]),
    };
    object["metadata"] =
        json!({"namespace": "shop", "name": name, "uid": name, "ownerReferences": owner});
    object
}

#[test]
fn any_type_that_owns_pods_is_a_subject() {
    let cluster = with_nodes(2);
    let started = json!({"spec": {"nodeName": "n1"}, "status": {"podIPs": [{"ip": "10.244.1.9"}]}});
    let add = |plural, name, owner| cluster.add(plural, [owned(started.clone(), name, owner)]);
    add("cronjobs", "report", "");
    add("jobs", "report-1", "batch/v1 CronJob report");
    add("pods", "report-1-a", "batch/v1 Job report-1");
    add("databases", "orders", "");
    add("statefulsets", "pg", "db.test/v1 Database orders");
    add("pods", "pg-0", "apps/v1 StatefulSet pg");
    add("pods", "report-2-a", "apps/../v1 Job other");
    add_workload(&cluster, "rollouts", "web");
    let plain = json!({"spec": {"selector": {"app": "web"}}});
    cluster.add("replicationcontrollers", [owned(plain, "old", "")]);
    let web = "pod=shop/web-1 pod=shop/web-2";
    for (lines, subject, words) in [
        (
            "cronjob/report,cj report,report",
            "cronjob shop/report",
            "pod=shop/report-1-a",
        ),
        (
            "database/orders,db orders,databases.db.test/orders",
            "database shop/orders",
            "pod=shop/pg-0",
        ),
        (
            "rollout/web -n shop,ro/web,Rollout/shop/web",
            "rollout shop/web",
            web,
        ),
        ("rc/old", "replicationcontroller shop/old", web),
    ] {
        for line in lines.split(',') {
            let (found, arguments, _) = asked(&cluster, line);
            let words = format!("workload={} {words}", subject.replace(' ', "/"));
            assert_eq!((&*found, arguments), (subject, words), "{line}");
        }
    }
    assert_eq!(cluster.count("/../"), 0);
    cluster
        .run("why rollout/gone")
        .fails(1, "cannot get the rollout gone");
    cluster.refuse(403, &["/jobs?"]);
    cluster
        .run("why cj/report")
        .fails(1, "jobs is refused; ask the cluster's administrator");
}

#[test]
fn name_without_a_type_is_a_pod_first() {
    let cluster = with_nodes(2);
    cluster.add("nodes", [node("n1", "True")]);
    cluster.add("namespaces", [json!({"metadata": {"name": "shop"}})]);
    cluster.add(
        "services",
        [service("web"), service("cart"), service("prices")],
    );
    add_workload(&cluster, "deployments", "web");
    for (lines, subject) in [
        ("cart", "pod shop/cart"),
        ("web", "deployment shop/web"),
        ("prices", "Service shop/prices"),
        ("n1", "node n1"),
        ("shop,ns/shop,namespace shop,pods", "namespace shop"),
        ("nodes", "the cluster"),
    ] {
        for line in lines.split(',') {
            assert_eq!(asked(&cluster, line).0, subject, "{line}");
        }
    }
    cluster.run("why web").assert(
        0,
        "no pod web, so this is about deployment/web; there is also service/web",
    );
    cluster.run("why pod/web").fails(1, "there is no pod web");
}

#[test]
fn ingress_stands_for_its_services() {
    let cluster = with_nodes(2);
    cluster.add("services", ["web", "cart", "empty"].map(service));
    for (name, services) in [
        ("one", ["web", "web"]),
        ("two", ["web", "cart"]),
        ("broken", ["web", "empty"]),
    ] {
        let [first, second] = services.map(|name| json!({"service": {"name": name}}));
        let spec = json!({"defaultBackend": first, "rules": [{"host": "a"}, {"http": {"paths": [{"backend": second}]}}]});
        cluster.add("ingresses", [owned(json!({"spec": spec}), name, "")]);
    }
    assert_eq!(asked(&cluster, "ing/one").0, "Service shop/web");
    let (subject, words, _) = asked(&cluster, "ingresses.networking.k8s.io/two");
    assert_eq!(
        (&*subject, &*words),
        (
            "Ingress shop/two",
            "service=shop/cart service=shop/web pod=shop/cart pod=shop/web-1 pod=shop/web-2"
        )
    );
    let ended = cluster.run("why ingress broken").assert(
        0,
        "the Service empty of the Ingress shop/broken has no pods",
    );
    assert!(
        ended.stdout.starts_with("Service shop/empty: "),
        "{ended:?}"
    );
}

#[test]
fn typo_gets_a_suggestion() {
    let cluster = with_nodes(2);
    let mut replica = owned(
        pod("shop/any", "n1"),
        "search-5f9-a",
        "apps/v1 ReplicaSet search-5f9",
    );
    replica["metadata"]["labels"] = json!({"rollouts-pod-template-hash": "5f9"});
    cluster.add("pods", [replica]);
    add_workload(&cluster, "deployments", "orders");
    cluster.add("services", [service("prices")]);
    cluster.add("nodes", [node("worker", "True")]);
    cluster.add("namespaces", [json!({"metadata": {"name": "shop"}})]);
    cluster
        .run("why node/wroker")
        .assert(1, "did you mean worker?");
    for (line, code, message) in [
        ("why deploy/ordres", 1, "did you mean orders?"),
        ("events svc/pirces", 1, "did you mean prices?"),
        ("why -n shpo", 1, "did you mean the namespace shop?"),
        ("why shpo/cart", 1, "did you mean the namespace shop?"),
        ("why deploy/orders -n shpo", 1, "the namespace shop?"),
        ("why ing/web -n shpo", 1, "the namespace shop?"),
        ("wyh", 2, "did you mean why?"),
        ("help evnts", 2, "did you mean events?"),
        ("explain network-polcy", 2, "did you mean network-policy?"),
        (
            "why -A --sinse 5m",
            2,
            "did you mean --since instead of --sinse?",
        ),
        ("top --onec", 2, "did you mean --once?"),
        ("why -o jsno", 2, "did you mean json?"),
        ("why -A --since 5", 2, "needs a unit, such as 5m"),
        ("why deploymnt web", 2, "did you mean deployment?"),
        (
            "why deploymnt/web -n shop",
            2,
            "did you mean deployment/web?",
        ),
        ("why deploymnt/web", 1, "did you mean deployment/web?"),
        ("why crat", 1, "did you mean cart?"),
        ("why serach", 1, "did you mean rollout/search?"),
        ("why deploy", 2, "which deployment?"),
        ("completion bash", 2, "needs no shell"),
    ] {
        cluster.run(line).fails(code, message);
    }
    cluster
        .run("why n1 --namespce tracer")
        .assert(1, "did you mean --namespace instead of --namespce?");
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
        ("why --at soon", 2, "such as 13:35"),
        ("why -A --fail-on fine", 2, "warning, fails or sick"),
        ("calls -A --each --since 1h", 2, "only sums"),
        ("why a b", 2, "a and b are two pods"),
        ("why a b c", 2, "c is one name too many"),
        ("why a/b -n c", 2, "not in the namespace c"),
        ("why a/b/c", 2, "no pod"),
        ("why --node", 2, "--node needs a value"),
        ("why cart -A", 2, "cannot be combined"),
        ("why job/none --node n1", 2, "cannot be combined"),
        ("why node/n1 --node n2", 2, "two nodes"),
        ("why node/..", 2, "no name of a node"),
        ("why -A --at 13:35 --since 1h", 2, "without --since"),
        ("why -A --agent x", 2, "--agent is for one pod or node"),
        ("why -A --since soon", 2, "a time range such as 2h"),
        ("why -A --redact", 2, "why cannot redact"),
        ("why -l a=b --prometheus x --since 1h", 2, "has only nodes"),
        ("why --node-timeout 5s", 2, "whole number of seconds"),
        ("why -o name", 2, "text, wide, json, yaml or markdown"),
        ("version -o wide", 2, "wide is for why"),
        ("why --from a", 1, "cannot read a"),
        ("events --from a", 2, "--from is for why, calls and top"),
        ("why --from=a --since 1h", 2, "cannot be combined"),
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

#[test]
fn short_flags_combine() {
    let cluster = with_nodes(2);
    for line in [
        "-Ao json", "-Aojson", "-Ao=json", "-An shop", "-Atrue", "-Aon",
    ] {
        assert_eq!(cluster.verdict(line)["subject"], "the cluster", "{line}");
    }
    assert_eq!(
        cluster.verdict("-Al app=web")["subject"],
        "pods with app=web in all namespaces"
    );
    assert_eq!(cluster.text("why -Ah"), cluster.text("why --help"));
    cluster.run("why -Ao").fails(2, "-o needs a value");
}
