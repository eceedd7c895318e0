//! What is known of a closed port, and which cause follows from that.

use std::net::SocketAddr;

use tracer_model::event::{Backends, ServiceState};
use tracer_model::facts::ClosedPort;

use crate::causes::explanation::PORT_CLOSED;
use crate::causes::prelude::*;
use crate::symptoms::route::Program;
use crate::thresholds::RECENT_EXIT;

pub const LOOPBACK: CauseId = CauseId::new("listens-on-loopback");
pub const OTHER_ADDRESS: CauseId = CauseId::new("listens-on-other-address");
pub const OTHER_PORT: CauseId = CauseId::new("listens-on-other-port");
pub const STOPPED: CauseId = CauseId::new("stopped-listening").with(&[Trait::ServerAbsent]);
pub const NOT_YET: CauseId = CauseId::new("not-listening-yet").with(&[Trait::ServerAbsent]);
pub const TARGET_PORT: CauseId = CauseId::new("wrong-target-port");
pub const WRONG_POD: CauseId = CauseId::new("service-selects-wrong-pod");

/// What stays unknown if a Service seems to have the wrong `targetPort`.
pub const MAY_BE_SIDECAR: &str =
    "whether the application runs at all: the open ports may belong to a sidecar";

/// What is known of a closed port.
#[derive(Clone, Copy)]
pub struct Closed<'a> {
    /// A packet that found no socket. `None` if the pod is on another node.
    pub packet: Option<&'a Failure>,
    /// `None` if the listeners could not be read.
    pub fact: Option<&'a ClosedPort>,
    /// On a node, the program that is meant to have the port.
    program: Option<Program<'a>>,
    /// Of the Service that was called.
    pub backends: Option<&'a Backends>,
}

impl<'a> Closed<'a> {
    pub fn of(evidence: &Evidence<'a>, symptom: &Symptom<'a>) -> Self {
        let own = symptom
            .events
            .iter()
            .rev()
            .take(8)
            .find_map(|connect| evidence.unheard(connect));
        // Each pod has loopback addresses of its own.
        let any = || evidence.closed(symptom.server.filter(|at| !at.ip().is_loopback())?);
        let packet = own.or(symptom.packet()).or_else(any);
        let route = symptom.route.as_deref();
        let server = route.and_then(|route| route.server(symptom.server?));
        let is_meant = |port: &&ClosedPort| match (packet, route.zip(server)) {
            (Some(packet), _) => {
                (Some(port.address), port.udp, port.pod.as_deref())
                    == (
                        packet.destination,
                        packet.is_udp,
                        packet.dropped_in.as_deref(),
                    )
            }
            (None, Some((route, server))) => {
                (port.address, port.udp) == (server.address, route.udp)
                    && !port.address.ip().is_loopback()
            }
            (None, None) => false,
        };
        let mut facts = evidence.facts().closed_ports.iter().filter(is_meant);
        let fact = facts.find(|port| symptom.goes_with(port.time));
        Self {
            packet,
            fact,
            program: (server.and_then(|server| server.program))
                .filter(|program| !program.listens && fact.is_some()),
            backends: match symptom.service_state() {
                Some((ServiceState::Backends(backends), _)) => Some(backends),
                _ => None,
            },
        }
    }

    pub fn address(self) -> Option<SocketAddr> {
        (self.packet.and_then(|packet| packet.destination)).or(self.fact.map(|port| port.address))
    }

