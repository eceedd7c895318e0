//! An event in the form that the diagnosis compares.

use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU16, NonZeroU32};
use std::ops::Deref;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use arcstr::ArcStr;
use tracer_common::{dns, ending::Ending, tcp};
use tracer_model::event::{
    CiliumDrop, Circumstances, Details, Dialogue, DropReason, Event, Family, Field, Kind,
    LONG_POLL, Line, Missing, Peer, PortHistory, Protocol,
    question::{REDACTED, whole_labels},
    sentence::sentence,
};
use tracer_model::time::Time;
use tracer_model::{flow::Side, owner::Owner};

use crate::thresholds::{CALL_TO_PACKET, CLOSE_FOLLOWS_ANSWER, PATTERN, UNDER_WAY};
use crate::words::seconds_between;

/// The number of UDP in an IP header.
const UDP: u8 = 17;

/// The port of DNS servers.
pub const DNS_PORT: u16 = 53;

/// True for a name or a domain in the cluster's own zone.
pub fn is_of_cluster(name: &str) -> bool {
    name.split('.')
        .any(|label| label == "svc" || label == "cluster")
}

/// The ports at which HTTPS is usual.
pub const HTTPS_PORTS: [u16; 4] = [443, 6443, 8443, 9443];

/// A failed lookup, a failed connection or a dropped packet. The fields of [`Common`] can be read as if they were its own.
///
/// The judge holds 300,000 of these for a large cluster. So a field belongs in [`Common`] if a repeated call has the same value,
/// and in [`Rare`] if few events have it.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
    /// When it failed.
    pub time: SystemTime,
    /// How many failures it stands for: more than one if an observation has omitted those that followed it.
    pub count: u64,
    /// All other fields.
    pub common: Arc<Common>,
    /// The process that made the call, by its ID on the host.
    pub pid: Option<NonZeroU32>,
    /// Where the packet or connection came from.
    pub source: Option<SocketAddr>,
    /// The client's port, for lookups.
    pub source_port: Option<u16>,
    /// How long the client had waited, in seconds.
    pub waited: Option<f64>,
    /// What came before and after a failed connection.
    pub circumstances: Arc<Circumstances>,
    /// The requests and answers of an established connection.
    pub dialogue: Arc<Dialogue>,
    /// What few events have.
    pub rare: Arc<Rare>,
    /// Names of the other end.
    pub peer: Option<Arc<Peer>>,
}

/// The fields that stay the same if a client repeats a call. A [pool](super::pool::Pool) stores them once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of an event")]
pub struct Common {
    /// Kind of the event.
    pub kind: Field<Kind>,
    /// `NS/NAME` of the pod that it counts for.
    pub pod: ArcStr,
    /// True if a later pod has that name by now.
    pub is_pod_replaced: bool,
    /// Inode of the network namespace.
    pub netns: u32,
    /// The name of its thread.
    pub comm: Option<ArcStr>,
    /// Why a lookup failed or was slow.
    pub lookup_cause: Option<dns::Cause>,
    /// How a connection ended.
    pub result: Option<tcp::Outcome>,
    /// The family of a neighbour table that is full or under pressure.
    pub table: Option<Family>,
    /// The device at which a packet was dropped.
    pub device: Option<ArcStr>,
    /// Why the packet, or one of the lookup, was dropped.
    pub drop_reason: Option<DropReason>,
    /// The name that was looked up. Of a malformed one, its whole labels.
    pub name: Option<ArcStr>,
    /// The type that was looked up. Empty if the name is not valid.
    pub name_type: Option<ArcStr>,
    /// How a lookup ended.
    pub outcome: Option<dns::Outcome>,
    /// True for a lookup over TCP.
    pub over_tcp: bool,
    /// True for a lookup at a loopback address at which the same process answers.
    pub asks_itself: bool,
    /// The address that was called, or the destination of a dropped packet.
    pub destination: Option<SocketAddr>,
    /// The address behind a Service that got the call.
    pub backend: Option<SocketAddr>,
    /// `NS/NAME` of the pod of this node that has the server's or destination's address, or had it last.
    pub last_owner: Option<ArcStr>,
    /// `NS/NAME` of the pod in whose network namespace a packet was dropped. `None` for the host's.
    pub dropped_in: Option<ArcStr>,
    /// True if connection tracking had seen an answer before this packet was dropped.
    pub is_established: bool,
    /// True if the dropped packet opens a connection.
    pub opens: bool,
    /// True if the dropped packet is a UDP datagram.
    pub is_udp: bool,
    /// True if it is of ARP or ICMPv6.
    pub finds_neighbours: bool,
    /// True if the connection was reset after this client had sent the last data, which may need no answer.
    pub is_interrupted: bool,
    /// See [`Failure::is_connecting`].
    pub still_connects: bool,
    /// What is missing on the connection while later packets have arrived.
    pub missing: Option<Missing>,
    /// The largest packet that the route allows, as this end of an established connection knows it.
    pub mtu: Option<u16>,
    /// The whole event as a sentence, for people only.
    pub sentence: ArcStr,
}

