//! The DNS servers of this node: which of them forward in vain, and which one is behind an address.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;

use tracer_common::dns::Cause;

use super::counters::Counters;
use super::failure::{Failure, most_common};
use crate::event::{FailureKind, Kind};
use crate::export::snapshot::Episode;

/// A DNS server on this node that answers with errors, because its own server does not answer it.
#[derive(Clone, Copy, Debug)]
pub struct Forwarder<'a> {
    /// `NS/NAME`.
    pub pod: &'a str,
    /// The server that does not answer it.
    pub upstream: SocketAddr,
    /// Its own lookups.
    pub episode: &'a Episode,
}

/// What the failed lookups show of the node's DNS servers.
#[derive(Debug, Default)]
pub struct DnsServers<'a> {
    forwarders: BTreeMap<&'a str, Forwarder<'a>>,
    /// By the address at which clients get errors for the names that the forwarder fails to look up.
    forwarder_at: HashMap<SocketAddr, &'a str>,
    /// The lookups that failed behind a Service, by its address and the backend's. Oldest first.
    pub failing_backends: BTreeMap<(SocketAddr, SocketAddr), Vec<&'a Failure>>,
    /// The only server here that leaves queries unanswered, and the only address without a known server at which about as
    /// many lookups get no answer.
    silent: Option<(SocketAddr, String)>,
}

impl<'a> DnsServers<'a> {
    /// Takes the events of the window.
    pub fn of(counters: &Counters<'a>, events: &[&'a Failure]) -> Self {
        let failed = |cause: Cause| {
            let lookups = events.iter().copied();
            lookups.filter(move |f| f.kind == Kind::DnsFailure && f.lookup_cause == Some(cause))
        };
        let mut unanswered: BTreeMap<&str, Vec<&Failure>> = BTreeMap::new();
        for lookup in failed(Cause::NoAnswer) {
            unanswered.entry(&lookup.pod).or_default().push(lookup);
        }
        let mut servers = Self::default();
        let mut candidates: HashMap<&str, Vec<Forwarder>> = HashMap::new();
        for (pod, own) in &unanswered {
            let figures = counters.figures(Some(pod));
            let errors = figures.and_then(|of| of.dns.served.get("servfail"));
            let episode = counters.active(Some(pod), FailureKind::Dns(Cause::NoAnswer));
            if let (Some(1..), Some(episode)) = (errors, episode)
                && let Some((upstream, _)) = most_common(own, |f| f.destination)
            {
                let forwarder = Forwarder {
                    pod,
                    upstream,
                    episode,
                };
                let names: HashSet<&str> = own.iter().filter_map(|f| f.name.as_deref()).collect();
                for name in names {
                    candidates.entry(name).or_default().push(forwarder);
                }
            }
        }
        for error in failed(Cause::Server) {
            let same_name = error.name.as_deref().and_then(|name| candidates.get(name));
            let is_server = |of: &&Forwarder| {
                of.pod != error.pod && error.owner().is_none_or(|owner| owner == of.pod)
            };
            let forwarder = same_name.into_iter().flatten().find(is_server);
            if let Some((forwarder, at)) = forwarder.zip(error.server()) {
                servers.forwarders.insert(forwarder.pod, *forwarder);
                servers.forwarder_at.insert(at, forwarder.pod);
            }
        }
        for &lookup in events.iter().filter(|of| of.kind == Kind::DnsFailure) {
            if let Some(ends) = lookup.destination.zip(lookup.backend) {
                servers
                    .failing_backends
                    .entry(ends)
                    .or_default()
                    .push(lookup);
            }
        }
        servers.silent = silent(counters, failed(Cause::NoAnswer));
        servers
    }

    /// This pod, if it is a forwarder without answers.
    pub fn forwarder(&self, pod: &str) -> Option<Forwarder<'a>> {
        self.forwarders.get(pod).copied()
    }

    /// The pod behind this address, for lookups whose events do not name it.
    pub fn behind(&self, address: SocketAddr) -> Option<&str> {
        let silent = self.silent.as_ref().filter(|(at, _)| *at == address);
        (self.forwarder_at.get(&address).copied()).or(silent.map(|(_, pod)| pod.as_str()))
    }
}

/// See [`DnsServers::silent`]. The server's count includes clients on other nodes, and the clients' count includes other
/// servers, so both must agree within a factor of two.
fn silent<'a>(
    counters: &Counters<'a>,
    lookups: impl Iterator<Item = &'a Failure>,
) -> Option<(SocketAddr, String)> {
    let mut servers = counters.failing_pods(FailureKind::Unanswered);
    let (pod, episode) = servers.next().filter(|_| servers.next().is_none())?;
    let lookups: Vec<&Failure> = lookups.filter(|f| f.pod != pod).collect();
    let is_nameless =
        |f: &Failure| f.last_owner.is_none() && f.backend.is_none() && f.peer.is_none();
    let (at, count) = most_common(&lookups, |f| f.destination.filter(|_| is_nameless(f)))?;
    let counted = counters.active(None, FailureKind::Dns(Cause::NoAnswer))?;
    let [clients, server] = [counted, episode].map(|of| of.recent_failed);
    let agree = count == lookups.len() && clients / 2 <= server && server / 2 <= clients;
    agree.then(|| (at, pod.to_owned()))
}
