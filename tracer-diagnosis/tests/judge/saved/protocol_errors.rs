//! Error answers and failed handshakes across nodes. In `expired-certificate`, a browser gets 503 from an Envoy that rejects
//! its backend's certificate.

use tracer_model::{
    flow::Side,
    question::{Scope, Subject},
};

use super::traffic::{load, with};
use super::*;

/// Asks about the pod with this text in its name.
fn about(mut answers: Answers, name: &str) -> Answers {
    let nodes = answers.observations.iter();
    let mut flows = nodes.flat_map(|of| of.observation.snapshot.flows.iter());
    let pod = flows.find(|of| of.pod.contains(name)).unwrap().pod.clone();
    answers.scope = Scope::from_iter([Subject::Pod(pod)]);
    answers
}

/// The cause of each finding, followed by those of its effects.
fn chains(answers: &Answers) -> Vec<Vec<&'static str>> {
    let chain = |of: &Finding| {
        std::iter::once(of.cause)
            .chain(of.effects.iter().map(|of| of.cause))
            .collect()
    };
    answers
        .verdict()
        .unwrap()
        .findings
        .iter()
        .map(chain)
        .collect()
}

#[test]
fn a_503_leads_to_the_failed_handshakes_of_the_proxy_even_without_events() {
    for pod in ["browser", "ingress"] {
        let mut answers = about(load("expired-certificate"), &format!("s906/{pod}"));
        assert_eq!(chains(&answers), [["tls-handshake-failed", "http-error"]]);
        for of in &mut answers.observations {
            of.observation.events.clear();
        }
        assert_eq!(chains(&answers), [["tls-handshake-failed", "http-error"]]);
    }
}

#[test]
fn a_question_about_a_node_has_the_protocol_errors_of_its_pods() {
    let mut answers = load("expired-certificate");
    answers.scope = Scope::from_iter([Subject::Node("node1".into())]);
    assert!(chains(&answers).concat().contains(&"tls-handshake-failed"));
}

#[test]
fn rare_failures_of_a_server_do_not_explain_its_500() {
    let answers = with(
        load("expired-certificate"),
        "browser",
        Side::Client,
        |flow| {
            for of in &mut flow.traffic.errors {
                (of.error.code, of.count) = (500, 10_000);
            }
        },
    );
    assert_eq!(chains(&answers), [["http-error"]]);
}

#[test]
fn the_node_of_a_tls_server_explains_the_resets_of_its_plain_client() {
    for pod in ["s903/cart", "s903/manager"] {
        let answers = about(load("plain-to-tls"), pod);
        assert_eq!(chains(&answers), [["plain-to-tls-port"]]);
        assert_eq!(answers.verdict().unwrap().findings[0].totals.len(), 1);
    }
}