impl Deref for Failure {
    type Target = Common;

    fn deref(&self) -> &Common {
        &self.common
    }
}

/// The fields of a [`Failure`] that few events have.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rare {
    /// The source of an answer to a lookup that had not asked there.
    pub answered_from: Option<SocketAddr>,
    /// When [`Common::last_owner`] ended.
    pub gone_since: Option<SystemTime>,
    /// The client of a dropped packet's connection, if the packet has another source.
    pub client: Option<SocketAddr>,
    /// The address that the client of a dropped packet called, if the packet has another destination.
    pub translated_from: Option<SocketAddr>,
    /// The client whose connection has the source port that a masquerade gave to a dropped packet.
    pub port_holder: Option<SocketAddr>,
    /// `NS/NAME` of that client.
    pub port_holder_pod: Option<String>,
    /// The capacity of the accept queue that was full.
    pub accept_queue: Option<u32>,
    /// `NS/NAME` of the NetworkPolicies that select the pod and do not allow the dropped packet.
    pub policies: Vec<String>,
    /// Cilium's own reason for the drop.
    pub cilium: Option<CiliumDrop>,
    /// What happened at the port of a dropped packet.
    pub port: PortHistory,
    /// Why the other end reset the connection, if that end is on this node.
    pub reset_reason: Option<String>,
}

/// The parts without content. All failures share them.
static NOTHING_COMMON: LazyLock<Arc<Common>> = LazyLock::new(Arc::default);
static NO_CIRCUMSTANCES: LazyLock<Arc<Circumstances>> = LazyLock::new(Arc::default);
static NO_DIALOGUE: LazyLock<Arc<Dialogue>> = LazyLock::new(Arc::default);
static NOTHING_RARE: LazyLock<Arc<Rare>> = LazyLock::new(Arc::default);

/// Allocates only for a part that has content.
fn part<T: PartialEq>(part: T, empty: &Arc<T>) -> Arc<T> {
    if part == **empty {
        Arc::clone(empty)
    } else {
        Arc::new(part)
    }
}

impl Default for Failure {
    fn default() -> Self {
        Self {
            time: SystemTime::UNIX_EPOCH,
            count: 1,
            common: Arc::clone(&NOTHING_COMMON),
            pid: None,
            source: None,
            source_port: None,
            waited: None,
            circumstances: Arc::clone(&NO_CIRCUMSTANCES),
            dialogue: Arc::clone(&NO_DIALOGUE),
            rare: Arc::clone(&NOTHING_RARE),
            peer: None,
        }
    }
}

/// The event in a line of the agent's stream, if it has one with a time.
fn read(line: &str) -> Option<Box<Event>> {
    match Line::read(line)? {
        Line::Event(event) if event.time.text().is_some() => Some(event),
        Line::Event(_) | Line::Missed(_) => None,
    }
}

