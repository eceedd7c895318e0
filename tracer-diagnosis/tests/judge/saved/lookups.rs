//! Lookups that are followed through real DNS servers, and wrong entries on the way of calls. Most are cells of the grids.

use super::traffic::load;
use super::*;

#[test]
fn verdicts_are_as_reviewed() {
    for name in [
        "arp-replies-go-astray",
        "both-tables-full",
        "bridge-entry-missing",
        "busy-connections-closed",
        "conntrack-entries-deleted",
        "corefile-without-forward",
        "dns-limit-in-flight",
        "dns-never-installed",
        "entry-fails-during-trace",
        "full-table-hits-replies",
        "machines-in-pod-range",
        "masquerade-entry-deleted",
        "masquerade-for-other-range",
        "old-mac-of-remote-pod",
        "one-upstream-answers-empty",
        "pinned-old-mac",
        "pod-records-disabled",
        "replica-answers-empty",
        "reply-lacks-entry",
        "search-domain-fails",
        "server-ignores-zone",
        "server-refuses-source",
        "solicitations-rejected",
        "tunnel-entry-missing-for-replies",
        "tunnel-entry-leads-elsewhere",
        "two-hosts-for-a-node",
        "upstream-fails-beside-busy-cpus",
        "upstream-fails-over-udp",
        "upstream-slow-for-one-client",
        "upstream-throttles",
        "upstream-truncates",
        "upstreams-disagree",
        "wrong-service-name",
    ] {
        let verdict = load(name).verdict().unwrap();
        insta::with_settings!({ omit_expression => true, prepend_module_to_snapshot => false }, {
            insta::assert_snapshot!(name, text(&verdict));
        });
    }
}

/// Under `autopath`, or for an alias, a server asks for other names than its client.
#[test]
fn an_upstream_error_is_found_without_the_same_question() {
    let mut answers = load("upstream-fails-over-udp");
    let nodes = answers.observations.iter_mut();
    let samples = nodes.flat_map(|of| &mut of.observation.snapshot.node_facts.names.queries);
    samples
        .flat_map(|of| &mut of.groups)
        .for_each(|of| of.forwarded = None);
    assert_eq!(
        answers.verdict().unwrap().findings[0].cause,
        "dns-upstream-error"
    );
}

#[test]
fn a_sample_beyond_all_limits_is_left_out() {
    let mut answers = load("server-ignores-zone");
    let nodes = answers.observations.iter_mut();
    for sample in nodes.flat_map(|of| &mut of.observation.snapshot.node_facts.names.queries) {
        sample.groups = sample.groups.iter().cycle().take(5000).cloned().collect();
    }
    assert_eq!(answers.verdict().unwrap().findings[0].cause, "unknown");
}

#[test]
fn a_replica_that_denies_a_service_is_named() {
    let verdict = load("replica-denies-service").verdict().unwrap();
    let finding = &verdict.findings[0];
    assert_eq!(finding.cause, "service-unknown-to-dns");
    assert_eq!(json!(finding.fails_because), "depends_on_receiver");
    assert!(finding.sentence.contains("replica 10.244.1.4 denied"));
}

/// The other members keep asking for it.
#[test]
fn the_name_of_a_member_that_was_scaled_away_is_a_warning() {
    let verdict = load("scaled-down-member").verdict().unwrap();
    assert_eq!(json!(verdict.health), "warning", "{}", text(&verdict));
}
