//! Counts each failure once. A node that has a failing client of its own may also drop the packets of other nodes' clients.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

use super::{Incident, Part};
use crate::causes::diagnoses::Seen;
use crate::locate::{calls::Calls, client};

impl<'a> Incident<'a> {
    /// The [counted](Incident::counted) parts, each without the symptoms whose calls the client's node counts.
    pub fn counted_once(&self) -> Vec<(&Part<'a>, Vec<Seen<'a>>)> {
        let parts = self.counted();
        // The client's node, by the ends that the server's node sees. A Service may hide the server.
        let mut counting: HashMap<(IpAddr, Option<SocketAddr>), &str> = HashMap::new();
        for Part { node, fault, .. } in parts.iter().filter(|_| parts.len() > 1) {
            let own = fault
                .symptoms()
                .filter(|of| of.is_own_call() && of.called.is_some());
            let mut ends: Vec<_> = own
                .flat_map(|of| Calls::of(node.evidence, of))
                .map(|of| (of.client, of.server))
                .collect();
            ends.sort_unstable();
            ends.dedup();
            for (client, server) in ends {
                // A lookup does not show its client's address.
                let pods = node.evidence.counters.snapshot.addresses.pods.iter();
                let pods = pods.filter(|_| client.is_none()).flatten().copied();
                let sources = node.own_addresses().chain(client).chain(pods);
                counting.extend(sources.map(|from| ((from, server), node.name)));
            }
        }
        let is_repeated = |part: &Part, Seen { symptom, .. }: &Seen| {
            let own_end = symptom.events.last().filter(|_| symptom.is_server_end);
            let server = own_end.map_or(symptom.server, |of| of.source);
            let is_counted = |from: &IpAddr| {
                let node = counting
                    .get(&(*from, server))
                    .or_else(|| counting.get(&(*from, None)));
                node.is_some_and(|name| *name != part.node.name)
            };
            // Only lookups are counted among the calls over UDP.
            let is_call = !symptom.mostly(|of| of.is_udp && !of.is_request());
            let clients = client::addresses(part.node.evidence, symptom);
            is_call && !clients.is_empty() && clients.iter().all(is_counted)
        };
        let once = parts.into_iter().map(|part| {
            let seen = part.fault.seen.iter().copied();
            (
                part,
                seen.filter(|of| counting.is_empty() || !is_repeated(part, of))
                    .collect::<Vec<_>>(),
            )
        });
        once.filter(|(_, seen)| !seen.is_empty()).collect()
    }
}
