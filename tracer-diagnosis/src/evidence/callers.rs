//! Distinguishes scanners and monitors from other clients by their dropped SYNs. Nothing else is known of a client outside the
//! node.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use foldhash::HashMap;

use super::events::Events;
use super::failure::Failure;
use super::index::Index;
use crate::thresholds::{
    BLOCKED_SCAN_PORTS, FEW, PATTERN, PROBE_JITTER, SCANNED_PORTS, SCANNER_TRIES, SCRAPE_PAUSE,
};

/// The connects whose SYN was dropped, also before the window.
#[derive(Debug)]
pub struct Callers {
    /// By client and server.
    tries: Index<(IpAddr, SocketAddr), Tries>,
    /// By client and host: how many ports it has tried.
    ports: Index<(IpAddr, IpAddr), usize>,
    /// By client: the same for all hosts.
    servers: Index<IpAddr, usize>,
}

/// The connects of one client to one server.
#[derive(Debug)]
struct Tries {
    count: u64,
    /// True if they come at the fixed period of a monitor.
    is_regular: bool,
}

impl Tries {
    fn of(packets: &Events) -> Self {
        let count = packets.distinct(|of| of.source);
        let mut ports = BTreeSet::new();
        let pauses = packets.only(|of| ports.insert(of.source)).pauses();
        let shortest = pauses.iter().copied().fold(f64::INFINITY, f64::min);
        let is_regular = count >= PATTERN as u64
            && shortest >= SCRAPE_PAUSE
            && pauses
                .iter()
                .all(|pause| *pause <= (1.0 + PROBE_JITTER) * shortest);
        Self { count, is_regular }
    }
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
                .map(|(ends, packets)| (*ends, Tries::of(packets)))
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
                tries.is_some_and(|of| of.count <= SCANNER_TRIES as u64)
                    && (self.ports.get(&(from.ip(), to.ip())) >= Some(&BLOCKED_SCAN_PORTS)
                        || self.servers.get(&from.ip()) >= Some(&SCANNED_PORTS))
            })
    }

    /// True if it tries this port more often, or more regularly, than a person does.
    pub fn is_monitor(&self, packet: &Failure) -> bool {
        let ends = packet.source.map(|at| at.ip()).zip(packet.destination);
        let tries = ends.and_then(|ends| self.tries.get(&ends));
        tries.is_some_and(|of| of.count >= FEW || of.is_regular)
    }
}
