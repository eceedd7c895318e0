//! Causes that need the evidence of a second node. They compete with what the client's own node has found.

mod at_server;
pub mod bad_link;
mod delayed;
mod replied;
mod server_end;
mod silent_node;
mod throttled;
mod tunnel;
mod unready;
mod vacant;
pub mod witness;
mod witnessed;

use std::collections::HashMap;
use std::rc::Rc;

use crate::causes::choose::choose;
use crate::causes::diagnoses::{Diagnoses, LocalFault, Seen};
use crate::causes::explanation::Certainty;
use crate::causes::prelude::*;
use crate::causes::proposals::{Place, Proposals, Proposed};
use crate::causes::remote::witness::{Fit, Witnesses};
use crate::causes::veto::is_possible;
use crate::evidence::cluster::{Cluster, Node};
use crate::locate::calls::Calls;

/// The failed calls of one client, and their best explanation so far.
struct Flow<'a> {
    node: Node<'a>,
    place: Place,
    seen: Seen<'a>,
    calls: Box<Calls<'a>>,
    is_over: bool,
    /// `None` as long as that of the client's node is the best.
    cause: Option<Rc<Explanation<'a>>>,
}

impl<'a> Flow<'a> {
    fn cause(&self) -> &Explanation<'a> {
        self.cause.as_deref().unwrap_or(self.seen.cause)
    }

    /// True if another node may know more than the client's.
    fn is_open(&self) -> bool {
        self.seen.is_open(self.node.evidence)
    }

    /// The best of these explanations, if it beats the present one. They win a tie.
    fn propose(
        &self,
        others: impl IntoIterator<Item = Explanation<'a>>,
    ) -> Option<(Place, Explanation<'a>)> {
        let mut others = others.into_iter().peekable();
        others.peek()?;
        let best = choose(others.chain([self.cause().clone()]), |of| {
            is_possible(self.node.evidence, self.seen.symptom, of)
        });
        let best = best.filter(|of| of.cause_node.is_some() || of.id != self.cause().id)?;
        // What the other node finds does not change how much the calls matter to this one.
        let blame = match self.seen.cause.blame {
            Blame::Warning => Blame::Elsewhere,
            blame => blame,
        };
        Some((self.place, Explanation { blame, ..best }))
    }
}

/// The passes that compare nodes. `own` and `faults` have what each node has found alone.
pub fn explain<'a>(
    cluster: &'a Cluster<'a>,
    own: &'a [Diagnoses<'a>],
    faults: impl Iterator<Item = Vec<LocalFault<'a>>>,
    witnesses: &'a Witnesses<'a>,
) -> Proposed<'a> {
    let has_host_port = || {
        cluster.nodes[0]
            .evidence
            .facts()
            .looks
            .iter()
            .any(|look| look.host_port.is_some())
    };
    if cluster.is_alone() && cluster.directory().endpoints.is_empty() && !has_host_port() {
        return Proposed::default();
    }
    let all = faults
        .enumerate()
        .flat_map(|(node, faults)| flows(cluster, node, faults));
    let mut all: Vec<Flow> = all.collect();
    // Only an EndpointSlice or a host port may show that the server is on the client's own node.
    if cluster.is_alone() {
        let open = all.iter().filter(|flow| flow.is_open());
        let found = open.filter_map(|flow| flow.propose(at_server::explain(cluster, flow)));
        return Proposed::default().then(|_| found.collect());
    }
    Proposed::default()
        .then(|_| of_other_ends(cluster, &all, witnesses))
        .then(|so_far| silent_node::explain(cluster, present(&mut all, so_far)))
        .then(|so_far| {
            let flows = present(&mut all, so_far);
            let nodes = flows.chunk_by(|one, next| one.place.node == next.place.node);
            nodes.flat_map(|of_node| share(cluster, of_node)).collect()
        })
        .then(|so_far| silent_node::without_refuted(cluster, present(&mut all, so_far)))
        .then(|so_far| {
            let open = present(&mut all, so_far).iter().filter(|of| of.is_open());
            open.filter_map(|flow| flow.propose(replied::explain(cluster, flow)))
                .collect()
        })
        .then(|so_far| server_end::explain(cluster, own, so_far))
}

