//! Causes that need the facts of two nodes, and their lookalikes. In the recordings of the score, the client is on node1 and
//! the server on node2.

use tracer_diagnosis::evidence::hop::Hop;

use super::*;

const BLOCKED: &str = "score/between-security_group_blocks_vxlan";
const NEW_MAC: &str = "score/between-tunnel_mac_changed";
const DELETED: &str = "score/report-tunnel_deleted";

impl Cluster {
    /// Replaces a value in the snapshot of a node.
    fn set(mut self, node: &str, pointer: &str, value: Value) -> Self {
        let node = self.nodes.iter_mut().find(|of| of.0 == node).unwrap();
        *node.2[1].pointer_mut(pointer).unwrap() = value;
        self
    }

    /// The first finding of the client that the score asked about.
    fn of_client(&self) -> Finding {
        let events = self.nodes.iter().flat_map(|of| &of.2[2..]);
        let mut namespaces = events.filter_map(|of| of["pod"]["namespace"].as_str());
        let trial = namespaces.find(|of| of.starts_with("trial-")).unwrap();
        self.ask(&format!("pod={trial}/client")).findings.remove(0)
    }
}

#[test]
fn a_tunnel_is_blamed_only_if_its_counters_cover_the_calls() {
    for (name, node, field, value, cause) in [
        // The packets arrive, as for a dead pod.
        (
            BLOCKED,
            "node2",
            "/devices/0/silent_seconds",
            json!(0),
            "unknown",
        ),
        (
            NEW_MAC,
            "node2",
            "/devices/0/unaddressed_seconds",
            json!(0),
            "unknown",
        ),
        // They have not left.
        (
            BLOCKED,
            "node1",
            "/devices/0/idle_seconds",
            json!(99),
            "unknown",
        ),
        // The device was deleted after the calls.
        (DELETED, "node2", "/unchanged_seconds", json!(0), "unknown"),
        // The agent is of an older release.
        (DELETED, "node2", "", Value::Null, "unknown"),
        (
            BLOCKED,
            "node2",
            "/devices/0/disabled",
            json!(true),
            "device-down",
        ),
    ] {
        let cluster = Cluster::load(name);
        assert_ne!(cluster.of_client().cause, cause, "{name}");
        let changed = cluster.set(node, &format!("/node_facts/tunnels{field}"), value);
        assert_eq!(changed.of_client().cause, cause, "{name} {field}");
    }
}

#[test]
fn calls_that_began_before_the_tunnel_fell_silent_do_not_blame_it() {
    let cluster = Cluster::load(BLOCKED).events("node1", |event| {
        event["waited_seconds"] = 127.into();
        true
    });
    assert_eq!(cluster.of_client().cause, "unknown");
}

#[test]
fn a_tunnel_that_fell_silent_between_two_reports_is_not_blamed() {
    let mut cluster = Cluster::load(BLOCKED);
    cluster.nodes[1].2.iter_mut().for_each(|of| shift(of, 20));
    assert_eq!(cluster.of_client().cause, "unknown");
}

#[test]
fn missing_acknowledgements_alone_are_no_mtu_problem() {
    let cluster = Cluster::load("score/report-overlay_mtu");
    let cluster = cluster.set("node2", "/node_facts/stuck_transfers", json!([]));
    assert_eq!(cluster.of_client().cause, "unknown");
}

#[test]
fn only_the_port_of_the_probe_explains_why_a_pod_is_not_ready() {
    for (field, value, is_explained) in [
        ("listeners", json!(["[::]:9000"]), true),
        ("listeners", json!(["[::]:8080"]), false),
        ("address", json!("10.244.2.9:9090"), false),
    ] {
        let mut cluster = Cluster::load("score/report-bound_to_loopback");
        let ports = &mut cluster.nodes[1].2[1]["node_facts"]["closed_ports"];
        for port in ports.as_array_mut().unwrap() {
            port[field] = value.clone();
        }
        let finding = cluster.of_client();
        assert_eq!(finding.cause, "service-pods-not-ready");
        assert_eq!(finding.why.contains("probe calls"), is_explained, "{value}");
    }
}

