//! The flows of all nodes, with the names of their addresses. They show what works.
//!
//! - [`peers`] sums them by the other end.
//! - [`servers`] finds the pods that serve a subject.
//! - [`replicas`] compares the pods of a Service or workload.
//! - [`destinations`] compares where the calls to a Service went with its endpoints.
//! - [`errors`] sorts their error answers and failed handshakes.
//! - [`working`] finds the pairs of nodes between which calls work.

pub mod destinations;
pub mod errors;
pub mod peers;
pub mod replicas;
pub mod servers;
pub mod working;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use tracer_model::owner::OwnerRef;
use tracer_model::{
    directory::{Directory, ServicePort},
    flow::{Flow, Side, Traffic},
    observation::compared_flows,
    question::Scope,
    snapshot::{Part, Snapshot},
};

use crate::thresholds::{NEARLY_ALL, ratio};

/// The established connections that a question may need. Pods are `NS/NAME`.
pub struct Connections<'a> {
    /// The question.
    pub scope: &'a Scope,
    /// What the API server has shown.
    pub directory: &'a Directory,
    /// The connections that went to no ready endpoint of their Service.
    pub strays: Vec<destinations::Stray<'a>>,
    /// By pod, each with its node. Without those inside a pod.
    flows: BTreeMap<&'a str, Vec<(&'a str, &'a Flow)>>,
    /// The flows of servers, by the pod that is their client.
    by_client: HashMap<&'a str, Vec<&'a Flow>>,
    /// How many calls a pod's own node has made to each of its ports.
    probes: HashMap<(&'a str, u16), u64>,
    pods: HashMap<IpAddr, &'a str>,
    /// The nodes' own addresses.
    nodes: HashMap<IpAddr, &'a str>,
    /// The node that each address of a pod is on.
    places: HashMap<IpAddr, &'a str>,
    /// The node of each pod.
    homes: HashMap<&'a str, &'a str>,
    /// The zone of each node.
    zones: HashMap<&'a str, &'a str>,
    /// By their own addresses, and by those of their endpoints.
    services: HashMap<SocketAddr, &'a ServicePort>,
    /// The nodes that have answered with their flows.
    watched: HashSet<&'a str>,
}

impl<'a> Connections<'a> {
    /// Builds the indexes. Each node has its name and its own addresses.
    pub fn of(
        nodes: &[(&'a str, &'a [IpAddr], &'a Snapshot)],
        scope: &'a Scope,
        directory: &'a Directory,
    ) -> Self {
        let mut all = Self {
            scope,
            directory,
            strays: Vec::new(),
            flows: BTreeMap::new(),
            by_client: HashMap::new(),
            probes: HashMap::new(),
            pods: HashMap::new(),
            nodes: HashMap::new(),
            places: HashMap::new(),
            homes: HashMap::new(),
            zones: directory
                .placements
                .iter()
                .map(|place| (&*place.node, &*place.zone))
                .collect(),
            services: HashMap::new(),
            watched: HashSet::new(),
        };
        for &(node, _, snapshot) in nodes {
            all.watched
                .extend((!snapshot.lacks(Part::Flows)).then_some(node));
            let flows = snapshot.flows.iter();
            let is_compared = compared_flows(snapshot, scope);
            for flow in flows.filter(|of| is_compared(of) && !of.pod_replaced) {
                all.add(node, flow);
            }
        }
        for flows in all.flows.values_mut() {
            flows.sort_by_key(|(node, of)| (*node, of.side, of.address, of.port, of.via_proxy));
        }
        let has_dns_paths = nodes
            .iter()
            .any(|(.., snapshot)| !snapshot.node_facts.names.paths.is_empty());
        for &(node, own, snapshot) in nodes
            .iter()
            .filter(|_| scope.is_specific() || has_dns_paths || !all.flows.is_empty())
        {
            let own = own.iter().chain(&snapshot.addresses.node);
            all.nodes.extend(own.map(|at| (*at, node)));
            let of_pods = snapshot.addresses.pods.iter().flatten();
            all.places.extend(of_pods.map(|at| (*at, node)));
        }
        for host in &directory.hosts {
            let named = |name: &'a str| host.addresses.iter().map(move |at| (*at, name));
            if let Some(pod) = &host.pod {
                all.homes.insert(pod, &host.node);
                all.pods.extend(named(pod));
                all.places.extend(named(&host.node));
            } else {
                all.nodes.extend(named(&host.node));
            }
        }
        for service in &directory.services {
            for address in service.address.iter().chain(&service.backends) {
                all.services.entry(*address).or_insert(service);
            }
        }
        for (_, flow) in all.flows.values().flatten() {
            if let Some(client) = all.pods.get(&flow.address)
                // A pod with `hostNetwork` shares its address with all callers that its node has or masquerades.
                && !all.nodes.contains_key(&flow.address)
                && flow.side == Side::Server
                && !OwnerRef::of(&flow.pod).is_host()
            {
                all.by_client.entry(client).or_default().push(flow);
            }
        }
        let strays = nodes
            .iter()
            .flat_map(|(node, _, snapshot)| all.strays_of(node, snapshot));
        all.strays = strays.collect();
        all.strays.sort_by_key(|of| of.node);
        all
    }

    fn add(&mut self, node: &'a str, flow: &'a Flow) {
        self.homes.insert(&flow.pod, node);
        if flow.is_inside_pod() {
            return;
        }
        self.flows.entry(&flow.pod).or_default().push((node, flow));
        if let Some(owner) = flow
            .last_owner
            .as_deref()
            .filter(|of| !OwnerRef::of(of).is_host())
        {
            self.pods.insert(flow.address, owner);
            self.homes.insert(owner, node);
            if OwnerRef::of(&flow.pod).is_host() && flow.side == Side::Client {
                let probes = self.probes.entry((owner, flow.port)).or_default();
                *probes = probes.saturating_add(flow.traffic.calls());
            }
        }
    }

    /// The flows in which a pod is this end.
    pub fn of_pod(&self, pod: &str, side: Side) -> impl Iterator<Item = &'a Flow> + use<'a, '_> {
        let all = self.flows.get(pod).into_iter().flatten();
        all.map(|(_, flow)| *flow).filter(move |of| of.side == side)
    }

    /// The same without those at the other ports of a Service that is asked for.
    pub fn asked_of_pod(
        &self,
        pod: &str,
        side: Side,
    ) -> impl Iterator<Item = &'a Flow> + use<'a, '_> {
        let all = self.of_pod(pod, side);
        all.filter(move |of| side == Side::Client || !self.scope.is_other_port(&of.pod, of.port))
    }

