//! All that a verdict may rest on: a snapshot, the events that the agent holds, and indexes over both. Each index is built
//! once, so that judging stays linear in the number of pods and events.

mod addresses;
pub mod callers;
pub mod cluster;
mod connecting;
pub mod counters;
mod dns_loops;
pub mod dns_servers;
pub mod drop_reasons;
pub mod drops;
pub mod events;
pub mod failure;
pub mod hop;
pub mod idle;
pub mod index;
pub mod invalid;
pub mod large_packets;
pub mod lifecycle;
pub mod lookups;
pub mod pool;
pub mod protocol_errors;
mod reactions;
pub mod recoveries;
pub mod refusals;
pub mod rows;
pub mod scanners;
pub mod trace;
pub mod traffic;

use std::net::{IpAddr, SocketAddr};

use foldhash::{HashMap, HashSet};
use tracer_common::{Hook, tcp::Outcome};
use tracer_model::{
    data_path::DataPath,
    event::{FailureKind, Kind},
    facts::{Called, NodeFacts},
    snapshot::Snapshot,
};

use self::{
    addresses::Addresses,
    counters::Counters,
    dns_servers::DnsServers,
    drops::Drops,
    failure::Connection,
    idle::Idle,
    index::{Index, Set},
    large_packets::Loss,
    reactions::Reactions,
};
pub use self::{events::Events, failure::Failure, reactions::FailedConnects};
use super::words::seconds_between;
use crate::thresholds::{CALL_TO_PACKET, EVENTS_AFTER_SNAPSHOT, LONGEST_ATTEMPT};

/// The evidence of one node.
#[derive(Debug)]
pub struct Evidence<'a> {
    /// The snapshot.
    pub counters: Counters<'a>,
    /// Its rows of calls.
    pub rows: rows::Rows<'a>,
    /// The events of the window, oldest first.
    pub events: Events<'a>,
    /// Events that have just left the window, and may still be in its counts. Oldest first.
    pub just_before: Events<'a>,
    /// Error answers and failed handshakes. No other field has them.
    pub protocol_errors: protocol_errors::ProtocolErrors<'a>,
    /// Dropped packets, also from before the window.
    pub drops: Drops<'a>,
    /// Servers whose clients work again.
    pub recoveries: recoveries::Recoveries,
    /// Connections that lose large packets.
    pub large_packets: HashMap<Connection, Loss<'a>>,
    /// Connections of clients that the other end has closed or reset, one event for each. Oldest first.
    pub ended: Events<'a>,
    /// Addresses at which idle connections fail.
    pub idle: HashMap<SocketAddr, Idle>,
    /// The sources of failed connects, also from before the window.
    pub own_connects: Set<&'a SocketAddr>,
    /// Pods that start or end.
    pub lives: lifecycle::Lives<'a>,
    /// Pods that scan ports.
    pub scanners: Set<&'a str>,
    /// Segments that conntrack held invalid.
    pub invalid: invalid::Invalid<'a>,
    /// The senders of dropped SYNs.
    pub callers: callers::Callers,
    /// DNS servers of this node.
    pub dns_servers: DnsServers<'a>,
    /// The lookups of its pods, with their steps.
    pub lookups: lookups::Lookups<'a>,
    /// The DNS servers that forward queries to themselves, with the address.
    pub dns_loops: std::collections::BTreeMap<&'a str, SocketAddr>,
    /// The ready endpoints of the Service that is asked for, if they are on this node. Packets for them are requests, whatever their port is.
    pub endpoints: Vec<SocketAddr>,
    /// What the kubectl plugin has read of policies.
    pub policy_checks: &'a [tracer_model::directory::PolicyCheck],
    /// The names and owners of addresses.
    addresses: Addresses<'a>,
    /// How destinations react.
    reactions: Reactions<'a>,
    /// The latest dropped packet with a translated destination: by pod, the address that it called, and its port. Also
    /// from before the window, because a client may use one port for hours.
    redirected: Index<(&'a str, SocketAddr, Option<u16>), &'a Failure>,
    /// The pod that loses datagrams in full receive buffers, if there is only one.
    only_losing_pod: Option<String>,
}

