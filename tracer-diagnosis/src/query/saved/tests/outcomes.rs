//! Failures after the handshake, and lookalikes. Other scenes ran in the same cluster.

use super::traffic::load;
use super::*;
use crate::Health;

#[test]
fn failures_after_the_handshake_have_one_finding_that_is_not_over() {
    for (name, cause) in [
        ("out-of-files", "out-of-file-descriptors"),
        ("keep-alive-race", "server-idle-timeout"),
        ("quiet-stream-cut", "closed-before-answer"),
        ("worker-killed", "closed-before-answer"),
        ("connection-stays-silent", "unknown"),
        ("hangs-for-outsider", "unknown"),
    ] {
        let verdict = load(name).verdict().unwrap();
        let findings = verdict.findings.iter();
        let found: Vec<_> = findings
            .map(|of| (of.cause.to_string(), of.is_over))
            .collect();
        assert_eq!(found, [(cause.to_owned(), false)], "{}", text(&verdict));
        assert_eq!(verdict.health, Health::FailsElsewhere, "{name}");
    }
}

#[test]
fn a_deleted_pod_is_named_although_the_clients_node_still_has_its_name() {
    let verdict = load("deleted-pod-still-named").verdict().unwrap();
    let causes: Vec<String> = verdict
        .findings
        .iter()
        .map(|of| of.cause.to_string())
        .collect();
    assert_eq!(causes, ["deleted-pod"], "{}", text(&verdict));
}

#[test]
fn cancellations_of_other_clients_and_closes_that_confirm_a_message_are_fine() {
    for name in ["poll-beside-hedging", "close-confirms-message"] {
        let verdict = load(name).verdict().unwrap();
        assert_eq!(verdict.health, Health::Fine, "{}", text(&verdict));
    }
}
