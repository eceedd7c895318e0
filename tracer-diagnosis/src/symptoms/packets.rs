//! Symptoms of dropped packets that belong to no failed call: the client is on another node, or still trying.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use foldhash::HashSet;
use tracer_model::owner::OwnerRef;
use tracer_model::{
    event::{CiliumDrop, DropReason, Kind, ServiceState},
    rule::Rule,
};

use super::flows::is_dns_over_tcp;
use super::remote::{closed_port, has_other_family};
use super::symptom::{Symptom, What};
use crate::evidence::drop_reasons::{WithoutClient, meaning, rank};
use crate::evidence::{Events, Evidence, Failure, drops::Dropped};
use crate::thresholds::{AGENT_NOTICES, FEW};

/// Which dropped requests are symptoms.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Requests {
    /// Those that show a fault by themselves, and refused connects.
    Faults,
    /// All with a known reason.
    All,
}

/// `calls`: the symptoms of failed calls.
pub(super) fn symptoms<'a>(
    evidence: &'a Evidence,
    calls: &[Symptom],
    requests: Requests,
) -> Vec<Symptom<'a>> {
    let explained = Explained::by(calls);
    let mut flows: BTreeMap<_, Events> = BTreeMap::new();
    let drops = evidence
        .events
        .iter()
        .copied()
        .filter(|f| f.kind == Kind::Drop);
    let mut refused: BTreeMap<_, Events> = BTreeMap::new();
    for drop in drops.clone().filter(|drop| is_refused(evidence, drop)) {
        refused
            .entry((drop.destination, &drop.dropped_in))
            .or_default()
            .push(drop);
    }
    // A port that is open again, or that few have tried, explains nothing else.
    refused.retain(|_, packets| {
        let fact = packets.last().and_then(|last| closed_port(evidence, last));
        let is_closed = fact.is_none_or(|of| of.still_closed && !has_other_family(of));
        requests == Requests::All || is_closed && packets.total() >= FEW
    });
    let is_fault = |drop: &'a Failure| {
        is_refused(evidence, drop) && refused.contains_key(&(drop.destination, &drop.dropped_in))
    };
    for drop in drops {
        if let Some((reason, flow)) = drop.drop_reason.as_ref().zip(Flow::of(evidence, drop))
            && (may_matter(drop, reason)
                || *reason == DropReason::NoSocket
                    && (drop.is_udp || drop.opens && drop.dropped_in.is_none())
                    && (evidence.is_endpoint(drop.destination) || is_untranslated(drop))
                || is_refused(evidence, drop)
                    && !closed_port(evidence, drop).is_some_and(has_other_family)
                || requests == Requests::All && drop.is_request() && meaning(reason).is_some())
            && !explained.includes(drop, flow)
        {
            let key = (
                reason.name(),
                flow,
                drop.pod.as_str(),
                (drop.is_pod_replaced, &drop.dropped_in),
            );
            flows.entry(key).or_default().push(drop);
        }
    }
    let symptom = |((_, flow, pod, _), events): ((_, Flow, &'a str, _), Events<'a>)| {
        let last = *events.last()?;
        let refusing = last
            .dropped_in
            .as_deref()
            .filter(|_| is_refused(evidence, last));
        let receiver = last.receiver().filter(|_| !flow.is_answer).or(refusing);
        let called = last.rare.translated_from.filter(|_| !flow.is_answer);
        let mut symptom = Symptom {
            is_pod_replaced: last.is_pod_replaced,
            called: called.or(Some(flow.server)),
            server: Some(flow.server),
            server_pod: receiver.or_else(|| evidence.owner(flow.server.ip())),
            failed: events.total(),
            is_weak: is_refused(evidence, last) && !is_fault(last),
            dropped: Some(Dropped {
                reason: last.drop_reason.clone()?,
                packets: Events::NONE,
                packet: Some(last),
                is_answer: flow.is_answer,
                is_masqueraded: last.rare.client.is_some(),
            }),
            events,
            ..Symptom::new(What::Packets, Rule::PacketsDropped, Some(pod))
        };
        // The attempt itself may go on for two minutes.
        if last.opens && is_dns_over_tcp(evidence, &symptom) {
            symptom.rule = Rule::DnsOverTcpBlocked;
        }
        symptom.is_stopped_call = stops_calls(evidence, &symptom, last);
        Some(symptom).filter(|of| !of.is_weak || of.is_stopped_call || requests == Requests::All)
    };
    flows.into_iter().filter_map(symptom).collect()
}

fn stops_calls(evidence: &Evidence, symptom: &Symptom, last: &Failure) -> bool {
    // The event of a local client's connect follows that of its packet, and may show a probe or a fallback.
    let is_early = symptom.owner().is_some_and(OwnerRef::is_known)
        && (symptom.first()).is_some_and(|first| evidence.counters.age(first) < AGENT_NOTICES);
    let is_datagram = last.is_udp
        && evidence.is_endpoint(last.destination)
        && (symptom.is_dropped(&DropReason::NoSocket)
            || symptom.is_dropped(&DropReason::NetfilterDrop));
    let mut ends = symptom.pod.into_iter().chain(symptom.server_pod);
    (symptom.are_requests_stopped() || is_datagram)
        && (ends.any(|end| OwnerRef::of(end).is_known()) || last.peer.is_some())
        && !evidence.callers.is_scan(last)
        && !is_early
}