impl<'a> Evidence<'a> {
    /// Takes all failures that the agent holds.
    pub fn of(snapshot: &'a Snapshot, failures: impl IntoIterator<Item = &'a Failure>) -> Self {
        let counters = Counters::of(snapshot);
        let window = snapshot.window_seconds;
        let is_held = |f: &&Failure| {
            (-EVENTS_AFTER_SNAPSHOT..=window + LONGEST_ATTEMPT).contains(&counters.age(f.time))
                && !f.is_copy()
        };
        let mut held: Vec<&Failure> = failures.into_iter().filter(is_held).collect();
        held.sort_by_key(|f| f.time);
        // Events of the same microsecond arrive in any order. They are rare, and any order by all their fields will do.
        for same_time in held.chunk_by_mut(|one, next| one.time == next.time) {
            same_time.sort_by_cached_key(|f| format!("{f:?}"));
        }
        connecting::remove_repeats(&counters, &mut held);
        let errors = held.extract_if(.., |f| f.kind == Kind::ProtocolError);
        let protocol_errors = protocol_errors::ProtocolErrors::of(errors);
        let held = Events::from_iter(held);
        let events = &held.only(|f| counters.age(f.time) <= window);
        let counted = held.only(|f| counters.may_count(f.time));
        let just_before = counted.only(|f| counters.age(f.time) > window);
        let drops = Drops::index(&held, counters.has_gaps(Hook::Drops));
        let losing: Vec<_> = counters
            .failing_pods(FailureKind::ReceiveBufferFull)
            .collect();
        let only_losing_pod = (losing.len() == 1).then(|| losing[0].0.to_owned());
        let ended = ended(events);
        let lives = lifecycle::Lives::of(snapshot);
        let redirected = held.iter().flat_map(|&drop| {
            [None, drop.client_port()]
                .map(|port| Some(((&*drop.pod, drop.rare.translated_from?, port), drop)))
        });
        Self {
            rows: rows::Rows::of(snapshot),
            events: events.clone(),
            just_before,
            protocol_errors,
            endpoints: Vec::new(),
            policy_checks: &[],
            recoveries: recoveries::Recoveries::of(&counters, &counted),
            large_packets: large_packets::find(events, &snapshot.node_facts),
            idle: idle::find(&counters, events, &ended),
            ended,
            own_connects: held
                .iter()
                .filter(|f| f.is_failed_connect())
                .filter_map(|&f| f.source.as_ref())
                .collect(),
            addresses: Addresses::of(&counted, &lives),
            reactions: Reactions::of(&counters, &counted),
            redirected: redirected.flatten().collect(),
            lives,
            scanners: scanners::find(events),
            invalid: invalid::Invalid::of(&held, &snapshot.node_facts),
            callers: callers::Callers::of(&held),
            dns_servers: DnsServers::of(&counters, events),
            lookups: lookups::Lookups::of(&counters, events),
            dns_loops: dns_loops::find(&counters, events),
            only_losing_pod,
            drops,
            counters,
        }
    }