/// True for a question with bytes that are no name. It has no type then.
fn is_broken(lookup: &tracer_model::event::Lookup) -> bool {
    lookup.qtype.to_string().is_empty() && lookup.qname.text().is_some()
}

/// `NS/NAME`.
fn full_name(owner: &Owner) -> ArcStr {
    [owner.namespace(), owner.pod()].join("/").into()
}

/// A client's end and its server's, behind a Service too. The events of both ends give the same.
pub type Connection = (Option<SocketAddr>, Option<SocketAddr>);

impl Failure {
    /// The address that the client called, and the one behind a Service.
    pub fn asked(&self) -> impl Iterator<Item = SocketAddr> + use<> {
        self.destination.into_iter().chain(self.backend)
    }

    /// Where the packets were sent: behind a Service, the pod's address if it is known.
    pub fn server(&self) -> Option<SocketAddr> {
        self.backend.or(self.destination)
    }

    /// `NS/NAME` of the pod of this node that has that address, unless it is gone.
    pub fn owner(&self) -> Option<&str> {
        self.last_owner
            .as_deref()
            .filter(|_| self.rare.gone_since.is_none())
    }

    /// The connection that failed.
    pub fn connection(&self) -> Connection {
        if self.is_of_server() {
            (self.destination, self.source)
        } else {
            (self.source, self.server())
        }
    }

    /// True for an attempt to connect that has had no answer for 10 s or more, and goes on. Its `result` is `Timeout`, but no
    /// counter of failures has it yet.
    pub fn is_connecting(&self) -> bool {
        self.still_connects
    }

    /// True for an attempt to connect that failed, or [still waits](Self::is_connecting). False for failures of established
    /// connections.
    pub fn is_failed_connect(&self) -> bool {
        use tcp::Outcome::{Other, Refused, Timeout, Unreachable};
        matches!(self.result, Some(Refused | Timeout | Unreachable | Other))
    }

    /// `NS/NAME` of the sender or the receiver, if the packet was dropped in its own network namespace.
    pub fn dropped_by_end(&self) -> Option<&str> {
        let dropped_in = self.dropped_in.as_deref()?;
        let is_receiver = self.last_owner.as_deref() == Some(dropped_in);
        (is_receiver || self.pod == dropped_in).then_some(dropped_in)
    }

    /// `NS/NAME` of the pod of this node that a dropped packet was on its way to. `None` if it never left its sender.
    pub fn receiver(&self) -> Option<&str> {
        let pod = self.owner().filter(|_| self.kind == Kind::Drop)?;
        self.dropped_by_end()
            .is_none_or(|end| end == pod)
            .then_some(pod)
    }

    /// True for a lookup whose question has no valid name, or the type 0. An empty label gives either.
    pub fn is_malformed(&self) -> bool {
        matches!(self.name_type.as_deref(), Some("ZERO" | ""))
    }

    /// True for a dropped packet that opens a connection, or is a DNS query.
    pub fn is_request(&self) -> bool {
        self.opens || self.destination.is_some_and(|to| to.port() == DNS_PORT)
    }

    /// True for a copy of a packet that a bridge has flooded to a pod without its address. The packet itself goes on.
    pub fn is_copy(&self) -> bool {
        self.kind == Kind::Drop
            && self.drop_reason == Some(DropReason::Otherhost)
            && (self.dropped_in.is_none() || self.dropped_in != self.last_owner)
    }

    /// True for a packet that its receiver's socket could not take.
    pub fn is_dropped_by_socket(&self) -> bool {
        matches!(
            self.drop_reason,
            Some(DropReason::TcpListenOverflow | DropReason::SocketRcvbuff)
        )
    }

    /// True for an attempt of a client that keeps failing at a server to which others connect.
    pub fn is_singled_out(&self) -> bool {
        let run = self.circumstances.in_a_row;
        self.circumstances.others_connect
            && run.is_some_and(|run| usize::from(run.get()) >= PATTERN)
    }