/// The flows with the proposals that count so far. They are not copied, because a large cluster has tens of thousands.
fn present<'s, 'a>(flows: &'s mut [Flow<'a>], so_far: &Proposed<'a>) -> &'s [Flow<'a>] {
    for flow in &mut *flows {
        flow.cause = so_far.latest(&flow.place).cloned();
    }
    flows
}

/// What the node at the other end of each flow shows.
fn of_other_ends<'a>(
    cluster: &'a Cluster<'a>,
    flows: &[Flow<'a>],
    witnesses: &'a Witnesses<'a>,
) -> Proposals<'a> {
    let starts = tunnel::Starts::of(flows);
    let closed_ports = unready::ClosedPorts::of(cluster);
    let propose = |flow: &Flow<'a>| {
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
            at_server::explain(cluster, flow),
            at_server::rule(cluster, flow),
            unready::explain(flow, &closed_ports),
            delayed::explain(cluster, flow),
            vacant::explain(cluster, flow),
            // A node that has seen the drops knows more.
            end.map(tunnel::explain),
        ];
        flow.propose(candidates.into_iter().flatten())
    };
    let open = flows.iter().filter(|flow| flow.is_open());
    open.filter_map(propose).collect()
}

fn flows<'a>(cluster: &Cluster<'a>, number: usize, faults: Vec<LocalFault<'a>>) -> Vec<Flow<'a>> {
    let node = cluster.nodes[number];
    let mut flows = Vec::new();
    for fault in faults {
        for &seen in fault.seen.iter().filter(|of| !of.symptom.is_server_end) {
            let calls = Calls::of(node.evidence, seen.symptom)
                .into_iter()
                .max_by_key(|of| of.failed);
            flows.extend(calls.map(|calls| Flow {
                node,
                place: Place {
                    node: number,
                    symptom: seen.place,
                },
                seen,
                calls: Box::new(calls),
                is_over: fault.is_over,
                cause: None,
            }));
        }
    }
    flows
}

/// Not every call has a witness: events may be missing, and a Service may hide the server. Such calls get the cause of most
/// calls of the same fault to the same address. A filter explains other clients only if some of its drops have no event.
/// It takes the flows of one node.
fn share<'a>(cluster: &Cluster, flows: &[Flow<'a>]) -> Proposals<'a> {
    // The failures with a cause, those without, and the flow with most of the first.
    let mut groups: HashMap<_, (u64, u64, Option<usize>)> = HashMap::new();
    let keys = |flow: &Flow<'a>| {
        let Seen { symptom, fault, .. } = flow.seen;
        let addresses = [
            symptom.server,
            symptom.called.filter(|_| symptom.called != symptom.server),
        ];
        let keys = addresses
            .into_iter()
            .flatten()
            .flat_map(move |at| [(at, symptom.pod), (at, None)]);
        keys.map(move |key| (fault, key))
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
    let propose = |flow: &Flow<'a>| {
        let donor = keys(flow).take(2).find_map(|key| {
            let (with, without, best) = groups.get(&key)?;
            let donor = &flows[(*best)?];
            let node = cluster.node(donor.cause().cause_node?);
            let is_for_all = donor.cause().hop == Some(Hop::ServerPod)
                || node.is_none_or(|of| of.evidence.drops.has_gaps);
            (with >= without && (donor.seen.symptom.pod == flow.seen.symptom.pod || is_for_all))
                .then(|| donor.cause().clone())
        });
        flow.propose(donor.filter(|of| of.certainty != Certainty::Unknown || of.hop.is_some()))
    };
    let lacking = flows.iter().filter(|of| of.cause.is_none() && of.is_open());
    lacking.filter_map(propose).collect()
}