    /// The events of established connections that the flows may count.
    pub fn events_of_connections(&self) -> impl Iterator<Item = &'a Failure> {
        let all = self.just_before.iter().chain(&self.events).copied();
        all.filter(|event| event.result.is_some() && !event.is_failed_connect() && !event.is_slow())
    }

    /// True if such events were lost. If none were, a client that has given up without an event showed no need for an answer.
    pub fn may_lack_connections(&self) -> bool {
        self.counters.has_gaps(Hook::Tcp)
    }

    /// What the agent has read on the node.
    pub fn facts(&self) -> &'a NodeFacts {
        &self.counters.snapshot.node_facts
    }

    /// True if a user has declared the failures of a pod's calls to this address as expected.
    pub fn is_expected(&self, pod: &str, called: Option<SocketAddr>) -> bool {
        let called = Called {
            address: called.map(|at| at.ip()),
            port: called.map(|at| at.port()),
            ..Called::default()
        };
        self.facts().expected.covers(pod, called).is_some()
    }

    /// True if every dropped packet of the window has an event.
    pub fn sees_drops(&self) -> bool {
        self.counters.is_attached(Hook::Drops) && !self.drops.has_gaps
    }

    /// False if the window has neither an event nor a counted failure.
    pub fn has_failures(&self) -> bool {
        let mut episodes = self.counters.snapshot.total.episodes.iter();
        !self.events.is_empty() || episodes.any(|of| of.recent_failed > 0)
    }

    /// What moves the node's packets.
    pub fn data_path(&self) -> &'a DataPath {
        &self.facts().data_path
    }

    /// True if the node's DNS cache has this address.
    pub fn is_dns_cache(&self, address: SocketAddr) -> bool {
        self.data_path().dns_cache.contains(&address.ip())
    }

    /// The latest datagram that met a full socket of this pod, and whether all such sockets only send.
    pub fn full_socket(&self, pod: &str) -> Option<(&'a Failure, bool)> {
        self.reactions.full_sockets.get(pod).copied()
    }

    /// What the cluster calls this address: `Service shop/payments`, `pod shop/pay-1 on n2` or `node n2`.
    pub fn name(&self, address: SocketAddr) -> Option<String> {
        let cache = self
            .is_dns_cache(address)
            .then(|| self.data_path().dns_cache_name().to_owned());
        cache.or_else(|| self.addresses.name(address))
    }

    /// True for one of [`Self::endpoints`].
    pub fn is_endpoint(&self, server: Option<SocketAddr>) -> bool {
        server.is_some_and(|at| {
            self.endpoints
                .contains(&(at.ip().to_canonical(), at.port()).into())
        })
    }

    /// True if the address is known to be that of a Service, which does not answer pings.
    pub fn is_service(&self, address: IpAddr) -> bool {
        self.addresses.services.contains(&address)
    }

    /// The pod of this node that has this address, as far as the events show it.
    pub fn owner(&self, address: IpAddr) -> Option<&'a str> {
        self.addresses.owners.get(&address).copied()
    }

    /// True if this node or one of its pods is known to have this address.
    pub fn has_address(&self, address: IpAddr) -> bool {
        let known = &self.counters.snapshot.addresses;
        let mut all = (known.pods.iter().flatten())
            .chain(&known.node)
            .chain(&self.facts().host_addresses);
        address.is_loopback() || self.owner(address).is_some() || all.any(|own| *own == address)
    }

    /// The pod of any node that has this address, if an event names it.
    pub fn peer(&self, address: IpAddr) -> Option<&'a str> {
        self.addresses.peers.get(&address).copied()
    }

    /// True if an event shows that this pod, which had this address, was deleted.
    pub fn is_deleted(&self, address: IpAddr, pod: &'a str) -> bool {
        self.addresses.deleted.contains(&(address, pod))
    }

    /// True if this kernel found no listening socket at the address.
    pub fn is_closed(&self, address: SocketAddr) -> bool {
        self.reactions.closed_ports.get(&address).is_some()
    }

    /// The latest packet that found none there.
    pub fn closed(&self, address: SocketAddr) -> Option<&'a Failure> {
        self.reactions.closed_ports.get(&address).copied()
    }

    /// The packet of this refused connect that found no socket. It shows the pod behind a Service, which connection
    /// tracking forgets at once.
    pub fn unheard(&self, connect: &Failure) -> Option<&'a Failure> {
        let packet = self.reactions.unheard.get(&connect.source?).copied()?;
        let is_same = seconds_between(packet.time, connect.time).abs() < CALL_TO_PACKET;
        (connect.result == Some(Outcome::Refused) && is_same).then_some(packet)
    }

    /// The latest packet for this client's address and port that found no socket.
    pub fn stray(&self, client: SocketAddr) -> Option<&'a Failure> {
        self.reactions.stray_senders.get(&client).copied()
    }

    /// A packet that found the accept queue of this address full.
    pub fn full_queue(&self, server: SocketAddr) -> Option<&'a Failure> {
        self.reactions.full_queues.get(&server).copied()
    }

    /// A dropped packet that shows where the packets of this call were sent in place of the address that was called.
    pub fn redirected(&self, call: &Failure) -> Option<&'a Failure> {
        let key = (&*call.pod, call.destination?, call.client_port());
        self.redirected.get(&key).copied()
    }

    /// True if the server of this connection is on this node, and sends its answer again and again.
    pub fn is_answer_resent(&self, client: Option<&Failure>) -> bool {
        client.is_some_and(|client| self.reactions.resending.contains(&client.connection()))
    }

    /// True if a server of this node has not read the request on this open connection.
    pub fn is_unread(&self, client: &Failure) -> bool {
        self.reactions.unread.contains(&client.connection())
    }

    /// The pod that loses datagrams in full receive buffers, if there is only one.
    pub fn only_losing_pod(&self) -> Option<&str> {
        self.only_losing_pod.as_deref()
    }

    /// True if lookups of this pod over UDP fail at this server.
    pub fn fails_over_udp(&self, pod: &str, server: Option<SocketAddr>) -> bool {
        self.reactions.failing_over_udp.contains(&(pod, server))
    }

    /// The connects of this client to this address that have failed, whichever pods are behind it.
    pub fn failed_connects(&self, pod: &'a str, called: SocketAddr) -> FailedConnects {
        let failed = self.reactions.failed_connects.get(&(pod, &called));
        failed.copied().unwrap_or_default()
    }

    /// The same for connections that it gave up without an answer. Oldest first.
    pub fn unanswered(&self, pod: &'a str, called: SocketAddr) -> &Events<'a> {
        self.reactions
            .unanswered
            .get(&(pod, called))
            .unwrap_or(Events::NONE)
    }

    /// True if this client keeps failing at a server to which others connect.
    pub fn is_singled_out(&self, pod: &str) -> bool {
        self.reactions.singled_out.contains(pod)
    }

    /// True if connects to this address were refused, or it was reported to be unreachable.
    pub fn is_refusing(&self, address: SocketAddr) -> bool {
        self.reactions.refusing.contains(&address)
    }
}

