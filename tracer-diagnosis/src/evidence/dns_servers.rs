//! The DNS servers of this node: which of them forward in vain, and which one is behind an address.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;
use std::time::UNIX_EPOCH;

use tracer_common::dns::Cause;
use tracer_model::{
    event::{FailureKind, Kind},
    flow::Side,
};

use super::counters::Counters;
use super::events::Events;
use super::failure::{DNS_PORT, Failure};
use super::index::Index;
use crate::thresholds::{FEW, PATTERN};

/// A DNS server on this node that answers with errors or not at all, because its own server does not answer it.
#[derive(Clone, Copy, Debug)]
pub struct Forwarder<'a> {
    /// `NS/NAME`.
    pub pod: &'a str,
    /// The server that does not answer it.
    pub upstream: SocketAddr,
    /// Its own lookups or connects that have failed in the window, or have waited for 10 s.
    pub failed: u64,
    /// All of them.
    pub attempts: u64,
    /// True if it forwards over TCP, and the counts are those of its connects.
    pub is_tcp: bool,
}

impl Forwarder<'_> {
    /// True if at least half of its own calls fail.
    pub fn is_cut_off(&self) -> bool {
        self.failed >= FEW && self.failed >= self.attempts.div_ceil(2)
    }
}

/// What the failed lookups show of the node's DNS servers.
#[derive(Debug)]
pub struct DnsServers<'a> {
    forwarders: Index<&'a str, Forwarder<'a>>,
    /// All forwarders without answers, even if no client on this node fails.
    suspects: Index<&'a str, Forwarder<'a>>,
    /// By the address at which its clients fail.
    forwarder_at: Index<SocketAddr, &'a str>,
    /// The lookups that failed behind a Service, by its address and the backend's. Oldest first.
    pub failing_backends: Index<(SocketAddr, SocketAddr), Events<'a>>,
    /// For each forwarder that is slow because its own server is: that server.
    pub slow_upstreams: Index<&'a str, SocketAddr>,
    /// The only server here that leaves queries unanswered, and the only address without a known server at which about as
    /// many lookups get no answer.
    silent: Option<(SocketAddr, String)>,
}

impl<'a> DnsServers<'a> {
    /// Takes the events of the window.
    pub fn of(counters: &Counters<'a>, events: &Events<'a>) -> Self {
        let failed = |cause: Cause| {
            let lookups = events.iter().copied();
            lookups.filter(move |f| f.kind == Kind::DnsFailure && f.lookup_cause == Some(cause))
        };
        let mut unanswered: BTreeMap<&str, Events> = BTreeMap::new();
        for lookup in failed(Cause::NoAnswer) {
            unanswered.entry(&lookup.pod).or_default().push(lookup);
        }
        let (mut suspects, mut forwarders) = (Vec::new(), Vec::new());
        let mut candidates: HashMap<&str, Vec<Forwarder>> = HashMap::new();
        for (pod, own) in &unanswered {
            let episode = counters.active(Some(pod), FailureKind::Dns(Cause::NoAnswer));
            if let Some(episode) = episode.filter(|_| fails_clients(counters, pod))
                && let Some((upstream, _)) = own.most_common(|f| f.destination)
            {
                let forwarder = Forwarder {
                    pod,
                    upstream,
                    failed: episode.recent_failed,
                    attempts: episode.recent_attempts,
                    is_tcp: false,
                };
                suspects.push(forwarder);
                let names: HashSet<&str> = own.iter().filter_map(|f| f.name.as_deref()).collect();
                for name in names {
                    candidates.entry(name).or_default().push(forwarder);
                }
            }
        }
        let over_tcp = over_tcp(counters, events);
        let cache = &counters.snapshot.node_facts.data_path.dns_cache;
        for error in failed(Cause::Server).chain(failed(Cause::NoAnswer)) {
            let same_name = error.name.as_deref().and_then(|name| candidates.get(name));
            // A Service may have sent it to a pod on another node, which fails the same names.
            let is_own = |at: SocketAddr| counters.snapshot.addresses.node.contains(&at.ip());
            let may_be_here = error.backend.is_none_or(is_own)
                && error.peer.as_ref().is_none_or(|of| {
                    of.node
                        .as_ref()
                        .or(of.range_node.as_ref())
                        .is_none_or(|node| *node == counters.snapshot.node)
                });
            let is_server = |of: &&Forwarder| {
                let may_be_it = || may_be_here && may_serve(counters, of.pod, &error.pod);
                of.pod != error.pod
                    && error
                        .owner()
                        .map_or_else(may_be_it, |owner| owner == of.pod)
            };
            let is_cache = |at: SocketAddr| cache.contains(&at.ip());
            let by_address = |of: &&Forwarder| {
                of.pod != error.pod
                    && (error.owner() == Some(of.pod) || error.server().is_some_and(is_cache))
            };
            let mut same_name = same_name.into_iter().flatten();
            let forwarder = if error.lookup_cause == Some(Cause::Server) {
                let forwarder = same_name.find(is_server);
                forwarder.or_else(|| over_tcp.iter().find(by_address))
            } else {
                // A forwarder may wait longer than its clients. But silence has many causes, so it needs more evidence.
                let all = same_name.chain(&over_tcp);
                all.filter(by_address)
                    .find(|of| of.is_cut_off() || explains_silence(counters, of))
            };
            forwarders.extend(error.server().zip(forwarder.copied()));
        }
        let mut failing_backends: BTreeMap<_, Events> = BTreeMap::new();
        for &lookup in events.iter().filter(|of| of.kind == Kind::DnsFailure) {
            if let Some(ends) = lookup.destination.zip(lookup.backend) {
                failing_backends.entry(ends).or_default().push(lookup);
            }
        }
        Self {
            forwarders: forwarders.iter().map(|(_, of)| (of.pod, *of)).collect(),
            suspects: suspects.into_iter().map(|of| (of.pod, of)).collect(),
            forwarder_at: forwarders.iter().map(|(at, of)| (*at, of.pod)).collect(),
            failing_backends: Index::from_iter(failing_backends),
            slow_upstreams: slow_upstreams(events),
            silent: silent(counters, failed(Cause::NoAnswer)),
        }
    }

