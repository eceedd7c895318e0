//! Causes that need the evidence of a second node. They compete with what the client's own node has found.

mod delayed;
mod lossy_link;
mod replied;
mod silent_node;
mod throttled;
mod tunnel;
mod unready;
mod vacant;
mod witnessed;

use std::collections::HashMap;

use crate::causes::choose::choose;
use crate::causes::diagnoses::{Diagnoses, Seen};
use crate::causes::explanation::Certainty;
use crate::causes::prelude::*;
use crate::causes::veto::is_possible;
use crate::evidence::cluster::{Cluster, Node};
use crate::link::fault::{Scale, faults};
use crate::locate::calls::Calls;
use crate::locate::witness::{Fit, Witnesses};

/// The failed calls of one client, and their best explanation so far.
struct Flow<'a> {
    node: Node<'a>,
    seen: Seen<'a>,
    calls: Calls<'a>,
    is_over: bool,
    /// `None` as long as that of the client's node is the best.
    cause: Option<Box<Explanation<'a>>>,
}

impl<'a> Flow<'a> {
    fn cause(&self) -> &Explanation<'a> {
        self.cause.as_deref().unwrap_or(self.seen.cause)
    }

    /// True if another node may know more than the client's.
    fn is_open(&self) -> bool {
        self.seen.is_open(self.node.evidence)
    }

    /// Lets these explanations compete with the present one. They win a tie.
    fn compete(&mut self, others: impl IntoIterator<Item = Explanation<'a>>) {
        let others: Vec<Explanation> = others.into_iter().collect();
        if others.is_empty() {
            return;
        }
        let (evidence, symptom, present) =
            (self.node.evidence, self.seen.symptom, self.cause().clone());
        let best = choose(others.into_iter().chain([present]), |of| {
            is_possible(evidence, symptom, of)
        });
        // What the other node finds does not change how much the calls matter to this one.
        let blame = match self.seen.cause.blame {
            Blame::Warning => Blame::Elsewhere,
            blame => blame,
        };
        let best = best.filter(|of| of.cause_node.is_some() || of.id != self.cause().id);
        if let Some(best) = best {
            self.cause = Some(Box::new(Explanation {
                blame,
                fault: None,
                ..best
            }));
        }
    }
}

/// Explanations for each node, by the place of the symptom. Of two for one place, the later counts.
type Better<'a> = HashMap<&'a str, Vec<(usize, Explanation<'a>)>>;

/// The explanations that are better than those in `diagnoses`.
pub fn explain<'a>(
    cluster: &'a Cluster<'a>,
    diagnoses: &'a [Diagnoses<'a>],
    witnesses: &'a Witnesses<'a>,
) -> Better<'a> {
    let mut flows: Vec<Flow> = cluster
        .nodes
        .iter()
        .zip(diagnoses)
        .flat_map(|(node, diagnoses)| flows(*node, diagnoses))
        .collect();
    let starts = tunnel::Starts::of(&flows);
    let closed_ports = unready::ClosedPorts::of(cluster);
    for flow in flows.iter_mut().filter(|flow| flow.is_open()) {
        let is_lookup = flow.seen.symptom.lookup_cause().is_some();
        // The client's node has not sent packets for which it found no next hop, so no other node has seen them.
        let was_sent = !flow.seen.symptom.is_dropped(&DropReason::NeighFailed);
        let sighting = witnesses
            .of(cluster, flow.node, &flow.calls, is_lookup)
            .filter(|_| was_sent);
        // A full table that has not shown these calls explains them no better than an inference of the client's node.
        let sighting = sighting.filter(|of| {
            of.fit > Fit::Node || flow.cause().id != super::node::network_policy::UNSEEN
        });
        let end = tunnel::compare(cluster, flow, &starts);
        let candidates = [
            end.filter(|of| of.is_broken()).map(tunnel::explain),
            throttled::explain(cluster, flow),
            sighting.and_then(|of| witnessed::explain(flow, of)),
            unready::explain(flow, &closed_ports),
            delayed::explain(cluster, flow),
            vacant::explain(cluster, flow),
            // A node that has seen the drops knows more.
            end.map(tunnel::explain),
        ];
        flow.compete(candidates.into_iter().flatten());
    }
    if cluster.is_simultaneous {
        silent_node::explain(cluster, &mut flows);
    }
    for of_node in flows.chunk_by_mut(|one, next| one.node.name == next.node.name) {
        share(cluster, of_node);
    }
    if cluster.is_simultaneous {
        silent_node::withdraw_refuted(cluster, &mut flows);
    }
    for flow in flows.iter_mut().filter(|flow| flow.is_open()) {
        flow.compete(replied::explain(cluster, flow));
    }
    let mut better = Better::new();
    for Flow {
        node, seen, cause, ..
    } in flows
    {
        if let Some(cause) = cause {
            better
                .entry(node.name)
                .or_default()
                .push((seen.place, *cause));
        }
    }
    if cluster.is_simultaneous {
        lossy_link::explain(cluster, diagnoses, &mut better);
    }
    better
}

