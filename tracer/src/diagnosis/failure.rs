//! Failures that the agent reports, and what several of them have in common.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU16, NonZeroU32};
use std::sync::Arc;

use tracer_common::{dns, tcp};

use crate::event::question::REDACTED;
use crate::event::sentence::sentence;
use crate::event::{Details, DropReason, Event, Family, Field, Kind, Line, Missing, Peer};
use crate::export::snapshot::Pod;

/// An event in the form that rules compare: the pod, the addresses, the time and the cause.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of an event")]
pub struct Failure {
    /// RFC 3339, UTC.
    pub time: String,
    /// Kind of the event.
    pub kind: Field<Kind>,
    /// Kubernetes namespace, or a word in parentheses.
    pub namespace: String,
    /// The pod.
    pub pod: String,
    /// Process that made the call, where it is known: an id of the host.
    pub pid: Option<u32>,
    /// Why a lookup or a connection failed.
    pub cause: Cause,
    /// `ip:port` that the packet or connection came from.
    pub source: Option<String>,
    /// Device that a dropped packet was at.
    pub device: Option<String>,
    /// Why the packet was dropped, or one of the lookup.
    pub drop_reason: Option<DropReason>,
    /// How long it had waited, seconds.
    pub waited: Option<f64>,
    /// Name asked for, of lookups.
    pub name: Option<String>,
    /// Type asked for, of lookups.
    pub name_type: Option<String>,
    /// How a lookup ended.
    pub outcome: Option<dns::Outcome>,
    /// The client's port, of lookups.
    pub source_port: Option<u16>,
    /// The lookup was one over TCP.
    pub over_tcp: bool,
    /// Server or destination, as it was asked for.
    pub towards: Option<String>,
    /// The address behind a Service that a connection was redirected to.
    pub backend: Option<String>,
    /// The same of a lookup: the server that got the query.
    pub redirected_to: Option<String>,
    /// `NS/NAME` of the pod of this node that a connection asked, if it is still there.
    pub owner: Option<String>,
    /// `NS/NAME` of the pod of this node that has the destination's address, or had it last.
    pub last_owner: Option<String>,
    /// Since when it is gone, RFC 3339, UTC.
    pub gone_since: Option<String>,
    /// `ip:port` of the client of a dropped packet's connection, where the packet has another source.
    pub client: Option<String>,
    /// `ip:port` that the client of a dropped packet asked for, where the packet has another destination.
    pub translated_from: Option<String>,
    /// `ip:port` of the client whose connection has the source port that a dropped packet got from a masquerade.
    pub port_holder: Option<String>,
    /// `NS/NAME` of the pod of this node that has this address, or had it last.
    pub port_holder_pod: Option<String>,
    /// How many connections the accept queue holds that was full.
    pub accept_queue: Option<u32>,
    /// `NS/NAME` of the pod in whose network namespace a packet was dropped; none for the host's.
    pub dropped_in: Option<String>,
    /// `NS/NAME` of the NetworkPolicies that select the pod and do not allow the dropped packet.
    pub policies: Vec<String>,
    /// Connection tracking had seen an answer before this packet was dropped.
    pub is_established: bool,
    /// The dropped packet opens a connection.
    pub opens: bool,
    /// Why the other end reset the connection, if it is on this node.
    pub reset_reason: Option<String>,
    /// The other end reset the connection after this client had sent the last data, which may need no answer.
    pub is_interrupted: bool,
    /// What is missing on the connection while later packets have arrived.
    pub missing: Option<Missing>,
    /// The largest packet that the route allows, as this end of an established connection knows it.
    pub mtu: Option<u16>,
    /// Names of the other end.
    pub peer: Option<Arc<Peer>>,
    /// The whole event as a sentence, for people only.
    pub sentence: String,
}

/// The event in a line of the agent's stream, if it has one with a time.
fn read(line: &str) -> Option<Box<Event>> {
    match Line::read(line)? {
        Line::Event(event) if event.time.text().is_some() => Some(event),
        Line::Event(_) | Line::Missed(_) => None,
    }
}

impl Failure {
    /// True if it happened to this pod.
    pub fn is_of(&self, pod: &Pod) -> bool {
        pod.namespace == self.namespace && pod.pod == self.pod
    }

    /// `NS/NAME` of the pod that it happened to.
    pub fn whose(&self) -> String {
        format!("{}/{}", self.namespace, self.pod)
    }

