//! Faults at the servers of a subject whose own kernel sees no failure. An error inside TLS or HTTP/2 looks like any answer,
//! so only the server's node shows them. That they reach the subject is always an inference.

use std::collections::{BTreeMap, HashSet};

use tracer_common::ending::Ending;
use tracer_model::{
    flow::{Side, Traffic},
    rule::Rule,
};

use crate::causes::diagnoses::Seen;
use crate::causes::remote::witness::fails_all_clients;
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::failure::{DNS_PORT, median_wait};
use crate::evidence::traffic::{Connections, servers::Server};
use crate::link::fault::Weight;
use crate::link::incident::Incident;
use crate::symptoms::{Symptom, What};
use crate::thresholds::{
    CALLS_PER_ANSWER, FAILED_WITHOUT_WAITING, MOST_CALLS_PER_ANSWER, NEARLY_ALL, PATTERN,
    SHORTEST_TIMEOUT, SKEW, SMALL_SHARE, STEADY_FAILURES, ratio,
};

/// What fails at a server, the most direct first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Failing {
    /// A proxy in its pod cannot pass the calls on.
    Sidecar,
    /// It fails other clients at the same port.
    Port,
    /// Its own calls fail.
    OwnCalls,
}

/// Why a server's fault may not harm the subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The subject has not called since it began, or it is over.
    Time,
    /// The subject's calls are answered.
    Answered,
    /// The failures are much rarer or much more frequent than the server's answers.
    Rate,
    /// The server answers before these calls time out.
    Prompt,
    /// It has as many working calls of the same kind as it has requests.
    Retried,
}

/// An incident at a server of the subject.
#[derive(Clone)]
pub struct Upstream<'a> {
    /// The incident.
    pub incident: &'a Incident<'a>,
    /// Its place among all.
    pub place: usize,
    /// Where it is.
    pub server: Server<'a>,
    /// What fails there.
    pub failing: Failing,
    /// How often.
    pub failed: u64,
    /// The server's answers to all clients.
    pub answers: u64,
    /// `None` if the subject is likely to be harmed.
    pub doubt: Option<Doubt>,
}

/// Each incident once, at the server that shows its harm best.
pub fn find<'a>(cluster: &Cluster<'a>, incidents: &'a [Incident<'a>]) -> Vec<Upstream<'a>> {
    let matters = |of: &Incident| of.parts.iter().any(|part| part.fault.may_lead_to_others());
    let others = incidents.iter().enumerate();
    let others: Vec<_> = others
        .filter(|(_, of)| {
            !of.is_asked() && matters(of) && of.lead().fault.rule() != Rule::ProtocolErrors
        })
        .collect();
    if others.is_empty() || !cluster.is_simultaneous {
        return Vec::new();
    }
    // Where the subject's own calls fail, the rules of chains decide.
    let own = incidents
        .iter()
        .filter(|of| of.is_asked() && of.weight() > Weight::Harmless && !of.is_over());
    let failing: HashSet<&str> = own
        .flat_map(Incident::seen)
        .filter_map(|(_, of)| of.symptom.called_pod())
        .collect();
    let mut servers = cluster.connections.servers();
    servers.retain(|of| {
        // The client's own kernel reads the errors of a DNS server, over TCP too.
        of.traffic.calls() > 0
            && (of.ports.is_empty() || of.ports.iter().any(|port| *port != DNS_PORT))
            && !of
                .through
                .iter()
                .chain([&of.pod])
                .any(|pod| failing.contains(pod))
    });
    let servers: BTreeMap<&str, Server> = servers.into_iter().map(|of| (of.pod, of)).collect();
    let best = |(place, incident): (usize, &'a Incident<'a>)| {
        let mut groups: BTreeMap<_, (Node, Vec<&Symptom>)> = BTreeMap::new();
        for (node, seen) in incident.seen() {
            let [client, server] = [seen.symptom.pod, seen.symptom.server_pod];
            for pod in client
                .into_iter()
                .chain(server.filter(|_| server != client))
            {
                if let Some(failing) = servers.get(pod).and_then(|of| what_fails(node, seen, of)) {
                    let (_, symptoms) = groups.entry((failing, pod)).or_insert((node, Vec::new()));
                    symptoms.push(seen.symptom);
                }
            }
        }
        let all = groups
            .into_iter()
            .map(|((failing, pod), (node, symptoms))| {
                let mut upstream = Upstream {
                    incident,
                    place,
                    server: servers[pod].clone(),
                    failing,
                    failed: symptoms
                        .iter()
                        .map(|of| of.failed)
                        .fold(0, u64::saturating_add),
                    answers: cluster.connections.served(pod).answers,
                    doubt: None,
                };
                upstream.doubt = doubt(&cluster.connections, &upstream, node, &symptoms);
                upstream
            });
        all.min_by_key(|of| (of.doubt.is_some(), of.server.through.len()))
    };
    let mut found: Vec<Upstream> = others.into_iter().filter_map(best).collect();
    found.sort_by_key(|of| (of.failing, std::cmp::Reverse(of.failed)));
    found
}