fn flows<'a>(node: Node<'a>, diagnoses: &'a Diagnoses<'a>) -> Vec<Flow<'a>> {
    let mut flows = Vec::new();
    for fault in faults(node.evidence, diagnoses.node(), Scale::EachPod) {
        let is_over = fault.is_over(&node.evidence.counters);
        for &seen in fault.seen.iter().filter(|of| !of.symptom.is_server_end) {
            let calls = Calls::of(node.evidence, seen.symptom)
                .into_iter()
                .max_by_key(|of| of.failed);
            flows.extend(calls.map(|calls| Flow {
                node,
                seen,
                calls,
                is_over,
                cause: None,
            }));
        }
    }
    flows
}

/// Not every call has a witness: events may be missing, and a Service may hide the server. Such calls get the cause of most
/// calls of the same fault to the same address. A filter explains other clients only if some of its drops have no event.
/// It takes the flows of one node.
fn share<'a>(cluster: &Cluster, flows: &mut [Flow<'a>]) {
    // The failures with a cause, those without, and the flow with most of the first.
    let mut groups: HashMap<_, (u64, u64, Option<usize>)> = HashMap::new();
    let keys = |flow: &Flow<'a>| {
        let Seen { symptom, cause, .. } = flow.seen;
        let addresses = [
            symptom.server,
            symptom.called.filter(|_| symptom.called != symptom.server),
        ];
        let keys = addresses
            .into_iter()
            .flatten()
            .flat_map(move |at| [(at, symptom.pod), (at, None)]);
        keys.map(move |key| (cause.fault, key))
    };
    for (place, flow) in flows.iter().enumerate().filter(|(_, of)| of.is_open()) {
        for key in keys(flow) {
            let (with, without, best) = groups.entry(key).or_default();
            if flow.cause.is_some() {
                *with = with.saturating_add(flow.calls.failed);
                *best = best
                    .filter(|at| flows[*at].calls.failed >= flow.calls.failed)
                    .or(Some(place));
            } else if flow.calls.server.is_some() {
                *without = without.saturating_add(flow.calls.failed);
            }
        }
    }
    for place in 0..flows.len() {
        let flow = &flows[place];
        if flow.cause.is_some() || !flow.is_open() {
            continue;
        }
        let donor = keys(flow).take(2).find_map(|key| {
            let (with, without, best) = groups.get(&key)?;
            let donor = &flows[(*best)?];
            let node = cluster.node(donor.cause().cause_node?);
            let is_for_all = donor.cause().hop == Some(Hop::ServerPod)
                || node.is_none_or(|of| of.evidence.drops.has_gaps);
            (with >= without && (donor.seen.symptom.pod == flow.seen.symptom.pod || is_for_all))
                .then(|| donor.cause().clone())
        });
        flows[place]
            .compete(donor.filter(|of| of.certainty != Certainty::Unknown || of.hop.is_some()));
    }
}
