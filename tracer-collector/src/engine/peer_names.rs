//! Adds the names of the other end to events: the Service that was called, the pod that got the packets, its node.
//!
//! A separate thread does this, so that the ring's reader waits neither for the conntrack table nor for names. An event
//! waits for the peer's name no longer than it may wait for its own pod's name. If nothing can be learned soon, it does not
//! wait.

mod ends;
mod naming;

use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
        mpsc::{Receiver, RecvTimeoutError, Sender, channel},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use tokio::sync::watch;
use tracer_common::{dns, tcp::Outcome};
use tracer_model::{
    event::{Connection, Details, Event, Peer},
    facts::NodeFacts,
    flow::Side,
};

use self::{ends::Ends, naming::Naming};
use super::{blocked::Policies, last_owner, locks::lock, pace::Pace};
use crate::{
    export::events::Hub,
    host::conntrack::{
        self,
        entries::{self, Table, Tuple},
    },
    pods::{Resolver, kubernetes::Directory},
};

/// How often waiting events look for new names.
const RETRY: Duration = Duration::from_millis(50);
/// A dropped SYN may always wait this long for names. A SYN from outside the node has already used up its time waiting for a
/// pod, and may be the only event of its call.
const SYN_WAIT: Duration = Duration::from_millis(500);
/// Most events that the thread holds at a time. Further events are published without names.
const MOST: usize = 5_000;
/// Most conntrack lookups in a second. Each takes about 12 µs.
const MOST_LOOKUPS: usize = 500;
/// The default of `nf_conntrack_tcp_timeout_close`. For an older event, a missing conntrack entry proves nothing.
const KEPT_AFTER_RESET: Duration = Duration::from_secs(10);
/// Protocol errors may use only the first `ERROR_LOOKUPS` lookups of each second, and no walk through the table.
const ERROR_LOOKUPS: usize = 20;
/// A walk through the whole table counts as this many lookups.
const WALK_COST: usize = 249;
/// Most addresses of a client that are tried.
const MOST_SOURCES: usize = 2;

/// Numbers of IP protocols.
const TCP: u8 = 6;
const UDP: u8 = 17;

/// Most peers that are remembered.
const SHARED: usize = 16;

/// Where finished events go.
#[derive(Clone)]
pub struct Publisher {
    hub: Arc<Hub>,
    /// `None`: events get no names.
    names: Option<(Sender<Message>, Arc<AtomicUsize>)>,
}

#[allow(
    clippy::large_enum_variant,
    reason = "all messages but the last are events"
)]
enum Message {
    Event(Unnamed),
    /// No more events follow.
    End,
}

/// An event without names.
struct Unnamed {
    /// When it failed.
    at: Instant,
    /// The deadline for publishing it.
    due: Instant,
    event: Event,
    tracked: Tracked,
}

/// Whether conntrack has an entry for a call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tracked {
    No,
    Yes,
    /// The entry of a UDP socket that gets answers, read after one of its lookups has timed out. When an endpoint leaves,
    /// kube-proxy deletes its entries, and the socket's next query goes to another pod. So the entry may be younger than the lookup.
    OfSocket,
}

impl Publisher {
    /// Publishes events as they are.
    pub fn new(hub: Arc<Hub>) -> Self {
        Self { hub, names: None }
    }

    /// Publishes an event that happened `at` this moment, before `due` or, for a dropped SYN, soon after.
    pub fn publish(&self, at: Instant, due: Instant, event: Event) {
        let Some((names, passing)) = &self.names else {
            return self.hub.publish(at, event);
        };
        if Ends::of(&event).is_none() || passing.load(Ordering::Relaxed) >= MOST {
            return self.hub.publish(at, event);
        }
        let due = match event.details {
            Details::Drop { opens: true, .. } => due.max(Instant::now() + SYN_WAIT),
            _ => due,
        };
        passing.fetch_add(1, Ordering::Relaxed);
        let message = Message::Event(Unnamed {
            at,
            due,
            event,
            tracked: Tracked::No,
        });
        // Sending fails only if the thread has ended after an internal error.
        if let Err(lost) = names.send(message)
            && let Message::Event(lost) = lost.0
        {
            self.hub.publish(lost.at, lost.event);
        }
    }
}

/// The thread.
pub struct PeerNames {
    names: Sender<Message>,
    worker: JoinHandle<()>,
}

impl PeerNames {
    /// Starts the thread for the node with this name. Also returns the publisher that sends events to the thread.
    pub fn start(
        node: Arc<str>,
        hub: Arc<Hub>,
        resolver: Arc<Mutex<Resolver>>,
        directory: Option<Arc<Directory>>,
        facts: watch::Receiver<Arc<NodeFacts>>,
        pace: Pace,
    ) -> Result<(Self, Publisher)> {
        let (names, messages) = channel();
        let passing = Arc::<AtomicUsize>::default();
        let worker = Worker {
            node,
            hub: hub.clone(),
            resolver,
            directory,
            facts,
            passing: passing.clone(),
            waiting: VecDeque::new(),
            peers: VecDeque::new(),
            seen: 0,
            second: Instant::now(),
            looked_up: 0,
            conntrack: Table::default(),
            has_conntrack: false,
            is_logged: false,
        };
        let worker = thread::Builder::new()
            .name("tracer-names".to_owned())
            .spawn(move || worker.run(&messages, pace))
            .context("cannot start a thread")?;
        let publisher = Publisher {
            hub,
            names: Some((names.clone(), passing)),
        };
        Ok((Self { names, worker }, publisher))
    }

