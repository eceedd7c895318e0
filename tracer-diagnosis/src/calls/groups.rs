//! Sorts the ledger's entries, the datagrams and the events into the rows of a view. The pods of a workload share a row.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use tracer_model::{
    event::Kind,
    facts::MissingName,
    flow::Side,
    owner::{OwnerRef, workload_by_name},
    peer_counts::Datagrams,
    question::Scope,
};

use super::{
    ends::Book,
    to::{Host, To},
    view::{Direction, End, Holder, Transport},
};
use crate::evidence::{
    Failure,
    cluster::{Cluster, Node},
    failure::DNS_PORT,
};
use crate::judge::ledger::{Entry, Peer};
use crate::symptoms::count::sum;

/// A client that calls the subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Client<'a> {
    /// Its own node has counted the calls.
    Pod(&'a str),
    /// The subject's node has.
    Address(IpAddr),
}

/// The calls between one pod and one peer, as one node has seen them.
pub(crate) struct Pair<'a> {
    pub node: Node<'a>,
    pub transport: Transport,
    /// The subject's pod, if it is known.
    pub pod: Option<&'a str>,
    /// `None` if the subject makes the calls.
    pub client: Option<Client<'a>>,
    /// `None` at the server's end, and if it is not known.
    pub called: Option<SocketAddr>,
    /// The port that was called.
    pub port: Option<u16>,
    pub entry: Option<Entry<'a>>,
    pub datagrams: Option<&'a Datagrams>,
    /// Those of the window and just before it, each with its node. Dropped packets may be from any.
    pub events: Vec<(Node<'a>, &'a Failure)>,
}

/// The evidence of a row.
pub(crate) struct Group<'a> {
    pub direction: Direction,
    pub transport: Transport,
    /// The subject's workload or pod, if the question is about several.
    pub own: Option<&'a str>,
    /// The subject's pods.
    pub pods: BTreeSet<&'a str>,
    /// Not empty.
    pub pairs: Vec<Pair<'a>>,
}

/// What finds the pair of an event: a pod, and the other end as that pod sees it.
type Key<'a> = (&'a str, Transport, Peer);

/// All rows.
pub(crate) fn of<'a>(
    cluster: &Cluster<'a>,
    book: &Book<'a>,
    entries: Vec<Entry<'a>>,
) -> Vec<Group<'a>> {
    let mut pairs = Pairs {
        scope: cluster.connections.scope,
        book,
        all: Vec::new(),
        places: HashMap::new(),
        sockets: HashMap::new(),
        callers: HashSet::new(),
    };
    pairs.add_entries(entries);
    for node in &cluster.nodes {
        pairs.add_datagrams(*node);
    }
    let events = cluster.nodes.iter().flat_map(|node| {
        let all = node
            .evidence
            .just_before
            .iter()
            .chain(&node.evidence.events);
        all.map(|event| (*node, *event))
    });
    // The packets last, so that they find their connections.
    let (packets, calls): (Vec<_>, Vec<_>) =
        events.partition(|(_, event)| event.kind == Kind::Drop);
    for (node, event) in calls.into_iter().chain(packets) {
        if let Some(place) = pairs.place_of(node, event) {
            pairs.all[place].events.push((node, event));
            if let Some(client) = event
                .source
                .filter(|_| event.result.is_some() && !event.is_of_server())
            {
                pairs.sockets.insert(client, place);
            }
        }
    }
    let (scope, mut groups) = (pairs.scope, BTreeMap::new());
    let workload = |pod: &'a str| workload_by_name(pod).unwrap_or(pod);
    for pair in pairs.all {
        let own = pair.pod.filter(|_| !scope.is_specific()).map(workload);
        let client = pair.client.map(|client| match client {
            Client::Pod(pod) => Client::Pod(workload(pod)),
            Client::Address(at) => book
                .pod_at(at)
                .map_or(client, |pod| Client::Pod(workload(pod))),
        });
        // The subject's pods share a row, whichever of them a client calls by its address.
        let called = pair
            .called
            .filter(|at| client.is_none() || book.pod_at(at.ip()).is_none());
        // A row has one unit.
        let counts_lookups = (pair.entry.as_ref()).is_some_and(|of| of.sources.counts_lookups());
        let key = (
            own,
            client,
            pair.transport,
            called,
            pair.port,
            counts_lookups,
        );
        let group = groups.entry(key).or_insert_with(|| Group {
            direction: client.map_or(Direction::Out, |_| Direction::In),
            transport: pair.transport,
            own,
            pods: BTreeSet::new(),
            pairs: Vec::new(),
        });
        group.pods.extend(pair.pod);
        group.pairs.push(pair);
    }
    groups.into_values().collect()
}

