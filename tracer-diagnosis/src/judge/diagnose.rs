//! The steps that give each symptom a cause: first with the evidence of its own node, then with that of all nodes.

use tracer_model::{
    directory::Directory,
    question::{Scope, Subject},
};

use super::node::explain_symptoms;
use crate::causes::{
    self, diagnoses::Diagnoses, explanation::Explained, kubernetes::Objects,
    sensitivity::Sensitivity,
};
use crate::evidence::Evidence;
use crate::evidence::cluster::{Cluster, Node};
use crate::expected::lifecycle::stuck_starts;
use crate::link::merge::merge;
use crate::locate::{
    contrast,
    locator::Locator,
    witness::{Witnesses, may_fail_others},
};
use crate::symptoms::{self, Symptom};

/// The symptoms of all nodes with their causes, in the order of the nodes.
pub(super) struct Diagnosed<'a> {
    /// With the evidence of each node alone.
    pub local: &'a [Diagnoses<'a>],
    /// With all evidence.
    pub best: Vec<&'a Diagnoses<'a>>,
    pub objects: &'a Objects<'a>,
}

/// Runs the stages before the links, and passes the result to `then`, because it borrows from each of them.
pub(super) fn diagnose<T>(
    cluster: &Cluster,
    sensitivity: Sensitivity,
    then: impl FnOnce(Diagnosed) -> T,
) -> T {
    // Each node by itself: its symptoms, their places, their causes, and which of them are expected.
    let locator = Locator::of(&cluster.nodes, Some(cluster.directory()));
    let local = each_node(cluster, &locator, sensitivity);
    let local = with_stuck_starts(cluster, local, sensitivity);

    // All nodes together: the witnesses of the same calls, and the causes that need them or the API server.
    let routine = routine_drops(cluster, &locator, sensitivity);
    let witnesses = witnesses(&routine);
    let objects = Objects::of(cluster, &local);
    let improved = across_nodes(cluster, &local, (&witnesses, &objects), sensitivity);
    let best =
        (improved.iter().zip(&local)).map(|(better, local)| better.as_ref().unwrap_or(local));
    then(Diagnosed {
        local: &local,
        best: best.collect(),
        objects: &objects,
    })
}

/// Explains the failures of one node with the same stages as a verdict. The timeline, the metrics and the Events use this.
pub fn explain<T>(evidence: &Evidence, then: impl FnOnce(&Diagnoses) -> T) -> T {
    explain_at(evidence, Sensitivity::Normal, then)
}

/// The same for a question with this sensitivity.
pub fn explain_at<T>(
    evidence: &Evidence,
    sensitivity: Sensitivity,
    then: impl FnOnce(&Diagnoses) -> T,
) -> T {
    let node = alone(evidence);
    let scope = Scope::from_iter([Subject::Node(node.name.to_owned())]);
    let directory = Directory::default();
    let cluster = Cluster::of(vec![node], None, true, (&scope, &directory));
    diagnose(&cluster, sensitivity, |of| then(of.best[0]))
}

/// Explains some symptoms of a node with only its own evidence.
pub fn explain_some<'a>(evidence: &'a Evidence, symptoms: Vec<Symptom<'a>>) -> Vec<Explained<'a>> {
    let node = alone(evidence);
    explain_symptoms(
        node,
        symptoms,
        Sensitivity::Normal,
        &Locator::of(&[node], None),
    )
}

fn alone<'a>(evidence: &'a Evidence) -> Node<'a> {
    Node {
        name: &evidence.counters.snapshot.node,
        addresses: &[],
        evidence,
    }
}

fn diagnoses<'a>(
    evidence: &Evidence,
    explained: Vec<Explained<'a>>,
    sensitivity: Sensitivity,
) -> Diagnoses<'a> {
    let mut diagnoses = Diagnoses::of(explained);
    let faults = merge(evidence, diagnoses.node()).into_iter();
    let places: Vec<Vec<usize>> = faults
        .map(|fault| fault.iter().map(|seen| seen.place).collect())
        .collect();
    diagnoses.link(&places);
    if sensitivity == Sensitivity::High {
        diagnoses.raise_sensitivity(evidence);
    }
    diagnoses
}

