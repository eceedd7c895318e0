//! The faults that error answers and failed handshakes add to a verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use tracer_model::rule::Rule;

use crate::causes;
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::Explained;
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::traffic::errors::Problem;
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
        let symptoms = flows.flat_map(|(name, flow)| {
            let (node, finder) = &finders[name];
            finder.symptoms(flow).into_iter().map(|of| (*node, of))
        });
        let symptoms: Vec<_> = symptoms.collect();
        // A server may not know the pod behind its client's address.
        let of_clients: BTreeSet<_> = (symptoms.iter())
            .filter(|(_, (symptom, is_asked))| *is_asked && !symptom.is_server_end)
            .flat_map(|(_, (symptom, _))| ends(symptom))
            .collect();
        for (node, (mut symptom, is_asked)) in symptoms {
            if symptom.is_server_end && ends(&symptom).any(|ends| of_clients.contains(&ends)) {
                continue;
            }
            routes.locate(node, &mut symptom);
            symptom.past = pasts.find(node.evidence, &symptom);
            let (_, all) = found
                .entry((node.name, is_asked))
                .or_insert((node, Vec::new()));
            all.extend(causes::protocol::explain(&symptom).map(|cause| (symptom, cause)));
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

/// The client's address as the server sees it, each server, and the problem.
fn ends<'a>(symptom: &Symptom<'a>) -> impl Iterator<Item = (IpAddr, &'a str, Problem)> {
    symptom.errors.iter().flat_map(|errors| {
        let servers = errors.servers.iter();
        servers.filter_map(|server| Some((errors.seen_as?, *server, errors.problem)))
    })
}
