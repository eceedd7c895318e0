//! Finds the node on which a client's calls ended: one that dropped them, or whose server fails them.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};

use crate::causes::diagnoses::{LocalFault, Seen};
use crate::causes::explanation::{Blame, Certainty, Explanation, Object, PORT_CLOSED};
use crate::evidence::Failure;
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::hop::Hop;
use crate::locate::calls::{Calls, Reaction};
use crate::symptoms::{Symptom, What};
use crate::thresholds::{FEW, MOST_CLUSTER_CANDIDATES};

/// The UDP ports of VXLAN, Geneve and WireGuard in network plugins.
const TUNNELS: [u16; 6] = [4789, 6081, 8472, 51820, 51821, 51871];

/// Whom a fault fails.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Victims {
    /// The clients that were seen, as a filter does.
    Clients,
    /// Every client of the server, as a closed port does.
    Server,
    /// Every client of the node, as a full table does.
    Node,
}

/// A fault on one node that may fail clients on others.
pub struct Witness<'a> {
    /// Where it is.
    pub node: Node<'a>,
    /// What that node has seen.
    pub fault: LocalFault<'a>,
    victims: Victims,
}

/// How well a witness fits a client's calls, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fit {
    /// The server's node fails everybody.
    Node,
    /// The server fails everybody.
    Server,
    /// The tunnel between the two nodes is blocked.
    Tunnel,
    /// The server's node fails this client.
    Client,
    /// It has seen these very calls.
    Calls,
}

/// A witness of a client's calls.
#[derive(Clone, Copy)]
pub struct Sighting<'a> {
    /// The fault at the other end.
    pub witness: &'a Witness<'a>,
    /// The calls as that end has seen them. `None` for [`Fit::Node`].
    pub calls: Option<&'a Calls<'a>>,
    /// How well they fit.
    pub fit: Fit,
}

/// What two ends may have in common.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Key<'a> {
    /// The client's address, and the server's if it is known.
    Ends(IpAddr, Option<SocketAddr>),
    /// A node whose address the client has, perhaps after a masquerade, and the server if it is known.
    FromNode(&'a str, Option<SocketAddr>),
    /// The server, and a port of the client.
    Port(SocketAddr, u16),
    /// A server that fails everybody.
    Server(SocketAddr),
    Pod(&'a str),
}

/// The witnesses of all nodes, with an index: a cluster may have thousands.
#[derive(Default)]
pub struct Witnesses<'a> {
    all: Vec<Witness<'a>>,
    /// Each with the place of its witness.
    calls: Vec<(usize, Calls<'a>)>,
    /// Places in `calls`.
    index: HashMap<Key<'a>, Vec<usize>>,
    /// Places of the full tables, by node.
    tables: HashMap<&'a str, Vec<usize>>,
}

impl<'a> Witnesses<'a> {
    /// Adds those of a node. They need no threshold: a witness counts only if a client fails.
    pub fn add(&mut self, cluster: &Cluster<'a>, node: Node<'a>, faults: Vec<LocalFault<'a>>) {
        for fault in faults {
            let victims = victims(node, fault.seen[0].symptom, fault.seen[0].cause)
                .unwrap_or(Victims::Clients);
            let place = self.all.len();
            if victims == Victims::Node && !fault.is_over {
                self.tables.entry(node.name).or_default().push(place);
            }
            let symptoms = fault.symptoms().filter(|of| !of.is_server_end);
            for calls in symptoms.flat_map(|of| Calls::of(node.evidence, of)) {
                let client = calls.client.into_iter();
                let ends = client.flat_map(|at| [Key::Ends(at, None), Key::Ends(at, calls.server)]);
                let from = calls.client.and_then(|at| cluster.node_at(at)).into_iter();
                let from =
                    from.flat_map(|name| [None, calls.server].map(|to| Key::FromNode(name, to)));
                let ports = calls
                    .ports
                    .iter()
                    .filter_map(|port| Some(Key::Port(calls.server?, *port)));
                let server = calls
                    .server
                    .map(Key::Server)
                    .or(calls.server_pod.map(Key::Pod));
                for key in ends
                    .chain(from)
                    .chain(ports)
                    .chain(server.filter(|_| victims == Victims::Server))
                {
                    let known = self.index.entry(key).or_default();
                    known.extend(
                        (known.len() < MOST_CLUSTER_CANDIDATES).then_some(self.calls.len()),
                    );
                }
                self.calls.push((place, calls));
            }
            self.all.push(Witness {
                node,
                fault,
                victims,
            });
        }
    }

    /// The full tables of the server's node.
    fn full_tables(&'a self, calls: &Calls<'a>) -> impl Iterator<Item = Sighting<'a>> {
        let places = calls.server_node.and_then(|node| self.tables.get(node));
        let tables = places.into_iter().flatten().map(|place| &self.all[*place]);
        tables
            .filter(|of| is_for_family(of, calls))
            .map(|witness| Sighting {
                witness,
                calls: None,
                fit: Fit::Node,
            })
    }

    /// The best witness on another node of these calls of a client on `from`.
    pub fn of(
        &'a self,
        cluster: &Cluster,
        from: Node<'a>,
        calls: &Calls<'a>,
        is_lookup: bool,
    ) -> Option<Sighting<'a>> {
        let servers = calls
            .servers()
            .map(Some)
            .chain(calls.server.is_none().then_some(None));
        let own = servers.filter_map(|to| Some(Key::Ends(calls.client?, to)));
        let of_node = masquerades(from, calls).flat_map(|name| {
            let servers = calls.servers().map(Some).chain([None]);
            servers.map(move |to| Key::FromNode(name, to))
        });
        let ports = calls
            .servers()
            .flat_map(|to| calls.ports.iter().map(move |port| Key::Port(to, *port)));
        let server = calls
            .servers()
            .map(Key::Server)
            .chain(calls.server_pod.map(Key::Pod));
        let keys = own.chain(of_node).chain(ports).chain(server);
        let places: BTreeSet<&usize> = keys
            .filter_map(|key| self.index.get(&key))
            .flatten()
            .collect();
        let seen = places.into_iter().filter_map(|place| {
            let (witness, seen) = &self.calls[*place];
            let witness = &self.all[*witness];
            let fit = fit(cluster, (from, calls, is_lookup), (witness, seen))?;
            Some(Sighting {
                witness,
                calls: Some(seen),
                fit,
            })
        });
        let tables = self
            .full_tables(calls)
            .filter(|_| calls.reaction == Reaction::Silence && cluster.is_simultaneous);
        let may_return = calls
            .route
            .as_ref()
            .is_some_and(|route| route.enters_elsewhere());
        let others = seen.chain(tables).filter(|of| {
            of.witness.node.name != from.name
                || may_return && of.witness.victims == Victims::Clients
        });
        others.max_by_key(|sighting| {
            let fault = &sighting.witness.fault;
            // A long-lived socket keeps its port, so it also matches later faults. These only rank lower, because nodes answer at
            // different times.
            let is_later = cluster.is_simultaneous
                && sighting.calls.is_some_and(|seen| seen.began_after(calls));
            (
                fault.cause().certainty != Certainty::Unknown,
                sighting.fit,
                !is_later,
                fault.failed,
            )
        })
    }
}

