//! Finds the trace of a symptom, before any cause is looked for.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use tracer_common::{dns, tcp::Outcome};
use tracer_model::{event::FailureKind, facts::BadPath, rule::Rule, trace::Kind};

use crate::evidence::Evidence;
use crate::evidence::trace::{Call, Traced, Traces};
use crate::symptoms::{Symptom, What};
use crate::thresholds::{CLIENTS_STOPPED, LAST_SYN};
use crate::words::seconds_between;

fn plain(at: SocketAddr) -> SocketAddr {
    (at.ip().to_canonical(), at.port()).into()
}

/// The calls of a symptom, if lost packets could explain it.
pub fn call(node: &str, evidence: &Evidence, symptom: &Symptom) -> Option<Call> {
    use FailureKind::{Connect, Dns, Slow, SynLost};
    if let Some(path) = symptom.path {
        return on_path(node, evidence, path);
    }
    let kind = match symptom.what {
        _ if symptom.is_server_end || symptom.is_pod_replaced => return None,
        What::State if symptom.rule == Rule::PathDegraded => Kind::Segments,
        What::Counted(Connect(Outcome::Timeout) | SynLost) => Kind::Connects,
        What::Counted(Dns(cause) | Slow(cause)) => match cause {
            dns::Cause::NoAnswer if symptom.mostly(|of| of.over_tcp) => Kind::Segments,
            dns::Cause::NoAnswer => Kind::Lookups,
            dns::Cause::Dropped if !symptom.is_answered_late() => Kind::Lookups,
            _ => return None,
        },
        What::Established(Outcome::Silent | Outcome::Unanswered | Outcome::Stalled) => {
            Kind::Segments
        }
        _ => return None,
    };
    let called = plain(symptom.called?);
    let last = symptom.events.last();
    let server_node = (symptom.peer_node().or_else(|| symptom.range_node())).map(str::to_owned);
    let on_route = (symptom.route.iter()).flat_map(|route| {
        [
            route.entry,
            route.observed().and_then(|server| server.end.node),
        ]
    });
    let on_route = on_route.flatten().map(str::to_owned);
    (!called.ip().is_loopback()).then_some(Call {
        node: node.to_owned(),
        pod: symptom.pod?.to_owned(),
        client: last
            .and_then(|of| of.host())
            .map(|of| of.to_canonical())
            .filter(|of| !of.is_unspecified()),
        kind,
        called,
        server: symptom.server.map_or(called, plain),
        is_in_cluster: symptom.is_peer_in_cluster(),
        other_nodes: server_node.into_iter().chain(on_route).collect(),
        awaits_syn: symptom.is_connecting()
            && !has_place(symptom)
            && (symptom.events.iter()).any(|of| evidence.counters.age(of.began()) < LAST_SYN),
    })
}

/// True if a trace has shown as much as any can: the hop, or that the packets leave the cluster.
pub fn has_place(symptom: &Symptom) -> bool {
    let leaves = (symptom.route.as_ref()).is_some_and(|route| route.leaves_cluster());
    (symptom.loss()).is_some_and(|loss| loss.place.hop().is_some() || leaves)
}

/// The busiest connections on a path that loses packets.
fn on_path(node: &str, evidence: &Evidence, path: &BadPath) -> Option<Call> {
    let flows = evidence.counters.snapshot.flows.iter();
    let flows =
        flows.filter(|of| path.loss.is_some() && of.address == path.to && of.called().is_some());
    let flow = flows.max_by_key(|of| (of.traffic.answers, &of.pod, of.port))?;
    let called = plain(flow.called()?);
    Some(Call {
        node: node.to_owned(),
        pod: flow.pod.clone(),
        client: None,
        kind: Kind::Segments,
        called,
        server: called,
        is_in_cluster: false,
        other_nodes: Vec::new(),
        awaits_syn: false,
    })
}

/// The earliest time at which these failures are known to have gone on.
fn start(evidence: &Evidence, symptom: &Symptom) -> Option<SystemTime> {
    let onsets = evidence.facts().onsets.iter();
    let own = onsets
        .filter(|of| Some(&*of.calls.pod) == symptom.pod && of.calls.server == symptom.server);
    // The history joins failures with minutes between them, and such a fault may return at another place.
    let counters = &evidence.counters;
    let first = symptom
        .events
        .first()
        .map(|of| of.began())
        .or(symptom.first());
    if first.is_some_and(|first| {
        counters.age(first) + CLIENTS_STOPPED < counters.snapshot.window_seconds
    }) {
        return first;
    }
    let remembered = own
        .map(|of| &of.since)
        .chain(symptom.path.map(|of| &of.since));
    remembered
        .map(|since| **since)
        .chain(symptom.first())
        .min()
        .or_else(|| {
            counters
                .now
                .checked_sub(Duration::try_from_secs_f64(counters.snapshot.window_seconds).ok()?)
        })
}

/// Sets [`Symptom::traced`].
pub(super) fn locate<'a>(
    traces: &Traces<'a>,
    node: &str,
    evidence: &Evidence,
    symptom: &mut Symptom<'a>,
) {
    if traces.has_node(node)
        && let Some(call) = call(node, evidence, symptom)
    {
        symptom.traced = traces.of(&call, start(evidence, symptom)).map(|traced| {
            let last = symptom.last().unwrap_or(evidence.counters.now);
            let is_old = traced
                .own
                .time
                .known()
                .is_some_and(|ended| seconds_between(ended, last) > CLIENTS_STOPPED);
            Rc::new(Traced { is_old, ..traced })
        });
    }
}