    /// The pod that has the address, or the pod or unit that is meant to have this port of a node.
    pub fn pod(self) -> Option<&'a str> {
        let inside = match self.packet {
            Some(packet) => packet.dropped_in.as_deref(),
            None => self.fact?.pod.as_deref(),
        };
        inside.or(self.program.map(|program| program.owner))
    }

    /// See [`Program::namesake`].
    pub fn namesake(self) -> Option<(&'a str, SocketAddr)> {
        self.program?.namesake
    }

    /// The listeners of [`Self::pod`], or else of the node. `None` if they could not be read.
    pub fn listeners(self) -> Option<Vec<SocketAddr>> {
        let fact = self.fact?;
        Some(match self.program {
            Some(program) => program.listeners(fact.udp).collect(),
            None => fact.listeners.clone(),
        })
    }

    /// The listeners at this port, on other addresses.
    pub fn same_port(self) -> impl Iterator<Item = SocketAddr> + Clone {
        let port = self.address().map(|at| at.port());
        let all = self.listeners().into_iter().flatten();
        all.filter(move |at| Some(at.port()) == port)
    }

    /// The other ports that this client could reach.
    pub fn other_ports(self) -> Vec<u16> {
        let is_inside = self.address().is_some_and(|at| at.ip().is_loopback());
        let all = self.listeners().into_iter().flatten();
        let open = all.filter(|at| is_inside || !at.ip().is_loopback());
        let mut ports: Vec<u16> = open.map(|at| at.port()).collect();
        ports.sort_unstable();
        ports.dedup();
        ports
    }

    /// The arguments are those of [`super::across_nodes`].
    pub fn id(self, client: &Evidence, evidence: &Evidence, symptom: &Symptom) -> CauseId {
        let Some(address) = self.address() else {
            return match self.backends {
                Some(of) if !of.odd_pods.is_empty() => WRONG_POD,
                Some(of) if !of.declared_ports.is_empty() && answers_none(client, symptom) => {
                    TARGET_PORT
                }
                _ => PORT_CLOSED,
            };
        };
        let has_others = !self.other_ports().is_empty();
        let is_mixed = self.backends.is_some_and(|of| !of.workloads.is_empty());
        let time = self
            .packet
            .map_or(evidence.counters.now, |packet| packet.time);
        let is_starting = self.fact.is_some()
            && (self.pod()).is_some_and(|pod| evidence.counters.is_starting(pod, time));
        // A sidecar may listen before the application does.
        let is_meant = self.backends.is_some_and(|of| {
            of.is_declared && !of.odd_pods.iter().any(|odd| Some(&**odd) == self.pod())
        });
        let is_host_port = symptom
            .route
            .as_ref()
            .is_some_and(|route| route.host_port.is_some());
        // If a pod declares the port or answers there, the Service is right and this pod is not.
        let is_service_right = self.backends.is_some_and(|backends| {
            backends.is_declared
                || symptom.connect_result().is_some() && !answers_none(client, symptom)
        });
        if self.same_port().next().is_some() {
            let is_inside =
                !address.ip().is_loopback() && self.same_port().all(|at| at.ip().is_loopback());
            if is_inside { LOOPBACK } else { OTHER_ADDRESS }
        } else if (self
            .packet
            .and_then(|packet| packet.rare.port.closed_seconds))
        .is_some_and(|ago| ago < RECENT_EXIT || !has_others)
        {
            STOPPED
        } else if is_meant && is_starting {
            NOT_YET
        } else if is_mixed
            && !is_meant
            && (has_others || !is_starting)
            && self.fact.is_some()
            && !answers_none(client, symptom)
        {
            WRONG_POD
        } else if self.pod().is_none() || address.ip().is_loopback() {
            // A node has many servers, and a pod that calls itself has often mistaken `localhost`.
            PORT_CLOSED
        } else if has_others
            && symptom.called != symptom.server
            && !is_host_port
            && !is_service_right
        {
            TARGET_PORT
        } else if has_others {
            OTHER_PORT
        } else if is_starting {
            NOT_YET
        } else {
            PORT_CLOSED
        }
    }
}

/// True if no pod of the Service has answered lately.
fn answers_none(evidence: &Evidence, symptom: &Symptom) -> bool {
    let (Some(last), Some(pod), Some(called)) =
        (symptom.events.last(), symptom.pod, symptom.called)
    else {
        return false;
    };
    // Each success starts the count of failures in a row again. So may another build of the agent.
    let started = Some(*evidence.counters.snapshot.watched_since);
    let has_restarted = symptom.events.first().map(|of| of.time) < started;
    last.circumstances.in_a_row.is_some()
        && !last.circumstances.others_connect
        && evidence.failed_connects(pod, called).new_runs <= u64::from(has_restarted)
}