    /// The addresses that were asked: the one that the client used, and the one behind a Service.
    pub fn asked(&self) -> impl Iterator<Item = &str> {
        self.towards.iter().chain(&self.backend).map(String::as_str)
    }

    /// `ip:port` that the packets were sent to: behind a Service, the pod's, if it is known.
    pub fn server(&self) -> Option<&str> {
        let behind = self.backend.as_deref().or(self.redirected_to.as_deref());
        behind.or(self.towards.as_deref())
    }

    /// True for an attempt to connect that failed; false for failures of established connections.
    pub fn is_failed_connect(&self) -> bool {
        use tcp::Outcome::{Other, Refused, Timeout, Unreachable};
        matches!(
            self.cause,
            Cause::Connection(Field::Known(Refused | Timeout | Unreachable | Other))
        )
    }

    /// `NS/NAME` of the client's or the server's pod, if the packet was dropped in its own network namespace.
    pub fn dropped_by_end(&self) -> Option<&str> {
        let dropped_in = self.dropped_in.as_deref()?;
        let is_server = self.last_owner.as_deref() == Some(dropped_in);
        (is_server || self.whose() == dropped_in).then_some(dropped_in)
    }

    /// `NS/NAME` of the pod of this node that a dropped packet was on its way to. `None` if it never left its sender.
    pub fn receiver(&self) -> Option<&str> {
        let exists = self.kind == Kind::Drop && self.gone_since.is_none();
        let pod = self.last_owner.as_deref().filter(|_| exists)?;
        self.dropped_by_end()
            .is_none_or(|end| end == pod)
            .then_some(pod)
    }

    /// The same, if the packet is a request: it opens a connection, or is a DNS query.
    pub fn requested_pod(&self) -> Option<&str> {
        let is_query = || self.towards.as_deref().is_some_and(|to| port(to) == "53");
        (self.opens || is_query()).then(|| self.receiver())?
    }

    /// True for a DNS query that found no socket in the pod that it was sent to.
    pub fn is_refused_query(&self) -> bool {
        self.drop_reason == Some(DropReason::NoSocket)
            && !self.opens
            && self.requested_pod().is_some()
    }

    /// True for a copy of a packet that a bridge has flooded to a pod without its address. The packet itself goes on.
    pub fn is_copy(&self) -> bool {
        self.kind == Kind::Drop
            && self.drop_reason == Some(DropReason::Otherhost)
            && (self.dropped_in.is_none() || self.dropped_in != self.last_owner)
    }

    /// True for a packet that its receiver's socket could not take.
    pub fn is_dropped_by_server(&self) -> bool {
        matches!(
            self.drop_reason,
            Some(DropReason::TcpListenOverflow | DropReason::SocketRcvbuff)
        )
    }

    /// True for what succeeded in the end.
    pub fn is_slow(&self) -> bool {
        self.kind == Kind::DnsSlow || self.kind == Kind::ConnectSlow
    }

    /// The addresses at the other end that have a name, with name and address.
    pub fn names(&self) -> Vec<(&str, String)> {
        let Some(peer) = &self.peer else {
            return Vec::new();
        };
        let (called, reached) = if self.translated_from.is_some() {
            (&self.translated_from, &self.towards)
        } else if self.backend.is_some() {
            (&self.towards, &self.backend)
        } else {
            (&self.towards, &self.redirected_to)
        };
        let (called, reached) = (called.as_ref(), reached.as_ref());
        let name = peer.called(reached.is_some());
        let called = called.zip(name).map(|(address, name)| {
            let state = peer.state();
            (address.as_str(), format!("{name} ({address}{state})"))
        });
        let reached = reached.zip(peer.host());
        let reached =
            reached.map(|(address, name)| (address.as_str(), format!("{name} ({address})")));
        called.into_iter().chain(reached).collect()
    }

    /// True if this end is the server of the connection: clients have the higher port.
    pub fn is_of_server(&self) -> bool {
        let number = |address: &Option<String>| {
            let number = port(address.as_deref()?).parse::<u16>().ok();
            number.filter(|number| *number != 0)
        };
        matches!((number(&self.source), number(&self.towards)), (Some(own), Some(its)) if own < its)
    }

    /// The client's end of a connection, and the addresses that it asked.
    pub fn ends(&self) -> (Option<&str>, Vec<&str>) {
        if self.is_of_server() {
            (
                self.towards.as_deref(),
                self.source.as_deref().into_iter().collect(),
            )
        } else {
            (self.source.as_deref(), self.asked().collect())
        }
    }

