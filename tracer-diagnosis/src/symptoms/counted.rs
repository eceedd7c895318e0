//! Symptoms of failures that the agent counts. The counters give the numbers, and the events give the destinations.

use std::collections::BTreeMap;

use tracer_common::{Hook, dns::Cause, tcp::Outcome};
use tracer_model::owner::{OwnerKind, OwnerRef};
use tracer_model::{
    event::{FailureKind, Family},
    rule::Rule,
    snapshot::Episode,
};

use super::count::sum;
use super::flows::{by_server, is_dns_over_tcp, kind_of};
use super::sampled::{scale, use_counters};
use super::symptom::{Symptom, What};
use crate::evidence::{Events, Evidence};
use crate::thresholds::{ENOUGH_FOR_SHARE, THRASHING_SHARE, is_most, ratio};

pub(super) fn symptoms<'a>(evidence: &'a Evidence) -> Vec<Symptom<'a>> {
    let results = [
        Outcome::Refused,
        Outcome::Timeout,
        Outcome::Unreachable,
        Outcome::Other,
    ];
    let kinds = (Cause::ALL.map(FailureKind::Dns).into_iter())
        .chain(results.map(FailureKind::Connect))
        .chain(Cause::ALL.map(FailureKind::Slow))
        .chain(Family::ALL.map(FailureKind::TableFull))
        .chain(Family::ALL.map(FailureKind::Recreated))
        .chain([
            FailureKind::SynLost,
            FailureKind::Unanswered,
            FailureKind::ReceiveBufferFull,
        ]);
    let mut symptoms: Vec<Symptom> = kinds.flat_map(|kind| of_kind(evidence, kind)).collect();
    for symptom in &mut symptoms {
        match symptom.counted() {
            Some(FailureKind::Connect(_)) => add_dead_endpoint(evidence, symptom),
            Some(FailureKind::Unanswered | FailureKind::ReceiveBufferFull) => {
                symptom.server_pod = symptom.pod;
            }
            _ => {}
        }
    }
    symptoms
}

const fn rule(kind: FailureKind) -> Rule {
    match kind {
        FailureKind::Dns(Cause::NeighbourTableFull) | FailureKind::TableFull(_) => Rule::TableFull,
        FailureKind::Dns(
            Cause::Server | Cause::NoAnswer | Cause::PortUnreachable | Cause::NeighbourUnresolved,
        ) => Rule::DnsKilledElsewhere,
        FailureKind::Dns(_) => Rule::DnsKilledHere,
        FailureKind::Slow(_) => Rule::DnsSlow,
        FailureKind::Connect(_) => Rule::ConnectsFail,
        FailureKind::SynLost => Rule::ConnectsSlow,
        FailureKind::Recreated(_) => Rule::TableThrashes,
        FailureKind::Unanswered => Rule::ServerDoesNotAnswer,
        FailureKind::ReceiveBufferFull => Rule::ReceiveBufferFull,
    }
}

fn of_kind<'a>(evidence: &'a Evidence, kind: FailureKind) -> Vec<Symptom<'a>> {
    let counters = &evidence.counters;
    let of_node = counters.active(None, kind);
    let mut failing: BTreeMap<&str, &Episode> = counters.failing_pods(kind).collect();
    if let FailureKind::Recreated(_) = kind {
        // Some entries are created again on every node.
        let thrashes = |of: &Episode| {
            of.recent_failed >= ENOUGH_FOR_SHARE
                && ratio(of.recent_failed, of.recent_attempts) >= THRASHING_SHARE
        };
        if !of_node.is_some_and(thrashes) {
            return Vec::new();
        }
        failing.retain(|_, of| thrashes(of));
    }
    if of_node.is_none() && failing.is_empty() {
        return Vec::new();
    }
    let mut events: BTreeMap<(&str, bool), Events> = BTreeMap::new();
    for &event in evidence.just_before.iter().chain(&evidence.events) {
        if kind_of(event) == Some(kind) {
            events
                .entry((&event.pod, event.is_pod_replaced))
                .or_default()
                .push(event);
        }
    }
    let blank = |pod, episode| Symptom {
        episode,
        ..Symptom::new(What::Counted(kind), rule(kind), pod)
    };
    let mut symptoms = Vec::new();
    let window = counters.snapshot.window_seconds;
    // A pod above `--max-pods`, or one that was named late, is counted under another name.
    let mut misfiled = 0;
    // Only the node's counter has the failures of replaced pods, so it must make up for their missing events.
    let of_pods = failing
        .values()
        .map(|of| of.recent_failed)
        .fold(0, u64::saturating_add);
    let hook = if matches!(kind, FailureKind::Dns(_) | FailureKind::Slow(_)) {
        Hook::Dns
    } else {
        Hook::Tcp
    };
    let rest = of_node.filter(|_| counters.has_gaps(hook));
    let rest = rest.map_or(0, |of| of.recent_failed.saturating_sub(of_pods));
    let replaced = events.iter().filter(|((_, is_replaced), _)| *is_replaced);
    let replaced: u64 = replaced.map(|(_, events)| events.total()).sum();
    for (&(pod, is_replaced), events) in events.iter().filter(|_| of_node.is_some()) {
        let blank = blank(Some(pod), None);
        if is_replaced && rest > replaced {
            let share = u128::from(rest) * u128::from(events.total()) / u128::from(replaced);
            symptoms.extend(divide(evidence, blank, events, share as u64));
        } else if is_replaced || !failing.contains_key(pod) {
            if !is_replaced || counters.figures(Some(pod)).is_none() {
                misfiled += events.total();
            }
            let recent = events.only(|f| counters.age(f.time) <= window);
            symptoms.extend(by_server(evidence, &blank, &recent));
        }
    }
    for (pod, episode) in failing {
        let own = events.get(&(pod, false)).unwrap_or(Events::NONE);
        let mut counted = episode.recent_failed;
        if matches!(
            OwnerRef::of(pod).kind,
            OwnerKind::Other | OwnerKind::Unknown
        ) {
            let elsewhere = misfiled.min(counted.saturating_sub(own.total()));
            (misfiled, counted) = (misfiled - elsewhere, counted - elsewhere);
        }
        if counted > 0 {
            symptoms.extend(divide(
                evidence,
                blank(Some(pod), Some(episode)),
                own,
                counted,
            ));
        }
    }
    if let Some(episode) = of_node.filter(|_| events.is_empty() && symptoms.is_empty()) {
        symptoms = divide(
            evidence,
            blank(None, of_node),
            Events::NONE,
            episode.recent_failed,
        );
    }
    symptoms
}

