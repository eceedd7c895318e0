//! Finds calls that leave the node with a pod's private address. Some networks route such addresses. So this is a fault only
//! if no such packet gets an answer from outside, and there is evidence that the source should have been masqueraded.

use std::{collections::BTreeSet, net::IpAddr};

use tracer_model::facts::RouteFault;

use super::{
    ranges::{is_near, share_prefix},
    suspects::Call,
};
use crate::host::{
    conntrack::{
        self,
        entries::{self, Entry},
    },
    routing::{self, Device, Route},
};

/// Entries of connection tracking that are read.
const SAMPLE: usize = 2000;
/// One comparison looks up the routes of at most this many clients and servers.
const MOST_COMPARED: usize = 8;
const MOST_SERVERS: usize = 32;

/// A sample of the node's connections.
pub struct Connections {
    entries: Vec<Entry>,
    route: fn(IpAddr) -> Option<Route>,
}

/// A server that does not answer, and that is neither a pod nor a node.
pub struct Server<'a> {
    pub address: IpAddr,
    pub route: Route,
    pub call: &'a Call,
    /// True if a client on this node has connected to it, however long ago.
    pub has_answered: bool,
    /// The previous result. It is needed because the conntrack entries of answered calls expire after two minutes.
    pub earlier: Option<&'a RouteFault>,
}

impl Server<'_> {
    /// True if the server has answered before, or may have: only TCP connects are remembered, and a lookup has no source.
    /// Also true for link-local addresses, which often have no server and are not masqueraded.
    fn may_be_down(&self) -> bool {
        self.has_answered
            || self.call.source.is_none() && is_private(self.address)
            || matches!(self.address, IpAddr::V4(v4) if v4.is_link_local())
    }
}

/// True if the pod's earlier calls were masqueraded and answered.
pub const fn is_lost(fault: &RouteFault) -> bool {
    matches!(
        fault,
        RouteFault::NoMasquerade {
            was_masqueraded: true,
            ..
        }
    )
}

fn is_private(address: IpAddr) -> bool {
    match address {
        // Includes the shared address space (RFC 6598), which clusters use too.
        IpAddr::V4(v4) => {
            v4.is_private()
                || v4.is_link_local()
                || v4.is_loopback()
                || v4.to_bits() >> 22 == 0x6440 >> 6
        }
        IpAddr::V6(v6) => v6.is_unique_local() || v6.is_unicast_link_local() || v6.is_loopback(),
    }
}

fn is_translated(entry: &Entry) -> bool {
    entry.reply.destination.ip() != entry.original.source.ip()
}

fn server(entry: &Entry) -> IpAddr {
    entry.reply.source.ip()
}

/// The tunnel device, if all routes to the pods of other nodes use a tunnel. The underlying network then never sees a pod's
/// address.
fn overlay(pod: IpAddr, to_nodes: &[Route], devices: &[Device]) -> Option<String> {
    let near = to_nodes
        .iter()
        .filter(|node_route| node_route.first.is_some_and(|first| is_near(first, pod)));
    let tunnels = near.map(|route| {
        let device = devices
            .iter()
            .find(|interface| Some(interface.index) == route.device)?;
        device.tunnel.is_some().then_some(&device.name)
    });
    tunnels.collect::<Option<Vec<_>>>()?.pop().cloned()
}

impl Connections {
    pub fn read() -> Self {
        let entries = conntrack::is_active().then(|| entries::sample(SAMPLE).ok());
        Self {
            entries: entries.flatten().unwrap_or_default(),
            route: routing::route,
        }
    }

    /// The clients that call these servers without a masquerade. `is_answered` selects answered or unanswered calls.
    fn clients(&self, is_answered: bool, servers: impl Fn(IpAddr) -> bool) -> BTreeSet<IpAddr> {
        let entries = self.entries.iter();
        entries
            .filter(|entry| {
                entry.is_answered == is_answered && !is_translated(entry) && servers(server(entry))
            })
            .map(|entry| entry.original.source.ip())
            .collect()
    }

    /// One of these clients: an address of the node itself if `is_local`, otherwise one whose packets the node only
    /// forwards.
    fn find(&self, clients: &BTreeSet<IpAddr>, is_local: bool) -> Option<IpAddr> {
        let mut clients = clients.iter().copied().take(MOST_COMPARED);
        clients.find(|client| (self.route)(*client).is_some_and(|route| route.is_local == is_local))
    }

    /// True if the address of a pod gets answers from a private server by this route, or by the default route.
    fn routes_privately(&self, route: Route) -> bool {
        let answered = self.entries.iter().filter(|entry| entry.is_answered);
        let servers: BTreeSet<IpAddr> = answered
            .map(server)
            .filter(|address| is_private(*address))
            .collect();
        let is_outside = |address: &IpAddr| {
            (self.route)(*address).is_some_and(|found| found.bits == 0 || found == route)
        };
        let outside: BTreeSet<IpAddr> = servers
            .into_iter()
            .take(MOST_SERVERS)
            .filter(is_outside)
            .collect();
        let clients = self.clients(true, |address| outside.contains(&address));
        self.find(&clients, false).is_some()
    }

    /// The pod that got answers from this server with a masquerade, and gets none without.
    fn lost_masquerade(&self, to: &Server) -> Option<IpAddr> {
        let was_found = |client: IpAddr| matches!(to.earlier, Some(RouteFault::NoMasquerade { source, was_masqueraded: true, .. }) if *source == client);
        let masqueraded = || {
            self.entries.iter().filter(|entry| {
                entry.original.destination == to.call.called
                    && server(entry) == to.address
                    && is_translated(entry)
            })
        };
        let had_answers = |client: &IpAddr| {
            was_found(*client) || masqueraded().any(|entry| entry.original.source.ip() == *client)
        };
        let unanswered = self.clients(false, |address| address == to.address);
        let source = unanswered.into_iter().find(had_answers)?;
        masqueraded()
            .all(|entry| entry.is_answered)
            .then_some(source)
    }

    /// `to_nodes` are the routes to the pods of other nodes.
    pub fn fault(&self, to: &Server, to_nodes: &[Route], devices: &[Device]) -> Option<RouteFault> {
        let answered = self.clients(true, |address| address == to.address);
        let lost = self.lost_masquerade(to);
        let source = lost
            .or_else(|| self.find(&self.clients(false, |address| address == to.address), false))?;
        if self.find(&answered, false).is_some() {
            return None;
        }
        let node_reaches = self.find(&answered, true).is_some();
        let tunnel = overlay(source, to_nodes, devices).filter(|_| !to.may_be_down());
        let is_public =
            |address: IpAddr| !is_private(address) && address.is_ipv4() == to.address.is_ipv4();
        let is_routed = || {
            // The pod has an address of the server's own network.
            let bits = u32::from(to.route.bits);
            let is_on_link = bits > 0 && share_prefix(source, to.address, (bits, bits));
            !is_private(source)
                || is_on_link
                || self.find(&self.clients(true, is_public), false).is_some()
                || is_private(to.address) && self.routes_privately(to.route)
        };
        let fails_elsewhere = || {
            let others = self.clients(false, |address| address != to.address && is_public(address));
            !is_private(to.address) && self.find(&others, false).is_some()
        };
        let is_missing = lost.is_some()
            || (node_reaches || tunnel.is_some() || fails_elsewhere()) && !is_routed();
        is_missing.then(|| RouteFault::NoMasquerade {
            source,
            node_reaches,
            was_masqueraded: lost.is_some(),
            tunnel,
            is_near_pods: is_near(source, to.address),
        })
    }
}

#[cfg(test)]
mod tests;