    /// True if the client fell back to the other address family.
    pub fn changes_family(&self) -> bool {
        let ends = self.destination.zip(self.circumstances.fallback);
        ends.is_some_and(|(tried, next)| tried.is_ipv4() != next.is_ipv4())
    }

    /// When a BPF program last connected a socket of this pod to the backend.
    pub fn translated_at(&self) -> Option<SystemTime> {
        let ago = Duration::try_from_secs_f32(self.circumstances.translated_seconds?);
        self.time.checked_sub(ago.ok()?)
    }

    /// True if this packet was dropped while that call waited.
    pub fn is_during(&self, call: &Self) -> bool {
        let before_end = seconds_between(self.time, call.time);
        (-CALL_TO_PACKET..call.waited.unwrap_or_default() + CALL_TO_PACKET).contains(&before_end)
    }

    /// True if the connect or the connection still waits, and is reported again while it does.
    pub fn is_open(&self) -> bool {
        self.is_connecting() || self.dialogue.is_open()
    }

    /// The time of the event, or for a connection that still waits, the start of the wait.
    pub fn began(&self) -> SystemTime {
        let waited = self.waited.filter(|_| self.is_open());
        let waited = waited.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        let began = waited.and_then(|waited| self.time.checked_sub(waited));
        began
            .filter(|at| *at > SystemTime::UNIX_EPOCH)
            .unwrap_or(self.time)
    }

    /// True for an established connection on which nothing comes back.
    pub fn is_stalled(&self) -> bool {
        use tcp::Outcome::{Silent, Stalled, Unanswered};
        matches!(self.result, Some(Silent | Stalled | Unanswered))
    }

    /// True if only the client's own FIN is unacknowledged, after the server has answered and closed. A pod is removed right after
    /// its process ends, while a pool closes its end only at the next use. An unacknowledged request would have `closed_seconds`.
    pub fn is_lost_fin(&self) -> bool {
        self.result == Some(tcp::Outcome::Silent)
            && !self.is_of_server()
            && self.dialogue.ended_by == Some(Side::Server)
            && matches!(
                self.dialogue.ending,
                Some(Ending::Answered | Ending::Unused)
            )
            && self.circumstances.closed_seconds.is_none()
    }

    /// For a connection that the other end has closed or reset: true if the client lacks an answer.
    pub fn lacks_answer(&self) -> bool {
        let dialogue = &self.dialogue;
        let may_send = if dialogue.is_later() {
            // A publisher's last message may be long before the close.
            self.waited >= Some(LONG_POLL) && dialogue.ending != Some(Ending::CutOff)
        } else {
            // A server that never answers may confirm a short message by closing.
            self.result == Some(tcp::Outcome::Closed)
                && self.waited < Some(UNDER_WAY)
                && dialogue.bytes_sent < Some(tcp::REQUEST)
        };
        self.is_interrupted
            || dialogue.ending.is_some_and(Ending::is_ended_by_server)
                && (dialogue.expected || dialogue.requested || !may_send)
    }

    /// True for a reset between two requests, after a shorter pause than the connection had survived before. An idle timeout
    /// would have ended it in that longer pause. A reset right after an answer is only a way to close.
    pub fn is_reset_in_use(&self) -> bool {
        let dialogue = &self.dialogue;
        let pauses = dialogue.quiet_ms.zip(dialogue.longest_pause_ms);
        self.result == Some(tcp::Outcome::Reset)
            && !self.is_interrupted
            && dialogue.ending == Some(Ending::Answered)
            && pauses.is_some_and(|(quiet, longest)| {
                (CLOSE_FOLLOWS_ANSWER..longest.get()).contains(&quiet.get())
            })
    }

    /// True if the server has closed a connection after an answer, while a thread waited on it. That is a stream that is cut, or
    /// a pool that watches its idle connections.
    pub fn may_be_idle_close(&self) -> bool {
        self.result == Some(tcp::Outcome::Closed)
            && self.dialogue.ending == Some(Ending::CutOff)
            && !self.lacks_body()
    }

