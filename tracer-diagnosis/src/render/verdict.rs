//! The verdict of a judgement.

use std::collections::{BTreeMap, BTreeSet};

use tracer_common::Hook;
use tracer_model::nodes::{NoAnswer, Nodes, Unanswered};
use tracer_model::text::printable;

use super::chain::{Context, finding};
use super::proof::{self, sentence};
use super::{blind_spots, calls, doubts, other_calls, past, states, unread};
use crate::causes::command::Command;
use crate::causes::throttling_note;
use crate::evidence::cluster::{Cluster, Node};
use crate::judge::{
    Judgement, Question,
    health::{blind_nodes, unknown_pods},
};
use crate::link::fault::Weight;
use crate::verdict::finding::Finding;
use crate::verdict::proof::Proof;
use crate::verdict::{Health, MOST_FINDINGS, Verdict, Watched};
use crate::words::{argument, counted, list};

/// Most lines on what agents cannot know.
const BLIND_SPOTS: usize = 10;
/// Most lines on calls that have become slower.
const SLOWDOWNS: usize = 2;

/// `subject`: the question for people, if several nodes could be asked. `limits`: lines about what their answers lack.
pub fn verdict(
    cluster: &Cluster,
    question: &Question,
    judgement: &Judgement,
    (subject, limits): (Option<&str>, Vec<String>),
) -> Verdict {
    let (home, scope, chains) = (question.home, question.scope, &judgement.chains);
    let outliers = cluster.connections.outliers();
    let context = Context::new(cluster, question, &outliers);
    let findings: Vec<Finding> = chains
        .iter()
        .take(MOST_FINDINGS)
        .map(|chain| finding(chain, &context))
        .collect();
    let (health, doubts) = judgement.health(cluster, question);
    let doubts = doubts::lines(&doubts, &cluster.connections);
    let doubts: Vec<String> = doubts.iter().map(|line| sentence(line)).collect();
    let is_clear = matches!(health, Health::Fine | Health::Unknown);
    let has_no_fault = is_clear || !doubts.is_empty();
    let unread = unread::answers(cluster).filter(|_| has_no_fault);
    let but = unread.as_ref().map_or_else(String::new, |of| {
        format!("; answers that tracer could not read ({of}) may be errors")
    });
    let all_clear = is_clear.then(|| sentence(&(all_clear(cluster, question, judgement) + &but)));
    let proof = has_no_fault
        .then(|| proof::of(judgement, &context))
        .flatten();
    let throttling = has_no_fault
        .then(|| throttling_note(cluster, scope))
        .flatten();
    // A proof has them as notes.
    let pods = cluster
        .directory()
        .troubled_pods()
        .filter(|_| has_no_fault && proof.is_none());
    let pods = states::of_pods(cluster, pods);
    let corrections = all_clear
        .as_ref()
        .and_then(|_| calls::corrections(&judgement.ledger, &findings));
    let all_clear: Vec<String> = all_clear
        .into_iter()
        .chain(doubts.iter().cloned())
        .chain(corrections.map(|line| sentence(&line)))
        .chain(slowdowns(cluster).map(|line| sentence(&line)))
        .chain(proof.iter().flat_map(Proof::sentences))
        .chain(pods.iter().map(|of| sentence(&of.text)))
        .chain(throttling.map(|note| sentence(&note)))
        .collect();
    let first = findings
        .iter()
        .all(|finding| finding.weight <= Weight::Noted)
        .then(|| all_clear.join(" "));
    let sentences = first
        .into_iter()
        .chain(findings.iter().map(|of| sentence(&of.sentence)));
    let has_failures = findings.iter().any(|of| of.weight != Weight::Harmless);
    let mut blind_spots = cluster.asked.map_or_default(crate::render::nodes::missing);
    blind_spots.extend(limits);
    blind_spots.extend(states::unread(cluster.directory()));
    blind_spots.extend(of_unknown_pods(cluster));
    blind_spots.extend(bad_declarations(cluster));
    blind_spots.extend(of_agents(cluster, question, has_failures));
    // The line of a harmless finding has no place for its doubt.
    let harmless = findings.iter().filter(|of| of.harmless.is_some());
    let unclear: BTreeSet<&String> = harmless.flat_map(|of| &of.unknown).collect();
    blind_spots.extend(unclear.into_iter().cloned());
    let mut unknown = blind_spots.clone();
    let of_findings = findings
        .iter()
        .flat_map(|of| of.unknown.iter().chain(&of.unchecked))
        .cloned();
    let always = home.map(|home| {
        blind_spots::always(
            &home.evidence.counters,
            scope.only_pod(),
            findings.is_empty(),
        )
    });
    for line in of_findings.chain(always.unwrap_or_default()) {
        if !unknown.contains(&line) {
            unknown.push(line);
        }
    }
    let snapshot = home.unwrap_or(cluster.nodes[0]).evidence.counters.snapshot;
    let gaps = cluster.asked.and_then(gaps);
    // The only pod of a workload does not stand for its deleted ones.
    let mut affected = findings.iter().flat_map(|of| &of.pods);
    let has_more_pods = scope
        .only_pod()
        .is_some_and(|only| affected.any(|pod| pod != only && scope.has_pod(pod)));
    Verdict {
        subject: subject.map(str::to_owned),
        node: home
            .filter(|_| !has_more_pods)
            .map(|of| of.name)
            .or(scope.node())
            .unwrap_or_default()
            .to_owned(),
        pod: scope
            .only_pod()
            .filter(|_| !has_more_pods)
            .map(str::to_owned),
        time: snapshot.time,
        health,
        is_complete: gaps.is_none() && judgement.watched.is_complete(),
        watched: judgement.watched,
        calls: calls::rows(&judgement.ledger),
        failing_rows: calls::failing(&judgement.ledger),
        doubts,
        unwatched: unwatched(cluster, question, judgement.watched),
        sentences: sentences.collect(),
        next: (proof.as_ref().and_then(|of| of.log.clone()))
            .or_else(|| Some(findings.first()?.next.clone()))
            .unwrap_or_else(|| next(home, scope.only_pod())),
        calls_command: printable(&other_calls::command(cluster, question)).into_owned(),
        proof,
        complaint: None,
        all_clear,
        findings_omitted: chains.len() - findings.len(),
        findings,
        unknown: unknown
            .iter()
            .map(|line| printable(line).into_owned())
            .collect(),
        nodes: cluster.asked.cloned(),
        gaps,
        unread,
        blind_spots,
        is_blameless: judgement.is_blameless,
        window_seconds: snapshot.window_seconds,
    }
}

