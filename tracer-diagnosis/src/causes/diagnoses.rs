//! The symptoms of a node with their causes, and which of them a verdict is about: those of the node, or those of one pod.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::rc::Rc;

use tracer_common::tcp::Outcome;
use tracer_model::question::Scope;

use super::name::server_error;
use crate::cause_id::CauseId;
use crate::causes::explanation::Certainty;
use crate::evidence::Evidence;
use tracer_model::{event::DropReason, fails::FEWEST_FAILED, rule::Rule};

use super::explanation::{Blame, Explained, Explanation, PORT_CLOSED, UNKNOWN};
use super::proposals::{Place, Proposed};
use crate::evidence::drop_reasons::WithoutClient;
use crate::evidence::hop::Hop;
use crate::evidence::index::MultiIndex;
use crate::symptoms::{Symptom, What};

/// A symptom as the node or one pod sees it.
#[derive(Clone, Copy)]
pub struct Seen<'a> {
    /// What fails.
    pub symptom: &'a Symptom<'a>,
    /// Why.
    pub cause: &'a Explanation<'a>,
    /// True if the pod that was asked for is the server.
    pub is_incoming: bool,
    /// Its place among all symptoms of the node.
    pub place: usize,
    /// The number of the node's fault that it is part of. A pod alone may have too few symptoms to show that.
    pub fault: Option<usize>,
}

impl Seen<'_> {
    /// True if the client is on this node, and the server's node may know more than this one.
    pub fn is_open(&self, evidence: &Evidence) -> bool {
        let symptom = self.symptom;
        let cause = self.cause;
        let is_unexplained =
            cause.certainty < Certainty::Observed && cause.reached.is_none() || cause.is_partial;
        is_unexplained
            && symptom.errors.is_none()
            && cause.blame > Blame::Nobody
            && symptom.called.is_some()
            && !self.is_incoming
            && symptom.is_client_here(evidence)
            && (!symptom.is_server_here(evidence)
                || symptom
                    .route
                    .as_ref()
                    .is_some_and(|route| route.enters_elsewhere() || route.host_port.is_some()))
    }

    /// Its name in the interface.
    pub fn rule(&self) -> Rule {
        let symptom = self.symptom;
        match symptom.rule {
            rule if !self.is_incoming => rule,
            rule @ (Rule::PacketsDropped | Rule::LargePacketsLost | Rule::ConnectionsReset) => rule,
            _ if symptom.lookup_cause().is_some() && symptom.dropped.is_some() => {
                Rule::PacketsDropped
            }
            _ => Rule::ClientsFail,
        }
    }
}

/// Symptoms that their node takes for one fault. The causes that compare nodes get these from the judge.
pub struct LocalFault<'a> {
    /// The most important first. Not empty.
    pub seen: Vec<Seen<'a>>,
    /// How many failed, of all kinds.
    pub failed: u64,
    /// True if its failures have stopped.
    pub is_over: bool,
}

impl<'a> LocalFault<'a> {
    /// The most important symptom.
    pub fn main(&self) -> &'a Symptom<'a> {
        self.seen[0].symptom
    }

    /// The cause.
    pub fn cause(&self) -> &'a Explanation<'a> {
        self.seen[0].cause
    }

    /// All symptoms.
    pub fn symptoms(&self) -> impl Iterator<Item = &'a Symptom<'a>> {
        self.seen.iter().map(|seen| seen.symptom)
    }
}

/// The symptoms of a node, with the causes that its own evidence shows. Later passes share them.
struct Own<'a> {
    all: Vec<Explained<'a>>,
    /// Places in `all`: of symptoms in which the pod is client or server, and under `None` those of no pod.
    by_pod: MultiIndex<Option<&'a str>, usize>,
}

/// The explained symptoms of a node, with an index by pod.
pub struct Diagnoses<'a> {
    own: Rc<Own<'a>>,
    /// The [proposals](super::proposals) that count, by place.
    proposed: HashMap<usize, Rc<Explanation<'a>>>,
    /// [`Seen::fault`], by place.
    faults: Vec<Option<usize>>,
}

