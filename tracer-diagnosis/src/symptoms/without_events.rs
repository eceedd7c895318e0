//! Failed calls that appear in the flows or the samples of queries, but have no events.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, SystemTime};

use tracer_common::{dns, ending::Ending, tcp::Outcome};
use tracer_model::{
    event::FailureKind,
    facts::QueryResult,
    fails::SMALLEST_SHARE,
    flow::{Flow, Side},
    rule::Rule,
};

use super::count::sum;
use super::symptom::{Period, Symptom, What};
use crate::evidence::failure::DNS_PORT;
use crate::evidence::{Evidence, Failure};
use crate::thresholds::{CLIENTS_STOPPED, is_most, ratio};

/// Clients whose failed connections have no symptom, because their events were lost, or although more fail than before.
pub(super) fn of_clients<'a>(evidence: &'a Evidence, known: &[Symptom]) -> Vec<Symptom<'a>> {
    let mut reported = None;
    let known = known
        .iter()
        .filter(|of| matches!(of.what, What::Established(_)));
    let known: HashSet<_> = known
        .flat_map(|of| [of.called, of.server].map(|at| (of.pod, at)))
        .collect();
    let flows = evidence.counters.snapshot.flows.iter();
    let symptoms = flows.filter_map(move |flow| {
        let called = flow
            .called()
            .filter(|to| !to.ip().is_unspecified() && flow.traffic.errors.is_empty())?;
        let (failed, result, rule) = failures(flow);
        let is_new =
            flow.fails_more() && failed > 0 && !known.contains(&(Some(&*flow.pod), Some(called)));
        let is_wanted = result == Outcome::Closed || evidence.may_lack_connections();
        if !(is_new || is_wanted && failed > 0) {
            return None;
        }
        // An event may have another name for its pod than the flow, so only the address is compared.
        let reported: &HashSet<_> = reported.get_or_insert_with(|| {
            evidence
                .events_of_connections()
                .flat_map(Failure::asked)
                .collect()
        });
        let last = last_use(evidence, flow).filter(|_| is_new || !reported.contains(&called))?;
        Some(Symptom {
            is_pod_replaced: flow.pod_replaced,
            called: Some(called),
            server: Some(called),
            server_pod: flow.last_owner.as_deref(),
            is_start_unknown: true,
            failed,
            period: Some(Period {
                first: last,
                last,
                is_over: false,
            }),
            ..Symptom::new(What::Established(result), rule, Some(&flow.pod))
        })
    });
    symptoms.collect()
}