    /// The cause or the drop reason, as the event names it. Empty where it has none.
    pub fn cause_name(&self) -> String {
        let name = match &self.cause {
            Cause::Lookup(cause) | Cause::SlowLookup(cause) => cause.text(),
            Cause::Connection(result) => result.text(),
            Cause::Table(family) => family.text(),
            Cause::None => self.drop_reason.as_ref().map(ToString::to_string),
        };
        name.unwrap_or_default()
    }

    /// Address that it came from.
    pub fn host(&self) -> Option<IpAddr> {
        address(self.source.as_deref()?)
    }

    /// Reads a line of the stream; `None` for what is no event, or has no time.
    pub fn parse(line: &str) -> Option<Self> {
        let event = read(line)?;
        Some(Self {
            sentence: sentence(&event),
            ..Self::of(&event)
        })
    }

    /// The same without the sentence, which no rule needs.
    pub fn parse_for_rules(line: &str) -> Option<Self> {
        read(line).map(|event| Self::of(&event))
    }

    /// Of an event, without the sentence.
    pub fn of(event: &Event) -> Self {
        let failure = Self {
            time: event.time.to_string(),
            kind: event.details.kind(),
            namespace: event.pod.namespace().to_owned(),
            pod: event.pod.pod().to_owned(),
            pid: event.pid.map(NonZeroU32::get),
            peer: event.peer.clone(),
            ..Self::default()
        };
        match &event.details {
            Details::NeighbourOverflow {
                family,
                destination,
                device,
                source,
                ..
            } => Self {
                cause: Cause::Table(family.clone()),
                source: source.as_ref().and_then(Field::text),
                towards: destination.text(),
                device: device.text(),
                ..failure
            },
            Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => {
                let cause = lookup.cause.clone();
                let pod = lookup.server_pod.as_ref();
                Self {
                    cause: if matches!(event.details, Details::DnsSlow(_)) {
                        Cause::SlowLookup(cause)
                    } else {
                        Cause::Lookup(cause)
                    },
                    drop_reason: lookup.drop_reason.clone(),
                    waited: lookup.waited_seconds,
                    name: lookup.qname.text().filter(|name| name != REDACTED),
                    name_type: lookup.qtype.text(),
                    outcome: lookup.outcome.known().copied(),
                    source_port: lookup.client_port,
                    over_tcp: lookup.over_tcp,
                    towards: lookup.server.text(),
                    last_owner: pod.and_then(|pod| pod.last_owner.text()),
                    gone_since: pod.and_then(|pod| pod.owner_gone_since.as_ref()?.text()),
                    redirected_to: lookup.backend.as_deref().and_then(Field::text),
                    ..failure
                }
            }
            Details::Drop {
                reason,
                source,
                destination,
                device,
                client,
                asked,
                established,
                opens,
                port_holder,
                port_holder_pod,
                policies,
                last_owner,
                owner_gone_since,
                accept_queue,
                dropped_in,
                ..
            } => Self {
                drop_reason: Some(reason.clone()),
                source: source.text(),
                towards: destination.text(),
                device: device.text(),
                client: client.as_ref().and_then(Field::text),
                translated_from: asked.as_ref().and_then(Field::text),
                is_established: *established,
                opens: *opens,
                port_holder: port_holder.as_ref().and_then(Field::text),
                port_holder_pod: port_holder_pod.as_ref().and_then(Field::text),
                policies: policies.clone(),
                last_owner: last_owner.as_ref().and_then(Field::text),
                gone_since: owner_gone_since.as_ref().and_then(Field::text),
                accept_queue: accept_queue.map(NonZeroU32::get),
                dropped_in: dropped_in.as_ref().and_then(Field::text),
                ..failure
            },
            Details::ConnectFailure(connection) | Details::ConnectSlow(connection) => {
                let last_owner = connection.last_owner.as_ref().and_then(Field::text);
                let gone_since = connection.owner_gone_since.as_ref().and_then(Field::text);
                Self {
                    cause: Cause::Connection(connection.result.clone()),
                    source: connection.source.text(),
                    towards: connection.destination.text(),
                    backend: connection.backend.as_ref().and_then(Field::text),
                    owner: last_owner.clone().filter(|_| gone_since.is_none()),
                    last_owner,
                    gone_since,
                    reset_reason: connection.reset_reason.as_ref().and_then(Field::text),
                    is_interrupted: connection.interrupted,
                    mtu: connection.mtu.map(NonZeroU16::get),
                    missing: connection.missing.as_ref().and_then(|m| m.known().copied()),
                    waited: connection.waited_seconds,
                    ..failure
                }
            }
            Details::NeighbourPressure { family, .. } => Self {
                cause: Cause::Table(family.clone()),
                ..failure
            },
            Details::Unknown(_) => failure,
        }
    }
}