    /// This pod, if it is a forwarder without answers.
    pub fn forwarder(&self, pod: &str) -> Option<Forwarder<'a>> {
        self.forwarders.get(pod).copied()
    }

    /// The same, although its clients may all be on other nodes.
    pub fn suspect(&self, pod: &str) -> Option<Forwarder<'a>> {
        self.forwarder(pod).or(self.suspects.get(pod).copied())
    }

    /// The pod behind this address, for lookups whose events do not name it.
    pub fn behind(&self, address: SocketAddr) -> Option<&str> {
        let silent = self.silent.as_ref().filter(|(at, _)| *at == address);
        (self.forwarder_at.get(&address).copied()).or(silent.map(|(_, pod)| pod.as_str()))
    }
}

/// False if the samples show that the server gets no query from this client. Another server may fail the same names.
fn may_serve(counters: &Counters, server: &str, client: &str) -> bool {
    let (snapshot, samples) = (
        counters.snapshot,
        &counters.snapshot.node_facts.names.queries,
    );
    let sample = |pod, side| samples.iter().find(|of| of.pod == pod && of.side == side);
    let both = sample(server, Side::Server).zip(sample(client, Side::Client));
    both.is_none_or(|(served, asked)| {
        let is_client = |at| asked.addresses.contains(&at) || snapshot.addresses.node.contains(&at);
        served.groups.iter().any(|of| of.peer.is_none_or(is_client))
    })
}

/// True if about as many of its own lookups fail as it leaves queries unanswered. Its server may ignore one type or zone.
fn explains_silence(counters: &Counters, forwarder: &Forwarder) -> bool {
    let own = forwarder.failed;
    let left = counters.active(Some(forwarder.pod), FailureKind::Unanswered);
    own >= FEW && left.is_some_and(|left| own.abs_diff(left.recent_failed) <= own / 4)
}

