//! Finds calls that leave the node with a pod's private address. Some networks route such addresses, so that is a fault
//! only if no such packet gets an answer from outside.

use std::{collections::BTreeSet, net::IpAddr};

use super::suspects::Call;
use crate::{
    export::node_facts::RouteFault,
    kernel::{
        conntrack::{
            self,
            entries::{self, Entry},
        },
        routing,
    },
};

/// Entries of connection tracking that are read.
const SAMPLE: usize = 2000;
/// One comparison looks up the routes of at most this many clients and servers.
const MOST_COMPARED: usize = 8;
const MOST_SERVERS: usize = 32;

/// A sample of the node's connections.
pub struct Connections(Vec<Entry>);

fn is_private(address: IpAddr) -> bool {
    match address {
        // With the shared address space (RFC 6598), which clusters use too.
        IpAddr::V4(v4) => {
            v4.is_private()
                || v4.is_link_local()
                || v4.is_loopback()
                || v4.to_bits() >> 22 == 0x6440 >> 6
        }
        IpAddr::V6(v6) => v6.is_unique_local() || v6.is_unicast_link_local() || v6.is_loopback(),
    }
}

/// The clients that the servers of these entries see with their own address.
fn untranslated<'a>(entries: impl Iterator<Item = &'a Entry>) -> BTreeSet<IpAddr> {
    let kept = entries.filter(|of| of.reply.destination.ip() == of.original.source.ip());
    kept.map(|of| of.original.source.ip()).collect()
}

/// One of these addresses that is the node's own, or one that it only forwards.
fn find(clients: &BTreeSet<IpAddr>, is_local: bool) -> Option<IpAddr> {
    let mut clients = clients.iter().copied().take(MOST_COMPARED);
    clients.find(|of| routing::route(*of).is_some_and(|route| route.is_local == is_local))
}

fn server(entry: &Entry) -> IpAddr {
    entry.reply.source.ip()
}

impl Connections {
    pub fn read() -> Self {
        let entries = conntrack::is_active().then(|| entries::sample(SAMPLE).ok());
        Self(entries.flatten().unwrap_or_default())
    }

    /// The clients whose address gets answers, or none, from these servers.
    fn clients(&self, is_answered: bool, servers: impl Fn(IpAddr) -> bool) -> BTreeSet<IpAddr> {
        let entries = self.0.iter().filter(|of| of.is_answered == is_answered);
        untranslated(entries.filter(|of| servers(server(of))))
    }

    /// True if the address of a pod gets answers from a private server by the default route.
    fn routes_privately(&self) -> bool {
        let answered = self.0.iter().filter(|of| of.is_answered);
        let servers: BTreeSet<IpAddr> = answered.map(server).filter(|of| is_private(*of)).collect();
        let is_far = |of: &IpAddr| routing::route(*of).is_some_and(|route| route.bits == 0);
        let far: BTreeSet<IpAddr> = servers
            .into_iter()
            .take(MOST_SERVERS)
            .filter(is_far)
            .collect();
        find(&self.clients(true, |of| far.contains(&of)), false).is_some()
    }

    pub fn fault(&self, to: IpAddr, call: &Call) -> Option<RouteFault> {
        let is_public = |of: IpAddr| !is_private(of) && of.is_ipv4() == to.is_ipv4();
        let source = find(&self.clients(false, |of| of == to), false)?;
        let answered = self.clients(true, |of| of == to);
        if call.is_in_cluster
            || !is_private(source)
            || find(&answered, false).is_some()
            || find(&self.clients(true, is_public), false).is_some()
            || is_private(to) && self.routes_privately()
        {
            return None;
        }
        let node_reaches = find(&answered, true).is_some();
        // One server may just be down.
        let others = || self.clients(false, |of| of != to && is_public(of));
        (node_reaches || !is_private(to) && find(&others(), false).is_some()).then_some(
            RouteFault::NoMasquerade {
                source,
                node_reaches,
            },
        )
    }
}