    /// Publishes the waiting events, and ends the thread.
    pub fn finish(self) {
        // It fails only if the thread has ended.
        let _ = self.names.send(Message::End);
        if self.worker.join().is_err() {
            tracing::error!("the search for names of other ends ended badly");
        }
    }
}

struct Worker {
    /// The name of this node.
    node: Arc<str>,
    hub: Arc<Hub>,
    resolver: Arc<Mutex<Resolver>>,
    directory: Option<Arc<Directory>>,
    /// The node's facts, for their data path.
    facts: watch::Receiver<Arc<NodeFacts>>,
    /// Events that were sent to this thread and are not published yet.
    passing: Arc<AtomicUsize>,
    waiting: VecDeque<Box<Unnamed>>,
    /// The last peers, the latest first. Events share them, to save memory.
    peers: VecDeque<Arc<Peer>>,
    /// [`Directory::ended`] when the waiting events last looked for names.
    seen: u64,
    second: Instant,
    /// Conntrack lookups since `second`.
    looked_up: usize,
    conntrack: Table,
    /// True if the kernel was seen to track connections in this second.
    has_conntrack: bool,
    is_logged: bool,
}

impl Worker {
    fn run(mut self, messages: &Receiver<Message>, mut pace: Pace) {
        let mut tried = Instant::now();
        loop {
            let message = messages.try_recv().or_else(|_| {
                if let Some(pause) = pace.pause(Instant::now()) {
                    thread::sleep(pause);
                }
                if self.waiting.is_empty() {
                    messages.recv().map_err(|_| RecvTimeoutError::Disconnected)
                } else {
                    messages.recv_timeout(RETRY)
                }
            });
            match message {
                Ok(Message::Event(mut unnamed)) => {
                    pace.count();
                    unnamed.tracked = self.find_backend(&mut unnamed.event);
                    last_owner::add_to_lookup(&mut unnamed.event.details, &self.resolver);
                    self.name(unnamed);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Ok(Message::End) | Err(RecvTimeoutError::Disconnected) => break,
            }
            if tried.elapsed() >= RETRY {
                self.retry();
                tried = Instant::now();
            }
        }
        while let Some(mut unnamed) = self.waiting.pop_front() {
            unnamed.due = Instant::now();
            self.name(*unnamed);
        }
    }

    /// Looks for names again: for all waiting events if the directory has new answers, otherwise only for events that are
    /// due.
    fn retry(&mut self) {
        let ended = self
            .directory
            .as_ref()
            .map_or(0, |directory| directory.ended());
        let has_news = ended != self.seen;
        self.seen = ended;
        let now = Instant::now();
        for _ in 0..self.waiting.len() {
            match self.waiting.pop_front() {
                Some(unnamed) if has_news || unnamed.due <= now => self.name(*unnamed),
                Some(unnamed) => self.waiting.push_back(unnamed),
                None => break,
            }
        }
    }

    /// Publishes the event with its names, or lets it wait for them.
    fn name(&mut self, mut unnamed: Unnamed) {
        let facts = self.facts.borrow().clone();
        let naming = Naming {
            dns_cache: &facts.data_path.dns_cache,
            node: &self.node,
            resolver: &self.resolver,
            // Applications may return errors all day, so the agent leaves it to the kubectl plugin to name their servers.
            directory: self
                .directory
                .as_deref()
                .filter(|_| !unnamed.event.details.is_protocol_error()),
        };
        if unnamed.tracked == Tracked::OfSocket
            && naming.may_have_moved(&unnamed.event)
            && let Details::DnsFailure(lookup) = &mut unnamed.event.details
        {
            (lookup.backend, lookup.server_pod) = (None, None);
            unnamed.tracked = Tracked::No;
        }
        let is_tracked = unnamed.tracked != Tracked::No;
        let (mut peer, mut is_pending) = naming.peer(&unnamed.event, is_tracked);
        if let Some(directory) = naming.directory {
            let policies = Policies {
                resolver: &self.resolver,
                directory,
                data_path: &facts.data_path,
            };
            is_pending |= policies.add(&mut unnamed.event, &mut peer);
        }
        if is_pending && unnamed.due > Instant::now() {
            self.waiting.push_back(Box::new(unnamed));
            return;
        }
        self.publish(unnamed, peer);
    }

    fn publish(&mut self, mut unnamed: Unnamed, peer: Peer) {
        if !peer.is_empty() {
            let known = self.peers.iter().position(|known| **known == peer);
            let peer = known
                .and_then(|at| self.peers.remove(at))
                .unwrap_or_else(|| Arc::new(peer));
            self.peers.push_front(peer.clone());
            self.peers.truncate(SHARED);
            unnamed.event.peer = Some(peer);
        }
        self.passing.fetch_sub(1, Ordering::Relaxed);
        self.hub.publish(unnamed.at, unnamed.event);
    }

    /// Adds the backend that netfilter sent the packets to, if conntrack still has the entry. The entry is gone if the other
    /// end has refused the connection.
    fn find_backend(&mut self, event: &mut Event) -> Tracked {
        let Some((protocol, sources, called)) = self.connection(event) else {
            return Tracked::No;
        };
        if self.second.elapsed() >= Duration::from_secs(1) {
            self.second = Instant::now();
            self.looked_up = 0;
            self.has_conntrack = false;
        }
        self.has_conntrack = self.has_conntrack || conntrack::is_active();
        if !self.has_conntrack {
            return Tracked::No;
        }
        if event.details.is_protocol_error()
            && (self.looked_up >= ERROR_LOOKUPS || self.facts.borrow().data_path.is_ovs())
        {
            return Tracked::No;
        }
        for source in sources {
            self.looked_up += 1;
            if self.looked_up > MOST_LOOKUPS {
                return Tracked::No;
            }
            let original = Tuple {
                protocol,
                source,
                destination: called,
            };
            // Open vSwitch tracks connections in zones whose numbers are not known here.
            let found = if self.facts.borrow().data_path.is_ovs() {
                self.looked_up += WALK_COST;
                entries::in_any_zone(original)
            } else {
                self.conntrack.with_original(original)
            };
            let age = event.time.known().and_then(|at| at.elapsed().ok());
            let age = age.unwrap_or_default();
            if let (Ok(entry), Details::ConnectFailure(connection)) = (&found, &mut event.details) {
                connection.circumstances.untracked = was_open_at_client(connection)
                    && age < KEPT_AFTER_RESET
                    && entry.as_ref().is_none_or(|tracked| !tracked.is_answered);
            }
            match found {
                Ok(Some(entry)) if entry.reply.source != called => {
                    let backend = Some(entry.reply.source.into());
                    match &mut event.details {
                        Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => {
                            lookup.backend = backend.map(Box::new);
                        }
                        Details::ConnectFailure(connection)
                        | Details::ConnectSlow(connection)
                        | Details::ProtocolError(connection) => {
                            connection.backend = backend;
                            last_owner::add(&mut event.details, age, &self.resolver);
                        }
                        _ => {}
                    }
                    let has_timed_out = matches!(&event.details, Details::DnsFailure(lookup)
                        if lookup.outcome.known() == Some(&dns::Outcome::Timeout));
                    return if protocol == UDP && entry.is_answered && has_timed_out {
                        Tracked::OfSocket
                    } else {
                        Tracked::Yes
                    };
                }
                Ok(Some(_)) => return Tracked::Yes,
                Ok(None) => {}
                Err(why) => {
                    if !self.is_logged {
                        tracing::warn!(
                            "cannot look up which server behind a Service got a connection: {why}"
                        );
                        self.is_logged = true;
                    }
                    return Tracked::No;
                }
            }
        }
        Tracked::No
    }

    /// Protocol, possible sources and destination of a failure that may have been translated. `None` if there is nothing to
    /// look up.
    fn connection(&self, event: &Event) -> Option<(u8, Vec<SocketAddr>, SocketAddr)> {
        let Ends {
            called,
            reached: None,
        } = Ends::of(event)?
        else {
            return None;
        };
        let is_usual = |address: &IpAddr| address.is_ipv4() == called.is_ipv4();
        let (protocol, sources) = match &event.details {
            Details::ProtocolError(error) if error.dialogue.side == Some(Side::Server) => {
                return None;
            }
            Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => {
                let port = lookup.client_port?;
                let resolver = lock(&self.resolver);
                let mut own = resolver.addresses_of(&event.pod);
                if own.is_empty() {
                    own = resolver.node_addresses().unwrap_or_default();
                }
                let own = own.into_iter().filter(is_usual).take(MOST_SOURCES);
                let protocol = if lookup.over_tcp { TCP } else { UDP };
                (protocol, own.map(|own| (own, port).into()).collect())
            }
            Details::ConnectFailure(connection)
            | Details::ConnectSlow(connection)
            | Details::ProtocolError(connection) => {
                let source = connection.source.known().filter(|at| at.port() != 0)?;
                (TCP, vec![*source])
            }
            _ => return None,
        };
        let is_a_pods = || {
            let lease = lock(&self.resolver).lease(&called.ip());
            lease.owner.is_some() && lease.until.is_none()
        };
        (!called.ip().is_loopback() && !is_a_pods()).then_some((protocol, sources, called))
    }
}

/// True if the connection was established, and its packets have left the client's pod. Only then must its conntrack entry
/// show replies.
fn was_open_at_client(connection: &Connection) -> bool {
    use Outcome::{Other, Refused, Timeout, Unreachable};
    connection.dialogue.side == Some(Side::Client)
        && !connection.circumstances.via_proxy
        && !matches!(
            connection.failure(),
            Some(Refused | Timeout | Unreachable | Other)
        )
}

#[cfg(test)]
mod tests;
