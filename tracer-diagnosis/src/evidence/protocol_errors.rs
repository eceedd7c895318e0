//! The events of error answers and failed handshakes, by flow. They add times and addresses to the counts of the flows, and are
//! no evidence of any fault of the network.

use std::collections::HashMap;
use std::net::IpAddr;

use tracer_model::flow::{Flow, Side};

use super::{events::Events, failure::Failure};

/// The pod, its side, the other end, and the server's port.
type Key<'a> = (&'a str, Side, IpAddr, u16);

/// The index.
#[derive(Debug, Default)]
pub struct ProtocolErrors<'a>(HashMap<Key<'a>, Events<'a>>);

impl<'a> ProtocolErrors<'a> {
    /// Takes the events, oldest first.
    pub fn of(events: impl Iterator<Item = &'a Failure>) -> Self {
        let mut index = Self::default();
        for event in events {
            if let Some(key) = key(event).filter(|_| !event.is_pod_replaced) {
                index.0.entry(key).or_default().push(event);
            }
        }
        index
    }

    /// Those of a flow, also from before the window.
    pub fn of_flow(&self, flow: &'a Flow) -> &Events<'a> {
        let key = (&*flow.pod, flow.side, flow.address, flow.port);
        self.0.get(&key).unwrap_or(Events::NONE)
    }
}

fn key(event: &Failure) -> Option<Key<'_>> {
    if event.is_of_server() {
        return Some((
            &event.pod,
            Side::Server,
            event.destination?.ip(),
            event.source?.port(),
        ));
    }
    // After a translation at the socket, the flow has the backend's address.
    let backend = event.circumstances.translated_seconds.and(event.backend);
    let to = backend.or(event.destination)?;
    Some((&event.pod, Side::Client, to.ip(), to.port()))
}
