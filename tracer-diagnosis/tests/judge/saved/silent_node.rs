//! Calls that work between two nodes refute that one of them does not answer.

use super::*;

const SILENT: &str = "next-node-silent";
/// A pod on node1 that has no failures, and one on node3.
const CLIENT: &str = "10.244.1.2";
const SERVER: &str = "10.244.3.99";

/// For 21 s, calls from node1 to two pods on node3 have had no answer. The agent of node3 has seen nothing.
fn two_silent_pods() -> Cluster {
    let mut cluster = Cluster::load("paused-node").events("node2", |_| false);
    cluster.rest.clear();
    let (mut quiet, _) = recordings::load("fine");
    quiet.time = cluster.snapshot("node1")["time"].as_str().unwrap().into();
    quiet.node = "node3".into();
    let pods = ["10.244.3.7", "10.244.3.8", SERVER];
    quiet.addresses.pods = Some(pods.map(|at| at.parse().unwrap()).into());
    *cluster.snapshot("node2") = json!(quiet);
    (cluster.nodes[1].0, cluster.nodes[1].1) = ("node3".into(), "172.30.0.13".into());
    cluster
}

/// True if node3 is blamed although `node` has a flow between the two. By default it is a busy, open connection.
fn is_blamed(mut cluster: Cluster, (node, side): (&str, &str), fields: &Value) -> bool {
    let address = if node == "node1" { SERVER } else { CLIENT };
    let mut flow = json!({"pod": "shop/other", "side": side, "address": address, "port": 8080, "open": 1, "answers": 40});
    (flow.as_object_mut().unwrap()).extend(fields.as_object().unwrap().clone());
    cluster.snapshot(node)["flows"] = json!([flow]);
    let finding = cluster.finding("client-1-a");
    assert!([SILENT, "unknown"].contains(&finding.cause), "{finding:?}");
    finding.cause == SILENT
}

#[test]
fn only_calls_that_worked_during_the_failures_clear_a_node() {
    let with_own_guess = two_silent_pods();
    let mut without = with_own_guess.clone();
    without.snapshot("node1")["node_facts"]["broken_routes"] = json!([]);
    for end in ["node1", "node3"]
        .into_iter()
        .flat_map(|node| [(node, "client"), (node, "server")])
    {
        let closed = |count: u64, is_here: bool| {
            let by_server = count * u64::from(is_here == (end.1 == "server"));
            json!({"open": 0, "outcomes": {"answered": count}, "ended_by_server": by_server})
        };
        let other_node = if end.0 == "node1" {
            "172.30.0.13"
        } else {
            "172.30.0.11"
        };
        for (fields, expected) in [
            (json!({}), false),
            (json!({"idle_seconds": 5}), false),
            (closed(2, false), false),
            (closed(40, true), false),
            // A pool has closed its idle connections.
            (closed(2, true), true),
            // They worked before the fault, and the agent may have read that only after it began.
            (json!({"idle_seconds": 40}), true),
            (json!({"idle_seconds": 17}), true),
            // They worked before the fault, and fail now.
            (json!({"waiting": 1}), true),
            (json!({"resent": 4}), true),
            (json!({"outcomes": {"stalled": 1}}), true),
            (json!({"answers": 0}), true),
            // They are not between pods of these nodes.
            (json!({"via_proxy": true}), true),
            (json!({"pod": "(host)/kubelet.service"}), true),
            (json!({"address": other_node}), true),
            (json!({"address": "10.244.2.9"}), true),
        ] {
            for cluster in [&with_own_guess, &without] {
                assert_eq!(
                    is_blamed(cluster.clone(), end, &fields),
                    expected,
                    "{end:?} {fields}"
                );
            }
        }
    }
}

#[test]
fn working_calls_clear_a_node_whose_name_sorts_before_the_clients() {
    let mut cluster = two_silent_pods();
    let (name, _, lines) = &mut cluster.nodes[0];
    *name = "node4".into();
    for line in lines {
        *line = line.to_string().replace("node1", "node4").parse().unwrap();
    }
    let end = ("node3", "server");
    assert!(!is_blamed(cluster.clone(), end, &json!({})));
    assert!(is_blamed(cluster, end, &json!({"idle_seconds": 40})));
}

#[test]
fn the_failed_calls_do_not_clear_a_node_by_working_after_a_repair() {
    let own = json!({"pod": "shop/client-1-a", "address": "10.244.3.7"});
    assert!(is_blamed(two_silent_pods(), ("node1", "client"), &own));
}

#[test]
fn a_server_that_has_recovered_is_no_evidence_against_its_node() {
    const END: &str = "2026-12-26T19:05:45Z";
    for (last_success, expected) in [
        ("2026-12-26T19:05:59Z", "unknown"),
        ("2026-12-26T19:05:37Z", SILENT),
    ] {
        let mut cluster = two_silent_pods().events("node1", |event| {
            event["pod"]["name"] != "client-1-b" || event["time"].as_str() < Some(END)
        });
        let snapshot = cluster.snapshot("node1");
        let routes = snapshot["node_facts"]["broken_routes"]
            .as_array_mut()
            .unwrap();
        routes.retain(|of| of["to"] == "10.244.3.7" || of["to"] == "10.244.3.8");
        let mut pods = snapshot["pods"].as_array_mut().unwrap().iter_mut();
        let client = pods.find(|of| of["pod"] == "client-1-b").unwrap();
        for episode in client["episodes"].as_array_mut().unwrap() {
            episode["last"] = END.into();
            episode["last_success"] = last_success.into();
        }
        assert_eq!(cluster.finding("client-1-a").cause, expected);
    }
}

/// Three clients on node1 lose their packets to node2, each at another place.
#[test]
fn a_trace_that_follows_other_calls_into_their_pod_clears_the_node() {
    use tracer_model::{
        question::Scope,
        trace::{Kind, Trace},
    };
    let is_blamed = |keep: fn(&Trace) -> bool| {
        let mut answers = super::traffic::load("three-losses-on-one-link");
        answers.scope = Scope::from_iter(["namespace=lost-packets-are-located".parse().unwrap()]);
        for answer in &mut answers.observations {
            answer.observation.snapshot.node_facts.traces.retain(keep);
        }
        causes(&answers.verdict().unwrap()).contains(&SILENT)
    };
    assert!(is_blamed(|_| false));
    assert!(!is_blamed(|trace| !trace.automatic
        && trace
            .watches
            .iter()
            .any(|of| of.target.kind == Kind::Segments)));
}