impl<'a> Diagnoses<'a> {
    /// Builds the index.
    pub fn of(mut all: Vec<Explained<'a>>) -> Self {
        // The judge keeps these for thousands of nodes.
        all.shrink_to_fit();
        for (_, cause) in &mut all {
            cause.objects.shrink_to_fit();
            cause.rivals.shrink_to_fit();
        }
        let mut by_pod = Vec::new();
        for (place, (symptom, _)) in all.iter().enumerate() {
            by_pod.push((symptom.pod, place));
            if symptom.server_pod.is_some() && symptom.server_pod != symptom.pod {
                by_pod.push((symptom.server_pod, place));
            }
        }
        Self {
            faults: vec![None; all.len()],
            own: Rc::new(Own {
                all,
                by_pod: MultiIndex::from_iter(by_pod),
            }),
            proposed: HashMap::new(),
        }
    }

    /// The same symptoms with the proposals for the node with this number. `None` if there are none.
    pub fn with(&self, proposed: &Proposed<'a>, node: usize) -> Option<Self> {
        let latest = |symptom| Some((symptom, proposed.latest(&Place { node, symptom })?.clone()));
        let new: HashMap<_, _> = (0..self.faults.len()).filter_map(latest).collect();
        if new.is_empty() {
            return None;
        }
        // With another cause or hop, a symptom may belong to another fault.
        let kind = |of: &Explanation<'a>| (of.id, of.hop, of.cause_node);
        let fault = |(place, fault): (usize, &Option<usize>)| {
            let own = kind(self.cause(place));
            fault.filter(|_| new.get(&place).is_none_or(|of| kind(of) == own))
        };
        Some(Self {
            own: Rc::clone(&self.own),
            faults: self.faults.iter().enumerate().map(fault).collect(),
            proposed: self.proposed.clone().into_iter().chain(new).collect(),
        })
    }

    /// Adds which symptoms are one fault of the node, by their places.
    #[must_use]
    pub fn with_faults(mut self, faults: &[Vec<usize>]) -> Self {
        for (number, places) in faults.iter().enumerate() {
            for place in places {
                self.faults[*place] = Some(number);
            }
        }
        self
    }

    /// All symptoms with their explanations, in the order of their places.
    pub fn explained(&self) -> impl Iterator<Item = (&Symptom<'a>, &Explanation<'a>)> {
        let all = self.own.all.iter().enumerate();
        all.map(|(place, (symptom, _))| (symptom, self.cause(place)))
    }

