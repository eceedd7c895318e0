//! Finds calls that leave the node with a pod's private address. Some networks route such addresses, so that is a fault
//! only if no such packet gets an answer from outside.

use std::net::IpAddr;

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
/// Most answered connections whose source is looked up.
const MOST_COMPARED: usize = 32;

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

/// True if the server sees an address that the node only forwards.
fn is_untranslated(entry: &Entry) -> bool {
    let source = entry.original.source.ip();
    entry.reply.destination.ip() == source
        && routing::route(source).is_some_and(|route| !route.is_local)
}

impl Connections {
    pub fn read() -> Self {
        let entries = conntrack::is_active().then(|| entries::sample(SAMPLE).ok());
        Self(entries.flatten().unwrap_or_default())
    }

    /// `is_reached`: a client of this node has connected to the server since the calls began to fail.
    pub fn fault(&self, to: IpAddr, call: &Call, is_reached: bool) -> Option<RouteFault> {
        let server = |entry: &Entry| entry.reply.source.ip();
        let is_outside = |entry: &&Entry| {
            server(entry) == to
                || !is_private(server(entry)) && server(entry).is_ipv4() == to.is_ipv4()
        };
        let (answered, silent): (Vec<&Entry>, Vec<&Entry>) = self
            .0
            .iter()
            .filter(is_outside)
            .partition(|of| of.is_answered);
        let silent: Vec<&Entry> = silent
            .into_iter()
            .take(MOST_COMPARED)
            .filter(|of| is_untranslated(of))
            .collect();
        let source = silent
            .iter()
            .find(|of| server(of) == to)?
            .original
            .source
            .ip();
        if call.is_in_cluster
            || !is_private(source)
            || answered
                .iter()
                .take(MOST_COMPARED)
                .any(|of| is_untranslated(of))
        {
            return None;
        }
        let node_reaches = is_reached || answered.iter().any(|of| server(of) == to);
        // One server may just be down.
        let is_general = !is_private(to) && silent.iter().any(|of| server(of) != to);
        (node_reaches || is_general).then_some(RouteFault::NoMasquerade {
            source,
            node_reaches,
        })
    }
}
