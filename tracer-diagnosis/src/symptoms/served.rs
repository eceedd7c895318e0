//! Connections that fail at a server of this node, while their client is elsewhere. It may be outside the cluster, where nobody
//! else sees that. Only the flows show them, so only a question does.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, SystemTime};

use tracer_common::{
    ending::Ending,
    tcp::{Outcome, REQUEST},
};
use tracer_model::{
    event::LONG_POLL,
    flow::{Flow, Side, Traffic},
    rule::Rule,
};

use super::symptom::{Period, Symptom, What};
use crate::evidence::Evidence;
use crate::thresholds::{FEW, SHORTEST_TIMEOUT, is_most};
use crate::words::parse_time;

/// `known`: the other symptoms. Those with events say more.
pub(super) fn symptoms<'a>(evidence: &'a Evidence, known: &[Symptom]) -> Vec<Symptom<'a>> {
    let snapshot = evidence.counters.snapshot;
    let flows = snapshot
        .flows
        .iter()
        .flatten()
        .filter(|of| of.side == Side::Server);
    let answering = flows.clone().filter(|of| of.traffic.answers > 0);
    let answering: HashSet<(&str, u16)> = answering.map(|of| (&*of.pod, of.port)).collect();
    let known = known
        .iter()
        .filter(|of| matches!(of.what, What::Established(_)));
    let known: HashSet<&str> = known.filter_map(|of| of.server_pod).collect();
    let mut starts = BTreeMap::new();
    let symptom = |flow: &'a Flow| {
        let (failed, result, rule) = failures(&flow.traffic);
        let is_here = flow.last_owner.is_some() || flow.address.is_loopback();
        // At a port that works, one may be a scanner that speaks another protocol.
        let fewest = 1 + u64::from(answering.contains(&(&*flow.pod, flow.port)));
        // A pod that ends loses the few requests that are on their way.
        let fewest = if flow.pod_replaced { FEW } else { fewest };
        if is_here || failed < fewest || known.contains(&*flow.pod) || flow.address.is_unspecified()
        {
            return None;
        }
        let idle =
            Duration::try_from_secs_f64(flow.traffic.idle_seconds.min(snapshot.window_seconds))
                .ok()?;
        let last = parse_time(&snapshot.time)?.checked_sub(idle)?;
        let first = *starts
            .entry((&flow.pod, flow.port, rule))
            .or_insert_with(|| first_failure(evidence, flow, result));
        let client = Some((flow.address, 0).into());
        Some(Symptom {
            is_pod_replaced: flow.pod_replaced,
            called: client,
            server: client,
            is_server_end: true,
            is_below_threshold: true,
            is_start_unknown: first.is_none(),
            failed,
            period: Some(Period {
                first: first.map_or(last, |first| first.min(last)),
                last,
                is_over: false,
            }),
            ..Symptom::new(What::Established(result), rule, Some(&flow.pod))
        })
    };
    flows.filter_map(symptom).collect()
}

/// When such failures began at the port of this flow. The agent has that time for the whole pod, so it counts only if most of
/// the pod's failures are at this port.
fn first_failure(evidence: &Evidence, flow: &Flow, result: Outcome) -> Option<SystemTime> {
    let counters = &evidence.counters;
    let starts = &counters.figures(Some(&flow.pod))?.server_failures_since;
    let flows = counters.snapshot.flows.iter().flatten();
    let flows =
        flows.filter(|of| of.side == Side::Server && of.pod == flow.pod && !of.is_inside_pod());
    let endings: &[Ending] = match result {
        Outcome::Unanswered => &[Ending::GivenUp],
        _ => &[Ending::Closed, Ending::Reset],
    };
    let start = |ending: &Ending| {
        let count = |sum: u64, of: &Flow| sum.saturating_add(of.traffic.count(*ending));
        let at_port = flows
            .clone()
            .filter(|of| of.port == flow.port)
            .fold(0, count);
        parse_time(starts.get(ending.name())?)
            .filter(|_| is_most(at_port, flows.clone().fold(0, count)))
    };
    endings.iter().filter_map(start).min()
}

/// The more frequent kind of failure, without what may be messages that need no answer, hedged requests or long polls.
fn failures(traffic: &Traffic) -> (u64, Outcome, Rule) {
    let has_requests =
        traffic.answers > 0 || traffic.bytes_received >= traffic.ended().saturating_mul(REQUEST);
    let count = |ending: Ending, counts: bool| if counts { traffic.count(ending) } else { 0 };
    let is_timeout = |wait: f64| (SHORTEST_TIMEOUT..LONG_POLL).contains(&wait);
    let given_up = count(
        Ending::GivenUp,
        has_requests && traffic.gave_up_seconds.is_some_and(is_timeout),
    );
    let closed = count(Ending::Closed, has_requests).saturating_add(traffic.count(Ending::Reset));
    if given_up > closed {
        (given_up, Outcome::Unanswered, Rule::ConnectionsUnanswered)
    } else {
        (closed, Outcome::Closed, Rule::ConnectionsReset)
    }
}
