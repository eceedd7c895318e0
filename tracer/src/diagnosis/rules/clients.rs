//! For a pod that is asked for: what its clients on this node see of it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use tracer_common::tcp::Outcome;

use super::connect_cause::explained;
use super::established::are_large_packets_lost;
use super::shared::{figures, since_first, window};
use super::{harmless, parts};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::Failure;
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::sentence::Sentence;
use crate::diagnosis::words::{counted, name};

/// Results of a connection that its server may be the cause of, and what each means.
const FAILED: [(Outcome, &str); 4] = [
    (Outcome::Timeout, "got no answer"),
    (Outcome::Refused, "were refused"),
    (
        Outcome::Unanswered,
        "were accepted, but got no answer before the client gave up",
    ),
    (Outcome::Silent, "were established, and then got no answer"),
];

/// Connections to this pod fail. One finding for each cause of the most frequent result.
pub(super) fn clients_fail(facts: &Facts) -> Vec<Finding> {
    let Some(pod) = facts.pod else {
        return Vec::new();
    };
    let own = name(pod);
    let node = facts.of_node();
    let scanners = harmless::scanners(&node);
    let of_result = |(result, means): (Outcome, &'static str)| {
        let is_to_pod = |f: &&Failure| {
            !f.is_of(pod)
                && !f.is_of_server()
                && facts.asked_pod(f) == Some(&own)
                && !scanners.contains(&f.whose())
        };
        let failures = node.recent(result);
        (
            failures.into_iter().filter(is_to_pod).collect::<Vec<_>>(),
            means,
        )
    };
    let results = FAILED.into_iter().map(of_result);
    // A restart that is over does not hide what fails since. One connection may have been cancelled.
    let most = results.max_by_key(|(failures, _)| {
        let goes_on = failures.len() > 1
            && harmless::routine(facts, failures).is_none()
            && !harmless::is_over(facts, failures);
        (goes_on, failures.len())
    });
    let Some((failures, means)) = most else {
        return Vec::new();
    };
    parts::by_reason(facts, &failures, failures.len() as u64, |_, failures| {
        finding(facts, &own, failures, means)
    })
}

fn finding(facts: &Facts, own: &str, failures: &[&Failure], means: &str) -> Option<Finding> {
    // One connection may have been cancelled.
    let [first, _, ..] = failures[..] else {
        return None;
    };
    // Has a finding of its own.
    if are_large_packets_lost(facts, failures) {
        return None;
    }
    let mut clients: BTreeMap<String, u64> = BTreeMap::new();
    for failure in failures {
        *clients
            .entry(format!("{}/{}", failure.namespace, failure.pod))
            .or_default() += 1;
    }
    let ports: BTreeSet<&str> = failures
        .iter()
        .filter_map(|f| f.towards.as_deref())
        .collect();
    let whose = match clients.len() {
        1 => clients.keys().next().cloned().unwrap_or_default(),
        pods => counted(pods as u64, "pod", "pods"),
    };
    let finding = Finding {
        subject: own.to_owned(),
        pods: vec![own.to_owned()],
        weight: Weight::Elsewhere,
        towards_here: true,
        sentence: Sentence::from(format!(
            "{} of {whose} to {own} {means} {}",
            counted(failures.len() as u64, "connection", "connections"),
            window(facts),
        ))
        .since(&since_first(facts, first)),
        since: Some(first.time.clone()),
        figures: figures([
            ("destinations", json!(ports)),
            ("recorded", json!(failures.len())),
            ("clients", json!(clients)),
        ]),
        next: "tracer events --since 5m --kind connect_failure".into(),
        ..Finding::new(Rule::ClientsFail)
    };
    let mut finding = explained(facts, finding, failures, failures.len() as u64);
    if harmless::is_over(facts, failures) {
        finding.weight = Weight::Past;
        finding.sentence.push("; that is over");
    } else if let Some((weight, why)) = harmless::routine(facts, failures) {
        finding.weight = weight;
        finding.sentence.push(why);
    }
    Some(finding)
}