    /// True if the server has ended a connection before the length that its answer had announced.
    pub fn lacks_body(&self) -> bool {
        let dialogue = &self.dialogue;
        dialogue.ending == Some(Ending::CutOff) && dialogue.halfway && dialogue.requested
    }

    /// True if TLS hides whether the client's only data needed an answer, and an idle timeout may have ended the connection.
    pub fn may_be_message(&self) -> bool {
        let dialogue = &self.dialogue;
        dialogue.tls_step == Some(tracer_common::protocol::Step::Done)
            && dialogue.answers == Some(0)
            && !dialogue.waits()
            && self.circumstances.answered_before.is_none()
            && self.waited >= Some(crate::thresholds::SHORTEST_TIMEOUT)
    }

    /// True if a new connection waits, and nothing shows whether that is a long poll.
    pub fn may_poll(&self) -> bool {
        self.result == Some(tcp::Outcome::Stalled)
            && !self.dialogue.expected
            && !self.dialogue.halfway
    }

    /// True if the server's kernel has acknowledged the request of a silent connection, as on a `--silent-port`. For other
    /// kinds of silence, the first event has no `waited` value.
    pub fn is_acknowledged_silence(&self) -> bool {
        self.result == Some(tcp::Outcome::Silent)
            && self.waited.is_some()
            && !self.dialogue.unacknowledged
    }

    /// True for a call that succeeded in the end.
    pub fn is_slow(&self) -> bool {
        self.kind == Kind::DnsSlow || self.kind == Kind::ConnectSlow
    }

    /// The addresses at the other end that have a name, such as `Service shop/payments`.
    pub fn names(&self) -> impl Iterator<Item = (SocketAddr, String)> + use<> {
        let (called, reached) = match self.rare.translated_from {
            Some(called) => (Some(called), self.destination),
            None => (self.destination, self.backend),
        };
        let peer = self.peer.as_deref();
        let called = called.zip(peer.and_then(|peer| peer.called(reached.is_some())));
        let reached = reached.and_then(|reached| Some((reached, peer?.host()?)));
        called.into_iter().chain(reached)
    }

    /// True if this end is the server of an established connection. If the event lacks that, clients have the higher port.
    pub fn is_of_server(&self) -> bool {
        if let Some(side) = self.dialogue.side {
            return side == Side::Server;
        }
        let ports = self.source.zip(self.destination);
        !self.is_failed_connect()
            && !self.is_slow()
            && ports.is_some_and(|(own, other)| own.port() != 0 && own.port() < other.port())
    }

    /// The cause, result or drop reason, as the event names it. Empty if it has none.
    pub fn cause_name(&self) -> &str {
        (self.lookup_cause.map(dns::Cause::name))
            .or(self.result.map(tcp::Outcome::name))
            .or(self.table.map(Family::name))
            .or(self.drop_reason.as_ref().map(DropReason::name))
            .unwrap_or_default()
    }

    /// The address that it came from.
    pub fn host(&self) -> Option<IpAddr> {
        self.source.map(|source| source.ip())
    }

    /// The port that the client used, before any masquerade.
    pub fn client_port(&self) -> Option<u16> {
        let of_address = self.rare.client.or(self.source).map(|source| source.port());
        self.source_port.or(of_address).filter(|port| *port != 0)
    }

    /// Reads a line of the stream. `None` if it is no event, or has no time.
    pub fn parse(line: &str) -> Option<Self> {
        read(line).map(|event| Self::with_sentence(&event))
    }

    /// The same without the sentence, which the diagnosis does not need.
    pub fn parse_for_rules(line: &str) -> Option<Self> {
        read(line).map(|event| Self::of(&event))
    }

    /// Converts an event.
    pub fn with_sentence(event: &Event) -> Self {
        let mut failure = Self::of(event);
        Arc::make_mut(&mut failure.common).sentence = sentence(event).into();
        failure
    }

