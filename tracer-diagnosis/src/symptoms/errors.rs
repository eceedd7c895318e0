//! Symptoms of error answers and failed handshakes. Both ends count each error, so the question chooses one: the server's if it is
//! about the server alone, and otherwise the client's.

pub mod ports;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use tracer_common::{ending::Ending, protocol::error::Kind, tcp::Outcome};
use tracer_model::{
    flow::{Flow, Side},
    owner::OwnerRef,
    protocol::{ErrorCount, ProtocolError},
    rule::Rule,
};

use self::ports::{CLOSED_BY_TLS, Place, Ports};
use super::symptom::{Period, Symptom, What};
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::failure::HTTPS_PORTS;
use crate::evidence::lifecycle::Life;
use crate::evidence::traffic::errors::{Errors, Problem, total};
use crate::evidence::{Events, Failure, protocol_errors::ProtocolErrors};
use crate::thresholds::{NEARLY_ALL, ratio};

/// What nginx and Go answer to plain HTTP at a TLS port.
const BAD_REQUEST: ProtocolError = ProtocolError {
    kind: Kind::HttpStatus,
    code: 400,
};

/// Finds the symptoms of one node.
pub struct Finder<'a, 'p> {
    cluster: &'a Cluster<'a>,
    node: Node<'a>,
    ports: &'p Ports<'a>,
    /// The closes and resets that the server's end explains.
    closes: ProtocolErrors<'a>,
}

impl<'a, 'p> Finder<'a, 'p> {
    /// Indexes the node's closed connections.
    pub fn new(cluster: &'a Cluster<'a>, node: Node<'a>, ports: &'p Ports<'a>) -> Self {
        let ended = node.evidence.ended.iter().copied();
        let closes = ProtocolErrors::of(ended.filter(|of| ports.is_closed_by_tls(of)));
        Self {
            cluster,
            node,
            ports,
            closes,
        }
    }

    /// One symptom for each problem of a flow, and whether the question is about it.
    pub fn symptoms(&self, flow: &'a Flow) -> Vec<(Symptom<'a>, bool)> {
        let (traffic, closes) = (&flow.traffic, self.closes.of_flow(flow));
        let count = traffic
            .count(Ending::Closed)
            .saturating_add(traffic.count(Ending::Reset));
        let explained = (!closes.is_empty()).then_some(ErrorCount {
            error: CLOSED_BY_TLS,
            count,
        });
        let mut problems: BTreeMap<Problem, Vec<ErrorCount>> = BTreeMap::new();
        for count in traffic
            .errors
            .iter()
            .chain(&explained)
            .filter(|of| of.count > 0)
        {
            problems
                .entry(Problem::of(count.error))
                .or_default()
                .push(*count);
        }
        let symptom = |(problem, mut counts): (Problem, Vec<ErrorCount>)| {
            counts.sort_by_key(|of| Reverse(of.count));
            let is_alike =
                |of: &&Failure| Problem::of(of.dialogue.error.unwrap_or(CLOSED_BY_TLS)) == problem;
            let all = self
                .node
                .evidence
                .protocol_errors
                .of_flow(flow)
                .iter()
                .chain(closes);
            let events = all.copied().filter(is_alike).collect::<Events>().sorted();
            let errors = self.errors(flow, counts, &events);
            let is_asked = self.is_asked(&errors)?;
            Some((self.symptom(errors, events)?, is_asked))
        };
        problems.into_iter().filter_map(symptom).collect()
    }