struct Pairs<'a, 'b> {
    scope: &'a Scope,
    book: &'b Book<'a>,
    all: Vec<Pair<'a>>,
    /// The node is left out where another node may drop the packets.
    places: HashMap<(Option<&'a str>, Key<'a>), usize>,
    /// The pairs of the failed connections, by the client's address and port.
    sockets: HashMap<SocketAddr, usize>,
    /// The subject's pods whose own calls are known.
    callers: HashSet<&'a str>,
}

impl<'a> Pairs<'a, '_> {
    fn is_caller(&self, node: Node, pod: &str) -> bool {
        self.scope.has_node(node.name) || self.scope.has_pod(pod) && self.scope.service().is_none()
    }

    fn is_server(&self, node: Node, pod: &str, port: u16) -> bool {
        self.scope.has_node(node.name) || self.scope.has_port(pod, port)
    }

    /// True if the client's row shows the same calls.
    fn is_shown_at_client(&self, node: Node, pod: &str, client: IpAddr) -> bool {
        let is_subject =
            |client| client == pod || !self.scope.is_specific() && self.callers.contains(client);
        client.to_canonical().is_loopback() && self.is_caller(node, pod)
            || self.scope.service().is_none() && self.book.pod_at(client).is_some_and(is_subject)
    }

    fn place(node: Node<'a>, key: Key<'a>) -> (Option<&'a str>, Key<'a>) {
        ((!OwnerRef::of(key.0).is_pod()).then_some(node.name), key)
    }

    fn find(&self, node: Node<'a>, key: Key<'a>) -> Option<usize> {
        self.places.get(&Self::place(node, key)).copied()
    }

    /// `is_subject`: false if the pod calls the subject.
    fn add(&mut self, node: Node<'a>, key: Key<'a>, is_subject: bool) -> &mut Pair<'a> {
        let (pod, transport, peer) = key;
        let (client, called, port) = match peer {
            Peer::Client(at, port) => (Some(Client::Address(at)), None, Some(port)),
            Peer::Dns(called) | Peer::Server(called) => {
                let client = (!is_subject).then_some(Client::Pod(pod));
                (client, called, called.map(|at| at.port()))
            }
        };
        let place = self.all.len();
        self.places.insert(Self::place(node, key), place);
        self.all.push(Pair {
            node,
            transport,
            pod: Some(pod).filter(|pod| is_subject && !pod.is_empty()),
            client,
            called,
            port: port.filter(|port| *port != 0),
            entry: None,
            datagrams: None,
            events: Vec::new(),
        });
        &mut self.all[place]
    }

    fn add_entries(&mut self, mut entries: Vec<Entry<'a>>) {
        entries.retain(|of| of.subject.is_some() && (of.row.seen > 0 || of.row.unserved() > 0));
        let own = entries
            .iter()
            .filter(|of| of.subject == Some(Side::Client) && !of.sources.flows.is_empty());
        self.callers.extend(own.map(|of| of.pod));
        // A client's node knows more about its failures than the server's does.
        let mut of_clients = HashSet::new();
        for entry in entries
            .iter()
            .filter(|of| of.subject == Some(Side::Server) && !of.sources.flows.is_empty())
        {
            if let Peer::Server(Some(called)) = entry.peer {
                let service = self.book.cluster.connections.service(called);
                let ports = service
                    .into_iter()
                    .flat_map(|of| &of.backends)
                    .chain([&called]);
                of_clients.extend(ports.map(|at| (entry.pod, at.port())));
            }
        }
        for entry in entries {
            let (transport, is_subject) = match entry.peer {
                Peer::Client(at, port) => {
                    let is_known = self
                        .book
                        .pod_at(at)
                        .is_some_and(|pod| of_clients.contains(&(pod, port)));
                    if is_known || self.is_shown_at_client(entry.node, entry.pod, at) {
                        continue;
                    }
                    (Transport::Tcp, true)
                }
                Peer::Server(_) => (Transport::Tcp, entry.subject == Some(Side::Client)),
                Peer::Dns(_) => (Transport::Dns, entry.subject == Some(Side::Client)),
            };
            let pair = self.add(entry.node, (entry.pod, transport, entry.peer), is_subject);
            pair.entry = Some(entry);
        }
    }

    fn add_datagrams(&mut self, node: Node<'a>) {
        for datagrams in node.evidence.counters.snapshot.datagrams.iter() {
            let Datagrams {
                pod, address, port, ..
            } = datagrams;
            let peer = match datagrams.side {
                _ if datagrams.pod_replaced && self.scope.is_one_pod() => continue,
                Side::Client if self.is_caller(node, pod) => {
                    Peer::Server(Some((*address, *port).into()))
                }
                Side::Server
                    if self.is_server(node, pod, *port)
                        && !self.is_shown_at_client(node, pod, *address) =>
                {
                    Peer::Client(*address, *port)
                }
                _ => continue,
            };
            self.add(node, (pod, Transport::Udp, peer), true).datagrams = Some(datagrams);
        }
    }

    fn place_of(&mut self, node: Node<'a>, event: &'a Failure) -> Option<usize> {
        let (pod, other) = (&*event.pod, event.destination?);
        if event.kind == Kind::Drop {
            self.place_of_packet(node, event)
        } else if event.result.is_none() {
            let at = |server| self.find(node, (pod, Transport::Dns, Peer::Dns(server)));
            at(Some(other)).or_else(|| at(None))
        } else if event.is_of_server() {
            self.find(
                node,
                (
                    pod,
                    Transport::Tcp,
                    Peer::Client(other.ip(), event.source?.port()),
                ),
            )
        } else {
            let at = |server| self.find(node, (pod, Transport::Tcp, Peer::Server(server)));
            at(Some(other)).or_else(|| at(None).filter(|_| event.is_failed_connect()))
        }
    }

    /// A packet that begins a call gets a row of its own if no counter has that call, as with a client outside the cluster.
    fn place_of_packet(&mut self, node: Node<'a>, packet: &'a Failure) -> Option<usize> {
        let (source, destination) = (packet.source?, packet.destination?);
        let client = packet.rare.client.unwrap_or(source);
        let called = packet.rare.translated_from.unwrap_or(destination);
        let receiver = packet
            .last_owner
            .as_deref()
            .or(self.book.pod_at(destination.ip()));
        // A packet from another node counts for its receiver.
        let own = Some(&*packet.pod)
            .filter(|pod| Some(*pod) != receiver || source.ip() == destination.ip());
        let sender = self.book.pod_at(client.ip()).or(own);
        let is_lookup = packet.is_udp && [source, called].iter().any(|at| at.port() == DNS_PORT);
        let transport = match (is_lookup, packet.is_udp) {
            (true, _) => Transport::Dns,
            (_, true) => Transport::Udp,
            _ => Transport::Tcp,
        };
        let server = |at| {
            if is_lookup {
                Peer::Dns(at)
            } else {
                Peer::Server(at)
            }
        };
        let (request, arrival) = (
            server(Some(called)),
            Peer::Client(client.ip(), destination.port()),
        );
        // As a request and as an answer, at the client and at the server.
        let ends = [
            (sender, request),
            (receiver, server(Some(source))),
            (receiver, arrival),
            (sender, Peer::Client(destination.ip(), source.port())),
        ];
        let of_socket = [client, destination]
            .into_iter()
            .find_map(|at| self.sockets.get(&at));
        let known = (of_socket.copied().filter(|_| !packet.is_udp)).or_else(|| {
            // The sender's node may have translated a Service, which the receiver's node cannot see.
            let services = self.book.cluster.directory().udp_services.iter();
            let services = services.filter(|of| packet.is_udp && of.backends.contains(&called));
            let through = services.filter_map(|of| Some((sender, server(Some(of.address?)))));
            (ends.into_iter().chain(through))
                .find_map(|(pod, peer)| self.find(node, (pod?, transport, peer)))
        });
        let is_new = node.evidence.counters.age(packet.time)
            <= node.evidence.counters.snapshot.window_seconds;
        if known.is_some() || !is_new || !packet.opens && transport != Transport::Udp {
            return known;
        }
        let is_here =
            |pod: &str| self.scope.has_pod(pod) || own == Some(pod) && !OwnerRef::of(pod).is_host();
        let is_called = packet
            .peer
            .as_ref()
            .is_some_and(|peer| self.scope.is_called(peer));
        if let Some(pod) = sender
            .filter(|pod| self.is_caller(node, pod) && is_here(pod) && OwnerRef::of(pod).is_known())
        {
            self.add(node, (pod, transport, request), true);
        } else if is_called
            || self.is_server(node, receiver.unwrap_or_default(), destination.port())
        {
            let key = (receiver.unwrap_or_default(), transport, arrival);
            if let Some(place) = self.find(node, key) {
                return Some(place);
            }
            self.add(node, key, true);
        } else {
            return None;
        }
        Some(self.all.len() - 1)
    }
}