/// Why something failed. Dropped packets have a reason instead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Cause {
    /// A lookup.
    Lookup(Field<dns::Cause>),
    /// A lookup that succeeded slowly.
    SlowLookup(Field<dns::Cause>),
    /// A connection, with this result.
    Connection(Field<tcp::Outcome>),
    /// The neighbour table of this family is full or under pressure.
    Table(Field<Family>),
    /// Another kind of event.
    #[default]
    None,
}

impl From<dns::Cause> for Cause {
    fn from(cause: dns::Cause) -> Self {
        Self::Lookup(cause.into())
    }
}

impl From<tcp::Outcome> for Cause {
    fn from(result: tcp::Outcome) -> Self {
        Self::Connection(result.into())
    }
}

/// True if that address, which has a port, never leaves the node.
pub fn is_loopback(asked: &str) -> bool {
    asked
        .parse()
        .is_ok_and(|asked: SocketAddr| asked.ip().to_canonical().is_loopback())
}

/// The address without the port.
pub fn address(asked: &str) -> Option<IpAddr> {
    Some(asked.parse::<SocketAddr>().ok()?.ip())
}

/// The text of the address without the port.
pub fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

/// The text of the port.
pub fn port(address: &str) -> &str {
    address.rsplit_once(':').map_or("", |(_, port)| port)
}

/// The value that most failures have in common, and their number; `None` where less than half share one.
pub fn most_common<'a>(
    failures: &[&'a Failure],
    part: impl Fn(&'a Failure) -> Option<&'a str>,
) -> Option<(&'a str, usize)> {
    let (value, count) = ranked(failures, part).into_iter().next()?;
    (2 * count >= failures.len()).then_some((value, count))
}

/// All values of one part with their number, the most frequent first, then by name.
pub fn ranked<'a>(
    failures: &[&'a Failure],
    part: impl Fn(&'a Failure) -> Option<&'a str>,
) -> Vec<(&'a str, usize)> {
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for value in failures.iter().filter_map(|f| part(f)) {
        *counts.entry(value).or_default() += 1;
    }
    let mut ranked: Vec<_> = counts.into_iter().collect();
    ranked.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(b.0)));
    ranked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_read_from_its_line() {
        let line = r#"{"time":"2026-01-01T00:00:01Z","kind":"dns_failure","node":"n",
            "pod":{"namespace":"shop","name":"cart"},"pid":42,"qname":"a.b.","server":"10.0.0.1:53",
            "outcome":"timeout","cause":"no_answer","qtype":"A","waited_seconds":5.0}"#;
        let failure = Failure::parse(line).unwrap();
        assert_eq!(
            (&*failure.pod, &*failure.cause_name()),
            ("cart", "no_answer")
        );
        assert_eq!(failure.cause, dns::Cause::NoAnswer.into());
        assert_eq!(failure.name.as_deref(), Some("a.b."));
        assert_eq!(failure.pid, Some(42));
        assert_eq!(failure.towards.as_deref(), Some("10.0.0.1:53"));
        assert!(
            failure
                .sentence
                .starts_with("A a.b. at 10.0.0.1:53: timeout")
        );
        for bad in ["", "[]", r#"{"kind":"missed","count":3}"#] {
            assert_eq!(Failure::parse(bad), None);
        }
    }

    #[test]
    fn what_less_than_half_share_is_not_common() {
        let failure = |server: &str| Failure {
            towards: Some(server.into()),
            ..Failure::default()
        };
        let all = ["a", "b", "a", "c"].map(failure);
        let refs: Vec<_> = all.iter().collect();
        assert_eq!(most_common(&refs, |f| f.towards.as_deref()), Some(("a", 2)));
        assert_eq!(most_common(&refs[1..], |f| f.towards.as_deref()), None);
        assert_eq!(most_common(&[], |f| f.towards.as_deref()), None);
    }
}
