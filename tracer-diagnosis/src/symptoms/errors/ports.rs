//! The servers' ends of the errors, on all nodes.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use tracer_common::protocol::{Protocol, error::Kind};
use tracer_model::{
    flow::{Flow, Side, Traffic},
    owner::OwnerRef,
    protocol::ProtocolError,
};

use crate::evidence::cluster::Cluster;
use crate::evidence::traffic::{
    Connections,
    errors::{protocols, total},
};
use crate::evidence::{Events, Failure};
use crate::thresholds::{SEARCHED_EVENTS, is_most};

/// A TLS server has read a record's header, and closed. Its client sees only a close or a reset.
pub const CLOSED_BY_TLS: ProtocolError = ProtocolError {
    kind: Kind::PlainToTls,
    code: 1,
};

/// A pod and one of its ports.
pub type Place<'a> = (&'a str, u16);

/// A port with errors.
#[derive(Default)]
pub struct Port {
    /// Of all clients, without probes.
    pub traffic: Traffic,
    /// True if it has answered anybody with TLS.
    pub has_tls: bool,
    /// The errors of all clients and probes.
    errors: HashSet<ProtocolError>,
}

/// The indexes.
pub struct Ports<'a> {
    connections: &'a Connections<'a>,
    with_errors: HashMap<Place<'a>, Port>,
    /// The source address of each client pod.
    sources: HashMap<(Place<'a>, &'a str), IpAddr>,
    /// By the client's port, which a masquerade usually keeps: its address, and the server.
    sockets: HashMap<(u16, ProtocolError), (IpAddr, Place<'a>)>,
    /// The errors that a pod's own node has got from it.
    probed: HashMap<Place<'a>, u64>,
}

impl<'a> Ports<'a> {
    /// Builds the indexes.
    pub fn of(cluster: &'a Cluster<'a>) -> Self {
        let connections = &cluster.connections;
        let mut all = Self {
            connections,
            with_errors: HashMap::new(),
            sources: HashMap::new(),
            sockets: HashMap::new(),
            probed: HashMap::new(),
        };
        let mut served: BTreeMap<Place, Vec<(&Flow, &Events)>> = BTreeMap::new();
        let nodes: HashMap<_, _> = cluster
            .nodes
            .iter()
            .map(|of| (of.name, of.evidence))
            .collect();
        for (node, flow) in connections.all() {
            if flow.side == Side::Server {
                let events = nodes[node].protocol_errors.of_flow(flow);
                served
                    .entry((&flow.pod, flow.port))
                    .or_default()
                    .push((flow, events));
            } else if let Some(pod) = &flow.last_owner
                && OwnerRef::of(&flow.pod).is_host()
            {
                let count = all.probed.entry((pod, flow.port)).or_default();
                *count = count.saturating_add(total(&flow.traffic.errors));
            }
        }
        for (place, flows) in served {
            if flows.iter().any(|(of, _)| !of.traffic.errors.is_empty()) {
                all.add(place, &flows);
            }
        }
        all
    }

    fn add(&mut self, place: Place<'a>, flows: &[(&Flow, &Events)]) {
        let mut port = Port::default();
        for (flow, events) in flows {
            port.has_tls |= protocols(&flow.traffic).any(|of| of == Protocol::Tls);
            port.errors
                .extend(flow.traffic.errors.iter().map(|of| of.error));
            let client = self.connections.pod_at(flow.address);
            self.sources
                .extend(client.map(|pod| ((place, pod), flow.address)));
            let sockets = events
                .iter()
                .filter_map(|of| Some((of.destination?.port(), of.dialogue.error?)));
            self.sockets
                .extend(sockets.map(|key| (key, (flow.address, place))));
        }
        let clients = flows.iter().filter(|(of, _)| !self.is_probe(of));
        port.traffic = clients.map(|(of, _)| &of.traffic).sum();
        self.with_errors.insert(place, port);
    }

