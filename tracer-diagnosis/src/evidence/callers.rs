//! Counts the connects of each client by its dropped SYNs. Nothing else is known of a client outside the node.

use std::net::{IpAddr, SocketAddr};

use foldhash::HashMap;
use tracer_model::fails::FEWEST_FAILED;

use super::events::Events;
use super::failure::Failure;
use super::index::Index;
use crate::thresholds::{BLOCKED_SCAN_PORTS, SCANNED_PORTS, SCANNER_TRIES};

/// The connects whose SYN was dropped, also before the window.
#[derive(Debug)]
pub struct Callers {
    /// By client and server.
    tries: Index<(IpAddr, SocketAddr), u64>,
    /// By client and host: how many ports it has tried.
    ports: Index<(IpAddr, IpAddr), usize>,
    /// By client: the same for all hosts.
    servers: Index<IpAddr, usize>,
}

impl Callers {
    /// Takes all events, oldest first.
    pub fn of(events: &Events) -> Self {
        let mut packets: HashMap<_, Events> = HashMap::default();
        for packet in events.iter().filter(|of| of.opens) {
            if let Some(ends) = packet.host().zip(packet.destination) {
                packets.entry(ends).or_default().push(packet);
            }
        }
        let (mut ports, mut servers) = (HashMap::default(), HashMap::default());
        for &(from, to) in packets.keys() {
            *ports.entry((from, to.ip())).or_default() += 1;
            *servers.entry(from).or_default() += 1;
        }
        Self {
            tries: packets
                .iter()
                .map(|(ends, packets)| (*ends, packets.distinct(|of| of.source)))
                .collect(),
            ports: Index::from_iter(ports),
            servers: Index::from_iter(servers),
        }
    }

    /// True if the sender of this SYN tries one port or host after the other.
    pub fn is_scan(&self, packet: &Failure) -> bool {
        packet
            .source
            .zip(packet.destination)
            .is_some_and(|(from, to)| {
                let tries = self.tries.get(&(from.ip(), to));
                tries.is_some_and(|of| *of <= SCANNER_TRIES as u64)
                    && (self.ports.get(&(from.ip(), to.ip())) >= Some(&BLOCKED_SCAN_PORTS)
                        || self.servers.get(&from.ip()) >= Some(&SCANNED_PORTS))
            })
    }

    /// True if it has tried this port again and again.
    pub fn keeps_trying(&self, packet: &Failure) -> bool {
        let ends = packet.source.map(|at| at.ip()).zip(packet.destination);
        let tries = ends.and_then(|ends| self.tries.get(&ends));
        tries.is_some_and(|of| *of >= FEWEST_FAILED)
    }
}