/// The upstream server of each pod that answers slowly, mostly just when it gets a slow answer for the same name itself.
fn slow_upstreams<'a>(events: &Events<'a>) -> Index<&'a str, SocketAddr> {
    let slow = events
        .iter()
        .copied()
        .filter(|of| of.kind == Kind::DnsSlow && of.lookup_cause == Some(Cause::Server));
    let second = |of: &Failure| {
        of.time
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs()
    };
    let mut own = HashMap::new();
    let mut of_clients: HashMap<&str, Events> = HashMap::new();
    for lookup in slow {
        if let Some((name, server)) = lookup.name.as_deref().zip(lookup.destination) {
            own.insert((&*lookup.pod, name, second(lookup)), server);
        }
        if let Some(pod) = lookup.owner().filter(|pod| *pod != lookup.pod) {
            of_clients.entry(pod).or_default().push(lookup);
        }
    }
    let upstream = |(pod, lookups): (&'a str, Events<'a>)| {
        let (upstream, count) = lookups.most_common(|of| {
            let (name, second) = (of.name.as_deref()?, second(of));
            (second.saturating_sub(1)..=second).find_map(|at| own.get(&(pod, name, at)).copied())
        })?;
        (count >= PATTERN as u64).then_some((pod, upstream))
    };
    of_clients.into_iter().filter_map(upstream).collect()
}

/// True if this pod has answered queries with SERVFAIL, or leaves them unanswered.
fn fails_clients(counters: &Counters, pod: &str) -> bool {
    let figures = counters.figures(Some(pod));
    figures.and_then(|of| of.dns.served.get("servfail")) > Some(&0)
        || counters
            .active(Some(pod), FailureKind::Unanswered)
            .is_some()
}

/// The servers that fail their clients while their own connects to a DNS port fail. NodeLocal DNSCache forwards over TCP.
fn over_tcp<'a>(counters: &Counters<'a>, events: &Events<'a>) -> Vec<Forwarder<'a>> {
    let mut latest: BTreeMap<&str, &Failure> = BTreeMap::new();
    let to_dns = |of: &&&Failure| of.destination.is_some_and(|to| to.port() == DNS_PORT);
    for connect in events
        .iter()
        .filter(|of| of.is_failed_connect())
        .filter(to_dns)
    {
        latest.insert(&connect.pod, connect);
    }
    let forwarder = |(pod, connect): (&'a str, &Failure)| {
        let (upstream, snapshot) = (connect.destination?, counters.snapshot);
        let mut connects = snapshot.connects_by_server.iter();
        let (failed, attempts) =
            if let Some(own) = connects.find(|of| of.pod == pod && of.called == upstream) {
                let flows = snapshot.flows.iter();
                let working = flows.filter(|of| of.pod == pod && of.called() == Some(upstream));
                let failed = own.all_failed().saturating_add(own.overdue);
                (
                    failed,
                    working.fold(failed, |sum, of| {
                        sum.saturating_add(of.traffic.connections())
                    }),
                )
            } else {
                let episode = counters.active(Some(pod), FailureKind::Connect(connect.result?))?;
                (episode.recent_failed, episode.recent_attempts)
            };
        Some(Forwarder {
            pod,
            upstream,
            failed,
            attempts,
            is_tcp: true,
        })
    };
    latest.retain(|pod, _| fails_clients(counters, pod));
    latest.into_iter().filter_map(forwarder).collect()
}

/// See [`DnsServers::silent`]. The server's count includes clients on other nodes, and the clients' count includes other
/// servers, so both must agree within a factor of two.
fn silent<'a>(
    counters: &Counters<'a>,
    lookups: impl Iterator<Item = &'a Failure>,
) -> Option<(SocketAddr, String)> {
    // If the agent knows its pods' addresses, one without a name is none of theirs.
    let knows_pods = counters.is_in_cluster() && counters.snapshot.addresses.pods.is_some();
    (!knows_pods).then_some(())?;
    let mut servers = counters.failing_pods(FailureKind::Unanswered);
    let (pod, episode) = servers.next().filter(|_| servers.next().is_none())?;
    let lookups: Events = lookups.filter(|f| f.pod != pod).collect();
    let is_nameless =
        |f: &Failure| f.last_owner.is_none() && f.backend.is_none() && f.peer.is_none();
    let (at, count) = lookups.most_common(|f| f.destination.filter(|_| is_nameless(f)))?;
    let counted = counters.active(None, FailureKind::Dns(Cause::NoAnswer))?;
    let [clients, server] = [counted, episode].map(|of| of.recent_failed);
    let agree = count == lookups.total() && clients / 2 <= server && server / 2 <= clients;
    agree.then(|| (at, pod.to_owned()))
}
