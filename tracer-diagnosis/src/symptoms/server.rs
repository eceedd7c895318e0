//! The server of a symptom. Rules use these methods instead of searching the events.
//!
//! The names in the events come first, because they are from the time of the calls. The [`Route`] adds what the client's node
//! has not seen. If only the server's end of the connections is seen, the peer is the client, and there is no route.

use std::net::SocketAddr;

use tracer_common::tcp::Outcome;
use tracer_model::event::{Peer, ServiceState};

use super::Symptom;
use super::route::{End, Role, Route, Server};
use crate::evidence::{Events, Evidence};
use crate::thresholds::SEARCHED_EVENTS;

impl<'a> Symptom<'a> {
    /// The latest names of the other end in the events.
    pub fn peer(&self) -> Option<&'a Peer> {
        // The other end of such an event is a client.
        let mut events = self
            .events
            .iter()
            .rev()
            .filter(|f| f.result != Some(Outcome::Unread));
        let has_name = |peer: &&Peer| peer.range_node.is_none() || peer.service.is_some();
        events.find_map(|f| f.peer.as_deref().filter(has_name))
    }

    /// `NS/NAME` of the Service that was called.
    pub fn service(&self) -> Option<&'a str> {
        let of_events = self.peer().and_then(|peer| peer.service.as_deref());
        of_events.or_else(|| self.route.as_ref()?.service)
    }

    /// The latest that is known of the Service, and its name. The agent may ask the API server only so often, so not every
    /// event has it.
    pub fn service_state(&self) -> Option<(&'a ServiceState, Option<&'a str>)> {
        let dropped = self.dropped.as_ref().filter(|of| !of.is_answer);
        let latest = |events: &Events<'a>| {
            let mut all = events
                .iter()
                .rev()
                .take(SEARCHED_EVENTS)
                .filter_map(|event| {
                    let peer = event.peer.as_deref()?;
                    Some((
                        event.time,
                        peer.service_state.as_ref()?,
                        peer.service.as_deref(),
                    ))
                });
            let last = all.next()?;
            // While the agent reads the pods of a Service again, its events lack them.
            let with_pods = match last.1 {
                ServiceState::Backends(now) if now.pod.is_none() => all.find(|(_, state, _)| {
                    matches!(state, ServiceState::Backends(of) if of.pod.is_some() && of.target_port == now.target_port)
                }),
                _ => None,
            };
            with_pods.or(Some(last))
        };
        let found = [
            latest(&self.events),
            dropped.and_then(|of| latest(of.packets)),
        ];
        // A connect does not show that the node has rejected it. Its packet does.
        let found = found.into_iter().flatten();
        let (_, state, service) = found.max_by_key(|(time, state, _)| {
            (
                !matches!(state, ServiceState::Backends(_)) || dropped.is_none(),
                *time,
            )
        })?;
        Some((state, service))
    }

    /// The pod that the API server shows as not ready, if the Service has no other.
    pub fn unready_pod(&self) -> Option<&'a str> {
        match self.service_state()?.0 {
            ServiceState::NotReady { pod, .. } => Some(pod),
            _ => None,
        }
    }

    /// `NS/NAME` of the pod that the calls are for, on any node.
    pub fn called_pod(&self) -> Option<&'a str> {
        let pod = self.server_pod.or_else(|| self.peer()?.pod.as_deref());
        pod.or_else(|| self.unready_pod())
            .or_else(|| self.errors.as_ref()?.servers.first().copied())
            .or_else(|| self.holder()?.name)
            .filter(|_| !self.is_server_end)
    }

    /// `NS/NAME` of the server, if it is a pod of this node. The kubelet's first probe may come before the pod's address is known.
    pub fn local_server(&self, evidence: &Evidence<'a>) -> Option<&'a str> {
        let refusing = || evidence.unheard(self.events.last()?)?.dropped_in.as_deref();
        let is_here = self.peer_node() == Some(&evidence.counters.snapshot.node);
        (self.server_pod.or_else(refusing)).or_else(|| self.peer_pod().filter(|_| is_here))
    }

    /// `NS/NAME` of the pod that gets the calls, and its port. `None` if one of them is not known.
    pub fn served_at(&self) -> Option<(&'a str, u16)> {
        if self.is_server_end {
            let of_events = || Some(self.events.last()?.source?.port());
            return self.pod.zip(self.own_port.or_else(of_events));
        }
        Some((self.called_pod()?, self.server_address()?.port()))
    }

    /// `NS/NAME` of the pod at the other end. It may be deleted.
    pub fn peer_pod(&self) -> Option<&'a str> {
        let named = self.peer().and_then(|peer| peer.pod.as_deref());
        named.or_else(|| self.holder()?.name)
    }

    /// The node of that pod, or the called node.
    pub fn peer_node(&self) -> Option<&'a str> {
        let named = self.peer().and_then(|peer| peer.node.as_deref());
        named.or_else(|| self.holder()?.node)
    }

    /// If the server's address has no known owner: the node that has it in its pod range.
    pub fn range_node(&self) -> Option<&'a str> {
        let named = (self.events.last()).and_then(|last| last.peer.as_ref()?.range_node.as_deref());
        let vacant = || self.routed().filter(|_| self.holder().is_none())?.end.node;
        named.or_else(vacant)
    }

    /// `NS/NAME` of the Service that had the called address, or else of the pod, if it is deleted.
    pub fn deleted_peer(&self) -> Option<&'a str> {
        let peer = self.peer().filter(|peer| peer.is_gone)?;
        peer.service.as_deref().or(peer.pod.as_deref())
    }

    /// True if the other end is known to be a Service, a pod or a node.
    pub fn is_peer_in_cluster(&self) -> bool {
        self.peer().is_some_and(Peer::is_in_cluster) || self.peer_node().is_some()
    }

    /// True if the calls went to a Service or a host port, and their events do not show the address behind it.
    pub fn is_server_hidden(&self) -> bool {
        let is_virtual = |route: &Route| route.is_virtual() && route.server(route.called).is_none();
        self.server == self.called
            && (self.peer().is_some_and(|peer| peer.service.is_some())
                || self.route.as_deref().is_some_and(is_virtual))
    }

    /// The address of the server, also behind a Service.
    pub fn server_address(&self) -> Option<SocketAddr> {
        let named = self.server.filter(|_| !self.is_server_hidden());
        named.or_else(|| Some(self.routed()?.address))
    }

    /// The route's server, if the events may lack it: it is behind another node's port, or it is a pod that the API server did
    /// not name in time.
    fn routed(&self) -> Option<&Server<'a>> {
        let server = self.route.as_ref()?.observed()?;
        (server.end.role == Role::Pod || self.is_server_hidden()).then_some(server)
    }

    /// That server, unless its address is unused, unknown or reused.
    fn holder(&self) -> Option<End<'a>> {
        let end = self.routed().filter(|server| !server.is_successor)?.end;
        (!matches!(end.role, Role::Nobody | Role::Unknown)).then_some(end)
    }

    /// True if the calls went through a Service.
    pub fn is_through_service(&self, evidence: &Evidence) -> bool {
        // A node's address is a Service's only at its node ports.
        let is_of_node = |route: &Route| {
            !route.is_virtual()
                && route
                    .observed()
                    .is_some_and(|server| server.end.node.is_some())
        };
        let called = self
            .called
            .filter(|_| !self.is_server_end && !self.route.as_deref().is_some_and(is_of_node));
        self.errors.as_ref().is_some_and(|of| of.service.is_some())
            || self.called != self.server
            || self
                .route
                .as_deref()
                .is_some_and(|route| route.entry.is_some())
            || called.is_some_and(|to| evidence.is_service(to.ip()))
    }

    /// True if the server is known to be on this node.
    pub fn is_server_here(&self, evidence: &Evidence) -> bool {
        let is_here =
            |at: SocketAddr| at.ip().to_canonical().is_loopback() || evidence.is_closed(at);
        // The node that has a node port or a host port only translates the calls.
        let is_passed_on = self.called == self.server
            && (self.route.as_deref())
                .is_some_and(|route| route.entry.is_some() && route.server(route.called).is_none());
        let node = (self.peer().filter(|_| !is_passed_on)).and_then(|peer| peer.node.as_deref());
        self.server_pod.is_some()
            || self.is_server_end
            || self.server.is_some_and(is_here)
            || node == Some(&evidence.counters.snapshot.node)
    }
}