/// A request that crosses a close gets a reset too, whose event has more details. After a wait, the reset only
/// answers the client's goodbye.
fn ended<'a>(events: &Events<'a>) -> Events<'a> {
    let ends = |of: &Failure| (of.source, of.destination);
    let clients = events.iter().copied().filter(|of| !of.is_of_server());
    let has_waited = |of: &&Failure| {
        of.result == Some(Outcome::Closed) && of.waited >= Some(crate::thresholds::SHORTEST_TIMEOUT)
    };
    let waited: HashSet<_> = clients.clone().filter(has_waited).map(ends).collect();
    let clients =
        clients.filter(|of| of.result != Some(Outcome::Reset) || !waited.contains(&ends(of)));
    let resets = clients
        .clone()
        .filter(|of| of.result == Some(Outcome::Reset));
    let reset: HashSet<_> = resets.map(ends).collect();
    let ended = clients.filter(|of| match of.result {
        Some(Outcome::Closed) => !reset.contains(&ends(of)),
        // A failed handshake or login has an event of its own.
        result => {
            result == Some(Outcome::Reset)
                && !of.dialogue.after_close
                // A client that has its answers and says goodbye loses nothing.
                && (!of.dialogue.close_announced || of.lacks_answer())
                && of.dialogue.error.is_none()
        }
    });
    ended.collect()
}
