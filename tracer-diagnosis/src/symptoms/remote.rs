//! Decides when a server on this node fails clients of other nodes. Their own events are not here, so a fault must be
//! distinguished from what scanners, monitors and rollouts do all the time.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use tracer_common::tcp::Outcome;
use tracer_model::{facts::ClosedPort, rule::Rule};

use super::symptom::{Symptom, What};
use crate::evidence::refusals::was_ending;
use crate::evidence::{Events, Evidence, Failure};
use crate::thresholds::{
    FEW, MONITOR_PAUSE, NODE_FOLLOWS_ENDPOINTS, RESTART_GRACE, ROUTINE_REFUSALS, TERMINATION_GRACE,
};
use crate::words::seconds_between;

/// True if no client calls faster than a monitor does.
fn are_probes(events: &Events, client: fn(&Failure) -> Option<SocketAddr>) -> bool {
    let mut clients: BTreeMap<Option<IpAddr>, Events> = BTreeMap::new();
    for event in events {
        clients
            .entry(client(event).map(|at| at.ip()))
            .or_default()
            .push(event);
    }
    // A few that come together are a retry.
    clients
        .values()
        .all(|own| own.total() < FEW || own.median_pause() >= Some(MONITOR_PAUSE))
}

/// True if these SYNs, which found no socket at one address of a pod, show failing clients. Oldest first.
pub(super) fn are_refusals_a_fault(evidence: &Evidence, packets: &Events) -> bool {
    let counters = &evidence.counters;
    let (Some(first), Some(last)) = (packets.first(), packets.last()) else {
        return false;
    };
    let (Some(pod), Some(to)) = (last.dropped_in.as_deref(), last.destination) else {
        return false;
    };
    let (failed, lasts) = (
        packets.total(),
        seconds_between(first.time, last.time) >= RESTART_GRACE,
    );
    let fact = closed_port(evidence, last);
    let listeners = fact.map_or(&[][..], |of| &of.listeners);
    if failed < FEW || fact.is_some_and(has_other_family) {
        return false;
    }
    let is_harmful = failed >= ROUTINE_REFUSALS && !are_probes(packets, |of| of.source);
    let is_ending = last
        .rare
        .port
        .closed_seconds
        .is_some_and(|ago| ago < TERMINATION_GRACE)
        || was_ending(counters, last);
    let has_port = listeners.iter().any(|at| at.port() == to.port());
    let is_starting = !has_port && counters.is_starting(pod, last.time);
    // A monitor, or a client with a list of servers, may try a port that a working pod never had.
    let is_expected = has_port
        || last.rare.port.closed_seconds.is_some()
        || fact.is_some() && listeners.is_empty();
    is_harmful || lasts && is_expected && !is_ending && !is_starting
}

/// True if this SYN found no socket in a pod, and the next one would not either. So even one shows a failing client.
pub fn stays_closed(evidence: &Evidence, packet: &Failure) -> bool {
    let counters = &evidence.counters;
    let fact = closed_port(evidence, packet).filter(|of| of.still_closed && !has_other_family(of));
    let Some((fact, pod)) = fact.zip(packet.dropped_in.as_deref()) else {
        return false;
    };
    if evidence.callers.is_scan(packet) || was_ending(counters, packet) {
        return false;
    }
    let has_port = fact
        .listeners
        .iter()
        .any(|at| at.port() == fact.address.port());
    match packet.rare.port.closed_seconds {
        _ if has_port => true,
        // A pod that shuts down gets calls until all nodes know that.
        Some(ago) => {
            ago >= NODE_FOLLOWS_ENDPOINTS && !evidence.callers.is_monitor(packet)
                || ago + counters.age(packet.time) >= TERMINATION_GRACE
        }
        None if fact.listeners.is_empty() => !counters.is_starting(pod, counters.now),
        None => !evidence.callers.is_monitor(packet),
    }
}

/// What the agent has read of the port at which this SYN found no socket.
fn closed_port<'a>(evidence: &Evidence<'a>, packet: &Failure) -> Option<&'a ClosedPort> {
    let mut facts = evidence.facts().closed_ports.iter();
    facts.find(|of| {
        Some(of.address) == packet.destination
            && !of.udp
            && of.pod.as_deref() == packet.dropped_in.as_deref()
    })
}

/// True if clients can fall back to the other address family.
fn has_other_family(closed: &ClosedPort) -> bool {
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
        cannot_work || is_open(events) || !(is_starting && are_probes(events, |of| of.destination))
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
