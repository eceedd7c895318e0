//! What working connections show, and lookalikes. Each recording keeps its own question and namespace.

use tracer_diagnosis::{Health, evidence::hop::Hop};
use tracer_model::{
    flow::{Flow, Side},
    observation::Observation,
    question::{Scope, Subject},
    recording::Recording,
};

use super::*;

pub(super) fn load(name: &str) -> Answers {
    let file = recordings::cluster_folder().join(format!("{name}.recording.gz"));
    answers(&[&std::fs::read(file).unwrap()]).unwrap()
}

/// Changes the flows in which pods with this text in their names are this end.
pub(super) fn with(
    mut answers: Answers,
    pod: &str,
    side: Side,
    change: impl Fn(&mut Flow),
) -> Answers {
    let nodes = answers.observations.iter_mut();
    let flows = nodes.flat_map(|of| of.observation.snapshot.flows.iter_mut());
    flows
        .filter(|of| of.pod.contains(pod) && of.side == side)
        .for_each(change);
    answers
}

fn first(answers: &Answers) -> Finding {
    answers.verdict().unwrap().findings.remove(0)
}

/// The proof of a verdict that is fine.
#[track_caller]
fn proof(answers: &Answers) -> String {
    let mut verdict = answers.verdict().unwrap();
    assert!(verdict.has_no_fault(), "{}", text(&verdict));
    verdict.sentences.remove(0)
}

#[test]
fn verdicts_are_as_reviewed() {
    for name in [
        "wrong-password",
        "envoy-circuit-breaker",
        "envoy-app-on-loopback",
        "server-answers-errors",
        "server-exports-in-vain",
        "uneven-replicas",
        "hung-replica",
        "answers-lost",
        "lossy-link",
        "sidecar-resets",
        "throttled-start",
    ] {
        insta::with_settings!({ omit_expression => true, prepend_module_to_snapshot => false }, {
            insta::assert_snapshot!(name, text(&load(name).verdict().unwrap()));
        });
    }
}

#[test]
fn connections_that_failed_or_wait_are_not_called_answered() {
    let shown = proof(&with(
        load("wrong-password"),
        "/core-",
        Side::Client,
        |of| {
            of.traffic.outcomes.insert("reset".into(), 1);
            (of.traffic.open, of.traffic.waiting) = (2, 2);
            of.traffic.longest_wait_seconds = 25.0;
        },
    ));
    assert!(
        !shown.contains("All ")
            && shown.contains("1 was reset before an answer; 2 have waited up to 25 s"),
        "{shown}"
    );
}

#[test]
fn an_agent_without_flows_gives_no_proof() {
    let mut answers = load("wrong-password");
    let home = answers
        .observations
        .iter_mut()
        .find(|of| of.name == "node1");
    home.unwrap().observation.snapshot.flows = None.into();
    assert!(answers.verdict().unwrap().proof.is_none());
}

#[test]
fn one_node_gives_the_proof_with_addresses() {
    let mut answers = load("wrong-password");
    answers.observations.retain(|of| of.name == "node1");
    let Observation {
        snapshot, events, ..
    } = answers.observations.remove(0).observation;
    let recording = Recording {
        snapshot,
        events,
        is_redacted: false,
    };
    let pod = answers.scope.only_pod().unwrap().parse().unwrap();
    let shown =
        text(&tracer_diagnosis::query::node_recording::verdict(&recording, Some(&pod)).unwrap());
    assert!(shown.contains("All 3 connections to 10.96."), "{shown}");
}

#[test]
fn a_fault_that_began_after_the_last_call_is_only_a_note() {
    let answers = with(load("envoy-app-on-loopback"), "/api-", Side::Server, |of| {
        of.traffic.idle_seconds = 58.0;
    });
    assert!(proof(&answers).contains("after the last call"));
}

#[test]
fn a_service_fails_if_a_server_behind_its_pods_answers_with_errors() {
    let mut answers = load("server-answers-errors");
    let mut pods = answers
        .directory
        .hosts
        .iter()
        .filter_map(|of| of.pod.clone());
    let web = pods.find(|of| of.contains("/web-")).unwrap();
    answers.scope = Scope::from_iter([Subject::Service("s961/web".into()), Subject::Pod(web)]);
    assert_eq!(first(&answers).cause, "service-selects-no-pod");
}

#[test]
fn a_client_gets_the_fault_of_a_server_only_if_that_waits_for_its_calls() {
    let mut answers = load("server-answers-errors");
    // Only the timeouts of the first server are left.
    answers.observations.retain(|of| of.name != "node3");
    let answering_in = |seconds| {
        with(answers.clone(), "/web-", Side::Server, |of| {
            of.traffic.outcomes.clear();
            (of.traffic.answers, of.traffic.waiting) = (12, 0);
            of.traffic.answer_seconds = Some(seconds);
        })
    };
    assert!(
        first(&answering_in(1.0))
            .sentence
            .contains("get errors from s961/web-")
    );
    assert!(proof(&answering_in(0.002)).contains("does not wait for these calls"));
}

