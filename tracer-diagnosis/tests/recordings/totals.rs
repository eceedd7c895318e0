//! No failure is in two totals, and all questions give the same counts.

use std::collections::BTreeMap;

use serde_json::json;
use tracer_diagnosis::{Answers, Verdict, verdict::finding::Total, words::name};
use tracer_model::event::Details;
use tracer_model::question::{Scope, Subject};
use tracer_model::snapshot::Episode;

use crate::cases::{case, check_all};

/// By pod, kind and cause.
type Counts = BTreeMap<(String, String, &'static str), u64>;

fn ask(answers: &mut Answers, subjects: &[Subject]) -> Option<Verdict> {
    answers.scope = subjects.iter().cloned().collect::<Scope>();
    answers.verdict().ok()
}

/// The failed calls of all findings and their effects. Harmless ones are not shown for every question.
fn counts(verdict: &Verdict) -> Counts {
    let mut counts = Counts::new();
    let mut add = |cause, totals: &[Total]| {
        for total in totals {
            for (pod, failed) in &total.by_pod {
                *counts
                    .entry((pod.clone(), total.kind.clone(), cause))
                    .or_default() += failed;
            }
        }
    };
    for finding in verdict.findings.iter().filter(|of| of.harmless.is_none()) {
        add(finding.cause, &finding.totals);
        for effect in &finding.effects {
            add(effect.cause, &effect.totals);
        }
    }
    counts
}

/// The kind of the totals that have the failures of this counter.
fn kind_of(episode: &Episode) -> String {
    match (&*episode.signal.to_string(), &*episode.cause.to_string()) {
        ("dns", "server") => "lookups_with_error".into(),
        ("dns", _) => "lookups_failed".into(),
        ("dns_slow", _) => "lookups_slow".into(),
        ("connect_slow", _) => "connects_slow".into(),
        (signal, result) => format!("{signal}s_{result}"),
    }
}

/// The counts that are larger than the kernel's own.
fn excess(answers: &Answers, counts: &Counts) -> Vec<String> {
    let mut sums: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for ((pod, kind, _), failed) in counts {
        *sums.entry((pod, kind)).or_default() += failed;
    }
    let flaw = |((name, kind), sum): ((&str, &str), u64)| {
        let (mut counted, mut uncounted) = (0, 0);
        for node in answers.observations.iter().map(|of| &of.observation) {
            let pods = node.snapshot.pods.iter();
            let own = pods.filter(|of| name.split_once('/') == Some((&of.namespace, &of.pod)));
            let episodes = own.flat_map(|of| &of.figures.episodes);
            let failed: u64 = episodes
                .filter(|of| kind_of(of) == kind)
                .map(|of| of.recent_failed)
                .sum();
            counted += failed;
            // Each node has owners such as the kubelet under the same name, and one of them may have only events.
            if failed == 0 {
                let events = node.events.iter().filter(|of| of.pod.to_string() == name);
                let alike = events.filter(|of| {
                    matches!(&of.details, Details::ConnectFailure(call)
                        if kind.strip_prefix("connects_") == json!(call.result).as_str())
                });
                uncounted += alike.map(|of| 1 + u64::from(of.omitted)).sum::<u64>();
            }
        }
        // A pod above `--max-pods` has only events, and so has a failure since the last reading.
        (counted > 0 && sum > counted + uncounted)
            .then(|| format!("{name} has {sum} of {counted} {kind}"))
    };
    sums.into_iter().filter_map(flaw).collect()
}

/// Asks about the cluster, and in every other way about the pod with the most failed calls.
#[test]
fn all_questions_count_each_failure_once() {
    check_all(|answers| {
        let asked = &mut answers.clone();
        let Some(all) = ask(asked, &[Subject::All]).map(|of| counts(&of)) else {
            return Vec::new();
        };
        let mut flaws = excess(answers, &all);
        // Each node has owners such as the kubelet under the same name.
        let is_on_one_node = |pod: &str| {
            let nodes = answers.observations.iter().map(|of| &of.observation);
            let having = nodes.filter(|node| {
                node.snapshot.pods.iter().any(|of| name(of) == pod)
                    || node.events.iter().any(|of| of.pod.to_string() == pod)
            });
            having.count() == 1
        };
        let is_call = |kind: &str| kind.starts_with("connect") || kind.starts_with("lookups");
        let calls = all
            .iter()
            .filter(|((pod, kind, _), _)| is_call(kind) && is_on_one_node(pod));
        let Some((key @ (pod, kind, _), failed)) = calls.max_by_key(|(_, failed)| **failed) else {
            return flaws;
        };
        let events = answers
            .observations
            .iter()
            .flat_map(|node| node.observation.events.iter().map(|of| (&node.name, of)));
        let own: Vec<_> = events
            .filter(|(_, of)| of.pod.to_string() == *pod)
            .collect();
        let Some((node, event)) = own.first() else {
            return flaws;
        };
        let mut questions = vec![
            vec![Subject::Pod(pod.clone())],
            vec![
                Subject::Pod(pod.clone()),
                Subject::Pod(format!("{pod}-replica")),
            ],
            vec![Subject::Namespace(event.pod.namespace().to_owned())],
            vec![Subject::Node((*node).clone())],
        ];
        // A Service has all of a pod's failures only if the pod calls nothing else.
        let mut services = own.iter().map(|(_, of)| of.peer.as_ref()?.service.clone());
        let service = services.next().flatten();
        let service = service.filter(|first| services.all(|of| of.as_ref() == Some(first)));
        questions.extend(service.map(|name| vec![Subject::Service(name)]));
        for question in questions {
            let counts = ask(asked, &question).map_or_default(|of| counts(&of));
            flaws.extend(excess(answers, &counts));
            // This cause counts the same resets by their flow, which is read a moment before the events.
            let of_flow = (
                pod.clone(),
                "handshakes_failed".to_owned(),
                "plain-to-tls-port",
            );
            if !counts.contains_key(key)
                && counts
                    .get(&of_flow)
                    .is_some_and(|of| of.abs_diff(*failed) <= 1)
            {
                continue;
            }
            // A narrow question reads more flows, and may find a better cause for the same failures.
            let alike = counts
                .iter()
                .filter(|(of, _)| (&of.0, &of.1) == (pod, kind));
            if counts
                .get(key)
                .copied()
                .unwrap_or(alike.map(|(_, count)| count).sum())
                != *failed
            {
                flaws.push(format!(
                    "{key:?} is {failed} for the cluster, and {question:?} has {counts:?}"
                ));
            }
        }
        flaws
    });
}

/// The server's node has a blocked client too, and drops the SYNs of three others.
#[test]
fn a_call_does_not_count_again_as_its_dropped_packet() {
    let answers = case("ten-faults");
    let verdict = answers.verdict().unwrap();
    let totals = verdict.findings[0].totals.iter();
    let totals: Vec<_> = totals.map(|of| (&*of.kind, of.failed)).collect();
    assert_eq!(totals, [("connects_timeout", 240), ("lookups_failed", 50)]);
}