/// The command to run if nothing is wrong.
fn next(home: Option<Node>, pod: Option<&str>) -> String {
    let events = pod.map(|pod| format!("events --since 30m --for 1s --pod {}", argument(pod)));
    match home {
        Some(home) => Command::tracer(home.evidence, events.as_deref().unwrap_or("top"))
            .line
            .to_string(),
        None => "kubectl tracer why -A --since 1h".into(),
    }
}

/// `node2 did not answer`. Each node was asked because it may be on the path of the calls.
fn gaps(nodes: &Nodes) -> Option<String> {
    let mut silent: Vec<&str> = nodes.unanswered.iter().map(|of| &*of.node).collect();
    silent.sort_unstable();
    let is_unreadable = |of: &Unanswered| {
        matches!(
            of.reason,
            NoAnswer::Malformed | NoAnswer::TooLarge | NoAnswer::NewerAgent
        )
    };
    let what = if nodes.unanswered.iter().any(is_unreadable) {
        "gave no readable answer"
    } else {
        "did not answer"
    };
    let silent = (!silent.is_empty()).then(|| format!("{} {what}", list(silent.iter())));
    let left_out = nodes.left_out.len() as u64;
    let left_out = (left_out > 0)
        .then(|| format!("{} not asked", counted(left_out, "node was", "nodes were")));
    silent
        .into_iter()
        .chain(left_out)
        .reduce(|both, other| format!("{both}, and {other}"))
}

/// `TCP connections on node2`.
fn unwatched(cluster: &Cluster, question: &Question, watched: Watched) -> Option<String> {
    let what = match (watched.lookups, watched.connections) {
        (true, true) => return None,
        (true, false) => "TCP connections",
        (false, true) => "lookups",
        (false, false) => "lookups and TCP connections",
    };
    let blind = [Hook::Dns, Hook::Tcp]
        .into_iter()
        .flat_map(|hook| blind_nodes(cluster, question, hook));
    let names: BTreeSet<&str> = blind.map(|node| node.name).collect();
    Some(if cluster.nodes.len() > 1 {
        format!("{what} on {}", list(names.iter()))
    } else {
        what.to_owned()
    })
}

