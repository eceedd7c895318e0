//! How full the maps are.

use std::collections::BTreeMap;

use tracer_common::ClientMap;

use super::{Maps, Reading};

/// How full one map is.
#[derive(Clone, Copy, Debug)]
pub struct Filling {
    /// Its name.
    pub map: &'static str,
    /// Entries in it.
    pub entries: u64,
    /// Capacity.
    pub max_entries: u64,
    /// How often a new key found the map full.
    pub full: u64,
}

impl Maps {
    /// How full the maps are that can fill up. `pending`: the number of lookups in progress, because a walk of their map
    /// costs too much. Queries that wait for a server and connection attempts are counted by the programs too.
    pub fn fillings(&self, reading: &Reading, pending: u64) -> Vec<Filling> {
        let fillings = ClientMap::ALL.into_iter().zip(self.max_entries);
        let pod_addresses = Filling {
            map: "POD_ADDRESSES",
            entries: self.written_addresses.as_ref().map_or(0, BTreeMap::len) as u64,
            max_entries: self.pod_addresses_max,
            full: self.rejected_total,
        };
        fillings
            .map(|(map, max_entries)| Filling {
                map: map.name(),
                entries: match map {
                    ClientMap::Neigh => reading.neigh.len() as u64,
                    ClientMap::Dns => reading.dns.len() as u64,
                    ClientMap::NeighForwarded => reading.forwarded.len() as u64,
                    ClientMap::Pending => pending,
                    ClientMap::Served => reading.dns_node.serving().max(0).cast_unsigned(),
                    ClientMap::ReceiveDrops => reading.receive_drops.len() as u64,
                    ClientMap::Peers => reading.peers.len() as u64,
                    ClientMap::ReceivePorts => reading.receive_ports.len() as u64,
                    ClientMap::Drops => reading.drops.len() as u64,
                    ClientMap::Tcp => reading.tcp.len() as u64,
                    ClientMap::Connecting => reading.tcp_node.under_way(),
                    ClientMap::Connections => reading.connections,
                    ClientMap::Destinations => reading.destinations.len() as u64,
                    ClientMap::Attempts => reading.attempts.len() as u64,
                },
                max_entries,
                full: reading.full[map as usize],
            })
            .chain([pod_addresses])
            .collect()
    }
}