    /// The servers at which a flow had this error.
    fn servers(&self, flow: &'a Flow, error: ProtocolError, events: &Events<'a>) -> Vec<Place<'a>> {
        if flow.side == Side::Server {
            return vec![(&flow.pod, flow.port)];
        }
        let mut all = self.ports.behind(flow, events);
        if all.len() > 1 && !flow.via_proxy {
            all.retain(|of| self.ports.has(*of, error));
        }
        all
    }

    fn errors(&self, flow: &'a Flow, counts: Vec<ErrorCount>, events: &Events<'a>) -> Errors<'a> {
        let (connections, main) = (&self.cluster.connections, counts[0]);
        let mut problem = Problem::of(main.error);
        let mut places = self.servers(flow, main.error, events);
        places
            .sort_by_key(|of| Reverse(self.ports.get(*of).map(|port| total(&port.traffic.errors))));
        let port = places.first().and_then(|of| self.ports.get(*of));
        let is_always = |answers: u64, count: u64| ratio(count, answers.max(1)) >= NEARLY_ALL;
        // A port that gives other plain answers is a plain port, whatever its number.
        let is_usual = places
            .iter()
            .map(|(_, port)| port)
            .chain([&flow.port])
            .any(|of| HTTPS_PORTS.contains(of))
            && port.is_none_or(|of| is_always(of.traffic.answers, total(&of.traffic.errors)));
        if main.error == BAD_REQUEST
            && is_always(flow.traffic.answers, main.count)
            && (is_usual || port.is_some_and(|of| of.has_tls))
        {
            problem = Problem::PlainToTls;
        }
        let (client, seen_as) = match flow.side {
            Side::Server => (
                connections.pod_at(flow.address),
                Some(flow.address).filter(|at| !at.is_unspecified()),
            ),
            Side::Client => (
                Some(&*flow.pod),
                places
                    .iter()
                    .find_map(|at| self.ports.source(*at, &flow.pod, events)),
            ),
        };
        let calls = if problem.is_of_requests() {
            flow.traffic.requests()
        } else {
            flow.traffic.connections()
        };
        let at_server = port.iter().flat_map(|of| &of.traffic.errors);
        Errors {
            problem,
            flow,
            calls: calls.max(total(&counts)),
            counts,
            client,
            is_client_here: flow.side == Side::Client
                || client.and_then(|pod| connections.node_of(pod)) == Some(self.node.name),
            service: flow
                .called()
                .and_then(|to| Some(&*connections.service(to)?.service)),
            servers: places.iter().map(|(pod, _)| *pod).collect(),
            seen_as,
            at_server: total(
                at_server.filter(|of| Problem::of(of.error) == Problem::of(main.error)),
            ),
            is_from_outside: flow.side == Side::Server
                && self.ports.is_outside(flow)
                && !self.ports.is_probe(flow),
            lives: Vec::new(),
        }
    }

    /// `None` if the other end counts these errors. False if only a chain can lead to them.
    fn is_asked(&self, errors: &Errors) -> Option<bool> {
        let (connections, flow) = (&self.cluster.connections, errors.flow);
        let scope = connections.scope;
        let is_subject = |pod: &str| {
            let node = (connections.node_of(pod)).or((pod == flow.pod).then_some(self.node.name));
            scope.has_pod(pod) && connections.is_watched(pod)
                || node
                    .is_some_and(|node| scope.has_node(node) && self.cluster.node(node).is_some())
        };
        // What the pods of a Service call themselves is not asked for.
        let is_caller = scope.service().is_none() && errors.client.is_some_and(is_subject);
        if flow.side == Side::Server {
            let is_served = scope.has_port(&flow.pod, flow.port) || scope.has_node(self.node.name);
            return (is_subject(&flow.pod) && is_served && !is_caller).then_some(true);
        }
        if is_caller {
            return Some(true);
        }
        let mut servers = errors.servers.iter();
        let is_counted = errors.at_server > 0 && servers.clone().any(|pod| is_subject(pod));
        let is_to_subject = errors
            .service
            .is_some_and(|of| scope.services().contains(of))
            || scope.service().is_none()
                && errors.servers.len() == 1
                && servers.any(|pod| scope.has_pod(pod));
        (!is_counted).then_some(is_to_subject && !OwnerRef::of(&flow.pod).is_host())
    }

    /// See [`Errors::lives`]. `last`: the last error.
    fn lives(&self, errors: &Errors, last: SystemTime) -> Vec<(Life<'a>, SystemTime)> {
        let here = self.node.evidence;
        let at_its_node = |pod: &&str| {
            let node = self.cluster.node(self.cluster.connections.node_of(pod)?)?;
            // The clocks of the nodes may differ.
            let age = Duration::try_from_secs_f64(here.counters.age(last).max(0.0)).ok()?;
            let last = node.evidence.counters.now.checked_sub(age)?;
            Some((node.evidence.lives.named(pod, last)?, last))
        };
        let known: Option<Vec<_>> = errors.servers.iter().map(at_its_node).collect();
        let by_address = || {
            Some(vec![(
                here.lives.at(errors.flow.called()?.ip(), last)?,
                last,
            )])
        };
        (known.filter(|all| !all.is_empty()).or_else(by_address)).unwrap_or_default()
    }

    fn symptom(&self, mut errors: Errors<'a>, events: Events<'a>) -> Option<Symptom<'a>> {
        let (flow, counters) = (errors.flow, &self.node.evidence.counters);
        let is_server_end = flow.side == Side::Server;
        let called = flow.called().unwrap_or_else(|| (flow.address, 0).into());
        let called = Some(called).filter(|at| !at.ip().is_unspecified());
        let backends = events.ranked(|of| of.backend);
        let is_here = |pod: &&str| self.cluster.connections.node_of(pod) == Some(self.node.name);
        let idle = flow
            .traffic
            .idle_seconds
            .min(counters.snapshot.window_seconds);
        let last = counters
            .now
            .checked_sub(Duration::try_from_secs_f64(idle).ok()?)?;
        errors.lives = self.lives(&errors, events.last().map_or(last, |of| of.time));
        Some(Symptom {
            called,
            server: if let [(only, _)] = backends[..] {
                Some(only)
            } else {
                called
            },
            server_pod: errors
                .servers
                .first()
                .copied()
                .filter(|pod| !is_server_end && errors.servers.len() == 1 && is_here(pod)),
            is_server_end,
            failed: errors.failed(),
            period: events.is_empty().then_some(Period {
                first: last,
                last,
                is_over: false,
            }),
            is_start_unknown: events
                .first()
                .is_none_or(|of| counters.age(of.time) > counters.snapshot.window_seconds),
            events,
            past: flow.past.as_deref(),
            errors: Some(Rc::new(errors)),
            ..Symptom::new(
                What::Established(Outcome::Error),
                Rule::ProtocolErrors,
                Some(&flow.pod),
            )
        })
    }
}
