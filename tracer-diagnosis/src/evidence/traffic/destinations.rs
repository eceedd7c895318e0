//! Compares where the nodes have sent the calls to a Service with its endpoints.

use std::net::SocketAddr;

use tracer_model::{
    directory::ServicePort,
    facts::{Destination, Receiver},
    snapshot::Snapshot,
};

use super::Connections;

/// Connections or UDP flows to a Service that a node has sent to no ready endpoint. That is normal for a while after a change.
#[derive(Clone, Copy)]
pub struct Stray<'a> {
    /// That node.
    pub node: &'a str,
    /// That Service.
    pub service: &'a ServicePort,
    /// All connections of the node to the address that was called.
    pub destination: &'a Destination,
    /// Where these went.
    pub receiver: &'a Receiver,
}

impl<'a> Connections<'a> {
    /// Those of one node, if the question is about the Service or about one of its clients there.
    pub(super) fn strays_of(&self, node: &'a str, snapshot: &'a Snapshot) -> Vec<Stray<'a>> {
        let own = [
            &snapshot.addresses.node,
            &snapshot.node_facts.host_addresses,
        ];
        let is_at = |service: &ServicePort, called: SocketAddr| {
            service.address == Some(called)
                || service.node_port == Some(called.port())
                    && service
                        .address
                        .is_some_and(|at| at.is_ipv4() == called.is_ipv4())
                    && own.iter().any(|all| all.contains(&called.ip()))
        };
        let is_asked = |service: &ServicePort, called: SocketAddr| {
            self.scope.service() == Some(&service.service)
                || service.backends.iter().any(|at| {
                    self.pod_at(at.ip())
                        .is_some_and(|pod| self.scope.has_pod(pod))
                })
                || (self.all()).any(|(at, flow)| {
                    at == node && flow.called() == Some(called) && self.scope.has_pod(&flow.pod)
                })
        };
        let mut strays = Vec::new();
        for destination in &snapshot.node_facts.destinations {
            let mut services = if destination.is_udp {
                self.directory.udp_services.iter()
            } else {
                self.directory.services.iter()
            };
            let Some(service) = services.find(|of| is_at(of, destination.called)) else {
                continue;
            };
            let mut others = (destination.receivers.iter())
                .filter(|of| !service.backends.contains(&of.address))
                .peekable();
            if others.peek().is_some() && is_asked(service, destination.called) {
                strays.extend(others.map(|receiver| Stray {
                    node,
                    service,
                    destination,
                    receiver,
                }));
            }
        }
        strays
    }
}