#[test]
fn a_pod_of_another_workload_is_wrong_once_it_had_time_to_start() {
    let new = Cluster::load("score/report-selector_too_broad");
    assert_eq!(new.of_client().cause, "not-listening-yet");
    let old = new.set("node2", "/new_pods", json!([]));
    assert_eq!(old.of_client().cause, "service-selects-wrong-pod");
    // One workload, and a Service of which no pod answers.
    for (field, value) in [
        ("/peer/service_state/workloads", json!([])),
        ("/in_a_row", json!(9999)),
    ] {
        let changed = old.clone().events("node1", |event| {
            if let Some(own) = event.pointer_mut(field) {
                *own = value.clone();
            }
            true
        });
        assert_eq!(changed.of_client().cause, "port-closed", "{field}");
    }
}

/// The recordings are from the test of this incident, without the names that one node knew of another's namespace.
#[test]
fn the_sick_node_of_a_gossip_cluster_comes_first() {
    for name in ["gossip-paused", "gossip-lossy"] {
        let cluster = Cluster::load(name);
        let first = cluster.ask("all").findings.remove(0);
        assert_eq!(first.cause_node.as_deref(), Some("n3"), "{first:?}");
        let blind = cluster
            .clone()
            .events("n3", |of| of["kind"] != "drop" && of["result"] != "unread");
        for cluster in [blind, cluster.without("n3", "it did not answer within 5 s")] {
            let verdict = cluster.ask("all");
            let headline = verdict.findings[0].headline.to_lowercase();
            assert!(headline.contains("node n3"), "{name}: {}", text(&verdict));
        }
    }
}

#[test]
fn a_target_port_that_no_pod_has_is_the_fault_of_the_service() {
    for (is_declared, hop, check) in [
        (
            false,
            Hop::Service,
            "kubectl describe service -n shop prices",
        ),
        (true, Hop::ServerPod, "ss -ltnp"),
    ] {
        let cluster = Cluster::load("ten-faults").events("node1", |event| {
            if let Some(state) = event.pointer_mut("/peer/service_state") {
                state["declared"] = is_declared.into();
            }
            true
        });
        let finding = cluster.finding("to-prices");
        assert_eq!(
            (finding.cause, finding.hop),
            ("listens-on-other-port", Some(hop))
        );
        assert!(finding.next.ends_with(check), "{}", finding.next);
        assert_eq!(finding.why.contains("targetPort is 8080"), !is_declared);
    }
}

const TARGET_PORT: &str = "score/sregym-target_port";

/// The hop that is blamed if the client's count of failures in a row is changed, and its agent may have started meanwhile.
fn hop_with_runs(has_restarted: bool, count: impl Fn(u64) -> u64) -> Option<Hop> {
    let mut started = None;
    let mut cluster = Cluster::load(TARGET_PORT).events("node1", |event| {
        if let Some(run) = event["in_a_row"].as_u64() {
            if run == 10 && has_restarted {
                started = Some(event["time"].clone());
            }
            event["in_a_row"] = count(run).into();
        }
        true
    });
    if let Some(time) = started {
        cluster.snapshot("node1")["watched_since"] = time;
    }
    cluster.ask("pod=trial-7/client").findings[0].hop
}

/// The recording has two events that are newer than its counters.
#[test]
fn late_events_and_a_count_at_its_limit_do_not_show_a_pod_that_answers() {
    assert_eq!(hop_with_runs(false, |run| run), Some(Hop::Service));
    assert_eq!(
        hop_with_runs(false, |_| u16::MAX.into()),
        Some(Hop::Service)
    );
}

#[test]
fn a_count_that_an_upgrade_starts_again_does_not_show_a_pod_that_answers() {
    let once = |run| if run > 10 { run - 10 } else { run };
    let often = |run| (run - 1) % 10 + 1;
    assert_eq!(hop_with_runs(true, once), Some(Hop::Service));
    assert_eq!(hop_with_runs(false, once), Some(Hop::ServerPod));
    assert_eq!(hop_with_runs(true, often), Some(Hop::ServerPod));
}

#[test]
fn a_question_about_several_services_has_the_callers_of_each() {
    let cluster = Cluster::load(TARGET_PORT);
    let about = |words: &[&str]| cluster.ask(&words.join("\nabout ")).findings;
    let (pod, other) = ("pod=trial-7/server", "service=trial-7/other");
    for service in [
        [other, "service=trial-7/server"],
        ["service=trial-7/server", other],
    ] {
        let findings = about(&[pod, service[0], service[1]]);
        let hops: Vec<_> = findings.iter().map(|of| of.hop).collect();
        assert_eq!(hops, [Some(Hop::Service)]);
    }
    assert!(about(&[other, "service=trial-7/third"]).is_empty());
}