/// True for a SYN of another node's client that found no socket in a pod.
fn is_refused(evidence: &Evidence, drop: &Failure) -> bool {
    drop.opens
        && drop.drop_reason == Some(DropReason::NoSocket)
        && drop.dropped_in.is_some()
        && drop.dropped_in == drop.last_owner
        && drop
            .source
            .is_some_and(|from| !evidence.own_connects.contains(&from))
}

/// True if the node should have sent the packet to a pod of a Service.
fn is_untranslated(drop: &Failure) -> bool {
    let state = drop.peer.as_ref().and_then(|of| of.service_state.as_ref());
    matches!(state, Some(ServiceState::NotTranslated { .. }))
}

/// False for drops that every node has.
fn may_matter(drop: &Failure, reason: &DropReason) -> bool {
    let is_for_nobody = drop.rare.gone_since.is_some()
        || (drop.rare.cilium).is_some_and(|of| of.reason == CiliumDrop::UNROUTABLE);
    let is_for_pod = drop.is_request() && drop.receiver().is_some();
    match meaning(reason) {
        // A plugin's own data path drops what the kernel would find no host for. Only the client's node knows whether a call waits.
        Some(_) if reason.is_of_data_path() && is_for_nobody => false,
        Some(meaning) => {
            meaning.without_client != WithoutClient::Ignored
                || is_for_pod && meaning.is_missing_host()
        }
        // A DNS query. Connects to closed ports are also those of every scanner and probe.
        None => *reason == DropReason::NoSocket && is_for_pod && !drop.opens,
    }
}

/// The dropped packets that failed calls account for.
#[derive(Default)]
struct Explained<'a> {
    /// The clients' ends of failed connections.
    clients: HashSet<SocketAddr>,
    /// By pod, destination and rank of the reason.
    packets: HashSet<(&'a str, Option<SocketAddr>, Option<usize>)>,
    /// Packets of lookups, by pod, the server's port and rank of the reason.
    lookups: HashSet<(&'a str, u16, Option<usize>)>,
}

impl<'a> Explained<'a> {
    fn by(calls: &[Symptom<'a>]) -> Self {
        let mut explained = Self::default();
        for symptom in calls.iter().filter(|of| !of.is_weak) {
            let ends = symptom.events.iter().filter_map(|f| f.connection().0);
            // A call that is refused at the socket has no source.
            explained.clients.extend(ends.filter(|end| end.port() != 0));
            let Some(dropped) = &symptom.dropped else {
                continue;
            };
            let rank = rank(&dropped.reason);
            if let Some(packet) = dropped.packet {
                explained
                    .packets
                    .insert((&packet.pod, packet.destination, rank));
            }
            if let (Some(_), Some(pod), Some(server)) =
                (symptom.lookup_cause(), symptom.pod, symptom.server)
            {
                explained.lookups.insert((pod, server.port(), rank));
            }
        }
        explained
    }

    fn includes(&self, drop: &Failure, flow: Flow) -> bool {
        let rank = drop.drop_reason.as_ref().and_then(rank);
        let mut ends = [drop.source, drop.destination, drop.rare.client]
            .into_iter()
            .flatten();
        let mut pods = [Some(&*drop.pod), drop.owner()].into_iter().flatten();
        ends.any(|end| self.clients.contains(&end))
            || self.packets.contains(&(&*drop.pod, drop.destination, rank))
            || !drop.opens
                && pods.any(|pod| self.lookups.contains(&(pod, flow.server.port(), rank)))
    }
}

/// A client and its server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Flow {
    client: IpAddr,
    /// Servers have the lower port.
    server: SocketAddr,
    /// True if the packets are the server's.
    is_answer: bool,
}

impl Flow {
    /// `None` for packets that are not between two hosts.
    fn of(evidence: &Evidence, drop: &Failure) -> Option<Self> {
        let (from, to) = drop.source.zip(drop.destination)?;
        let is_host = |at: &SocketAddr| match at.ip() {
            IpAddr::V4(ip) => !(ip.is_multicast() || ip.is_broadcast() || ip.is_loopback()),
            IpAddr::V6(ip) => !(ip.is_multicast() || ip.is_loopback()),
        };
        // A call that is refused at the socket has no source.
        let is_answer =
            !drop.opens && (1..to.port()).contains(&from.port()) && !evidence.is_endpoint(Some(to));
        let (client, server) = if is_answer { (to, from) } else { (from, to) };
        ([from, to].iter().all(is_host) && server.port() != 0).then_some(Self {
            client: client.ip(),
            server,
            is_answer,
        })
    }
}
