//! Compares failing calls with the connections that get answers at the same time: at other ports, in the other address family,
//! from the host network, and as the first requests of their connections.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use tracer_common::ending::Ending;
use tracer_common::{protocol::Protocol, tcp::Outcome};
use tracer_model::{flow::Flow, owner::OwnerRef};

use super::{Call, Population, Tally, flows};
use crate::symptoms::{Group, What};
use crate::thresholds::{FLOW_READ_WITHIN, MOST_CANDIDATES};

/// The calls of a node's clients that were answered after these began to fail, and did not fail themselves.
fn working<'a>(
    (node, symptom): &Call<'a, '_>,
) -> impl Iterator<Item = (&'a Flow, SocketAddr)> + use<'a> {
    let counters = &node.evidence.counters;
    let age = symptom
        .events
        .first()
        .map_or(0.0, |of| counters.age(of.time));
    let all = counters.snapshot.flows.iter();
    all.filter(move |of| {
        !of.via_proxy
            && of.traffic.answers > 0
            && of.traffic.failed() == 0
            && of.traffic.idle_seconds + FLOW_READ_WITHIN < age
    })
    .filter_map(|of| Some((of, of.called()?)))
}

impl<'a> Population<'a> {
    pub(super) fn beside_flows(&self, calls: &[Call<'a, '_>]) -> Vec<Group<'a>> {
        let calls = &calls[..calls.len().min(MOST_CANDIDATES)];
        // That a closed port refuses calls says nothing of the others.
        if calls.iter().all(|(_, of)| of.is_cut_off()) {
            let all = [
                self.port(calls),
                self.family(calls),
                self.pods_or_host(calls),
            ];
            all.into_iter().flatten().collect()
        } else {
            Vec::from_iter(later_requests(calls))
        }
    }

    /// The flows that `are_comparable`, if each client has one, and there are enough to rule out chance.
    fn compare(
        &self,
        calls: &[Call<'a, '_>],
        are_comparable: impl Fn(&Call<'a, '_>, &Flow, SocketAddr) -> bool,
    ) -> Option<Vec<&'a Flow>> {
        let mut found: Vec<&Flow> = Vec::new();
        for call in calls {
            let called = call.1.called?;
            // Then some of the same calls work too.
            if working(call).any(|(flow, to)| Some(&*flow.pod) == call.1.pod && to == called)
                && !call.1.events.are_one_run()
            {
                return None;
            }
            let own = working(call).filter(|(flow, to)| are_comparable(call, flow, *to));
            let own: Vec<&Flow> = own
                .filter(|(flow, to)| !self.failing.contains(&(&*flow.pod, *to)))
                .map(|of| of.0)
                .collect();
            own.first()?;
            for flow in own {
                if !found.iter().any(|of| std::ptr::eq(*of, flow)) {
                    found.push(flow);
                }
            }
        }
        let failed = calls
            .iter()
            .map(|(_, of)| flows(of))
            .fold(0, u64::saturating_add);
        let all = found
            .iter()
            .map(|of| of.traffic.answers)
            .fold(0, u64::saturating_add);
        Tally {
            failed,
            all: failed,
        }
        .fails_more_than(Tally { failed: 0, all })
        .then_some(found)
    }

    fn port(&self, calls: &[Call<'a, '_>]) -> Option<Group<'a>> {
        let port = only(calls, |to| to.port())?;
        let others = self.compare(calls, |(_, of), flow, to| {
            Some(&*flow.pod) == of.pod
                && Some(to.ip()) == of.called.map(|at| at.ip())
                && to.port() != port
        })?;
        Some(Group::Port(port, others.iter().map(|of| of.port).collect()))
    }

    fn family(&self, calls: &[Call<'a, '_>]) -> Option<Group<'a>> {
        let is_ipv6 = only(calls, |to| to.ip().to_canonical().is_ipv6())?;
        let name = |at: SocketAddr| {
            let service = self.connections.service(at).map(|of| &*of.service);
            service.or_else(|| self.connections.pod_at(at.ip()))
        };
        self.compare(calls, |(_, of), flow, to| {
            let is_fallback = of.mostly(|event| event.circumstances.fallback == Some(to));
            let own = of.called.filter(|at| at.port() == to.port());
            let own = own.and_then(|at| name(at).or_else(|| of.service()).or(of.called_pod()));
            Some(&*flow.pod) == of.pod
                && to.ip().to_canonical().is_ipv6() != is_ipv6
                && (is_fallback || own.is_some() && own == name(to))
        })?;
        Some(Group::Family(is_ipv6))
    }

    fn pods_or_host(&self, calls: &[Call<'a, '_>]) -> Option<Group<'a>> {
        let uses_host = |(node, of): &Call| {
            let source = of.events.last()?.host()?;
            Some(of.owner()?.is_host() || node.own_addresses().any(|own| own == source))
        };
        let kinds: BTreeSet<bool> = calls.iter().map(uses_host).collect::<Option<_>>()?;
        let from_host = kinds.first().copied().filter(|_| kinds.len() == 1)?;
        // A flow does not show whether its pod uses the host network, unless the API server does.
        let is_host_flow = |flow: &Flow| {
            let mut hosts = self.connections.directory.hosts.iter();
            OwnerRef::of(&flow.pod).is_host()
                || hosts.any(|of| of.pod.as_ref() == Some(&flow.pod) && of.addresses.is_empty())
        };
        let has_working_peer = |call: &Call<'a, '_>| {
            working(call).any(|(flow, to)| {
                Some(to) == call.1.called
                    && is_host_flow(flow) == from_host
                    && !self.failing.contains(&(&*flow.pod, to))
            })
        };
        self.compare(calls, |(_, of), flow, to| {
            Some(to) == of.called && is_host_flow(flow) != from_host
        })?;
        (!calls.iter().any(has_working_peer)).then_some(Group::Pods(!from_host))
    }
}

