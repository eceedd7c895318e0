//! The steps that give each symptom a cause: first with the evidence of its own node, then with that of all nodes.

use super::node::explain_symptoms;
use crate::causes::{
    self, diagnoses::Diagnoses, explanation::Explained, kubernetes::Objects,
    sensitivity::Sensitivity,
};
use crate::evidence::Evidence;
use crate::evidence::cluster::{Cluster, Node};
use crate::expected::lifecycle::stuck_starts;
use crate::link::merge::merge;
use crate::locate::{contrast, locator::Locator, witness::Witnesses};
use crate::symptoms::{self, Symptom};

/// Groups the failures of a node into symptoms, and explains them with the evidence of that node.
pub fn explain<'a>(evidence: &'a Evidence) -> Diagnoses<'a> {
    explain_at(evidence, Sensitivity::Normal)
}

/// The same for a question with this sensitivity.
pub fn explain_at<'a>(evidence: &'a Evidence, sensitivity: Sensitivity) -> Diagnoses<'a> {
    let node = alone(evidence);
    let own = explain_on_node(
        node,
        symptoms::group(evidence),
        sensitivity,
        &Locator::of(&[node], None),
    );
    let mut better = [Vec::new()];
    causes::lost::explain(std::slice::from_ref(&own), &mut better);
    let [better] = better;
    if better.is_empty() {
        own
    } else {
        diagnoses(evidence, own.with(better), sensitivity)
    }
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

fn explain_on_node<'a>(
    node: Node<'a>,
    symptoms: Vec<Symptom<'a>>,
    sensitivity: Sensitivity,
    locator: &Locator<'a>,
) -> Diagnoses<'a> {
    let explained = explain_symptoms(node, symptoms, sensitivity, locator);
    diagnoses(node.evidence, explained, sensitivity)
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
pub(super) fn each_node<'a>(
    cluster: &'a Cluster<'a>,
    sensitivity: Sensitivity,
) -> Vec<Diagnoses<'a>> {
    let mut all: Vec<Vec<Symptom>> = (cluster.nodes.iter())
        .map(|node| symptoms::group(node.evidence))
        .collect();
    contrast::add(cluster, &mut all);
    let locator = Locator::of(&cluster.nodes, Some(cluster.directory()));
    let of_node =
        |(node, symptoms): (&Node<'a>, _)| explain_on_node(*node, symptoms, sensitivity, &locator);
    cluster.nodes.iter().zip(all).map(of_node).collect()
}

/// A wait for a pod's start is not expected if that pod's node shows that it is stuck.
pub(super) fn with_stuck_starts<'a>(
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

/// Drops that are routine for their node matter if a client on another one fails.
pub(super) fn routine_drops<'a>(
    cluster: &'a Cluster<'a>,
    sensitivity: Sensitivity,
) -> Vec<(Node<'a>, Diagnoses<'a>)> {
    let failing = (cluster.nodes.iter())
        .filter(|node| cluster.nodes.len() > 1 && node.evidence.has_failures());
    let locator = Locator::of(&cluster.nodes, Some(cluster.directory()));
    let of_node = |node: &Node<'a>| {
        let symptoms = symptoms::with_all_requests(node.evidence);
        (
            *node,
            Diagnoses::of(explain_symptoms(*node, symptoms, sensitivity, &locator)),
        )
    };
    failing.map(of_node).collect()
}

/// Indexes what these nodes have seen, so that the calls of another node can be found in it.
pub(super) fn witnesses<'a>(nodes: &'a [(Node<'a>, Diagnoses<'a>)]) -> Witnesses<'a> {
    let mut witnesses = Witnesses::default();
    for (node, diagnoses) in nodes {
        witnesses.add(*node, diagnoses);
    }
    witnesses
}

/// Adds the causes that other nodes, the states of objects and traces show. `None` for a node to which they add nothing.
pub(super) fn across_nodes<'a>(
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
