//! What a server on this node shows of clients on other nodes, whose own events are not here.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tracer_common::tcp::Outcome;
use tracer_model::{facts::ClosedPort, rule::Rule};

use super::symptom::{Symptom, What};
use crate::evidence::{Events, Evidence, Failure};
use crate::thresholds::FEW;

/// What the agent has read of the port at which this SYN found no socket.
pub(super) fn closed_port<'a>(evidence: &Evidence<'a>, packet: &Failure) -> Option<&'a ClosedPort> {
    let mut facts = evidence.facts().closed_ports.iter();
    facts.find(|of| {
        Some(of.address) == packet.destination
            && !of.udp
            && of.pod.as_deref() == packet.dropped_in.as_deref()
    })
}

/// True if clients can fall back to the other address family.
pub(super) fn has_other_family(closed: &ClosedPort) -> bool {
    let to = closed.address;
    let is_other = |at: &SocketAddr| {
        at.port() == to.port() && at.is_ipv4() != to.is_ipv4() && !at.ip().is_loopback()
    };
    closed.dual_stack && closed.listeners.iter().any(is_other)
}

/// Requests that servers of this node have not read when their clients gave up.
pub(super) fn unread<'a>(evidence: &'a Evidence) -> Vec<Symptom<'a>> {
    let mut servers: BTreeMap<(&str, Option<SocketAddr>), Events> = BTreeMap::new();
    for &event in evidence
        .events
        .iter()
        .filter(|of| of.result == Some(Outcome::Unread))
    {
        servers
            .entry((&event.pod, event.source))
            .or_default()
            .push(event);
    }
    let is_open = |events: &Events| events.iter().any(|of| of.dialogue.is_open());
    servers.retain(|(pod, _), events| {
        // An open connection is reported again and again.
        let latest: BTreeMap<_, _> = events.iter().map(|of| (of.destination, *of)).collect();
        *events =
            events.only(|of| !of.dialogue.is_open() || std::ptr::eq(of, latest[&of.destination]));
        let is_starting = events
            .last()
            .is_some_and(|last| evidence.counters.is_starting(pod, last.time));
        // A process that cannot work is not just starting.
        let mut stalled = evidence.facts().stalled_servers.iter();
        let cannot_work = stalled.any(|of| of.pod == *pod && of.process.is_some());
        let own = &evidence.counters.snapshot.addresses.node;
        let are_probes =
            events.mostly(|of| of.destination.is_some_and(|at| own.contains(&at.ip())));
        cannot_work || is_open(events) || !(is_starting && are_probes)
    });
    let symptom = |((pod, server), events): ((&'a str, _), Events<'a>)| Symptom {
        called: server,
        server,
        server_pod: Some(pod),
        failed: events.total(),
        is_weak: events.total() < FEW && !is_open(&events),
        events,
        ..Symptom::new(
            What::Established(Outcome::Unread),
            Rule::RequestsUnread,
            Some(pod),
        )
    };
    servers.into_iter().map(symptom).collect()
}