    /// `None` if it has no errors, or its node has not answered.
    pub fn get(&self, place: Place<'a>) -> Option<&Port> {
        self.with_errors.get(&place)
    }

    /// True if this error was seen at this port.
    pub fn has(&self, place: Place<'a>, error: ProtocolError) -> bool {
        self.get(place).is_some_and(|of| of.errors.contains(&error))
    }

    /// True if the client of a server's flow is no known pod.
    pub fn is_outside(&self, flow: &Flow) -> bool {
        self.connections.pod_at(flow.address).is_none()
            && !self.connections.has_watched_pod(flow.address)
    }

    /// True if the server's own node has made these calls, or got most of their errors. Masqueraded clients may share its address.
    pub fn is_probe(&self, flow: &Flow) -> bool {
        let probed = self
            .probed
            .get(&(&*flow.pod, flow.port))
            .copied()
            .unwrap_or(0);
        match total(&flow.traffic.errors) {
            0 => self.connections.is_probe(flow),
            errors => self.is_outside(flow) && is_most(probed, errors),
        }
    }

    /// The servers that a client's flow may have reached.
    pub fn behind(&self, flow: &Flow, events: &Events<'a>) -> Vec<Place<'a>> {
        let mut all = self.connections.pods_behind(flow);
        let latest = events.iter().rev().take(SEARCHED_EVENTS);
        all.extend(latest.filter_map(|of| self.reached(of)));
        if let Some(last) = events.last().filter(|_| all.is_empty()) {
            all = self.of_service(last);
        }
        all.sort_unstable();
        all.dedup();
        all
    }

    /// The server of a client's event.
    fn reached(&self, event: &'a Failure) -> Option<Place<'a>> {
        let server = event.server()?;
        let named = event
            .owner()
            .or_else(|| event.peer.as_ref()?.pod.as_deref());
        let pod = named.or_else(|| self.connections.pod_at(server.ip()));
        let same = self
            .other_end(event)
            .filter(|(from, _)| Some(*from) == event.host());
        same.map(|(_, place)| place)
            .or(pod.map(|pod| (pod, server.port())))
    }

    /// The pods of the Service that a client's event names.
    fn of_service(&self, event: &Failure) -> Vec<Place<'a>> {
        let name = event.peer.as_ref().and_then(|of| of.service.as_ref());
        let is_called = |at: SocketAddr| {
            event
                .destination
                .is_some_and(|to| to == at || to.ip() != at.ip())
        };
        let all = self.connections.directory.services.iter();
        let own = all.filter(|of| Some(&of.service) == name && of.address.is_none_or(is_called));
        own.flat_map(|of| self.connections.backends(of)).collect()
    }

    fn other_end(&self, event: &Failure) -> Option<(IpAddr, Place<'a>)> {
        let key = (
            event.source?.port(),
            event.dialogue.error.unwrap_or(CLOSED_BY_TLS),
        );
        self.sockets.get(&key).copied()
    }

    /// The address with which a client's connections arrive at a server.
    pub fn source(&self, place: Place<'a>, client: &'a str, events: &Events) -> Option<IpAddr> {
        let mut ends = events.iter().rev().filter_map(|of| self.other_end(of));
        let same = ends.find(|(_, at)| *at == place).map(|(from, _)| from);
        same.or_else(|| self.sources.get(&(place, client)).copied())
    }

    /// True if a client's connection ended before any answer, at a port that closes plain connections because it expects TLS.
    pub fn is_closed_by_tls(&self, event: &'a Failure) -> bool {
        let expects_tls = |place| self.has(place, CLOSED_BY_TLS);
        event.dialogue.answers == Some(0)
            && event
                .dialogue
                .protocol
                .is_some_and(|of| of != Protocol::Tls)
            && self.reached(event).map_or_else(
                || self.of_service(event).into_iter().any(expects_tls),
                expects_tls,
            )
    }
}