/// The nodes whose addresses the calls may have when they arrive.
fn masquerades<'a>(from: Node<'a>, calls: &Calls<'a>) -> impl Iterator<Item = &'a str> + use<'a> {
    let entry = calls.route.as_ref().and_then(|route| route.entry);
    [from.name].into_iter().chain(entry)
}

/// False for the neighbour table of the other address family.
fn is_for_family(table: &Witness, calls: &Calls) -> bool {
    let family = calls
        .server
        .map(|at| Object::Name(if at.is_ipv4() { "ipv4" } else { "ipv6" }));
    let objects = &table.fault.cause().objects;
    objects.is_empty() || objects.first() == family.as_ref()
}

fn fit(
    cluster: &Cluster,
    (from, calls, is_lookup): (Node, &Calls, bool),
    (witness, seen): (&Witness, &Calls),
) -> Option<Fit> {
    let same_server = calls.servers().any(|to| Some(to) == seen.server);
    let same_client = calls.client.is_some() && calls.client == seen.client;
    // One stray drop does not explain a hundred failures.
    if witness.victims == Victims::Clients && 2 * seen.failed < calls.failed.min(FEW) {
        return None;
    }
    // A lookup does not show its client, and a masquerade may keep the port.
    if calls.shares_ports(seen) && (same_server || same_client && calls.server.is_none()) {
        return Some(Fit::Calls);
    }
    let is_alike = seen.reaction == calls.reaction
        || seen.reaction == Reaction::Other && calls.reaction != Reaction::DnsError;
    if !cluster.is_simultaneous || !is_alike || !calls.overlaps(seen) {
        return None;
    }
    let seen_from = seen.client.and_then(|at| cluster.node_at(at));
    let is_from_node = masquerades(from, calls).any(|name| Some(name) == seen_from);
    // Without a port, the fault is that of all of the pod's sockets.
    let same_pod = is_lookup
        && seen.server.is_none()
        && calls.server_pod.is_some()
        && calls.server_pod == seen.server_pod;
    let is_tunnel =
        |at: SocketAddr| TUNNELS.contains(&at.port()) && witness.node.addresses.contains(&at.ip());
    // Two nodes may keep different calls, so the client's ports do not always show the pod behind a Service.
    if same_server && (same_client || is_from_node) || same_client && calls.have_backend_of(seen) {
        Some(Fit::Client)
    } else if witness.victims == Victims::Server && (same_server || same_pod) {
        Some(Fit::Server)
    } else {
        let is_cut_off =
            calls.server_node == Some(witness.node.name) && calls.reaction == Reaction::Silence;
        (seen.server.is_some_and(is_tunnel) && is_from_node && is_cut_off).then_some(Fit::Tunnel)
    }
}

/// True if the server of this symptom is on this node, and fails any client.
pub fn fails_all_clients(node: Node, seen: &Seen) -> bool {
    victims(node, seen.symptom, seen.cause) == Some(Victims::Server)
}

/// True if the symptom can be a witness for clients on other nodes.
pub fn may_fail_others(node: Node, symptom: &Symptom, cause: &Explanation) -> bool {
    victims(node, symptom, cause).is_some()
}

/// `None` if the symptom says nothing about clients on other nodes.
fn victims(node: Node, symptom: &Symptom, cause: &Explanation) -> Option<Victims> {
    let is_closed = cause.family == PORT_CLOSED;
    let is_loopback = symptom.server.is_some_and(|at| at.ip().is_loopback());
    if cause.blame == Blame::Table {
        Some(Victims::Node)
    } else if cause.certainty == Certainty::Unknown && cause.hop.is_none() || is_loopback {
        None
    } else if (cause.hop == Some(Hop::ServerPod) || is_closed)
        && symptom.is_server_here(node.evidence)
        && (is_closed || symptom.packet().is_none_or(Failure::is_dropped_by_socket))
    {
        Some(Victims::Server)
    } else {
        (symptom.what == What::Packets).then_some(Victims::Clients)
    }
}
