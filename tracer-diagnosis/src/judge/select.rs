//! Selects the symptoms that a question is about, and makes faults of them and of the rest.

use std::collections::HashSet;

use tracer_model::question::Scope;

use super::question::Question;
use crate::causes::diagnoses::{Diagnoses, Seen};
use crate::causes::{explanation::Blame, kubernetes::BadState};
use crate::evidence::cluster::{Cluster, Node};
use crate::link::fault::{Scale, Weight, faults, faults_of_verdict};
use crate::link::{incident::Part, objects, protocol_errors::ProtocolErrors};

/// The faults of all nodes, first those that the question is about, and true if none involves the node that it is about.
pub(super) fn all_faults<'a>(
    cluster: &Cluster<'a>,
    question: &Question<'a>,
    diagnoses: impl Iterator<Item = &'a Diagnoses<'a>>,
    states: &'a [BadState<'a>],
    errors: Option<&'a ProtocolErrors<'a>>,
) -> (Vec<Part<'a>>, bool) {
    let (mut asked, mut others, mut is_blameless) = (Vec::new(), Vec::new(), false);
    for (node, diagnoses) in cluster.nodes.iter().zip(diagnoses) {
        let [own, rest] = parts(cluster, *node, diagnoses, question, errors);
        if question.is_home(*node) {
            let of_node = faults(node.evidence, diagnoses.node(), Scale::Node);
            let mut all = own.iter().map(|part| &part.fault).chain(&of_node);
            is_blameless = !all.any(|fault| fault.involves_this_node(node.evidence));
        }
        asked.extend(own);
        others.extend(rest);
    }
    for mut part in objects::parts(cluster, states, &asked) {
        // That another node is sick does not make the subject so.
        if question.home.is_some()
            && !question.is_home(part.node)
            && part.fault.weight == Weight::Node
        {
            part.fault.weight = Weight::Elsewhere;
        }
        asked.push(part);
    }
    asked.append(&mut others);
    if let Some(errors) = errors {
        errors.add(&mut asked, question.scope.only_pod());
    }
    (asked, is_blameless)
}

/// The failures of the subject that seem harmless.
pub(super) fn harmless<'a>(
    cluster: &Cluster<'a>,
    diagnoses: &'a [Diagnoses<'a>],
    scope: &Scope,
) -> Vec<(Node<'a>, Seen<'a>)> {
    let nodes = cluster.nodes.iter().zip(diagnoses);
    let all = nodes.flat_map(|(node, diagnoses)| diagnoses.all().map(|seen| (*node, seen)));
    all.filter(|(node, Seen { symptom, cause, .. })| {
        let mut pods = symptom.pod.into_iter().chain(symptom.called_pod());
        cause.blame <= Blame::Nobody
            && (scope.has_node(node.name) || pods.any(|pod| scope.has_pod(pod)))
    })
    .collect()
}

/// False if the node of this client has not answered, or has lost events and has no flow that is known to lead to the subject.
fn has_own_evidence(cluster: &Cluster, client: std::net::IpAddr) -> bool {
    let connections = &cluster.connections;
    let node = connections
        .node_at(client)
        .and_then(|name| cluster.node(name));
    let shows_calls = |Node { evidence, .. }: Node| {
        let mut flows = evidence.counters.snapshot.flows.iter();
        !evidence.may_lack_connections()
            || !connections.scope.is_specific()
            || flows.any(|flow| {
                connections.scope.has_pod(&flow.pod)
                    || flow
                        .called()
                        .is_some_and(|called| connections.leads_to_subject(called))
            })
    };
    let had_client = |node: &Node| {
        let mut former = node.evidence.counters.snapshot.addresses.former.iter();
        former.any(|of| of.address == client)
    };
    !connections.scope.is_specific()
        && cluster.nodes.len() > 1
        && cluster.nodes.iter().any(had_client)
        || connections.has_watched_pod(client) && node.is_none_or(shows_calls)
}

/// The faults of a node that the question is about, the worst first, and its others.
fn parts<'a>(
    cluster: &Cluster,
    node: Node<'a>,
    diagnoses: &'a Diagnoses<'a>,
    question: &Question<'a>,
    errors: Option<&ProtocolErrors<'a>>,
) -> [Vec<Part<'a>>; 2] {
    let (scope, is_home) = (question.scope, question.is_home(node));
    let mut pod = scope.only_pod().filter(|_| is_home);
    let (mut seen, mut scale) = match pod {
        Some(pod) => (diagnoses.pod(pod), Scale::Pod(pod)),
        None if is_home || scope.has_node(node.name) => (diagnoses.node(), Scale::Node),
        None => (diagnoses.scope(scope), Scale::EachPod),
    };
    // A workload with one pod also has its deleted pods, and its Services.
    if pod.is_some() && !scope.is_one_pod() {
        let known: HashSet<usize> = seen.iter().map(|seen| seen.place).collect();
        let mut more = diagnoses.scope(scope);
        more.retain(|Seen { symptom, place, .. }| {
            let mut pods = symptom.pod.into_iter().chain(symptom.called_pod());
            let is_more = pods.any(|of| Some(of) != pod && scope.has_pod(of))
                || symptom.peer().is_some_and(|peer| scope.is_called(peer));
            is_more && !known.contains(place)
        });
        if !more.is_empty() {
            (pod, scale) = (None, Scale::EachPod);
        }
        seen.extend(more);
    }
    if scope.is_specific() {
        let known: HashSet<usize> = seen.iter().map(|seen| seen.place).collect();
        let served = diagnoses.all().filter(|seen| {
            let symptom = seen.symptom;
            let is_for_subject = if symptom.is_own_call() {
                // Only events have the name of the server.
                symptom.events.is_empty()
                    && symptom
                        .called
                        .is_some_and(|called| cluster.connections.leads_to_subject(called))
            } else {
                node.evidence.is_endpoint(symptom.server)
            };
            is_for_subject && !known.contains(&seen.place)
        });
        seen.extend(served.filter(|Seen { symptom, cause, .. }| {
            cause.blame > Blame::Past && (symptom.is_own_call() || symptom.is_stopped_call)
        }));
    }
    // A server's counts stand in for the client's events only if the client's node does not show them.
    seen.retain(|Seen { symptom, .. }| {
        let client = symptom
            .called
            .filter(|_| symptom.is_server_end && symptom.events.is_empty());
        client.is_none_or(|at| !has_own_evidence(cluster, at.ip()))
    });
    let is_of_predecessor = |seen: &Seen| question.is_of_earlier_pod(node, seen.symptom);
    seen.retain(|of| !is_of_predecessor(of));
    let places: HashSet<usize> = seen.iter().map(|of| of.place).collect();
    let mut rest = diagnoses.node();
    rest.retain(|of| !places.contains(&of.place) && !is_of_predecessor(of));
    [(seen, scale, true), (rest, Scale::EachPod, false)].map(|(mut seen, scale, is_asked)| {
        seen.retain(|of| !errors.is_some_and(|errors| errors.replace(of.symptom)));
        let faults = faults_of_verdict(node.evidence, seen, scale).into_iter();
        let parts = faults.map(|mut fault| {
            // That another node is sick does not make the subject so.
            if !is_asked || question.home.is_some() && !is_home {
                fault.weight = fault.weight.min(Weight::Elsewhere);
            }
            let is_over = fault.is_over(node.evidence);
            Part {
                node,
                fault,
                is_asked,
                pod: pod.filter(|_| is_asked),
                is_over,
            }
        });
        parts.collect()
    })
}
