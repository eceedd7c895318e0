//! Short requests on connections that had an answer before.

use tracer_diagnosis::Health;
use tracer_model::event::Details;

use super::{traffic::load, *};

const MISSING: &str = "conntrack-entry-missing";
const DELETED: &str = "pod=s880/deleted-64d898ffd7-sqfht";

/// A program deleted conntrack entries, a firewall rejected requests, and a server lost its sockets. A fourth server reset
/// each connection after the client's goodbye.
#[test]
fn stateless_resets_are_failures_and_a_reset_after_a_goodbye_is_not() {
    let cluster = Cluster::load("short-requests-reset");
    for (about, cause, words) in [
        (DELETED, MISSING, "7 established"),
        (
            "pod=s880/rejected-d8979d9d8-24mw6",
            "firewall-rule",
            "node3",
        ),
        ("pod=s880/forgotten-548597bd65-jhq5c", "unknown", "ACK"),
    ] {
        let verdict = cluster.ask(about);
        assert_eq!(causes(&verdict), [cause]);
        assert!(text(&verdict).contains(words), "{}", text(&verdict));
    }
    let healthy = cluster.ask("pod=s880/goodbye-7777d44cdc-86dcb");
    assert_eq!(healthy.health, Health::Fine);
    assert!(!text(&healthy).contains("tried to reuse"));
}

#[test]
fn conntrack_is_blamed_only_if_a_needed_entry_is_missing_and_the_reset_is_stateless() {
    let cluster = Cluster::load("short-requests-reset");
    for field in ["untracked", "stateless_reset"] {
        let without = cluster.clone().events("node1", |event| {
            event[field] = false.into();
            true
        });
        assert_eq!(causes(&without.ask(DELETED)), ["unknown"], "{field}");
    }
    for data_path in [json!({"plugin": "cilium"}), json!({"ipvs": true})] {
        let mut other = cluster.clone();
        other.snapshot("node1")["node_facts"]["data_path"] = data_path;
        assert_eq!(causes(&other.ask(DELETED)), ["unknown"]);
    }
}

#[test]
fn keepalives_are_suggested_only_if_the_lost_connections_were_idle() {
    let mut cluster = Cluster::load("short-requests-reset");
    cluster.snapshot("node1")["node_facts"]["last_connects"] =
        json!([{"address": "10.96.189.176:7000", "time": "2027-01-01T09:54:19Z"}]);
    for (idle_seconds, is_suggested) in [(0.5, false), (300.0, true)] {
        let changed = cluster.clone().events("node1", |event| {
            event["idle_seconds"] = idle_seconds.into();
            true
        });
        let verdict = changed.ask(DELETED);
        assert_eq!(causes(&verdict), [MISSING]);
        let text = text(&verdict);
        assert_eq!(text.contains("keepalives"), is_suggested, "{text}");
    }
}

#[test]
fn a_fine_verdict_shows_the_resets_of_idle_connections() {
    let verdict = load("idle-connections-reset").verdict().unwrap();
    assert!(verdict.has_no_fault());
    assert!(text(&verdict).contains("tried to reuse"));
}

/// A gateway closed each download after 6 s. curl makes one request on each connection.
#[test]
fn a_cut_download_has_the_time_limit_and_is_not_taken_for_a_later_request() {
    let verdict = Cluster::load("download-cut").ask("namespace=s601");
    assert_eq!(causes(&verdict), ["closed-before-answer"]);
    assert_eq!(verdict.health, Health::Warning);
    let finding = json!(verdict.findings[0]).to_string();
    assert!(verdict.findings[0].why.contains("6.0 s"), "{finding}");
    assert!(!finding.contains("reused"), "{finding}");
}

/// On a busy node, the login can take longer than the pause before the goodbye.
#[test]
fn a_reset_after_the_clients_goodbye_hits_no_connection_in_use() {
    for (is_announced, health) in [(true, Health::Fine), (false, Health::Warning)] {
        let mut answers = load("pooler-resets-after-goodbye");
        for node in &mut answers.observations {
            for event in &mut node.observation.events {
                if let Details::ConnectFailure(connection) = &mut event.details {
                    connection.dialogue.longest_pause_ms = 900.try_into().ok();
                    connection.dialogue.close_announced &= is_announced;
                }
            }
        }
        assert_eq!(answers.verdict().unwrap().health, health);
    }
}
