//! Reads the counters and the state of the neighbour tables.

use std::time::Instant;

use anyhow::{Context as _, Result};
use aya::maps::{HashMap, MapData, PerCpuArray};
use tracer_common::{
    ClientMap, FAMILIES, Hook,
    counters::Counters as _,
    dns,
    drops::{self, ReceiverKey, ReceiverValue},
    event::RingStats,
    neigh, peers,
    quota::{self, ByAddress, Share},
    tcp,
};

use super::{HOOKS, Maps};
use crate::sys;

/// Span of the peaks, seconds.
const PEAK_SPAN: u64 = 60;
/// A map with at least this many entries is read in batches.
const FEW: usize = 32;

/// What the counter maps hold at one moment.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// Neighbour creations, by namespace and family.
    pub neigh: Vec<(neigh::Key, neigh::Value)>,
    /// Neighbour creations of the node, by family.
    pub neigh_node: [neigh::Counts; 2],
    /// Refused neighbour entries for forwarded packets, by source address.
    pub forwarded: Vec<(neigh::ForwardedKey, neigh::Value)>,
    /// The last walks of the tables, by family.
    pub walks: [neigh::Walk; 2],
    /// Lookups, by client.
    pub dns: Vec<(dns::Key, dns::Value)>,
    /// Lookups of the node.
    pub dns_node: dns::Counts,
    /// Failures by the address at the other end.
    pub peers: Vec<(peers::Key, peers::Value)>,
    /// Datagrams lost in full receive buffers, by socket's owner.
    pub receive_drops: Vec<(ReceiverKey, ReceiverValue)>,
    /// The lost datagrams by owner and port, for the ports that fit into the map.
    pub receive_ports: Vec<(ReceiverKey, ReceiverValue)>,
    /// Packets dropped, by owner and reason.
    pub drops: Vec<(drops::Key, drops::Value)>,
    /// Connections, by client.
    pub tcp: Vec<(tcp::Key, tcp::Value)>,
    /// Connections of the node.
    pub tcp_node: tcp::Counts,
    /// Connections to ports where requests must be answered.
    pub connections: u64,
    /// The destinations of failed attempts.
    pub destinations: Vec<(tcp::Destination, tcp::DestinationValue)>,
    /// Failed attempts by client and destination.
    pub attempts: Vec<(tcp::AttemptsKey, tcp::AttemptsValue)>,
    /// When `attempts` was read. The history adds the failures of later events to it, so this has to be exact.
    pub at: Option<Instant>,
    /// Packets dropped on the node, by reason, including reasons that mean no failure. Has only reasons that occurred.
    pub drops_node: Vec<(u32, u64)>,
    /// The ring's figures, by hook.
    pub ring: [RingStats; HOOKS],
    /// How often a new key found its map full, by map.
    pub full: [u64; ClientMap::COUNT as usize],
    /// Open connections that were evicted from `EXCHANGES`: those that were not waiting, and those that were.
    pub evicted: [u64; 2],
    /// Keys ever made for unknown sources, by map, read before the other figures.
    pub unknown_sources: [u64; ByAddress::COUNT as usize],
}

impl Maps {
    /// Reads the counters. The clients are read before the node, so that their sum is never ahead of the node's.
    pub fn read(&self) -> Result<Reading> {
        let sources = &self.unknown_sources;
        let unknown_sources = [sources.get(&0, 0)?, sources.get(&1, 0)?];
        let mut reading = Reading {
            unknown_sources,
            neigh: many_entries(&self.neigh).context("cannot read the eBPF map NEIGH")?,
            forwarded: entries(&self.forwarded)
                .context("cannot read the eBPF map NEIGH_FORWARDED")?,
            walks: [self.walk.get(&0, 0)?, self.walk.get(&1, 0)?],
            dns: many_entries(&self.dns).context("cannot read the eBPF map DNS")?,
            peers: entries(&self.peers).context("cannot read the eBPF map PEERS")?,
            // Ports are read before their owners, and attempts before their destinations, so that a part is
            // never ahead of the whole.
            receive_ports: entries(&self.receive_ports)
                .context("cannot read the eBPF map RECEIVE_PORTS")?,
            drops: many_entries(&self.drops).context("cannot read the eBPF map DROPS")?,
            attempts: entries(&self.attempts).context("cannot read the eBPF map ATTEMPTS")?,
            at: Some(Instant::now()),
            destinations: entries(&self.destinations)
                .context("cannot read the eBPF map DESTINATIONS")?,
            tcp: many_entries(&self.tcp).context("cannot read the eBPF map TCP")?,
            connections: self.connections()?,
            receive_drops: entries(&self.receive_drops)
                .context("cannot read the eBPF map RECEIVE_DROPS")?,
            ..Reading::default()
        };
        self.add_totals(&mut reading)?;
        for (waited, count) in (0..).zip(&mut reading.evicted) {
            *count = self.evicted.get(&waited, 0)?.iter().sum();
        }
        for map in 0..ClientMap::COUNT {
            reading.full[map as usize] = self.full.get(&map, 0)?.iter().sum();
        }
        Ok(reading)
    }

    /// Reads only the node's totals, and the losses in receive buffers, which no total includes before Linux 5.18.
    pub fn totals(&self) -> Result<Reading> {
        let mut reading = Reading {
            receive_drops: entries(&self.receive_drops)?,
            ..Reading::default()
        };
        self.add_totals(&mut reading)?;
        Ok(reading)
    }

