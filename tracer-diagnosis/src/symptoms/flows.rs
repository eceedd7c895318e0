//! Divides failed calls of one pod and kind by their server, and finds their dropped packets.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tracer_model::event::{DropReason, FailureKind, Kind};

use super::symptom::Symptom;
use crate::evidence::{Events, Evidence, Failure, failure::DNS_PORT};

/// One symptom like `blank` for each server. `failed` is the number that the events stand for.
pub(super) fn by_server<'a>(
    evidence: &'a Evidence,
    blank: &Symptom<'a>,
    events: &Events<'a>,
) -> Vec<Symptom<'a>> {
    let mut flows: BTreeMap<_, Events> = BTreeMap::new();
    for &event in events {
        let ends = if event.is_of_server() {
            // Each connection of a client has another port.
            let client = event.destination.map(|at| SocketAddr::new(at.ip(), 0));
            (client, client, true)
        } else {
            let unheard = evidence
                .unheard(event)
                .and_then(|packet| packet.destination);
            (event.destination, unheard.or(event.server()), false)
        };
        let reason = event.drop_reason.as_ref().map(DropReason::name);
        let flow = flows.entry((
            ends,
            event.is_pod_replaced,
            reason,
            &event.rare.reset_reason,
            event.changes_family(),
        ));
        flow.or_default().push(event);
    }
    let flows = flows.into_iter();
    flows
        .map(
            |(((called, server, is_server_end), is_pod_replaced, ..), events)| {
                let mut symptom = Symptom {
                    is_pod_replaced,
                    called,
                    server,
                    is_server_end,
                    failed: events.total(),
                    dropped: match blank.lookup_cause() {
                        Some(cause) => evidence.drops.of_lookups(cause, &events),
                        None => evidence.drops.of_connections(&events),
                    },
                    events,
                    ..blank.clone()
                };
                if !is_server_end {
                    find_server(evidence, &mut symptom);
                }
                symptom
            },
        )
        .collect()
}

/// Adds the server's pod. A dropped request also shows the address behind a Service.
fn find_server<'a>(evidence: &'a Evidence, symptom: &mut Symptom<'a>) {
    let dropped = symptom.dropped.as_ref().filter(|of| !of.is_answer);
    let request = dropped.and_then(|of| of.packet);
    if symptom.server == symptom.called {
        symptom.server = request.and_then(|of| of.destination).or(symptom.server);
    }
    let (Some(server), Some(last)) = (symptom.server, symptom.events.last()) else {
        return;
    };
    // A packet that is sent again may reach another backend. That one has answered, and is not at fault.
    let first_try = evidence.redirected(last).filter(|_| symptom.is_slow());
    if let Some(packet) = first_try.filter(|of| of.destination != Some(server)) {
        (symptom.server, symptom.server_pod) = (packet.destination, packet.owner());
        return;
    }
    // The address of a pod that is gone may be another pod's by now.
    if last.rare.gone_since.is_some() {
        return;
    }
    let of_lookups = || {
        let pod = evidence.dns_servers.behind(server)?;
        symptom.lookup_cause().map(|_| pod)
    };
    symptom.server_pod = (last.owner())
        .or(symptom
            .pod
            .filter(|_| server.ip().to_canonical().is_loopback()))
        .or_else(|| evidence.owner(server.ip()))
        .or_else(of_lookups);
}

/// True if these are connects or their packets to a DNS server that has truncated an answer for this pod, and answers over
/// UDP. The client then asks again over TCP, which policies often forget.
pub(super) fn is_dns_over_tcp(evidence: &Evidence, symptom: &Symptom) -> bool {
    let counters = &evidence.counters;
    let (Some(pod), Some(DNS_PORT)) = (symptom.pod, symptom.called.map(|to| to.port())) else {
        return false;
    };
    let dns = counters.figures(Some(pod)).map(|figures| &figures.dns);
    dns.is_some_and(|dns| dns.recent_truncated > 0) && !evidence.fails_over_udp(pod, symptom.called)
}

/// The counter that includes this event, if it has one.
pub(super) fn kind_of(event: &Failure) -> Option<FailureKind> {
    match event.kind.known()? {
        Kind::DnsFailure => event.lookup_cause.map(FailureKind::Dns),
        Kind::DnsSlow => event.lookup_cause.map(FailureKind::Slow),
        Kind::ConnectSlow => Some(FailureKind::SynLost),
        Kind::ConnectFailure if event.is_connecting() => None,
        Kind::ConnectFailure if event.is_failed_connect() => event.result.map(FailureKind::Connect),
        _ => None,
    }
}