/// What the called addresses share.
fn only<T: Ord + Copy>(calls: &[Call], part: impl Fn(SocketAddr) -> T) -> Option<T> {
    let all: BTreeSet<T> = calls
        .iter()
        .filter_map(|(_, of)| of.called.map(&part))
        .collect();
    all.first().copied().filter(|_| all.len() == 1)
}

/// With many requests on each connection, chance alone lets nearly all failures hit a later one.
fn later_requests<'a>(calls: &[Call<'a, '_>]) -> Option<Group<'a>> {
    let (mut first, mut later) = (Tally::default(), Tally::default());
    // The closes and the resets of one client are two symptoms with the same flows.
    let mut counted = BTreeSet::new();
    for (node, of) in calls {
        matches!(of.what, What::Established(Outcome::Closed | Outcome::Reset)).then_some(())?;
        // An answer that was cut off counts as a turn too, even the first.
        let failed_later = of.events.count(|event| {
            event.dialogue.is_later() && event.dialogue.ending != Some(Ending::CutOff)
        });
        (failed_later == of.events.total()).then_some(())?;
        later.failed = later.failed.saturating_add(failed_later);
        if !counted.insert((of.pod, of.called)) {
            continue;
        }
        let flows = node.evidence.counters.snapshot.flows.iter();
        let own = flows.filter(|flow| Some(&*flow.pod) == of.pod && flow.called() == of.called);
        for traffic in own.map(|flow| &flow.traffic) {
            // In other protocols, a handshake or a greeting comes before the first request.
            traffic.protocols.has(Protocol::Http).then_some(())?;
            let answered = traffic.connections().min(traffic.answers);
            first.all = first.all.saturating_add(answered);
            later.all = later.all.saturating_add(traffic.answers - answered);
        }
    }
    later.all = later.all.saturating_add(later.failed);
    (first.all > 0 && later.fails_more_than(first)).then_some(Group::LaterRequests(first.all))
}