    /// Converts an event, without the sentence.
    pub fn of(event: &Event) -> Self {
        let failure = Self {
            time: *event.time.time(),
            count: 1 + u64::from(event.omitted),
            common: Arc::new(Common::of(event)),
            pid: event.pid,
            peer: event.peer.clone(),
            ..Self::default()
        };
        let time = |field: &Option<Box<Field<Time>>>| field.as_ref()?.known()?.known();
        let rare = |rare| part(rare, &NOTHING_RARE);
        let circumstances = |circumstances| part(circumstances, &NO_CIRCUMSTANCES);
        match &event.details {
            Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => Self {
                waited: lookup.waited_seconds,
                source_port: lookup.client_port,
                circumstances: circumstances(Circumstances {
                    translated_seconds: lookup.translated_seconds,
                    ..Circumstances::default()
                }),
                rare: rare(Rare {
                    answered_from: lookup.answered_from.as_deref().and_then(address),
                    gone_since: (lookup.server_pod.as_ref())
                        .and_then(|pod| time(&pod.owner_gone_since)),
                    ..Rare::default()
                }),
                ..failure
            },
            Details::Drop {
                source,
                client,
                asked,
                port_holder,
                port_holder_pod,
                policies,
                cilium,
                owner_gone_since,
                accept_queue,
                port,
                ..
            } => Self {
                source: address(source),
                rare: rare(Rare {
                    gone_since: time(owner_gone_since),
                    client: client.as_ref().and_then(address),
                    translated_from: asked.as_ref().and_then(address),
                    port_holder: port_holder.as_deref().and_then(address),
                    port_holder_pod: port_holder_pod.as_deref().and_then(Field::text),
                    accept_queue: accept_queue.map(NonZeroU32::get),
                    policies: policies.clone(),
                    cilium: *cilium,
                    port: *port,
                    ..Rare::default()
                }),
                ..failure
            },
            Details::ConnectFailure(connection)
            | Details::ConnectSlow(connection)
            | Details::ProtocolError(connection) => Self {
                source: address(&connection.source),
                waited: connection.waited_seconds,
                circumstances: circumstances(connection.circumstances),
                dialogue: part(connection.dialogue, &NO_DIALOGUE),
                rare: rare(Rare {
                    gone_since: time(&connection.owner_gone_since),
                    reset_reason: connection.reset_reason.as_ref().and_then(Field::text),
                    ..Rare::default()
                }),
                ..failure
            },
            Details::NeighbourOverflow { .. }
            | Details::NeighbourPressure { .. }
            | Details::DnsUnresolved(_)
            | Details::Unknown(_) => failure,
        }
    }
}

