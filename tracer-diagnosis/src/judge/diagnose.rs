//! The steps that give each symptom a cause: first with the evidence of its own node, then with that of all nodes.

use tracer_model::{
    directory::Directory,
    question::{Scope, Subject},
};

use super::node::explain_symptoms;
use crate::causes::{
    diagnoses::{Diagnoses, LocalFault, Seen},
    kubernetes::{BadState, Objects},
    lost, outside,
    proposals::Proposed,
    remote::{
        self,
        witness::{Witnesses, may_fail_others},
    },
    same_calls,
};
use crate::evidence::Evidence;
use crate::evidence::cluster::{Cluster, Node};
use crate::link::{
    fault::{Scale, faults},
    merge::merge,
    protocol_errors::ProtocolErrors,
};
use crate::locate::{contrast, locator::Locator};
use crate::symptoms::{self, Symptom};

/// The symptoms of all nodes with their causes, in the order of the nodes.
pub(super) struct Diagnosed<'a> {
    /// With the evidence of each node alone.
    pub local: &'a [Diagnoses<'a>],
    /// With all evidence.
    pub best: Vec<&'a Diagnoses<'a>>,
    pub objects: &'a Objects<'a>,
    /// The pods that a bad link slows.
    pub slowed: Vec<BadState<'a>>,
}

/// Runs the stages before the links, and passes the result to `then`, because it borrows from each of them.
pub(super) fn diagnose<T>(cluster: &Cluster, then: impl FnOnce(Diagnosed) -> T) -> T {
    // Each node by itself: its symptoms, their places, their causes, and the corrections.
    let locator = Locator::of(&cluster.nodes, Some(cluster));
    let local = each_node(cluster, &locator);

    // All nodes together: the causes that need witnesses of the same calls, the API server, or a trace.
    let routine = routine_drops(cluster, &locator);
    let witnesses = witnesses(cluster, &routine);
    let objects = Objects::of(cluster, &local);
    let faults = (cluster.nodes.iter().zip(&local))
        .map(|(node, own)| local_faults(node.evidence, own.node(), Scale::EachPod));
    let proposed = remote::explain(cluster, &local, faults, &witnesses);
    let (on_links, slowed) = remote::bad_link::explain(cluster, &local, &proposed);
    let proposed = proposed
        .then(|_| on_links)
        .then(|so_far| objects.explain(&local, so_far))
        .then(|so_far| lost::explain(&local, so_far))
        .then(|so_far| outside::explain(cluster.directory(), &local, so_far))
        .then(|so_far| same_calls::explain(&local, so_far));
    let improved = with_proposals(cluster, &local, &proposed);
    drop(proposed);
    let best =
        (improved.iter().zip(&local)).map(|(better, local)| better.as_ref().unwrap_or(local));
    then(Diagnosed {
        local: &local,
        best: best.collect(),
        objects: &objects,
        slowed,
    })
}

/// Explains the failures of one node with the same stages as a verdict. The timeline, the metrics and the Events use this.
pub fn explain<T>(evidence: &Evidence, then: impl FnOnce(&Diagnoses) -> T) -> T {
    let node = alone(evidence);
    let scope = Scope::from_iter([Subject::Node(node.name.to_owned())]);
    let directory = Directory::default();
    let cluster = Cluster::of(vec![node], None, true, (&scope, &directory));
    diagnose(&cluster, |diagnosed| {
        let Some(errors) = ProtocolErrors::of(&cluster) else {
            return then(diagnosed.best[0]);
        };
        let others =
            (diagnosed.best[0].explained()).filter(|(symptom, _)| !errors.replace(symptom));
        let others = others.map(|(symptom, cause)| (symptom.clone(), cause.clone()));
        let all = others.chain(errors.asked().cloned()).collect();
        then(&linked(evidence, Diagnoses::of(all)))
    })
}

fn alone<'a>(evidence: &'a Evidence) -> Node<'a> {
    Node {
        name: &evidence.counters.snapshot.node,
        addresses: &[],
        evidence,
    }
}

/// Adds the faults of the node.
fn linked<'a>(evidence: &Evidence, diagnoses: Diagnoses<'a>) -> Diagnoses<'a> {
    let faults = merge(evidence, diagnoses.node()).into_iter();
    let places: Vec<Vec<usize>> = faults
        .map(|fault| fault.iter().map(|seen| seen.place).collect())
        .collect();
    diagnoses.with_faults(&places)
}

/// What each node shows with the help of the traces and the contrast, in the order of the nodes.
fn each_node<'a>(cluster: &'a Cluster<'a>, locator: &Locator<'a>) -> Vec<Diagnoses<'a>> {
    let mut all: Vec<Vec<Symptom>> = (cluster.nodes.iter())
        .map(|node| symptoms::group(node.evidence))
        .collect();
    contrast::add(cluster, &mut all);
    let of_node = |(node, symptoms): (&Node<'a>, _)| {
        let explained = explain_symptoms(*node, symptoms, locator);
        linked(node.evidence, Diagnoses::of(explained))
    };
    cluster.nodes.iter().zip(all).map(of_node).collect()
}

/// Drops that are routine for their node matter if a client on another one fails. Only the possible witnesses are kept.
fn routine_drops<'a>(
    cluster: &'a Cluster<'a>,
    locator: &Locator<'a>,
) -> Vec<(Node<'a>, Diagnoses<'a>)> {
    let failing = (cluster.nodes.iter())
        .filter(|node| cluster.nodes.len() > 1 && node.evidence.has_failures());
    let of_node = |node: &Node<'a>| {
        let symptoms = symptoms::with_all_requests(node.evidence);
        let mut explained = explain_symptoms(*node, symptoms, locator);
        explained.retain(|(symptom, cause)| may_fail_others(*node, symptom, cause));
        (!explained.is_empty()).then(|| (*node, Diagnoses::of(explained)))
    };
    failing.filter_map(of_node).collect()
}

/// Indexes what these nodes have seen, so that the calls of another node can be found in it.
fn witnesses<'a>(cluster: &Cluster<'a>, nodes: &'a [(Node<'a>, Diagnoses<'a>)]) -> Witnesses<'a> {
    let mut witnesses = Witnesses::default();
    for (node, diagnoses) in nodes {
        let faults = local_faults(node.evidence, diagnoses.all().collect(), Scale::Node);
        witnesses.add(cluster, *node, faults);
    }
    witnesses
}

fn local_faults<'a>(
    evidence: &Evidence<'a>,
    seen: Vec<Seen<'a>>,
    scale: Scale,
) -> Vec<LocalFault<'a>> {
    let faults = faults(evidence, seen, scale).into_iter();
    faults
        .map(|fault| LocalFault {
            is_over: fault.is_over(evidence),
            failed: fault.failed,
            seen: fault.seen,
        })
        .collect()
}

/// The diagnoses of each node with these proposals. `None` for a node without any.
fn with_proposals<'a>(
    cluster: &Cluster,
    diagnoses: &[Diagnoses<'a>],
    proposed: &Proposed<'a>,
) -> Vec<Option<Diagnoses<'a>>> {
    let nodes = cluster.nodes.iter().zip(diagnoses).enumerate();
    nodes
        .map(|(number, (node, own))| Some(linked(node.evidence, own.with(proposed, number)?)))
        .collect()
}
