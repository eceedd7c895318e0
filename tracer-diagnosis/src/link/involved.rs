//! The Kubernetes objects on the paths of failing calls.

use std::collections::BTreeSet;

use tracer_common::tcp::Outcome;
use tracer_model::owner::OwnerRef;
use tracer_model::{data_path::Plugin, directory::PolicyCall, event::ServiceState};

use crate::causes::diagnoses::{Diagnoses, Seen};
use crate::causes::explanation::{Blame, PORT_CLOSED};
use crate::evidence::hop::Hop;
use crate::evidence::{Evidence, cluster::Node, lookups::Lookup};
use crate::symptoms::{Symptom, What, lookups::Origin};

/// Most objects of each kind.
const MOST: usize = 64;
const CILIUM_KINDS: [&str; 2] = [
    "ciliumnetworkpolicies.cilium.io",
    "ciliumclusterwidenetworkpolicies.cilium.io",
];

/// The most important first. Pods and Services are `NS/NAME`.
#[derive(Clone, Debug, Default)]
pub struct Involved {
    /// Servers and clients.
    pub pods: Vec<String>,
    /// Those that were called.
    pub services: Vec<String>,
    /// Of both ends.
    pub nodes: Vec<String>,
    /// Names without an address that may be those of nodes.
    pub missing_names: Vec<String>,
    /// The nodes whose rules or routes may be at fault.
    pub suspect_nodes: Vec<String>,
    /// Ports that a client may look for in the wrong place, each with the namespace that may have it.
    pub ports: Vec<(String, u16)>,
    /// The pods that fail lookups by themselves.
    pub dns_servers: Vec<String>,
    /// The Service that is asked for, if its pods get no call.
    pub uncalled: Option<String>,
    /// The ends of calls that a policy may block.
    pub blocked: Vec<Blocked>,
    /// The kinds of policies beside NetworkPolicy, such as `ciliumnetworkpolicies.cilium.io`.
    pub policy_kinds: Vec<String>,
    /// False if all failures are harmless.
    pub has_findings: bool,
}

/// One end of a call that a policy may block, and what is known of the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// The call.
    pub call: PolicyCall,
    /// `NS/NAME` of the pod at the other end.
    pub peer: Option<String>,
    /// Cilium's security identity of that end.
    pub identity: Option<u32>,
    /// The name by which the client has found the server.
    pub name: Option<String>,
}

impl Blocked {
    fn of(evidence: &Evidence, symptom: &Symptom, call: PolicyCall) -> Self {
        let cilium = symptom.cilium_drop().unwrap_or_default();
        let (peer, identity) = if call.ingress {
            let client = symptom.pod.filter(|_| symptom.is_client_here(evidence));
            (client, cilium.source_identity)
        } else {
            (symptom.called_pod(), cilium.destination_identity)
        };
        let mut steps = (evidence.lookups.of_pod(&call.pod).iter()).flat_map(Lookup::addresses);
        let step = steps.find(|(address, _)| !call.ingress && *address == call.address);
        Self {
            peer: peer
                .filter(|of| OwnerRef::of(of).is_pod())
                .map(str::to_owned),
            identity: Some(identity).filter(|of| *of != 0),
            name: step.map(|(_, step)| step.name.to_owned()),
            call,
        }
    }
}