impl Common {
    fn of(event: &Event) -> Self {
        let common = Self {
            kind: event.details.kind(),
            pod: full_name(&event.pod),
            is_pod_replaced: event.pod_replaced,
            netns: event.netns,
            comm: event.comm.as_ref().and_then(Field::text).map(ArcStr::from),
            ..Self::default()
        };
        let owner = |field: &Field<Arc<Owner>>| {
            field
                .known()
                .map(|of| full_name(of))
                .or_else(|| field.text().map(ArcStr::from))
        };
        let name = |qname: &Field<_>| {
            qname
                .text()
                .filter(|name| name != REDACTED)
                .map(ArcStr::from)
        };
        match &event.details {
            Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => Self {
                lookup_cause: lookup.cause.known().copied(),
                drop_reason: lookup.drop_reason.clone(),
                name: name(&lookup.qname).map(|name| {
                    let start = is_broken(lookup).then(|| whole_labels(&name)).flatten();
                    start.map_or(name, ArcStr::from)
                }),
                name_type: (lookup.qtype.text().map(ArcStr::from))
                    .or(is_broken(lookup).then(ArcStr::new)),
                outcome: lookup.outcome.known().copied(),
                over_tcp: lookup.over_tcp,
                asks_itself: lookup.asks_itself,
                destination: address(&lookup.server),
                last_owner: (lookup.server_pod.as_ref())
                    .and_then(|pod| pod.last_owner.text())
                    .map(ArcStr::from),
                backend: lookup.backend.as_deref().and_then(address),
                ..common
            },
            Details::Drop {
                reason,
                destination,
                device,
                established,
                opens,
                last_owner,
                dropped_in,
                protocol,
                ..
            } => Self {
                is_udp: *protocol == Protocol::Ip(UDP),
                finds_neighbours: protocol.known().is_some_and(|of| of.finds_neighbours()),
                drop_reason: Some(reason.clone()),
                destination: address(destination),
                device: device.text().map(ArcStr::from),
                is_established: *established,
                opens: *opens,
                last_owner: last_owner.as_ref().and_then(owner),
                dropped_in: dropped_in.as_ref().and_then(owner),
                ..common
            },
            Details::ConnectFailure(connection)
            | Details::ConnectSlow(connection)
            | Details::ProtocolError(connection) => Self {
                result: connection.failure(),
                destination: address(&connection.destination),
                backend: connection.backend.as_ref().and_then(address),
                last_owner: connection.last_owner.as_ref().and_then(owner),
                is_interrupted: connection.interrupted,
                still_connects: connection.is_connecting(),
                mtu: connection.mtu.map(NonZeroU16::get),
                missing: connection.missing.as_ref().and_then(|m| m.known().copied()),
                drop_reason: (connection.circumstances.refused_at_socket)
                    .then_some(DropReason::RefusedAtSocket),
                ..common
            },
            Details::NeighbourOverflow { family, .. }
            | Details::NeighbourPressure { family, .. } => Self {
                table: family.known().copied(),
                ..common
            },
            // The facts have these, and their exact number.
            Details::DnsUnresolved(of) => Self {
                name: name(&of.qname),
                ..common
            },
            Details::Unknown(_) => common,
        }
    }
}

fn address(field: &Field<SocketAddr>) -> Option<SocketAddr> {
    field.known().copied()
}

/// The median of a measure, with each event weighted by the failures that it stands for.
pub fn median<'a>(
    failures: impl IntoIterator<Item = &'a Failure>,
    measure: impl Fn(&Failure) -> Option<f64>,
) -> Option<f64> {
    let weighted = |of: &Failure| Some((measure(of)?, of.count));
    let mut values: Vec<(f64, u64)> = failures.into_iter().filter_map(weighted).collect();
    values.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (all, mut passed) = (values.iter().map(|(_, count)| count).sum::<u64>(), 0);
    values.into_iter().find_map(|(value, count)| {
        passed += count;
        (passed > all / 2).then_some(value)
    })
}

/// How long these typically waited, in seconds.
pub fn median_wait<'a>(failures: impl IntoIterator<Item = &'a Failure>) -> Option<f64> {
    median(failures, |of| of.waited)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each 16 bytes cost the plugin 4 MiB if 5,000 nodes fail.
    #[test]
    fn a_failure_stays_small() {
        assert!(size_of::<Failure>() <= 120, "{}", size_of::<Failure>());
    }

    #[test]
    fn a_failure_is_read_from_its_line() {
        let line = r#"{"time":"2026-01-01T00:00:01Z","kind":"dns_failure","node":"n",
            "pod":{"namespace":"shop","name":"cart"},"pid":42,"qname":"a.b.","server":"10.0.0.1:53",
            "outcome":"timeout","cause":"no_answer","qtype":"A","waited_seconds":5.0}"#;
        let failure = Failure::parse(line).unwrap();
        assert_eq!(failure.pod, "shop/cart");
        assert_eq!(failure.lookup_cause, Some(dns::Cause::NoAnswer));
        assert_eq!(failure.name.as_deref(), Some("a.b."));
        assert_eq!(failure.pid, NonZeroU32::new(42));
        assert_eq!(failure.destination, "10.0.0.1:53".parse().ok());
        assert!(
            failure
                .sentence
                .starts_with("A a.b. at 10.0.0.1:53: timeout")
        );
        for bad in ["", "[]", r#"{"kind":"missed","count":3}"#] {
            assert_eq!(Failure::parse(bad), None);
        }
    }
}