impl<'a> Pair<'a> {
    /// The events of the window.
    pub fn recent(&self) -> impl Iterator<Item = (Node<'a>, &'a Failure)> {
        self.events.iter().copied().filter(|(node, event)| {
            let counters = &node.evidence.counters;
            counters.age(event.time) <= counters.snapshot.window_seconds
        })
    }

    /// The names that have no address for the caller at this DNS server.
    pub fn missing_names(&self) -> impl Iterator<Item = &'a MissingName> {
        let caller = self
            .entry
            .as_ref()
            .filter(|_| self.transport == Transport::Dns)
            .map(|entry| entry.pod);
        let all = self.node.evidence.facts().names.missing.iter();
        all.filter(move |of| {
            caller == Some(&*of.pod) && (self.called.is_none() || of.server == self.called)
        })
    }

    /// The ledger's figure, or else the connects or datagrams that were dropped or got an error.
    pub fn failed(&self) -> u64 {
        let errors = self
            .datagrams
            .iter()
            .flat_map(|of| of.errors.values().copied());
        // One datagram may have both.
        let packets = || match self.transport {
            // A SYN is sent several times.
            Transport::Tcp => self
                .recent()
                .map(|(_, packet)| packet.source)
                .collect::<HashSet<_>>()
                .len() as u64,
            _ => sum(self.recent().map(|(_, event)| event.count)).max(sum(errors)),
        };
        self.entry
            .as_ref()
            .map_or_else(packets, |entry| entry.row.failed)
    }

    /// The addresses that were called. A server's counters lack them, but its events and conntrack have them.
    pub fn called_addresses(&self) -> BTreeSet<SocketAddr> {
        if self.called.is_some() || !matches!(self.client, Some(Client::Address(_))) {
            let of_lookups = self.recent().filter(|_| self.called.is_none());
            return (self.called.into_iter())
                .chain(of_lookups.filter_map(|(_, event)| event.destination))
                .collect();
        }
        let of_events = self.recent().filter_map(|(_, event)| match event.result {
            Some(_) => event.source,
            None => (event.destination.filter(|at| Some(at.port()) == self.port))
                .map(|at| event.rare.translated_from.unwrap_or(at)),
        });
        let tracked = self.node.evidence.facts().destinations.iter().filter(|of| {
            let is_here = of.receivers.iter().any(|to| to.address == of.called);
            is_here
                && Some(of.called.port()) == self.port
                && of.is_udp == (self.transport == Transport::Udp)
        });
        of_events.chain(tracked.map(|of| of.called)).collect()
    }

    /// The addresses to which the node has translated calls to the called address.
    pub fn receivers(&self) -> BTreeSet<SocketAddr> {
        let (facts, is_udp) = (self.node.evidence.facts(), self.transport != Transport::Tcp);
        let of_events = self
            .recent()
            .filter_map(|(_, event)| match event.rare.translated_from {
                Some(_) => event.destination,
                // It may be dropped on another node, which knows nothing of the translation.
                None if event.opens => event.destination.filter(|_| self.called.is_some()),
                None => event.backend.filter(|_| !event.is_of_server()),
            });
        let tracked = facts
            .destinations
            .iter()
            .filter(|of| (Some(of.called), of.is_udp) == (self.called, is_udp));
        let looks = facts
            .looks
            .iter()
            .filter(|of| (Some(of.target.address), of.target.udp) == (self.called, is_udp));
        of_events
            .chain(tracked.flat_map(|of| &of.receivers).map(|to| to.address))
            .chain(looks.flat_map(|of| &of.tracked).map(|call| call.server))
            .filter(|at| Some(*at) != self.called)
            .collect()
    }

    /// The client, if it is the other end.
    pub fn client_end(&self, book: &Book) -> Option<End> {
        match self.client? {
            Client::Address(at) => Some(book.client(at)),
            Client::Pod(pod) => {
                let mut sources = self.recent().filter(|(_, event)| event.result.is_some());
                let address = sources
                    .find_map(|(_, event)| event.host())
                    .or(book.address_of(pod));
                let holder = Holder {
                    pod: Some(pod.to_owned()),
                    node: Some(self.node.name.to_owned()),
                    is_deleted: book.is_deleted(pod),
                };
                Some(End {
                    holders: vec![holder],
                    ..book.client(address.unwrap_or(std::net::Ipv4Addr::UNSPECIFIED.into()))
                })
            }
        }
    }

    /// True if it has the other end that is asked for. `matched` gets the objects that this has shown.
    pub fn is_selected(&self, to: &To, book: &Book, matched: &mut BTreeSet<String>) -> bool {
        let servers: Vec<SocketAddr> = self
            .called_addresses()
            .into_iter()
            .chain(self.receivers())
            .collect();
        // A row of lookups may have no server.
        let port = self
            .port
            .or((self.transport == Transport::Dns).then_some(DNS_PORT));
        if !to.has_port(servers.iter().map(SocketAddr::port).chain(port)) {
            return false;
        }
        let ends = match self.client_end(book) {
            // A Service makes no calls, so its name also selects those to it.
            Some(client) if to.service().is_some() => {
                let own = self
                    .pod
                    .and_then(|pod| book.address_of(pod))
                    .zip(self.port)
                    .map(SocketAddr::from);
                servers
                    .into_iter()
                    .chain(own)
                    .map(|at| book.server(at))
                    .chain([client])
                    .collect()
            }
            Some(client) => vec![client],
            None => servers.into_iter().map(|at| book.server(at)).collect(),
        };
        let objects: Vec<String> = ends.iter().filter_map(|end| to.object_at(end)).collect();
        let is_selected = !objects.is_empty()
            || to.host == Host::Any
            || ends.iter().any(|end| to.has_address(end.address));
        matched.extend(objects);
        is_selected
    }
}

impl Group<'_> {
    /// The sum of its pairs. Packets count only if no call is known.
    pub fn failed(&self) -> u64 {
        let has_calls = self.pairs.iter().any(|pair| pair.entry.is_some());
        sum(self
            .pairs
            .iter()
            .filter(|pair| pair.entry.is_some() == has_calls)
            .map(Pair::failed))
    }

    /// Keeps the pairs with the other end that is asked for. False if none is left.
    pub fn select(&mut self, to: &To, book: &Book, matched: &mut BTreeSet<String>) -> bool {
        self.pairs
            .retain(|pair| pair.is_selected(to, book, matched));
        self.pods = self.pairs.iter().filter_map(|pair| pair.pod).collect();
        !self.pairs.is_empty()
    }
}
