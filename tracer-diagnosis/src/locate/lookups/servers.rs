//! Finds the pods behind the addresses in the samples.

use std::collections::BTreeSet;
use std::net::IpAddr;

use tracer_model::flow::Side;

use super::{Lookups, Placed};
use crate::evidence::cluster::Node;
use crate::thresholds::MOST_CANDIDATES;

impl<'a> Lookups<'a> {
    /// The servers that get the queries which a client sends to this address.
    pub(super) fn servers(&self, (node, client): Placed<'a>, called: IpAddr) -> Vec<Placed<'a>> {
        let at = |address: IpAddr| {
            self.at
                .get(&(Side::Server, address))
                .into_iter()
                .flatten()
                .copied()
        };
        let is_here = |(other, of): &Placed| {
            other.name == node.name && (!called.is_loopback() || of.pod == client.pod)
        };
        // Each node's cache has the same address.
        let mut found: Vec<Placed> = at(called).filter(is_here).collect();
        if found.is_empty() && !called.is_loopback() {
            let direct = at(called).filter(|_| at(called).nth(1).is_none());
            let behind = self.backends(node, called).into_iter().flat_map(at);
            // If it asks only one address, each server that sees it is behind that.
            let has_one = client.groups.iter().all(|of| of.peer == Some(called));
            let seeing = client
                .addresses
                .iter()
                .filter(|own| has_one && !node.own_addresses().any(|of| of == **own));
            let seeing = seeing
                .filter_map(|own| self.with.get(&(Side::Server, *own)))
                .flatten();
            found = direct
                .chain(behind)
                .chain(seeing.copied())
                .take(MOST_CANDIDATES)
                .collect();
        }
        found.sort_by_key(|(node, of)| (&of.pod, node.name));
        found.dedup_by_key(|(node, of)| (&of.pod, node.name));
        found
    }

    /// The addresses behind a Service, as far as this node or the API server shows them.
    pub(super) fn backends(&self, node: Node<'a>, called: IpAddr) -> BTreeSet<IpAddr> {
        let failing = node.evidence.dns_servers.failing_backends.iter();
        let failing = failing.filter(|((service, _), _)| service.ip() == called);
        let listed = failing.clone().take(1).filter_map(|(_, events)| {
            self.directory?
                .endpoints(events.last()?.peer.as_ref()?.service.as_ref()?)
        });
        let answering = node.evidence.facts().names.answering.iter();
        (failing.map(|((_, backend), _)| *backend))
            .chain(listed.flat_map(|of| of.listed.iter().copied()))
            .chain(
                answering
                    .filter(|of| of.server.ip() == called)
                    .map(|of| of.backend),
            )
            .map(|of| of.ip())
            .collect()
    }

    /// The pod that sends queries from this address, or else the address.
    pub(super) fn name(&self, address: IpAddr) -> String {
        let known = self.at.get(&(Side::Client, address)).map(Vec::as_slice);
        let hosts = self.directory.into_iter().flat_map(|of| &of.hosts);
        let pod = match known {
            Some([(node, only)]) if node.own_addresses().all(|own| own != address) => {
                Some(&only.pod)
            }
            _ => hosts
                .filter(|of| of.addresses.contains(&address))
                .find_map(|of| of.pod.as_ref()),
        };
        pod.map_or_else(|| address.to_string(), Clone::clone)
    }
}
