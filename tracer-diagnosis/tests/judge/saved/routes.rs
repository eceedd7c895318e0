//! Faults with a node, a node port, the API server or an outside host at one end, and what looks like them.

use std::fs::File;

use tracer_diagnosis::{Verdict, causes::explanation::Certainty, recordings};
use tracer_model::recording::Saved;

use super::judge;

/// The verdict on a recording in which some texts are replaced.
fn changed(name: &str, changes: &[(&str, &str)]) -> Verdict {
    let file = File::open(recordings::cluster_folder().join(format!("{name}.recording.gz")));
    let Saved::Bundle(text) = Saved::read(file.unwrap()).unwrap() else {
        panic!("{name} has only one node");
    };
    let text = changes.iter().fold(text, |text, (old, new)| {
        assert!(text.contains(old), "{name} lacks {old}");
        text.replace(old, new)
    });
    judge(&[text.as_bytes()]).unwrap()
}

#[test]
fn a_lookalike_gets_another_cause() {
    for (name, cause, change, instead) in [
        // The rule drops more than invalid packets.
        (
            "rule-drops-forgotten-flows",
            "conntrack-entry-missing",
            ("ct state invalid", "dport 6379"),
            "firewall-rule",
        ),
        // No call reaches an endpoint, whatever its port is.
        (
            "entries-for-reused-ports",
            "stale-conntrack-entry",
            (r#""answered":true"#, r#""answered":false"#),
            "stale-service-rule",
        ),
        // Another program than that of the first endpoint listens on the other nodes.
        (
            "host-servers-on-other-port",
            "wrong-target-port",
            (
                r#""nginx","pod":"s302/apiserver-1"#,
                r#""other","pod":"s302/apiserver-1"#,
            ),
            "port-closed",
        ),
        // The API server has not shown that the address is nobody's.
        (
            "outside-allow-list",
            "outside-server-silent",
            (
                r#"{"kind":"outside","like_pods":false}"#,
                r#"{"kind":"unknown"}"#,
            ),
            "unknown",
        ),
        // The port is not one for TLS.
        (
            "ingress-plain-to-tls",
            "plain-to-tls-port",
            ("8443", "8080"),
            "closed-before-answer",
        ),
        // The DNS server fails to call another Service than the API server's.
        (
            "dns-server-without-api-server",
            "outside-server-silent",
            ("default/kubernetes", "default/metrics"),
            "dns-upstream-silent",
        ),
    ] {
        assert_eq!(changed(name, &[]).findings[0].cause, cause, "{name}");
        assert_eq!(
            changed(name, &[change]).findings[0].cause,
            instead,
            "{name}"
        );
    }
}

#[test]
fn an_outside_address_that_resembles_those_of_pods_is_only_inferred() {
    let verdict = changed(
        "outside-allow-list",
        &[(r#""like_pods":false"#, r#""like_pods":true"#)],
    );
    let first = &verdict.findings[0];
    assert_eq!(
        (first.cause, first.certainty),
        ("outside-server-silent", Certainty::Inferred)
    );
}

#[test]
fn both_ends_of_a_fault_and_its_start_are_one_finding() {
    for name in [
        "rule-drops-forgotten-flows",
        "slice-and-ending-pod",
        "pod-ends-while-called",
    ] {
        assert_eq!(changed(name, &[]).findings.len(), 1, "{name}");
    }
}

#[test]
fn an_outside_server_comes_with_what_its_operators_need() {
    let verdict = changed("outside-allow-list", &[]);
    let figures = &verdict.findings[0].figures;
    assert_eq!(
        [&figures["source"], &figures["device"], &figures["next_hop"]],
        ["172.30.0.11", "eth0", "172.30.0.10"]
    );
}
