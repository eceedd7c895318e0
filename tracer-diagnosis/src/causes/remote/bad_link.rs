//! Packets are lost or delayed between one node and the others, or between two nodes. That is a fault even if no call fails, and
//! it explains a few timeouts on these paths.

mod samples;
mod words;

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::net::IpAddr;

use tracer_model::flow::{Flow, Traffic};

use self::samples::{address, is_unexplained, other_node};
use crate::causes::diagnoses::{Diagnoses, of_all_nodes};
use crate::causes::kubernetes::BadState;
use crate::causes::lost::BETWEEN;
use crate::causes::network::bad_path::{DELAY, LOSS};
use crate::causes::prelude::*;
use crate::causes::proposals::{Proposals, Proposed};
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::trace::End;
use crate::locate::links::{Outlier, Suspect, outliers};
use crate::locate::locator::Locator;
use crate::symptoms::count::Count;
use crate::thresholds::{MOST_CANDIDATES, USUAL_DELAYS, USUAL_TIMEOUTS};

/// One such fault.
struct BadLink<'a> {
    /// [`LOSS`] or [`DELAY`].
    id: &'static str,
    found: Outlier<'a>,
    /// The flows that it slows, each with its node. First those of the subject, then those of clients, which can be traced.
    slowed: Vec<(&'a str, &'a Flow)>,
    /// For each loss that a trace has seen on it: the node that the packets left, and their number.
    traced: Vec<(&'a str, u64)>,
}

/// The better causes for failures, and the states of the slowed pods.
pub fn explain<'a>(
    cluster: &'a Cluster<'a>,
    diagnoses: &'a [Diagnoses<'a>],
    so_far: &Proposed<'a>,
) -> (Proposals<'a>, Vec<BadState<'a>>) {
    let (mut proposals, mut states) = (Proposals::new(), Vec::new());
    if !cluster.is_simultaneous || cluster.is_alone() {
        return (proposals, states);
    }
    let known = || {
        of_all_nodes(diagnoses)
            .map(|(place, symptom, own)| (place, symptom, so_far.or(&place, own)))
    };
    let failures =
        known().map(|(place, symptom, cause)| (cluster.nodes[place.node], symptom, cause));
    let lossy = outliers(samples::losses(cluster, failures), USUAL_TIMEOUTS);
    let mut slow = outliers(samples::delays(cluster), USUAL_DELAYS);
    slow.retain(|slow| lossy.iter().all(|lossy| lossy.suspect != slow.suspect));
    let locator = LazyCell::new(|| Locator::of(&cluster.nodes, Some(cluster)));
    for (id, found) in (lossy.into_iter().map(|found| (LOSS, found)))
        .chain(slow.into_iter().map(|found| (DELAY, found)))
    {
        let mut link = BadLink {
            id,
            found,
            slowed: Vec::new(),
            traced: Vec::new(),
        };
        link.find_slowed(cluster);
        let slowed: Vec<_> = link
            .slowed
            .iter()
            .take(MOST_CANDIDATES)
            .filter_map(|(name, flow)| {
                let mut symptom = state(flow, id);
                locator.locate(cluster.node(name)?, &mut symptom);
                Some((*name, symptom))
            })
            .collect();
        let hit: Vec<_> = known()
            .filter(|(place, symptom, cause)| {
                link.explains(cluster, cluster.nodes[place.node], symptom, cause)
            })
            .collect();
        if !link.add_traces(
            slowed
                .iter()
                .map(|(_, symptom)| symptom)
                .chain(hit.iter().map(|(_, symptom, _)| *symptom)),
        ) {
            continue;
        }
        // For a pair, a trace of the same calls shows more.
        let is_node = matches!(link.found.suspect, Suspect::Node(_));
        let cause = link.explanation();
        let hit = hit
            .into_iter()
            .filter(|(_, symptom, _)| is_node || symptom.loss().is_none());
        proposals.extend(hit.map(|(place, _, own)| {
            (
                place,
                Explanation {
                    blame: own.blame,
                    ..cause.clone()
                },
            )
        }));
        states.extend(
            slowed
                .into_iter()
                .map(|(node, symptom)| (Some(node), (symptom, cause.clone()))),
        );
    }
    (proposals, states)
}

/// A trace cannot show a delay, so only a loss gets the address to trace.
fn state<'a>(flow: &'a Flow, id: &str) -> Symptom<'a> {
    let called = flow.called().filter(|_| id == LOSS);
    Symptom {
        called,
        server: called,
        ..Symptom::new(What::State, Rule::PathDegraded, Some(&flow.pod))
    }
}

