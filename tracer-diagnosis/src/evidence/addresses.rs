//! The names and owners of addresses, as the events of one node show them.

use std::net::{IpAddr, SocketAddr};

use foldhash::HashMap;

use super::index::{Index, Set};
use super::{events::Events, failure::Failure, lifecycle::Lives};

/// The indexes.
#[derive(Debug)]
pub(super) struct Addresses<'a> {
    /// The event with the latest name of each address that was called, or is behind a Service.
    named: Index<SocketAddr, &'a Failure>,
    /// Addresses that are translated to others, or belong to a Service.
    pub services: Set<IpAddr>,
    /// Pods of this node by address.
    pub owners: Index<IpAddr, &'a str>,
    /// The same for pods of all nodes, by the names of the API server.
    pub peers: Index<IpAddr, &'a str>,
    /// Deleted pods of any node, each with the address that it had.
    pub deleted: Set<(IpAddr, &'a str)>,
}

impl<'a> Addresses<'a> {
    /// Takes the events oldest first.
    pub fn of(events: &Events<'a>, lives: &Lives) -> Self {
        let all = || events.iter().copied();
        let mut named = HashMap::default();
        for failure in all() {
            for (address, _) in failure.names() {
                // A slow success may be that of the next pod with this address.
                if !failure.is_slow() || !named.contains_key(&address) {
                    named.insert(address, failure);
                }
            }
        }
        Self {
            named: Index::from_iter(named),
            services: all().filter_map(service).collect(),
            owners: all().filter_map(owner).collect(),
            peers: all().filter_map(peer).collect(),
            deleted: all()
                .filter(|of| is_peer_gone(of, lives))
                .filter_map(peer)
                .collect(),
        }
    }

    /// The latest name of this address.
    pub fn name(&self, address: SocketAddr) -> Option<String> {
        let failure = self.named.get(&address)?;
        let mut names = failure.names().filter(|(at, _)| *at == address);
        let found = if failure.is_slow() {
            names.next()
        } else {
            names.last()
        };
        found.map(|(_, name)| name)
    }
}

fn service(failure: &Failure) -> Option<IpAddr> {
    let is_service = failure.peer.as_ref().is_some_and(|of| of.service.is_some());
    let called = failure
        .destination
        .filter(|_| is_service || failure.backend.is_some());
    Some(failure.rare.translated_from.or(called)?.ip())
}

fn owner(failure: &Failure) -> Option<(IpAddr, &str)> {
    // A socket's drop happens in the network namespace that has the address.
    let of_socket = failure.dropped_in.as_deref();
    let of_socket = of_socket.filter(|_| failure.is_dropped_by_socket());
    Some((failure.server()?.ip(), failure.owner().or(of_socket)?))
}

fn peer(failure: &Failure) -> Option<(IpAddr, &str)> {
    Some((
        failure.server()?.ip(),
        failure.peer.as_ref()?.pod.as_deref()?,
    ))
}

fn is_peer_gone(failure: &Failure, lives: &Lives) -> bool {
    // The agent may have learned only after this event that the pod is gone.
    let is_vacant = failure.server().is_some_and(|at| lives.is_vacant(at.ip()));
    (failure.peer.as_ref()).is_some_and(|of| (of.is_gone || is_vacant) && of.service.is_none())
}
