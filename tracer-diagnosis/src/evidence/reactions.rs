//! How destinations react to calls, as the events of one node show it.

use std::{net::SocketAddr, num::NonZeroU16};

use foldhash::HashMap;
use tracer_common::tcp::Outcome;
use tracer_model::event::{DropReason, Kind};

use super::index::{Index, Set};
use super::{
    counters::Counters,
    events::Events,
    failure::{Connection, Failure},
};
use crate::thresholds::CLIENTS_STOPPED;

/// Linux gives clients ports from here on.
const CLIENT_PORTS: u16 = 32_768;

/// The failed connects of one client to one address.
#[derive(Clone, Copy, Debug, Default)]
pub struct FailedConnects {
    /// How many there are.
    pub all: u64,
    /// How many of them are in the window. The others are from just before it.
    pub in_window: u64,
    /// How many of them, after the first, began a new count of failures in a row.
    pub new_runs: u64,
    /// How many were followed by a connection to another address.
    pub followed: u64,
    /// How many other connects succeeded only after a lost SYN.
    pub retried: u64,
    /// The latest address that followed.
    pub fallback: Option<SocketAddr>,
}

/// The indexes.
#[derive(Debug)]
pub(super) struct Reactions<'a> {
    /// Addresses at which this kernel found no listening socket.
    pub closed_ports: Index<&'a SocketAddr, &'a Failure>,
    /// The latest packet that opened a connection and found no socket, by its source.
    pub unheard: Index<&'a SocketAddr, &'a Failure>,
    /// The latest other packet with a source that found no socket, by its destination.
    pub stray_senders: Index<&'a SocketAddr, &'a Failure>,
    /// The latest packet that found an accept queue full, by its destination.
    pub full_queues: Index<&'a SocketAddr, &'a Failure>,
    /// Addresses that refused a connection, or were reported to be unreachable.
    pub refusing: Set<&'a SocketAddr>,
    /// Connections on which a server of this node sends its answer again and again.
    pub resending: Set<Connection>,
    /// Open connections that a server of this node has lately left unread. Their event is repeated until it reads.
    pub unread: Set<Connection>,
    /// By pod: its latest datagram that met a full socket, and whether all such sockets only send.
    pub full_sockets: Index<&'a str, (&'a Failure, bool)>,
    /// By client and the address that it called.
    pub failed_connects: Index<(&'a str, &'a SocketAddr), FailedConnects>,
    /// Unanswered connections, likewise. Oldest first.
    pub unanswered: Index<(&'a str, SocketAddr), Events<'a>>,
    /// Clients that keep failing at a server to which others connect.
    pub singled_out: Set<&'a str>,
    /// Pods, and the servers at which their lookups over UDP fail.
    pub failing_over_udp: Set<(&'a str, Option<SocketAddr>)>,
}

impl<'a> Reactions<'a> {
    /// Takes the events oldest first.
    pub fn of(counters: &Counters, events: &Events<'a>) -> Self {
        let all = || events.iter().copied();
        let dropped = |reason: DropReason| {
            let drops = all().filter(move |of| {
                of.kind == Kind::Drop && of.drop_reason.as_ref() == Some(&reason)
            });
            drops.filter_map(|of| Some((of.destination.as_ref()?, of)))
        };
        let without_socket = || dropped(DropReason::NoSocket);
        let unheard = without_socket().filter(|(_, of)| of.opens);
        let strays = without_socket().filter(|(_, of)| !of.opens && of.source.is_some());
        let refused =
            all().filter(|of| matches!(of.result, Some(Outcome::Refused | Outcome::Unreachable)));
        let resent = all().filter(|of| of.result == Some(Outcome::Silent) && of.is_of_server());
        let unread = all().filter(|of| {
            of.result == Some(Outcome::Unread)
                && of.dialogue.is_open()
                && counters.age(of.time) < CLIENTS_STOPPED
        });
        let singled_out = all().filter(|of| of.is_singled_out());
        let over_udp = all().filter(|of| of.kind == Kind::DnsFailure && !of.over_tcp);
        Self {
            closed_ports: without_socket().collect(),
            unheard: unheard
                .filter_map(|(_, of)| Some((of.source.as_ref()?, of)))
                .collect(),
            stray_senders: strays.collect(),
            full_queues: dropped(DropReason::TcpListenOverflow).collect(),
            refusing: refused
                .flat_map(|of| of.destination.iter().chain(&of.backend))
                .collect(),
            resending: resent.map(Failure::connection).collect(),
            unread: unread.map(Failure::connection).collect(),
            full_sockets: full_sockets(dropped(DropReason::SocketRcvbuff)),
            failed_connects: failed_connects(counters, events),
            unanswered: unanswered(events),
            singled_out: singled_out.map(|of| &*of.pod).collect(),
            failing_over_udp: over_udp.map(|of| (&*of.pod, of.destination)).collect(),
        }
    }
}

/// Takes the dropped datagrams, each with its destination.
fn full_sockets<'a>(
    drops: impl Iterator<Item = (&'a SocketAddr, &'a Failure)>,
) -> Index<&'a str, (&'a Failure, bool)> {
    let mut by_pod = HashMap::default();
    for (to, drop) in drops {
        let is_for_server = to.port() < CLIENT_PORTS && !to.ip().is_multicast();
        let only_sends = drop.rare.port.never_read && !is_for_server;
        let pod = drop.dropped_in.as_deref().unwrap_or(&drop.pod);
        let known = by_pod.entry(pod).or_insert((drop, true));
        if known.1 || !only_sends {
            *known = (drop, only_sends);
        }
    }
    Index::from_iter(by_pod)
}

fn failed_connects<'a>(
    counters: &Counters,
    events: &Events<'a>,
) -> Index<(&'a str, &'a SocketAddr), FailedConnects> {
    let mut all: HashMap<_, FailedConnects> = HashMap::default();
    for &failure in events {
        let Some(called) = &failure.destination else {
            continue;
        };
        let key = (&*failure.pod, called);
        if failure.is_failed_connect() {
            let failed = all.entry(key).or_default();
            if failure.circumstances.in_a_row == Some(NonZeroU16::MIN) {
                failed.new_runs += failure.count - u64::from(failed.all == 0);
            }
            failed.all += failure.count;
            if counters.age(failure.time) <= counters.snapshot.window_seconds {
                failed.in_window += failure.count;
            }
            failed.followed += failure.count * u64::from(failure.circumstances.fallback.is_some());
            failed.fallback = failure.circumstances.fallback.or(failed.fallback);
        }
        if failure.kind == Kind::ConnectSlow {
            all.entry(key).or_default().retried += failure.count;
        }
    }
    Index::from_iter(all)
}

fn unanswered<'a>(events: &Events<'a>) -> Index<(&'a str, SocketAddr), Events<'a>> {
    let mut all: HashMap<_, Events> = HashMap::default();
    for &failure in events {
        if let (Some(Outcome::Unanswered), Some(called)) = (failure.result, failure.destination) {
            all.entry((&*failure.pod, called))
                .or_default()
                .push(failure);
        }
    }
    Index::from_iter(all)
}
