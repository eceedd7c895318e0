//! What the states of pods, nodes and Services add, and lookalikes.

use tracer_diagnosis::causes::explanation::Certainty;
use tracer_diagnosis::link::fault::Weight;
use tracer_model::facts::{Daemon, DaemonState};
use tracer_model::question::Subject;

use super::{traffic::load, *};

fn first(answers: &Answers) -> Finding {
    answers.verdict().unwrap().findings.remove(0)
}

#[test]
fn verdicts_are_as_reviewed() {
    for name in [
        "kube-proxy-ended",
        "liveness-kills",
        "liveness-port",
        "out-of-memory",
        "unready-pods",
        "unschedulable",
        "node-not-ready",
        "node-unreachable",
        "hairpin-without-backend",
        "new-pods-pending",
        "server-waits-for-tokens",
        "small-pool",
        "two-slow-replicas",
        "service-publishes-unready-pods",
        "slice-lists-deleted-pod",
        "host-port-takes-calls",
        "name-of-a-pod",
    ] {
        let verdict = load(name).verdict().unwrap();
        insta::with_settings!({ omit_expression => true, prepend_module_to_snapshot => false }, {
            insta::assert_snapshot!(name, text(&verdict));
        });
    }
}

#[test]
fn kube_proxy_is_not_blamed_while_the_slices_have_the_address() {
    let mut answers = load("kube-proxy-ended");
    answers.directory.endpoints[0]
        .listed
        .push("10.244.3.6:5000".parse().unwrap());
    assert_eq!(first(&answers).cause, "deleted-backend");
}

#[test]
fn kube_proxy_is_not_missed_on_a_node_that_does_without_it() {
    let daemon = |program: &str, state| Daemon {
        program: program.into(),
        state,
        since: None,
    };
    let with_cilium = vec![
        daemon("kube-proxy", DaemonState::Absent),
        daemon("cilium-agent", DaemonState::Running),
    ];
    for daemons in [Vec::new(), with_cilium] {
        let mut answers = load("kube-proxy-ended");
        answers.observations[0]
            .observation
            .snapshot
            .node_facts
            .daemons = daemons;
        assert!(!first(&answers).sentence.contains("does not run"));
    }
}

#[test]
fn a_network_plugin_that_has_ended_is_shown() {
    let mut answers = load("kube-proxy-ended");
    let facts = &mut answers.observations[0].observation.snapshot.node_facts;
    facts.daemons.push(Daemon {
        since: None,
        program: "flanneld".into(),
        state: DaemonState::Ended,
    });
    assert_eq!(
        first(&answers).state[0].text,
        "flanneld does not run on node node3"
    );
}

#[test]
fn a_kill_without_its_own_event_is_inferred_and_a_crash_is_no_kill() {
    let mut answers = load("liveness-port");
    let exit = &mut answers.directory.exits[0];
    exit.started.clone_from(&exit.time);
    assert_eq!(first(&answers).certainty, Certainty::Inferred);
    answers.directory.exits[0].code = 1;
    assert!(!causes(&answers.verdict().unwrap()).contains(&"probe-kills-container"));
}

#[test]
fn an_old_lack_of_memory_explains_nothing() {
    let mut answers = load("out-of-memory");
    answers.directory.exits[0].time = "2026-01-01T00:00:00Z".into();
    assert_ne!(first(&answers).cause, "container-out-of-memory");
}

#[test]
fn a_late_node_is_not_called_unreachable() {
    let mut answers = load("node-unreachable");
    answers.nodes.unanswered[0].reason = tracer_model::nodes::NoAnswer::Late { seconds: 10 };
    assert_eq!(causes(&answers.verdict().unwrap()), [""; 0]);
}

#[test]
fn hairpin_mode_is_not_blamed_for_the_service_of_other_pods() {
    let mut answers = load("hairpin-without-backend");
    answers.directory.endpoints[0].pods = vec!["shop/other".into()];
    assert_eq!(first(&answers).cause, "unknown");
}

#[test]
fn a_global_service_needs_no_endpoint_in_this_cluster() {
    for (is_global, health) in [
        (false, tracer_diagnosis::Health::Warning),
        (true, tracer_diagnosis::Health::Unknown),
    ] {
        let mut answers = load("unschedulable");
        answers.directory.endpoints[0].is_global = is_global;
        let verdict = answers.verdict().unwrap();
        let shown = text(&verdict);
        assert_eq!(verdict.health, health, "{shown}");
        assert_eq!(shown.contains("in this cluster"), is_global, "{shown}");
    }
}

/// One socket sends all queries. They are lost while the first pod is killed. 18 s later, more packets from the same port overflow
/// that pod's buffer.
#[test]
fn later_drops_from_the_same_port_do_not_explain_earlier_timeouts() {
    let findings = load("dns-pods-killed-in-turn").verdict().unwrap().findings;
    let serious = findings
        .iter()
        .filter(|finding| finding.weight > Weight::Noted);
    let causes: Vec<_> = serious.map(|finding| finding.cause).collect();
    assert_eq!(causes, ["container-out-of-memory"]);
}

#[test]
fn a_workload_without_a_ready_pod_has_one_finding_about_all_its_pods() {
    let mut answers = load("workload-starved");
    let mut second = answers.directory.pods[0].clone();
    second.pod = format!("{}2", second.pod);
    let pods = [&answers.directory.pods[0].pod, &second.pod].map(ToString::to_string);
    answers.scope = pods
        .iter()
        .map(|pod| Subject::Pod(pod.as_str().into()))
        .collect();
    answers.directory.pods.push(second);
    let mut findings = answers.verdict().unwrap().findings;
    findings.retain(|finding| finding.cause == "workload-not-ready");
    assert_eq!(findings.len(), 1);
    assert_eq!(findings[0].pods, pods);
}
