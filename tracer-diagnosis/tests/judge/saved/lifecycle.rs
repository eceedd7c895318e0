//! Normal changes of real programs, and the faults that look like them. Each recording is reduced to its own namespace.

use tracer_diagnosis::Health;

use super::*;

const LONG_AGO: &str = "2026-01-01T00:00:00Z";

/// The recordings of normal changes, and their namespaces.
const NORMAL: [(&str, &str); 11] = [
    ("nats-first-start", "s143"),
    ("nats-rollout", "s143"),
    ("nats-scale-down", "s143"),
    ("first-start-over", "s144"),
    ("etcd-rollout", "s171"),
    ("grpc-rollout", "s172"),
    ("haproxy-rollout", "s173"),
    ("first-start", "s174"),
    ("namespace-deleted", "s175"),
    ("redis-rollout", "s176"),
    ("postgres-first-start", "s177"),
];

/// The verdict on a recording in which this field has another value wherever it occurs.
fn with(name: &str, field: &str, new: &Value) -> Verdict {
    fn replace(value: &mut Value, field: &str, new: &Value) {
        match (value.get_mut(field), new) {
            (Some(Value::Object(old)), Value::Object(new)) => old.extend(new.clone()),
            // Counters may have the same name.
            (None | Some(Value::Number(_)), _) => {}
            (Some(old), _) => *old = new.clone(),
        }
        match value {
            Value::Array(all) => all.iter_mut().for_each(|of| replace(of, field, new)),
            Value::Object(all) => all.values_mut().for_each(|of| replace(of, field, new)),
            _ => {}
        }
    }
    let mut cluster = Cluster::load(name);
    for line in cluster.nodes.iter_mut().flat_map(|of| &mut of.2) {
        replace(line, field, new);
    }
    let (_, namespace) = NORMAL.iter().find(|of| of.0 == name).unwrap();
    cluster.ask(&format!("namespace={namespace}"))
}

/// Timelines, Events and alerts rest on one node.
#[test]
fn normal_changes_are_at_most_a_warning_for_the_cluster_and_for_each_node_alone() {
    for (name, namespace) in NORMAL {
        let mut cluster = Cluster::load(name);
        // This node was read later than the others. It calls a pod whose end no agent has seen.
        cluster
            .nodes
            .retain(|of| (name, &*of.0) != ("etcd-rollout", "node1"));
        let alone = cluster.nodes.iter().map(|node| Cluster {
            nodes: vec![node.clone()],
            rest: String::new(),
        });
        for part in alone.chain([cluster.clone()]) {
            let verdict = part.ask(&format!("namespace={namespace}"));
            assert!(verdict.has_no_fault(), "{name}: {}", text(&verdict));
        }
    }
}

#[test]
fn a_warning_shows_who_waits_for_a_new_pod() {
    let cluster = Cluster::load("first-start");
    for about in ["namespace=s174", "service=s174/db", "node=node1"] {
        let verdict = cluster.ask(about);
        assert_eq!(verdict.health, Health::Warning, "{about}");
        let sentences = verdict.sentences.join(" ");
        for part in [
            "No pod of the Service s174/db is ready",
            "s174/api-58486cd865-mhx87",
            "since 15:53:03",
            "only a warning for now",
        ] {
            assert!(sentences.contains(part), "{about}: {sentences}");
        }
    }
}

/// A fault that looks like the start or the end of a pod is only a warning in its first minute.
#[test]
fn real_faults_among_new_pods_are_found() {
    use Health::{FailsElsewhere, Warning};
    let (deleted, unready) = ("deleted-pod", "service-pods-not-ready");
    for (name, namespace, cause, health) in [
        ("one-stale-endpoint-of-three", "s181", deleted, Warning),
        ("third-of-calls-to-dead-address", "s182", deleted, Warning),
        ("client-keeps-old-address", "s301", deleted, Warning),
        ("first-start-crashes", "s184", unready, FailsElsewhere),
        ("rollout-loses-calls", "s185", unready, FailsElsewhere),
        ("first-start-wrong-probe", "s186", unready, Warning),
    ] {
        let verdict = Cluster::load(name).ask(&format!("namespace={namespace}"));
        assert_eq!(verdict.health, health, "{name}");
        assert!(causes(&verdict).contains(&cause), "{name}");
    }
}

#[test]
fn calls_to_a_pod_that_has_ended_long_ago_fail() {
    for (name, namespace) in [
        ("one-stale-endpoint-of-three", "s181"),
        ("client-keeps-old-address", "s301"),
    ] {
        let mut cluster = Cluster::load(name);
        cluster.nodes.retain(|of| of.0 == "node1");
        let vacant = &mut cluster.snapshot("node1")["node_facts"]["lifecycle"]["vacant"];
        for address in vacant.as_array_mut().unwrap() {
            address["since"] = LONG_AGO.into();
        }
        let verdict = cluster.ask(&format!("namespace={namespace}"));
        assert_eq!(verdict.health, Health::FailsElsewhere, "{name}");
        assert_eq!(verdict.findings[0].cause, "deleted-pod", "{name}");
    }
}

#[test]
fn the_clients_node_alone_knows_that_the_pod_was_deleted() {
    let mut cluster = Cluster::load("one-stale-endpoint-of-three");
    cluster.nodes.retain(|of| of.0 == "node1");
    assert_eq!(causes(&cluster.ask("namespace=s181")), ["deleted-pod"]);
}

#[test]
fn one_fact_turns_a_normal_change_into_a_fault() {
    for (what, name, field, value) in [
        (
            "the start never ends",
            "first-start",
            "first_start",
            json!({"since": LONG_AGO}),
        ),
        (
            "the Service had other pods",
            "first-start",
            "first_start",
            Value::Null,
        ),
        (
            "the client stays",
            "namespace-deleted",
            "deleted",
            Value::Null,
        ),
    ] {
        assert!(!with(name, field, &value).has_no_fault(), "{what}");
    }
}

#[test]
fn members_may_ask_for_a_removed_replica_for_ever_unless_one_is_broken() {
    for (lacks_host, troubled, is_fine) in [
        (true, false, true),
        (true, true, false),
        (false, false, false),
    ] {
        let mut cluster = Cluster::load("nats-scale-down");
        let name = &mut cluster.snapshot("node1")["node_facts"]["names"]["missing"][0];
        name["since"] = LONG_AGO.into();
        name["found"]["since"] = LONG_AGO.into();
        name["found"]["replicas"]["lacks_host"] = lacks_host.into();
        name["found"]["replicas"]["troubled"] = troubled.into();
        let verdict = cluster.ask("namespace=s143");
        assert_eq!(verdict.has_no_fault(), is_fine, "{}", text(&verdict));
    }
}

#[test]
fn new_pods_have_no_failures_of_those_that_they_replace() {
    let cluster = Cluster::load("pods-replaced");
    assert_eq!(cluster.ask("namespace=s271").health, Health::Unknown);
    let of_deleted = text(&cluster.ask("namespace=s271-other"));
    assert!(of_deleted.contains("273 of 273 lookups"), "{of_deleted}");
}

#[test]
fn members_that_call_the_old_addresses_after_a_restart_give_a_warning() {
    let verdict = super::traffic::load("etcd-restart-ends").verdict().unwrap();
    assert_eq!(verdict.health, Health::Warning, "{}", text(&verdict));
    assert!(verdict.has_no_fault(), "{}", text(&verdict));
}