/// What the agents cannot know: that of the subject's node, or each line once with its nodes.
fn of_agents(cluster: &Cluster, question: &Question, has_failures: bool) -> Vec<String> {
    if let Some(home) = question.home {
        return blind_spots::of_agent(home.evidence, question.scope, has_failures);
    }
    let mut lines: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in &cluster.nodes {
        for line in blind_spots::of_agent(
            node.evidence,
            question.scope,
            has_failures && node.evidence.has_failures(),
        ) {
            lines.entry(line).or_default().push(node.name);
        }
    }
    let mut lines = Vec::from_iter(lines);
    lines.sort_by_key(|(_, nodes)| std::cmp::Reverse(nodes.len()));
    let more = lines.len().saturating_sub(BLIND_SPOTS) as u64;
    let more = (more > 0).then(|| {
        format!(
            "{}: ask single nodes",
            counted(more, "more thing", "more things")
        )
    });
    let shown = lines.into_iter().take(BLIND_SPOTS);
    shown
        .map(|(line, nodes)| format!("on {}: {line}", list(nodes.iter())))
        .chain(more)
        .collect()
}

/// The subject's calls whose answers take longer than before, those with the longest answers first.
fn slowdowns(cluster: &Cluster) -> impl Iterator<Item = String> {
    let (connections, scope) = (&cluster.connections, cluster.connections.scope);
    let flows = connections
        .all()
        .filter(|(_, flow)| scope.is_specific() && scope.has_pod(&flow.pod));
    let slower = flows.filter_map(|(node, flow)| {
        let known = flow.past.as_deref()?;
        let words = past::slowdown(known, cluster.clock(Some(node)).now)?;
        let server = flow
            .called()
            .map_or_else(|| flow.pod.clone(), |at| doubts::server(at, connections));
        Some((server, (known.slower?.after.counts.answer_seconds?, words)))
    });
    let mut all = Vec::from_iter(slower.collect::<BTreeMap<_, _>>());
    all.sort_by(|(_, (one, _)), (_, (other, _))| other.total_cmp(one));
    (all.into_iter().take(SLOWDOWNS)).map(|(server, (_, words))| format!("at {server}, {words}"))
}

fn bad_declarations(cluster: &Cluster) -> impl Iterator<Item = String> {
    let scope = cluster.connections.scope;
    let errors = cluster.nodes.iter().flat_map(|node| {
        let all = node.evidence.facts().expected.errors();
        all.filter(|(pod, _)| scope.has_node(node.name) || scope.has_pod(pod))
    });
    let errors: BTreeSet<String> = errors.map(|(_, error)| error).collect();
    (errors.into_iter().take(BLIND_SPOTS))
        .map(|error| format!("which failures are expected: {error}"))
}

fn of_unknown_pods(cluster: &Cluster) -> Option<String> {
    let nodes = cluster.nodes.iter();
    let pods: BTreeSet<&str> = nodes.flat_map(|of| unknown_pods(cluster, *of)).collect();
    (!pods.is_empty()).then(|| {
        format!(
            "the calls of {}: the agent on the node may not have heard of such a new pod from the \
             API server. Ask again in 2 minutes, or read the agent's log",
            list(pods.iter())
        )
    })
}

fn all_clear(cluster: &Cluster, question: &Question, judgement: &Judgement) -> String {
    if let Some(home) = question.home {
        if unknown_pods(cluster, home).next().is_some() {
            return blind_spots::PARTLY_BLIND.into();
        }
        return blind_spots::all_clear(&home.evidence.counters, question.scope.only_pod());
    }
    let nodes = counted(cluster.nodes.len() as u64, "node", "nodes");
    match cluster
        .asked
        .map_or(0, |of| of.unanswered.len() + of.left_out.len())
    {
        // Calls that never arrive may need action.
        0 if judgement.watched.calls_seen == Some(false) => {
            format!("no failure was seen on {nodes}")
        }
        0 => format!("nothing needs action on {nodes}"),
        missing => {
            format!(
                "nothing needs action on {nodes}, but nothing is known of {}",
                counted(missing as u64, "other", "others")
            )
        }
    }
}