    fn cause(&self, place: usize) -> &Explanation<'a> {
        let own = &self.own.all[place].1;
        self.proposed.get(&place).map_or(own, Rc::as_ref)
    }

    /// The symptom at this place.
    pub fn seen(&self, place: usize) -> Seen<'_> {
        Seen {
            symptom: &self.own.all[place].0,
            cause: self.cause(place),
            is_incoming: false,
            place,
            fault: self.faults[place],
        }
    }

    /// What the verdict on the node shows.
    pub fn node(&self) -> Vec<Seen<'_>> {
        let all = (0..self.own.all.len()).map(|place| self.seen(place));
        all.filter(|Seen { symptom, cause, .. }| match cause.blame {
            Blame::Harmless => false,
            // The node has an episode of its own.
            Blame::Past => symptom.pod.is_none(),
            _ => symptom.rule != Rule::PacketsDropped || are_packets_a_fault(symptom),
        })
        .collect()
    }

    /// What the verdict on a pod shows: its own failures, those of its clients, and the state of the node's tables.
    pub fn pod(&self, pod: &str) -> Vec<Seen<'_>> {
        let of = |pod| self.own.by_pod.get(&pod).map(|place| self.seen(*place));
        let own = of(Some(pod)).map(|seen| Seen {
            is_incoming: seen.symptom.server_pod == Some(pod)
                && (seen.symptom.pod != Some(pod) || seen.symptom.what == What::Packets),
            ..seen
        });
        let own: Vec<Seen> = own
            .filter(|seen| !seen.is_incoming || concerns_server(seen))
            .collect();
        // Clients on other nodes may lose one packet each.
        let mut requests: HashMap<(Option<SocketAddr>, CauseId), u64> = HashMap::new();
        let is_request = |seen: &Seen| {
            seen.is_incoming
                && seen.symptom.what == What::Packets
                && seen
                    .symptom
                    .packet()
                    .is_some_and(|of| of.is_request() && of.receiver().is_some())
        };
        for seen in own.iter().filter(|seen| is_request(seen)) {
            *requests
                .entry((seen.symptom.server, seen.cause.id))
                .or_default() += seen.symptom.failed;
        }
        let matters = |seen: &Seen| {
            if seen.symptom.is_stopped_call {
                true
            } else if is_request(seen) {
                requests[&(seen.symptom.server, seen.cause.id)] >= FEWEST_FAILED
            } else {
                seen.symptom.rule != Rule::PacketsDropped || are_packets_a_fault(seen.symptom)
            }
        };
        let tables = of(None).filter(|of| {
            of.symptom.what == What::State
                && of.cause.blame != Blame::Past
                && of.symptom.rule != Rule::PathDegraded
        });
        own.iter().copied().filter(matters).chain(tables).collect()
    }

    /// What the verdict on several pods or a Service shows: the symptoms of the pods, and those of their clients.
    pub fn scope(&self, scope: &Scope) -> Vec<Seen<'_>> {
        let mut selected: BTreeMap<usize, Seen> = BTreeMap::new();
        let is_at_other_port = |seen: &Seen| {
            let served = seen.symptom.served_at();
            served.is_some_and(|(pod, port)| scope.is_other_port(pod, port))
        };
        let is_caller = |seen: &Seen| {
            let peer = seen.symptom.peer();
            peer.is_some_and(|of| {
                scope.is_called(of)
                    || scope.is_server(of) && concerns_server(seen) && !is_at_other_port(seen)
            })
        };
        let own = self
            .pods()
            .filter(|pod| scope.has_pod(pod))
            .flat_map(|pod| self.pod(pod));
        // What the pods of a Service call themselves is not asked for.
        let own = own.filter(|seen| {
            let is_served = seen.is_incoming || seen.symptom.is_server_end;
            seen.cause.blame > Blame::Past
                && (scope.service().is_none() || is_served && !is_at_other_port(seen))
        });
        let shown = self.node().into_iter();
        for seen in shown.filter(is_caller).chain(own) {
            let known = selected.entry(seen.place).or_insert(seen);
            known.is_incoming &= seen.is_incoming;
        }
        selected.into_values().collect()
    }

    /// The pods that are client or server of a symptom.
    pub fn pods(&self) -> impl Iterator<Item = &'a str> {
        self.own.by_pod.keys().flatten().copied()
    }

    /// All symptoms, including those that no verdict shows.
    pub fn all(&self) -> impl Iterator<Item = Seen<'_>> {
        (0..self.own.all.len()).map(|place| self.seen(place))
    }
}

/// The symptoms of all nodes, with their places and explanations.
pub fn of_all_nodes<'s, 'a>(
    diagnoses: &'s [Diagnoses<'a>],
) -> impl Iterator<Item = (Place, &'s Symptom<'a>, &'s Explanation<'a>)> {
    diagnoses.iter().enumerate().flat_map(|(node, of_node)| {
        let all = of_node.explained().enumerate();
        all.map(move |(symptom, of)| (Place { node, symptom }, of.0, of.1))
    })
}

/// True if these packets of one client and one server are worth a finding, although no failed call is known.
fn are_packets_a_fault(symptom: &Symptom) -> bool {
    let meaning = symptom.drop_meaning();
    // A refused connect is a failed call.
    let is_refused =
        symptom.is_dropped(&DropReason::NoSocket) && symptom.packet().is_some_and(|of| of.opens);
    is_refused
        || symptom.is_stopped_call
        // These are no packets, but calls that returned an error.
        || symptom.is_dropped(&DropReason::RefusedAtSocket)
        || symptom.failed >= FEWEST_FAILED
            && meaning.is_some_and(|of| of.without_client != WithoutClient::Ignored)
}

/// False for failures of a client that say nothing about its server.
fn concerns_server(seen: &Seen) -> bool {
    let Seen { symptom, cause, .. } = seen;
    let is_vague = symptom.is_slow() || symptom.connect_result() == Some(Outcome::Other);
    let is_at_client = match cause.hop {
        // The pod behind a Service must know what it refuses.
        Some(Hop::Service) => cause.family != PORT_CLOSED,
        // So must a DNS server that answers with errors.
        Some(Hop::Name) => cause.id != server_error::ID,
        Some(Hop::ClientPod) => true,
        Some(_) => false,
        None => cause.id == UNKNOWN && is_vague,
    };
    !is_at_client
}
