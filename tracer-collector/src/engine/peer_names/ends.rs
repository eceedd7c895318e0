//! The addresses at the other end of a failure.

use std::net::SocketAddr;

use tracer_model::event::{Details, Event};

/// The addresses of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    /// The address that the client called.
    pub called: SocketAddr,
    /// The address that the call went to after a translation.
    pub reached: Option<SocketAddr>,
}

impl Ends {
    /// `None` for events that have no other end.
    pub fn of(event: &Event) -> Option<Self> {
        let (called, reached) = match &event.details {
            Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => {
                (&lookup.server, lookup.backend.as_deref())
            }
            Details::ConnectFailure(connection)
            | Details::ConnectSlow(connection)
            | Details::ProtocolError(connection) => {
                (&connection.destination, connection.backend.as_ref())
            }
            Details::Drop {
                destination, asked, ..
            } => match asked {
                Some(asked) => (asked, Some(destination)),
                None => (destination, None),
            },
            _ => return None,
        };
        Some(Self {
            called: *called.known()?,
            reached: reached.and_then(|reached| reached.known().copied()),
        })
    }
}