/// Divides the count of one pod among its servers, by their counters or else in proportion to their events. The sum is exact.
pub(super) fn divide<'a>(
    evidence: &'a Evidence,
    blank: Symptom<'a>,
    events: &Events<'a>,
    counted: u64,
) -> Vec<Symptom<'a>> {
    // Events may be newer than the counters, or older than their window.
    let counters = &evidence.counters;
    let mut recorded = events.total();
    let all: Vec<_> = events.iter().copied().collect();
    let mut events = &all[..];
    // An event that stands for more failures than are left to remove.
    let mut partly_counted = None;
    while let ([first, newer @ ..], [older @ .., last]) = (events, events)
        && recorded > counted
    {
        let is_uncounted = counters.age(last.time) < counters.snapshot.read_age_seconds;
        let (event, rest) = if is_uncounted {
            (*last, older)
        } else {
            (*first, newer)
        };
        if recorded - event.count < counted {
            partly_counted = Some((event, recorded - counted));
            recorded = counted;
        } else {
            (events, recorded) = (rest, recorded - event.count);
        }
    }
    let is_sampled = recorded < counted;
    if events.is_empty() {
        let cause = blank.lookup_cause();
        return vec![Symptom {
            failed: counted,
            is_sampled,
            dropped: cause.and_then(|cause| evidence.drops.of_lookups(cause, Events::NONE)),
            ..blank
        }];
    }
    let mut symptoms = by_server(evidence, &blank, &events.iter().copied().collect());
    for symptom in &mut symptoms {
        let own = partly_counted
            .filter(|(event, _)| symptom.events.iter().any(|of| std::ptr::eq(*of, *event)));
        symptom.failed -= own.map_or(0, |(_, uncounted)| uncounted);
        symptom.is_sampled = is_sampled;
    }
    let has_other_servers = is_sampled && use_counters(evidence, &blank, &mut symptoms);
    let rest = counted.saturating_sub(sum(symptoms.iter().map(|of| of.failed)));
    if has_other_servers && rest > 0 {
        symptoms.push(Symptom {
            failed: rest,
            is_sampled,
            is_of_other_servers: true,
            ..blank
        });
    } else {
        scale(symptoms.iter_mut().collect(), counted);
    }
    symptoms
}

/// Notes whether the server of these connects answers nobody.
pub(super) fn add_dead_endpoint<'a>(evidence: &'a Evidence, symptom: &mut Symptom<'a>) {
    let counters = &evidence.counters;
    let Some(pod) = symptom.pod.filter(|_| !symptom.is_of_other_servers) else {
        return;
    };
    if symptom.events.is_empty() {
        // The counters name dead endpoints even if all events are lost. The busiest is first.
        let dead = counters.figures(Some(pod)).map(|of| &of.dead_endpoints);
        let mut dead = dead
            .into_iter()
            .flatten()
            .filter(|dead| is_most(dead.attempts, symptom.failed));
        symptom.called = dead.find_map(|dead| dead.destination.parse().ok());
        symptom.server = symptom.called;
    }
    let mut asked = symptom.server.into_iter().chain(symptom.called);
    symptom.dead = asked.find_map(|asked| counters.dead_for(pod, asked));
    if let Some(dead) = symptom.dead {
        symptom.rule = Rule::DeadEndpoint;
        symptom.pod_created = evidence
            .lives
            .created(pod)
            .filter(|_| !symptom.is_pod_replaced);
        let owner = dead.last_owner.as_deref().filter(|owner| !owner.is_empty());
        let owner = owner.filter(|_| dead.owner_gone_since.is_none());
        symptom.server_pod = symptom.server_pod.or(owner);
    }
    if is_dns_over_tcp(evidence, symptom) {
        symptom.rule = Rule::DnsOverTcpBlocked;
    }
}