fn what_fails(node: Node, seen: Seen, server: &Server) -> Option<Failing> {
    let symptom = seen.symptom;
    let is_own = symptom.pod == Some(server.pod) && symptom.is_own_call() && !symptom.is_slow();
    let is_at_port = symptom.server.is_some_and(|at| {
        server.ports.contains(&at.port())
            && (symptom.server_pod == Some(server.pod) || is_own && at.ip().is_loopback())
    });
    match (is_own, is_at_port) {
        (true, true) if symptom.called == symptom.server => Some(Failing::Sidecar),
        (true, _) => Some(Failing::OwnCalls),
        (false, true) => fails_all_clients(node, &seen).then_some(Failing::Port),
        (false, false) => None,
    }
}

fn doubt(
    connections: &Connections,
    upstream: &Upstream,
    node: Node,
    symptoms: &[&Symptom],
) -> Option<Doubt> {
    let Upstream { server, failed, .. } = upstream;
    let (counters, calls) = (&node.evidence.counters, &server.traffic);
    let window = counters.snapshot.window_seconds;
    let first = symptoms.iter().filter_map(|of| of.first()).min();
    let last = symptoms.iter().filter_map(|of| of.last()).max();
    let [first, last] = [first, last].map(|time| time.map_or(window, |at| counters.age(at)));
    if upstream.incident.is_over() || calls.waiting == 0 && calls.idle_seconds > first + SKEW {
        return Some(Doubt::Time);
    }
    let served = connections.served(server.pod);
    let requests = served.calls();
    match upstream.failing {
        Failing::Sidecar => (ratio(*failed, requests.max(1)) < SMALL_SHARE).then_some(Doubt::Rate),
        Failing::Port => {
            let lacks_answers =
                calls.waiting > 0 || calls.failed() > 0 || calls.count(Ending::OneWay) > 0;
            // The subject's own kernel shows whether its connects fail.
            let are_connects = symptoms
                .iter()
                .all(|of| !matches!(of.what, What::Established(_)));
            (!lacks_answers && (calls.answers > 0 || are_connects)).then_some(Doubt::Answered)
        }
        // A proxy gives up a call when its client does. That client's own kernel shows it.
        Failing::OwnCalls
            if symptoms
                .iter()
                .all(|of| of.rule == Rule::ConnectionsUnanswered)
                && ratio(served.count(Ending::GivenUp), *failed) >= NEARLY_ALL
                && calls.failed() == 0 =>
        {
            Some(Doubt::Answered)
        }
        Failing::OwnCalls => {
            // The requests from before the first failure do not count.
            let watched = counters.age(*counters.snapshot.watched_since).min(window);
            let counted = counters
                .age_of(server.pod)
                .map_or(watched, |age| age.min(watched));
            let part = if first - last >= STEADY_FAILURES {
                (first / counted).min(1.0)
            } else {
                1.0
            };
            let rate = ratio(*failed, requests);
            if *failed < PATTERN as u64
                || !(part * CALLS_PER_ANSWER..=MOST_CALLS_PER_ANSWER).contains(&rate)
            {
                Some(Doubt::Rate)
            } else if is_prompt(&served, rate, symptoms) {
                Some(Doubt::Prompt)
            } else {
                let is_retried = |of: &&Symptom| {
                    let working = working_calls(connections, server.pod, of);
                    requests.saturating_sub(working) as f64
                        <= (1.0 - NEARLY_ALL) * requests.min(*failed) as f64
                };
                symptoms.iter().all(is_retried).then_some(Doubt::Retried)
            }
        }
    }
}

/// True if the answers take too little time to include the waits of these calls. `rate`: the failures for each request.
fn is_prompt(served: &Traffic, rate: f64, symptoms: &[&Symptom]) -> bool {
    let wait = median_wait(symptoms.iter().flat_map(|of| of.events.iter().copied()));
    let wait = wait.unwrap_or_default().min(SHORTEST_TIMEOUT);
    let least = CALLS_PER_ANSWER * rate.min(1.0) * wait;
    served.waiting == 0
        && least > FAILED_WITHOUT_WAITING
        && served.answer_seconds.is_some_and(|mean| mean < least)
}

/// A pod's working calls to the Service at which these connects fail, or to other hosts at the same port.
fn working_calls(connections: &Connections, pod: &str, symptom: &Symptom) -> u64 {
    let is_connect = matches!(symptom.rule, Rule::ConnectsFail | Rule::DeadEndpoint);
    let Some(called) = symptom.called.filter(|_| is_connect) else {
        return 0;
    };
    let is_pod = symptom.called == symptom.server
        && symptom.called_pod().is_some()
        && symptom.service().is_none();
    let alike = connections.of_pod(pod, Side::Client).filter(|of| {
        !of.via_proxy && of.port == called.port() && (is_pod || of.address == called.ip())
    });
    let sum: Traffic = alike.map(|of| &of.traffic).sum();
    // Calls that worked before the fault, or the steps of a login, are no retries.
    match sum.open {
        _ if sum.idle_seconds > STEADY_FAILURES => 0,
        0 => sum.count(Ending::Answered),
        _ => sum.answers,
    }
}
