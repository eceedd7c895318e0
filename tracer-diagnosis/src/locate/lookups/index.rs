//! Indexes the samples of all nodes, and finds the pods behind their addresses.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::rc::Rc;

use tracer_model::{directory::Directory, flow::Side};

use super::{class::Class, row::Placed};
use crate::evidence::cluster::Node;
use crate::symptoms::lookups::Followed;
use crate::thresholds::MOST_CANDIDATES;

/// The node, the pod, the server that it asks, and how it fails. A server's own symptom has no server.
pub(super) type Start<'a> = (&'a str, &'a str, Option<IpAddr>, Class);

/// The samples of all nodes.
#[derive(Default)]
pub struct Lookups<'a> {
    pub(super) directory: Option<&'a Directory>,
    /// By node, pod and side.
    pub(super) samples: HashMap<(&'a str, &'a str, Side), Placed<'a>>,
    /// By the side of the sample, and its own address.
    pub(super) at: HashMap<(Side, IpAddr), Vec<Placed<'a>>>,
    /// By the side of the sample, and an address at its other end.
    pub(super) with: HashMap<(Side, IpAddr), Vec<Placed<'a>>>,
    pub(super) known: RefCell<HashMap<Start<'a>, Option<Rc<Followed<'a>>>>>,
    /// What the clients of an address have in common, for those beyond `MOST_FOLLOWED`.
    pub(super) shared: RefCell<HashMap<Server, Rc<Followed<'a>>>>,
}

/// An address that is asked, and how it fails.
pub(super) type Server = (Option<IpAddr>, Class);

impl<'a> Lookups<'a> {
    /// Builds the indexes.
    pub fn of(nodes: &[Node<'a>], directory: Option<&'a Directory>) -> Self {
        let mut all = Self {
            directory,
            ..Self::default()
        };
        for node in nodes {
            let samples = node.evidence.facts().names.queries.iter();
            for sample in samples.filter(|of| of.is_within_limits()) {
                all.samples
                    .insert((node.name, &sample.pod, sample.side), (*node, sample));
                for address in &sample.addresses {
                    all.at
                        .entry((sample.side, *address))
                        .or_default()
                        .push((*node, sample));
                }
                let peers: BTreeSet<IpAddr> =
                    sample.groups.iter().filter_map(|of| of.peer).collect();
                for peer in peers {
                    all.with
                        .entry((sample.side, peer))
                        .or_default()
                        .push((*node, sample));
                }
            }
        }
        all
    }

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