    /// All flows, each with its node.
    pub fn all(&self) -> impl Iterator<Item = (&'a str, &'a Flow)> + Clone {
        self.flows.values().flatten().copied()
    }

    /// The pod that has this address.
    pub fn pod_at(&self, address: IpAddr) -> Option<&'a str> {
        self.pods.get(&address).copied()
    }

    /// What a pod has served, without its node's probes.
    pub fn served(&self, pod: &str) -> Traffic {
        let flows = self.asked_of_pod(pod, Side::Server);
        flows
            .filter(|of| !self.is_probe(of))
            .map(|of| &of.traffic)
            .sum()
    }

    /// True if a server's own node has made these connections. The address does not show that: it may be that of a bridge, and
    /// masqueraded clients have it too.
    pub fn is_probe(&self, flow: &Flow) -> bool {
        let calls = flow.traffic.calls();
        let probes = self.probes.get(&(&*flow.pod, flow.port));
        flow.side == Side::Server
            && !self.pods.contains_key(&flow.address)
            && (self.node_at(flow.address)).is_none_or(|at| Some(at) == self.node_of(&flow.pod))
            && probes.is_some_and(|made| ratio(calls.min(*made), calls.max(*made)) >= NEARLY_ALL)
    }

    /// The pods that are asked for and known to exist. Empty unless the question is about pods or a Service.
    pub fn subject(&self) -> BTreeSet<&'a str> {
        let pods = self.homes.keys().copied();
        pods.filter(|pod| self.scope.is_specific() && self.scope.has_pod(pod))
            .collect()
    }

    /// True if all calls to this address are for the pods or the Service that the question names.
    pub fn leads_to_subject(&self, called: SocketAddr) -> bool {
        let is_subject = |at: &SocketAddr| {
            !self.nodes.contains_key(&at.ip())
                && self
                    .pod_at(at.ip())
                    .is_some_and(|pod| self.scope.has_pod(pod))
        };
        match (self.scope.service(), self.service(called)) {
            _ if !self.scope.is_specific() => false,
            (Some(asked), port) => port.is_some_and(|port| port.service == asked),
            (None, Some(port)) if port.address == Some(called) => {
                (!port.backends.is_empty() || self.scope.has_service(&port.service))
                    && port.backends.iter().all(is_subject)
            }
            (None, _) => is_subject(&called),
        }
    }

    /// The pods whose connections to the subject fail. Their own nodes know whether they needed an answer.
    pub fn failing_clients(&self) -> impl Iterator<Item = &'a str> {
        let flows = self
            .subject()
            .into_iter()
            .flat_map(|pod| self.asked_of_pod(pod, Side::Server));
        let failing = flows.filter(|of| of.traffic.failed() > 0);
        failing.filter_map(|of| self.pods.get(&of.address).copied())
    }

    /// True if a pod has this address, and the flows of its node are known.
    pub fn has_watched_pod(&self, address: IpAddr) -> bool {
        self.places
            .get(&address)
            .is_some_and(|node| self.watched.contains(node))
    }

    /// The node of a pod.
    pub fn node_of(&self, pod: &str) -> Option<&'a str> {
        self.homes.get(pod).copied()
    }

    /// The zone of a node.
    pub fn zone_of(&self, node: &str) -> Option<&'a str> {
        self.zones.get(node).copied()
    }

    /// The node that has an address, or its pod.
    pub fn node_at(&self, address: IpAddr) -> Option<&'a str> {
        self.nodes
            .get(&address)
            .or(self.places.get(&address))
            .copied()
    }

    /// True if the flows of this pod's node are known.
    pub fn is_watched(&self, pod: &str) -> bool {
        self.node_of(pod)
            .is_some_and(|node| self.watched.contains(node))
    }

    /// False if no agent has reported flows.
    pub fn are_known(&self) -> bool {
        !self.watched.is_empty()
    }

    /// The Service that has this address, or has it as an endpoint.
    pub fn service(&self, address: SocketAddr) -> Option<&'a ServicePort> {
        self.services.get(&address).copied()
    }

    /// The ready pods of a Service, each with its port.
    pub fn backends(&self, service: &ServicePort) -> Vec<(&'a str, u16)> {
        let named = |at: &SocketAddr| Some((*self.pods.get(&at.ip())?, at.port()));
        service.backends.iter().filter_map(named).collect()
    }
}