    /// The lookups of one client.
    pub fn lookups_of(&self, client: &dns::Key) -> Result<dns::Counts> {
        Ok(self.dns.get(client, 0)?.counts)
    }

    /// The connections of one client.
    pub fn connections_of(&self, client: &tcp::Key) -> Result<tcp::Counts> {
        Ok(self.tcp.get(client, 0)?.counts)
    }

    fn add_totals(&self, reading: &mut Reading) -> Result<()> {
        for family in 0..FAMILIES {
            for counts in self.neigh_node.get(&family, 0)?.iter() {
                reading.neigh_node[family as usize].add(counts);
            }
        }
        reading.dns_node = self.dns_node()?;
        for counts in self.tcp_node.get(&0, 0)?.iter() {
            reading.tcp_node.add(counts);
        }
        let dropped = over_cpus(&self.drops_node, |of_cpus| of_cpus.iter().sum())?;
        reading.drops_node = (0..).zip(dropped).filter(|(_, n)| *n > 0).collect();
        for hook in Hook::ALL {
            let ring = &mut reading.ring[hook as usize];
            for stats in self.ring_stats.get(&(hook as u32), 0)?.iter() {
                ring.sent += stats.sent;
                ring.lost += stats.lost;
                ring.suppressed += stats.suppressed;
            }
        }
        Ok(())
    }

    /// The tables as the program `tables` saw them last.
    pub fn tables(&self) -> Result<[neigh::Table; 2]> {
        Ok([self.tables.get(&0, 0)?, self.tables.get(&1, 0)?])
    }

    /// The number of connections to ports where requests must be answered. It does not come from a walk of their map: most
    /// nodes have no such connections, and a walk through the empty buckets takes half a millisecond.
    pub fn connections(&self) -> Result<u64> {
        let all = self.quotas.get(&quota::ALL, 0)?;
        Ok(all.0[Share::Connections as usize])
    }

    /// The number of attempts in progress.
    pub fn connects_under_way(&self) -> Result<u64> {
        let mut node = tcp::Counts::default();
        for counts in self.tcp_node.get(&0, 0)?.iter() {
            node.add(counts);
        }
        Ok(node.under_way())
    }

    /// True while any lookup waits for its answer or to be counted, or any query waits for its server.
    pub fn dns_waiting(&self) -> Result<bool> {
        let node = self.dns_node()?;
        Ok(node.started != node.ended() || node.serving() > 0)
    }

    fn dns_node(&self) -> Result<dns::Counts> {
        let mut node = dns::Counts::default();
        for counts in self.dns_node.get(&0, 0)?.iter() {
            node.add(counts);
        }
        Ok(node)
    }

    /// CPUs on which a refused neighbour entry has waited too long for its dropped packet.
    pub fn stale_refusals(&self, now_ns: u64) -> Result<Vec<u32>> {
        Ok(self
            .refused
            .get(&0, 0)?
            .iter()
            .zip(0..)
            .filter(|(refused, _)| {
                refused.ktime_ns != 0 && now_ns.saturating_sub(refused.ktime_ns) > neigh::SETTLE_NS
            })
            .map(|(_, cpu)| cpu)
            .collect())
    }

    /// Highest `gc_entries` that a creation saw in the last 60 s, by family.
    pub fn peaks(&self, now_second: u64) -> Result<[u32; 2]> {
        let by_second = over_cpus(&self.peak, |of_cpus| {
            let recent = of_cpus
                .iter()
                .filter(|peak| peak.second + PEAK_SPAN > now_second);
            recent.map(|peak| peak.entries).max().unwrap_or_default()
        })?;
        let mut peaks = [0; 2];
        for (peak, seconds) in peaks
            .iter_mut()
            .zip(by_second.chunks(neigh::PEAK_SECONDS as usize))
        {
            *peak = u32::try_from(seconds.iter().copied().max().unwrap_or_default())?;
        }
        Ok(peaks)
    }
}

/// All entries of a map that is empty on a healthy node.
fn entries<K: aya::Pod, V: aya::Pod>(map: &HashMap<MapData, K, V>) -> Result<Vec<(K, V)>> {
    let first = one_by_one(map, FEW)?;
    if first.len() < FEW {
        Ok(first)
    } else {
        many_entries(map)
    }
}

/// Reads up to `most` entries, with two system calls for each. Only user space removes entries, so the walk neither restarts
/// nor repeats. An entry that appears meanwhile may be missed until the next reading.
fn one_by_one<K: aya::Pod, V: aya::Pod>(
    map: &HashMap<MapData, K, V>,
    most: usize,
) -> Result<Vec<(K, V)>> {
    map.iter().take(most).map(|entry| Ok(entry?)).collect()
}

/// All entries in batches, if the kernel allows them. That is quicker for each entry and slower for each empty bucket, so it
/// is for the maps that have entries on a healthy node.
fn many_entries<K: aya::Pod, V: aya::Pod>(map: &HashMap<MapData, K, V>) -> Result<Vec<(K, V)>> {
    sys::hash_entries(map).or_else(|_| one_by_one(map, usize::MAX))
}

/// One number for each index, made of the values of all CPUs.
fn over_cpus<V: aya::Pod>(
    map: &PerCpuArray<MapData, V>,
    join: impl Fn(&[V]) -> u64,
) -> Result<Vec<u64>> {
    let mut all = Vec::new();
    match sys::each_per_cpu(map, |_, of_cpus| all.push(join(of_cpus))) {
        Ok(()) => Ok(all),
        Err(_no_batches) => map.iter().map(|of_cpus| Ok(join(&of_cpus?))).collect(),
    }
}