impl Involved {
    /// Those of some symptoms, each with the node that has seen it.
    pub fn of<'a>(all: impl IntoIterator<Item = (Node<'a>, Seen<'a>)>) -> Self {
        let mut found = Self::default();
        for (node, seen) in all {
            let Seen { symptom, cause, .. } = seen;

            found.add_pods(symptom.called_pod().into_iter().chain(symptom.pod));
            found.add_pods(symptom.named_pod().as_deref());
            add(
                &mut found.missing_names,
                symptom.missing_name.map(|of| of.qname.clone()),
            );
            if let Some((ServiceState::NoPod { pod: similar, .. }, _)) = symptom.service_state() {
                found.add_pods(similar.as_deref());
            }
            if let Some(Origin::Pod { pods, .. }) = symptom.followed.as_ref().map(|of| &of.origin) {
                found.add_pods(pods.first().copied());
                add(
                    &mut found.dns_servers,
                    pods.first().map(|of| (*of).to_owned()),
                );
            }
            add(&mut found.services, symptom.service().map(str::to_owned));
            add(
                &mut found.ports,
                missed_port(seen).filter(|_| cause.blame >= Blame::Nobody),
            );
            if cause.blame <= Blame::Nobody {
                continue;
            }
            found.has_findings = true;
            found.add_blocked(node.evidence, symptom);
            let other = symptom
                .peer_node()
                .or(symptom.range_node())
                .or(cause.cause_node);
            let nodes = || other.into_iter().chain([node.name]).map(str::to_owned);
            add(&mut found.nodes, nodes());
            let is_on_the_way = cause
                .hop
                .is_none_or(|hop| (Hop::Service..=Hop::ServerNode).contains(&hop));
            if is_on_the_way && symptom.what != What::State {
                add(&mut found.suspect_nodes, nodes());
            }
        }
        found
    }

    /// Adds the ends that other nodes are seen to block. Those nodes' symptoms need not belong to the subject.
    pub fn add_blocked_elsewhere<'a, 'b>(
        &mut self,
        all: impl Iterator<Item = (Node<'a>, Seen<'a>)>,
        nodes: impl Iterator<Item = (&'b Node<'b>, &'b Diagnoses<'b>)>,
    ) {
        let servers: BTreeSet<_> = all
            .filter_map(|(_, of)| Some((of.cause.cause_node?, of.symptom.server)))
            .collect();
        for (node, diagnoses) in
            nodes.filter(|(node, _)| servers.iter().any(|of| of.0 == node.name))
        {
            let is_asked = |at| servers.contains(&(node.name, at));
            for (symptom, _) in diagnoses.explained() {
                // The client's node does not know the server behind a node port.
                if is_asked(symptom.server) || is_asked(symptom.called) {
                    self.add_blocked(node.evidence, symptom);
                }
            }
        }
    }

    fn add_blocked(&mut self, evidence: &Evidence, symptom: &Symptom) {
        for call in symptom.policy_calls() {
            if self.blocked.iter().all(|of| of.call != call) {
                add(&mut self.blocked, [Blocked::of(evidence, symptom, call)]);
            }
            add(
                &mut self.policy_kinds,
                symptom.policy_kinds().iter().cloned(),
            );
            if evidence.data_path().is(Plugin::Cilium) {
                add(&mut self.policy_kinds, CILIUM_KINDS.map(str::to_owned));
            }
        }
    }

    /// Adds those of these names that are pods of the cluster.
    pub fn add_pods<'a>(&mut self, pods: impl IntoIterator<Item = &'a str>) {
        let pods = pods.into_iter().filter(|of| OwnerRef::of(of).is_pod());
        add(&mut self.pods, pods.map(str::to_owned));
    }
}

/// Adds those that are new, up to the limit.
pub fn add<T: PartialEq>(known: &mut Vec<T>, new: impl IntoIterator<Item = T>) {
    for item in new {
        if known.len() < MOST && !known.contains(&item) {
            known.push(item);
        }
    }
}

/// A port that the called Service lacks, or that is closed at an address which the client chose itself.
fn missed_port(Seen { symptom, cause, .. }: Seen) -> Option<(String, u16)> {
    let called = symptom.called?;
    let place = match symptom.service_state() {
        Some((ServiceState::PortMissing { .. }, service)) => service,
        _ if called.ip().is_loopback() && symptom.connect_result() == Some(Outcome::Refused) => {
            symptom.pod
        }
        _ if cause.family != PORT_CLOSED || symptom.server != symptom.called => None,
        _ if symptom.is_own_call() && symptom.owner()?.is_pod() => {
            symptom.called_pod().or(symptom.pod)
        }
        _ => None,
    };
    Some((place?.split_once('/')?.0.to_owned(), called.port()))
}