#[test]
fn a_proxy_whose_retries_succeed_does_not_fail_its_clients() {
    let mut answers = with(
        load("server-exports-in-vain"),
        "/quiet-",
        Side::Server,
        |of| {
            of.traffic.outcomes.clear();
            of.traffic.answers = 20;
        },
    );
    let called = first(&answers).destination.unwrap();
    let node = answers
        .observations
        .iter_mut()
        .find(|of| of.name == "node2");
    let flows = &mut node.unwrap().observation.snapshot.flows;
    let pod = &flows
        .iter()
        .find(|of| of.pod.contains("/quiet-"))
        .unwrap()
        .pod;
    let retries = json!({"pod": pod, "side": "client", "address": called.ip(), "port": called.port(), "outcomes": {"answered": 20}});
    flows.push(serde_json::from_value(retries).unwrap());
    assert!(proof(&answers).contains("its retries seem to succeed"));
}

#[test]
fn a_server_that_fails_others_is_a_finding_if_the_subject_waits_at_that_port() {
    let mut cluster = Cluster::load("stopped-database");
    let database = cluster.ask("all").findings.remove(0).figures["server_pod"].clone();
    let mut ask = |port: u16, waiting: u64| {
        cluster.snapshot("node3")["flows"] = json!([{"pod": "shop/patient", "side": "client", "address": "10.244.3.99",
            "last_owner": database, "port": port, "open": 1, "waiting": waiting, "answers": 5}]);
        cluster.ask("pod=shop/patient")
    };
    assert_eq!(causes(&ask(5432, 1)), ["process-stopped"]);
    assert_eq!(
        [ask(5432, 0).health, ask(9187, 1).health],
        [Health::Fine; 2]
    );
}

#[test]
fn replicas_that_are_alike_or_not_watched_get_no_note() {
    let alike = with(load("uneven-replicas"), "/slow-", Side::Server, |of| {
        of.traffic.answer_seconds = Some(0.4);
    });
    assert!(!proof(&alike).contains("slower"));
    let mut unwatched = load("uneven-replicas");
    unwatched.observations.retain(|of| of.name != "node2");
    assert!(!proof(&unwatched).contains("uneven"));
}

#[test]
fn requests_of_another_client_are_no_witness() {
    assert_eq!(first(&load("hung-replica")).hop, Some(Hop::ServerPod));
    let other = with(load("hung-replica"), "/hung-", Side::Server, |of| {
        of.address = [10, 244, 1, 250].into();
    });
    assert_eq!(first(&other).hop, None);
}

#[test]
fn a_late_answer_is_not_called_lost() {
    let late = with(load("answers-lost"), "/api-", Side::Server, |of| {
        of.traffic.answer_seconds = Some(3.0);
    });
    let shown = text(&late.verdict().unwrap());
    assert!(
        shown.contains("but does not answer") && !shown.contains("server pod ok"),
        "{shown}"
    );
}

#[test]
fn no_link_is_blamed_if_all_pairs_of_nodes_lose_packets() {
    let everywhere = with(load("lossy-link"), "/", Side::Server, |of| {
        of.traffic.resent = of.traffic.packets / 10;
    });
    let shown = text(&everywhere.verdict().unwrap());
    assert!(
        shown.contains("[path-loses-packets]") && !shown.contains("link of node"),
        "{shown}"
    );
}

#[test]
fn a_lossy_link_does_not_explain_a_server_that_answers_nothing() {
    assert_eq!(
        causes(&load("lossy-link").verdict().unwrap()),
        ["path-loses-packets"]
    );
    let silent = with(load("lossy-link"), "/c2-", Side::Client, |of| {
        of.traffic.outcomes.clear();
        of.traffic.answers = 0;
    });
    assert!(causes(&silent.verdict().unwrap()).contains(&"unknown"));
}

#[test]
fn prompt_or_rare_calls_do_not_explain_a_late_server() {
    let waits = |change: fn(&mut Flow)| {
        let answers = with(load("small-pool"), "records", Side::Client, change);
        first(&answers)
            .sentence
            .contains("waits for another server")
    };
    assert!(waits(|_| {}));
    assert!(!waits(|of| of.traffic.answer_seconds = Some(0.002)));
    assert!(!waits(|of| of.traffic.answers = 4));
}

#[test]
fn a_server_is_not_blamed_for_resets_that_it_has_not_sent() {
    assert_eq!(first(&load("sidecar-resets")).cause, "reset-by-server");
    let on_the_way = with(load("sidecar-resets"), "/api-", Side::Server, |of| {
        let count = of.traffic.outcomes.remove("reset").unwrap_or_default();
        of.traffic.outcomes.insert("given_up".into(), count);
    });
    assert_eq!(first(&on_the_way).cause, "unknown");
}