/// What each node shows with the help of the traces and the contrast, in the order of the nodes.
fn each_node<'a>(
    cluster: &'a Cluster<'a>,
    locator: &Locator<'a>,
    sensitivity: Sensitivity,
) -> Vec<Diagnoses<'a>> {
    let mut all: Vec<Vec<Symptom>> = (cluster.nodes.iter())
        .map(|node| symptoms::group(node.evidence))
        .collect();
    contrast::add(cluster, &mut all);
    let of_node = |(node, symptoms): (&Node<'a>, _)| {
        let explained = explain_symptoms(*node, symptoms, sensitivity, locator);
        diagnoses(node.evidence, explained, sensitivity)
    };
    cluster.nodes.iter().zip(all).map(of_node).collect()
}

/// A wait for a pod's start is not expected if that pod's node shows that it is stuck.
fn with_stuck_starts<'a>(
    cluster: &Cluster<'a>,
    local: Vec<Diagnoses<'a>>,
    sensitivity: Sensitivity,
) -> Vec<Diagnoses<'a>> {
    let stuck = stuck_starts(cluster, &local, sensitivity);
    (cluster.nodes.iter().zip(local).zip(stuck))
        .map(|((node, local), stuck)| {
            if stuck.is_empty() {
                local
            } else {
                diagnoses(node.evidence, local.with(stuck), sensitivity)
            }
        })
        .collect()
}

/// Drops that are routine for their node matter if a client on another one fails. Only the possible witnesses are kept.
fn routine_drops<'a>(
    cluster: &'a Cluster<'a>,
    locator: &Locator<'a>,
    sensitivity: Sensitivity,
) -> Vec<(Node<'a>, Diagnoses<'a>)> {
    let failing = (cluster.nodes.iter())
        .filter(|node| cluster.nodes.len() > 1 && node.evidence.has_failures());
    let of_node = |node: &Node<'a>| {
        let symptoms = symptoms::with_all_requests(node.evidence);
        let mut explained = explain_symptoms(*node, symptoms, sensitivity, locator);
        explained.retain(|(symptom, cause)| may_fail_others(*node, symptom, cause));
        (!explained.is_empty()).then(|| (*node, Diagnoses::of(explained)))
    };
    failing.filter_map(of_node).collect()
}

/// Indexes what these nodes have seen, so that the calls of another node can be found in it.
fn witnesses<'a>(nodes: &'a [(Node<'a>, Diagnoses<'a>)]) -> Witnesses<'a> {
    let mut witnesses = Witnesses::default();
    for (node, diagnoses) in nodes {
        witnesses.add(*node, diagnoses);
    }
    witnesses
}

/// Adds the causes that other nodes, the states of objects and traces show. `None` for a node to which they add nothing.
fn across_nodes<'a>(
    cluster: &'a Cluster<'a>,
    local: &'a [Diagnoses<'a>],
    (witnesses, objects): (&'a Witnesses<'a>, &Objects<'a>),
    sensitivity: Sensitivity,
) -> Vec<Option<Diagnoses<'a>>> {
    let mut better = if cluster.is_alone() {
        <_>::default()
    } else {
        causes::remote::explain(cluster, local, witnesses)
    };
    let mut better: Vec<_> = (cluster.nodes.iter().zip(local))
        .map(|(node, local)| {
            let mut better = better.remove(node.name).unwrap_or_default();
            objects.explain(*node, local, &mut better);
            better
        })
        .collect();
    causes::lost::explain(local, &mut better);
    (cluster.nodes.iter().zip(local).zip(better))
        .map(|((node, local), better)| {
            (!better.is_empty()).then(|| diagnoses(node.evidence, local.with(better), sensitivity))
        })
        .collect()
}
