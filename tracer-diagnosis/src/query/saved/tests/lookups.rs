//! Lookups that are followed through real DNS servers, and wrong entries on the way of calls. Most are cells of the grids.

use super::traffic::load;
use super::*;

#[test]
fn verdicts_are_as_reviewed() {
    for (name, cause) in crate::recordings::OF_CLUSTER {
        let verdict = load(name).verdict().unwrap();
        assert_eq!(verdict.findings[0].cause, *cause, "{name}");
        insta::with_settings!({ omit_expression => true, prepend_module_to_snapshot => false }, {
            insta::assert_snapshot!(*name, text(&verdict));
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
