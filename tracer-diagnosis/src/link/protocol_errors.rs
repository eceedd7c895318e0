//! The faults that error answers and failed handshakes add to a verdict.

use std::collections::BTreeMap;

use tracer_model::rule::Rule;

use crate::causes;
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::Explained;
use crate::evidence::cluster::{Cluster, Node};
use crate::link::fault::{Scale, faults};
use crate::link::incident::Part;
use crate::locate::{past::Pasts, route::Routes};
use crate::symptoms::{
    Symptom,
    errors::{Finder, ports::Ports},
};
use crate::thresholds::SKEW;

/// The explained errors of all nodes.
pub struct ProtocolErrors<'a> {
    ports: Ports<'a>,
    /// By the node's name, and by whether the question is about them.
    found: BTreeMap<(&'a str, bool), (Node<'a>, Vec<Explained<'a>>)>,
}

impl<'a> ProtocolErrors<'a> {
    /// `None` if no flow has any.
    pub fn of(cluster: &'a Cluster<'a>) -> Option<Self> {
        let flows = cluster.connections.all();
        flows
            .clone()
            .find(|(_, of)| !of.traffic.errors.is_empty())?;
        let (ports, mut found) = (Ports::of(cluster), BTreeMap::new());
        let finder = |node: &Node<'a>| (node.name, (*node, Finder::new(cluster, *node, &ports)));
        let finders: BTreeMap<_, _> = cluster.nodes.iter().map(finder).collect();
        let (routes, pasts) = (Routes::of(cluster), Pasts::of(&cluster.nodes));
        for (name, flow) in flows {
            let (node, finder) = &finders[name];
            for (mut symptom, is_asked) in finder.symptoms(flow) {
                routes.locate(*node, &mut symptom);
                symptom.past = pasts.find(node.evidence, &symptom);
                let (_, all) = found.entry((name, is_asked)).or_insert((*node, Vec::new()));
                all.extend(causes::protocol::explain(&symptom).map(|cause| (symptom, cause)));
            }
        }
        Some(Self { ports, found })
    }

    /// The errors that the question is about.
    pub fn asked(&self) -> impl Iterator<Item = &Explained<'a>> {
        let asked = self.found.iter().filter(|((_, is_asked), _)| *is_asked);
        asked.flat_map(|(_, (_, all))| all)
    }

    /// True for closes and resets that are counted among these errors.
    pub fn replace(&self, symptom: &Symptom<'a>) -> bool {
        symptom.rule == Rule::ConnectionsReset
            && symptom.events.mostly(|of| self.ports.is_closed_by_tls(of))
    }

    /// Adds their faults. `pod`: the only one that is asked for.
    pub fn add(&'a self, parts: &mut Vec<Part<'a>>, pod: Option<&'a str>) {
        for (&(_, is_asked), (node, all)) in &self.found {
            let seen = all
                .iter()
                .enumerate()
                .map(|(place, (symptom, cause))| Seen {
                    symptom,
                    cause,
                    is_incoming: false,
                    place,
                    fault: None,
                });
            let counters = &node.evidence.counters;
            // That a client has stopped trying does not show a repair.
            let works_again = |symptom: &Symptom| {
                symptom
                    .errors
                    .as_ref()
                    .zip(symptom.last())
                    .is_some_and(|(of, last)| {
                        of.calls > symptom.failed
                            && of.flow.traffic.idle_seconds + SKEW < counters.age(last)
                    })
            };
            for fault in faults(node.evidence, seen.collect(), Scale::EachPod) {
                let is_over = fault.is_over(node.evidence) && fault.symptoms().any(works_again);
                let pod = pod.filter(|_| is_asked && fault.main().pod == pod);
                parts.push(Part {
                    node: *node,
                    fault,
                    is_asked,
                    pod,
                    is_over,
                });
            }
        }
    }
}
