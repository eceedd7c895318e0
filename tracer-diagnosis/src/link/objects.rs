//! Which faults of Kubernetes objects a verdict shows.

use std::collections::HashSet;

use crate::causes::diagnoses::Seen;
use crate::causes::kubernetes::{BadState, unready_workload};
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::hop::Hop;
use crate::link::fault::{Scale, Weight, faults};
use crate::link::incident::Part;
use crate::link::involved::Involved;

/// The states that concern the subject. `asked`: its failing calls.
pub fn parts<'a>(
    cluster: &Cluster<'a>,
    states: &'a [BadState<'a>],
    asked: &[Part<'a>],
) -> Vec<Part<'a>> {
    if states.is_empty() {
        return Vec::new();
    }
    let (scope, directory) = (cluster.connections.scope, cluster.directory());
    let explained: HashSet<_> = asked
        .iter()
        .flat_map(|of| of.fault.cause().keys())
        .collect();
    let serious = asked
        .iter()
        .filter(|of| of.fault.weight > Weight::Noted && !of.is_over);
    let shown = Involved::of(
        serious.flat_map(|part| part.fault.seen.iter().map(|seen| (part.node, *seen))),
    );
    let is_asked = |(node, (symptom, cause)): &&BadState| {
        let is_of_node = node.is_some_and(|name| scope.has_node(name));
        match (symptom.pod, node) {
            // Another ongoing finding about one of its pods says more, and has its state.
            (Some(_), _) if cause.id == unready_workload::ID => {
                let mut others = states.iter().filter(|(_, (state, other))| {
                    other.id != cause.id && state.period.is_none_or(|period| !period.is_over)
                });
                !shown.pods.iter().any(|name| scope.has_pod(name))
                    && !others
                        .any(|(_, (other, _))| other.pod.is_some_and(|pod| scope.has_pod(pod)))
            }
            (Some(pod), _) => {
                is_of_node || scope.has_pod(pod) || cause.keys().any(|key| explained.contains(&key))
            }
            // A finding about failing calls has the states of their nodes and Services.
            (None, Some(name)) if cause.hop == Some(Hop::ServerNode) => {
                let mut pods = directory.pods.iter().filter(|of| scope.has_pod(&of.pod));
                (is_of_node || pods.any(|of| of.node.as_deref() == Some(name)))
                    && !shown.nodes.iter().any(|of| of == name)
            }
            // These are found only for the subject's Services.
            (None, Some(_)) => true,
            (None, None) => !shown
                .services
                .iter()
                .any(|of| Some(&**of) == scope.service()),
        }
    };
    let part = |(name, (symptom, cause)): &'a BadState<'a>| {
        // A node that does not answer has no evidence, and a state needs only the time of it.
        let any = cluster.nodes[0];
        let node = name.map_or(any, |name| {
            cluster.node(name).unwrap_or(Node {
                name,
                addresses: &[],
                ..any
            })
        });
        let seen = Seen {
            symptom,
            cause,
            is_incoming: false,
            place: 0,
            fault: None,
        };
        Some(Part {
            node,
            fault: faults(node.evidence, vec![seen], Scale::EachPod).pop()?,
            is_asked: true,
            pod: None,
            is_over: symptom.period.is_some_and(|of| of.is_over),
        })
    };
    states.iter().filter(is_asked).filter_map(part).collect()
}