impl<'a> BadLink<'a> {
    /// True if packets from this node to this address pass it. A Service's address is on no node, so the packets to it may.
    fn may_pass(&self, cluster: &Cluster, from: &str, to: IpAddr) -> bool {
        let Outlier { suspect, peers, .. } = &self.found;
        if let Some(node) = cluster.connections.node_at(to) {
            return suspect.is_between([from, node]);
        }
        let is_private = match to {
            IpAddr::V4(to) => to.is_private(),
            IpAddr::V6(to) => to.is_unique_local(),
        };
        let may_be_service = is_private
            || cluster
                .node(from)
                .is_some_and(|node| node.evidence.is_service(to));
        *suspect == Suspect::Node(from)
            || may_be_service
                && (suspect.nodes().contains(&from) || peers.binary_search(&from).is_ok())
    }

    fn find_slowed(&mut self, cluster: &Cluster<'a>) {
        let (connections, share) = (&cluster.connections, self.found.own.share());
        let is_slowed = |traffic: &Traffic| match self.id {
            LOSS => traffic
                .repaired_timeouts()
                .is_some_and(|count| count as f64 > traffic.packets as f64 * share / 4.0),
            _ => traffic.usual_round_trip_seconds.is_some(),
        };
        let slowed = connections.all().filter(|(node, flow)| {
            !flow.via_proxy
                && !flow.address.is_unspecified()
                && is_slowed(&flow.traffic)
                && self.may_pass(cluster, node, flow.address)
        });
        self.slowed = slowed.collect();
        self.slowed.sort_by_key(|(_, flow)| {
            Reverse((
                connections.scope.has_pod(&flow.pod),
                flow.called().is_some(),
                flow.traffic.timeouts,
            ))
        });
    }

    fn explains(
        &self,
        cluster: &Cluster<'a>,
        node: Node<'a>,
        symptom: &Symptom<'a>,
        cause: &Explanation,
    ) -> bool {
        let passes = other_node(cluster, symptom)
            .map(|other| self.found.suspect.is_between([node.name, other]));
        if cause.id == self.id {
            return passes.unwrap_or_else(|| {
                address(symptom).is_some_and(|to| self.may_pass(cluster, node.name, to))
            });
        }
        let leaves_node = || {
            self.found.suspect == Suspect::Node(node.name)
                && address(symptom).is_some_and(|to| !to.is_loopback())
        };
        // A call needs a packet in each direction. A server that is down fails more calls than that explains.
        let is_likely = |calls: Count| {
            let expected = 2.0 * self.found.own.share() * calls.seen as f64;
            calls.served > symptom.failed && symptom.failed as f64 <= 2.0 * expected + 1.0
        };
        self.id == LOSS
            && is_unexplained(cause)
            && symptom.lacks_answer()
            && passes.unwrap_or_else(leaves_node)
            && (symptom.failed == 1
                || Count::of_symptom(node.evidence, symptom).is_some_and(is_likely))
    }

    /// False if the traces have seen more packets end inside a node or a pod.
    fn add_traces<'s>(&mut self, symptoms: impl Iterator<Item = &'s Symptom<'a>>) -> bool
    where
        'a: 's,
    {
        let (mut elsewhere, mut known) = (0_u64, std::collections::HashSet::new());
        for loss in symptoms.filter_map(|symptom| symptom.traced.as_ref()?.loss.as_ref()) {
            let last = loss.place.last();
            match loss.place.end {
                // Several symptoms may have the same calls.
                _ if !known.insert(std::ptr::from_ref(last.at)) => {}
                End::NotArrived(to) if self.found.suspect.is_between([last.node(), to]) => {
                    self.traced.push((last.node(), loss.lost));
                }
                _ if loss.place.hop().is_some() => elsewhere = elsewhere.saturating_add(loss.lost),
                _ => {}
            }
        }
        elsewhere <= self.lost(|_| true)
    }

    /// The packets that traces have seen leave such a node, and not arrive.
    fn lost(&self, is_sender: impl Fn(&str) -> bool) -> u64 {
        self.traced
            .iter()
            .filter(|(from, _)| is_sender(from))
            .fold(0, |sum, (_, lost)| sum.saturating_add(*lost))
    }

    fn explanation(self) -> Explanation<'a> {
        let (id, suspect, is_inferred) = (self.id, self.found.suspect, self.traced.is_empty());
        let cause = Explanation::observed(id, Hop::Network, Blame::Warning, move |case| {
            words::describe(case, &self)
        });
        let cause = cause
            .inferred_if(is_inferred)
            .with_rule(Rule::PathDegraded)
            .seen_on(suspect.nodes()[0]);
        match suspect {
            Suspect::Node(node) => cause.of([Object::Name(node)]),
            Suspect::Pair([one, other]) => Explanation {
                family: if id == LOSS { BETWEEN } else { id },
                ..cause.of([Object::Link(one, other)])
            },
        }
    }
}