/// Servers with a remote client. That client may be outside the cluster, where nobody else sees its failures.
/// `known`: the other symptoms. Those with events say more.
pub(super) fn of_servers<'a>(evidence: &'a Evidence, known: &[Symptom]) -> Vec<Symptom<'a>> {
    let snapshot = evidence.counters.snapshot;
    let flows = snapshot.flows.iter().filter(|of| of.side == Side::Server);
    let known = known
        .iter()
        .filter(|of| matches!(of.what, What::Established(_)));
    let known: HashSet<&str> = known.filter_map(|of| of.server_pod).collect();
    let mut starts = BTreeMap::new();
    let symptom = |flow: &'a Flow| {
        let (failed, result, rule) = failures(flow);
        let is_here = flow.last_owner.is_some() || flow.address.is_loopback();
        if is_here || failed == 0 || known.contains(&*flow.pod) || flow.address.is_unspecified() {
            return None;
        }
        let last = last_use(evidence, flow)?;
        let first = *starts
            .entry((&flow.pod, flow.port, rule))
            .or_insert_with(|| first_failure(evidence, flow, result));
        let client = Some((flow.address, 0).into());
        Some(Symptom {
            is_pod_replaced: flow.pod_replaced,
            called: client,
            server: client,
            is_server_end: true,
            own_port: Some(flow.port),
            is_weak: true,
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

/// DNS servers that answer a remote client with errors. As in [`of_servers`], that client may be outside the cluster.
pub(super) fn of_dns_servers<'a>(evidence: &'a Evidence) -> Vec<Symptom<'a>> {
    let mut symptoms = Vec::new();
    for sample in evidence
        .facts()
        .names
        .queries
        .iter()
        .filter(|sample| sample.side == Side::Server)
    {
        let (mut errors, mut all) = (BTreeMap::<_, u64>::new(), 0_u64);
        // A healthy server refuses other zones and other clients.
        let answers_nothing = sample.groups.iter().all(|group| group.result.is_failure());
        for group in &sample.groups {
            all = all.saturating_add(group.count);
            let is_error = group.result == QueryResult::Servfail
                || answers_nothing
                    && matches!(group.result, QueryResult::Refused | QueryResult::Error);
            if let Some(client) = group.peer.filter(|_| is_error) {
                let count = errors.entry(client).or_default();
                *count = count.saturating_add(group.count);
            }
        }
        errors.retain(|client, _| !client.is_loopback() && evidence.owner(*client).is_none());
        if ratio(sum(errors.values().copied()), all) < SMALLEST_SHARE {
            continue;
        }
        let seconds = sample.loads.iter().flat_map(|load| &load.seconds);
        let has_recovered = seconds
            .clone()
            .max()
            .is_some_and(|[_, worked, failed]| *worked > 0 && *failed == 0);
        let failing = seconds
            .filter(|[.., failed]| *failed > 0)
            .filter_map(|[second, ..]| {
                SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(*second))
            });
        let failing = failing.filter(|time| *time <= evidence.counters.now);
        let period = failing
            .clone()
            .min()
            .zip(failing.max())
            .map(|(first, last)| Period {
                first,
                last,
                is_over: evidence.counters.age(last) >= CLIENTS_STOPPED && has_recovered,
            });
        symptoms.extend(errors.into_iter().map(|(client, failed)| Symptom {
            called: Some((client, 0).into()),
            server: Some((client, 0).into()),
            is_server_end: true,
            own_port: Some(DNS_PORT),
            is_weak: true,
            is_start_unknown: true,
            failed,
            period,
            ..Symptom::new(
                What::Counted(FailureKind::Dns(dns::Cause::Server)),
                Rule::DnsKilledElsewhere,
                Some(&sample.pod),
            )
        }));
    }
    symptoms
}

/// When such failures began at the port of this flow. The agent has that time for the whole pod, so it counts only if most of
/// the pod's failures are at this port.
fn first_failure(evidence: &Evidence, flow: &Flow, result: Outcome) -> Option<SystemTime> {
    let counters = &evidence.counters;
    let starts = &counters.figures(Some(&flow.pod))?.server_failures_since;
    let flows = counters.snapshot.flows.iter();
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
        starts
            .get(ending.name())?
            .known()
            .filter(|_| is_most(at_port, flows.clone().fold(0, count)))
    };
    endings.iter().filter_map(start).min()
}

/// The more frequent kind of failure.
fn failures(flow: &Flow) -> (u64, Outcome, Rule) {
    let count = |endings: &[Ending]| sum(endings.iter().map(|ending| flow.traffic.count(*ending)));
    // A server's connection also stalls if its client goes away.
    let given_up = match flow.side {
        Side::Client => count(&[Ending::GivenUp, Ending::Stalled]),
        Side::Server => count(&[Ending::GivenUp]),
    };
    let closed = count(&[Ending::Closed, Ending::Reset]);
    let hanging = flow.past.as_ref().filter(|past| past.hangs);
    let waiting = hanging.map_or(0, |_| flow.traffic.waiting);
    if waiting > given_up.max(closed) {
        (waiting, Outcome::Stalled, Rule::ConnectionsUnanswered)
    } else if given_up > closed {
        (given_up, Outcome::Unanswered, Rule::ConnectionsUnanswered)
    } else {
        (closed, Outcome::Closed, Rule::ConnectionsReset)
    }
}

fn last_use(evidence: &Evidence, flow: &Flow) -> Option<SystemTime> {
    let counters = &evidence.counters;
    let idle = flow
        .traffic
        .idle_seconds
        .min(counters.snapshot.window_seconds);
    let is_hanging = flow.past.as_ref().is_some_and(|past| past.hangs);
    let idle = if is_hanging { 0.0 } else { idle };
    counters
        .now
        .checked_sub(Duration::try_from_secs_f64(idle).ok()?)
}
