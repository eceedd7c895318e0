//! The client and the server of an event, whichever end has reported it.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, SocketAddr};

use tracer_common::tcp::Outcome;

use crate::event::{Connection, Details, Event, Field, Lookup};
use crate::flow::Side;

/// What events are grouped by.
#[derive(Default)]
pub(super) struct Ends {
    /// A hash of the kind, and of what distinguishes its failures: result, reason and the like.
    pub cause: u64,
    pub client: Option<IpAddr>,
    /// Before any masquerade.
    pub client_port: Option<u16>,
    /// The address that the client called.
    pub called: Option<SocketAddr>,
    /// The one behind it, or the same.
    pub server: Option<SocketAddr>,
    /// True if the server's socket has reported it, or the packet is the server's.
    pub is_of_server: bool,
    /// `NS/NAME` of the pod of this node at the other end.
    pub owner: Option<String>,
    /// `NS/NAME` of the pod in which a packet was dropped.
    pub dropped_in: Option<String>,
}

impl Ends {
    pub fn of(event: &Event) -> Self {
        Self {
            cause: BuildHasherDefault::<DefaultHasher>::new().hash_one(cause(&event.details)),
            ..Self::without_cause(event)
        }
    }

    /// The cause is most of the work.
    pub fn without_cause(event: &Event) -> Self {
        let mut ends = match &event.details {
            Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => Self::of_lookup(lookup),
            Details::ConnectFailure(connection)
            | Details::ConnectSlow(connection)
            | Details::ProtocolError(connection) => Self::of_connection(connection),
            Details::Drop {
                source,
                destination,
                client,
                asked,
                opens,
                last_owner,
                dropped_in,
                ..
            } => {
                let ends = Self::between(address(source), address(destination), !opens);
                let client = client.as_ref().and_then(address);
                Self {
                    client_port: client.map(|at| at.port()).or(ends.client_port),
                    called: asked.as_ref().and_then(address).or(ends.server),
                    owner: last_owner.as_ref().and_then(Field::text),
                    dropped_in: dropped_in.as_ref().and_then(Field::text),
                    ..ends
                }
            }
            Details::NeighbourOverflow { .. }
            | Details::NeighbourPressure { .. }
            | Details::DnsUnresolved(_)
            | Details::Unknown(_) => Self::default(),
        };
        ends.client_port.take_if(|port| *port == 0);
        ends
    }

    /// True for a lookup or a connection.
    pub const fn is_call(details: &Details) -> bool {
        use Details::{ConnectFailure, ConnectSlow, DnsFailure, DnsSlow};
        matches!(
            details,
            DnsFailure(_) | DnsSlow(_) | ConnectFailure(_) | ConnectSlow(_)
        )
    }

    /// `may_be_answer`: the source is the server if it has the lower port.
    fn between(from: Option<SocketAddr>, to: Option<SocketAddr>, may_be_answer: bool) -> Self {
        let has_lower_port =
            |(from, to): (SocketAddr, SocketAddr)| (1..to.port()).contains(&from.port());
        let is_of_server = may_be_answer && from.zip(to).is_some_and(has_lower_port);
        let (client, server) = if is_of_server { (to, from) } else { (from, to) };
        Self {
            client: client.map(|at| at.ip()),
            client_port: client.map(|at| at.port()),
            called: server,
            server,
            is_of_server,
            ..Self::default()
        }
    }

    fn of_lookup(lookup: &Lookup) -> Self {
        let called = address(&lookup.server);
        Self {
            client_port: lookup.client_port,
            called,
            server: lookup.backend.as_deref().and_then(address).or(called),
            owner: lookup
                .server_pod
                .as_ref()
                .and_then(|pod| pod.last_owner.text()),
            ..Self::default()
        }
    }

    fn of_connection(of: &Connection) -> Self {
        let was_established = (of.failure()).is_some_and(|of| !Outcome::RESULTS.contains(&of));
        let ends = Self::between(
            address(&of.source),
            address(&of.destination),
            was_established && of.dialogue.side != Some(Side::Client),
        );
        let backend = of
            .backend
            .as_ref()
            .and_then(address)
            .filter(|_| !ends.is_of_server);
        Self {
            server: backend.or(ends.server),
            owner: of.last_owner.as_ref().and_then(Field::text),
            ..ends
        }
    }
}

fn cause(details: &Details) -> String {
    let kind = details.kind();
    match details {
        Details::DnsFailure(of) | Details::DnsSlow(of) => {
            format!("{kind} {} {} {:?}", of.cause, of.outcome, of.drop_reason)
        }
        Details::ConnectFailure(of) | Details::ConnectSlow(of) | Details::ProtocolError(of) => {
            let seen = &of.circumstances;
            let details = (
                of.interrupted,
                of.dialogue.ending,
                of.dialogue.error,
                seen.icmp,
                seen.refused_at_socket,
                seen.fallback.is_some(),
            );
            format!(
                "{kind} {} {:?} {:?} {details:?}",
                of.result, of.reset_reason, of.missing
            )
        }
        Details::Drop { reason, .. } => format!("{kind} {reason}"),
        Details::NeighbourOverflow { family, .. } | Details::NeighbourPressure { family, .. } => {
            format!("{kind} {family}")
        }
        Details::DnsUnresolved(_) | Details::Unknown(_) => kind.to_string(),
    }
}

fn address(field: &Field<SocketAddr>) -> Option<SocketAddr> {
    field.known().copied()
}

/// `NS/NAME` of the pod that the event counts for.
pub(super) fn pod_of(event: &Event) -> String {
    [event.pod.namespace(), "/", event.pod.pod()].concat()
}
