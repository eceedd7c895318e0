//! Chooses the flows of an observation. A healthy node sends none for a question about another node or the cluster.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::net::Ipv4Addr;

use crate::{
    flow::{Flow, Side},
    question::Scope,
    snapshot::Snapshot,
};

/// A node with fewer timeouts in the window adds nothing to a comparison of links.
const FEWEST_TIMEOUTS: u64 = 2;

/// A test for the flows that an observation has even if their pods have no event. The judge compares only those across nodes,
/// so that a whole recording gives the same verdict.
///
/// The node of a server does not know the addresses of the pods that are asked for, so any flow may be theirs. A question about
/// a Service goes to all nodes, so only those with failures send them all. A node that loses packets needs its other flows to
/// show which paths are clean.
pub fn compared_flows<'a>(
    snapshot: &Snapshot,
    scope: &'a Scope,
) -> impl Fn(&Flow) -> bool + use<'a> {
    let has_failures = snapshot
        .total
        .episodes
        .iter()
        .any(|of| of.recent_failed > 0)
        || snapshot
            .flows
            .iter()
            .any(|of| of.traffic.failed() > 0 || !of.traffic.errors.is_empty());
    let traffic = || snapshot.flows.iter().map(|flow| &flow.traffic);
    let timeouts = traffic()
        .filter_map(|traffic| traffic.timeouts)
        .fold(0, u64::saturating_add);
    let is_slowed = timeouts >= FEWEST_TIMEOUTS
        || traffic().any(|traffic| traffic.usual_round_trip_seconds.is_some());
    let needs_all = is_slowed
        || scope.is_specific() && (has_failures || !scope.asks_all_nodes())
        || (snapshot.node_facts.bad_paths.iter()).any(|of| of.loss.is_some());
    let is_asked = scope.has_node(&snapshot.node);
    move |flow| {
        needs_all || is_of_subject(flow, scope) || is_asked && !flow.traffic.errors.is_empty()
    }
}

fn is_of_subject(flow: &Flow, scope: &Scope) -> bool {
    scope.has_pod(&flow.pod) || flow.last_owner.as_ref().is_some_and(|of| scope.has_pod(of))
}

/// `named`: the pods that events name.
pub(super) fn keep(snapshot: &mut Snapshot, scope: &Scope, named: &HashSet<String>) {
    // `calls` shows all flows of a node that is asked for by name.
    if scope.node() == Some(&snapshot.node) {
        return;
    }
    let is_compared = compared_flows(snapshot, scope);
    // Events may be lost, and a client outside the cluster has no flow.
    let has_failures = |of: &Flow| {
        of.traffic.counts().failed > 0 || of.past.as_ref().is_some_and(|past| past.hangs)
    };
    let flows = &mut snapshot.flows;
    flows.retain(|of| named.contains(&of.pod) || is_compared(of) || has_failures(of));
    flows.shrink_to_fit();
}

/// Keeps at most so many destinations: first those that the subject calls, then those that end on the node, then those of UDP, then the busiest.
pub(super) fn shorten_destinations(snapshot: &mut Snapshot, scope: &Scope, most: usize) {
    let own = snapshot.flows.iter().filter(|of| scope.has_pod(&of.pod));
    let called: HashSet<_> = own.filter_map(Flow::called).collect();
    let all = &mut snapshot.node_facts.destinations;
    all.sort_by_key(|of| {
        let ends_here = of.receivers.iter().any(|to| to.address == of.called);
        Reverse((called.contains(&of.called), ends_here, of.is_udp))
    });
    all.truncate(most);
}

/// Keeps at most so many. The least important ones become sums without an address, so that their pods' totals stay right.
pub(super) fn shorten(snapshot: &mut Snapshot, scope: &Scope, most: usize) {
    let flows = &mut snapshot.flows;
    if flows.len() <= most {
        return;
    }
    let rank = |of: &Flow| {
        Reverse((
            is_of_subject(of, scope),
            of.traffic.failed() > 0 || of.traffic.waiting > 0,
            !of.traffic.errors.is_empty(),
            of.side == Side::Server && !of.address.is_loopback(),
            of.traffic.calls(),
        ))
    };
    flows.sort_by_cached_key(|of| (of.address.is_unspecified(), rank(of)));
    let rest = flows.split_off(most * 3 / 4);
    let mut groups: BTreeMap<_, Vec<&Flow>> = BTreeMap::new();
    for flow in rest.iter().filter(|of| !of.is_inside_pod()) {
        let port = if flow.side == Side::Server {
            flow.port
        } else {
            0
        };
        let key = (
            (&flow.pod, flow.pod_replaced),
            flow.side,
            port,
            flow.via_proxy,
        );
        groups.entry(key).or_default().push(flow);
    }
    let sums = groups.into_iter().map(|((_, _, port, _), all)| Flow {
        address: Ipv4Addr::UNSPECIFIED.into(),
        port,
        last_owner: None,
        past: None,
        containers: all.iter().flat_map(|of| of.containers.clone()).collect(),
        traffic: all.iter().map(|of| &of.traffic).sum(),
        ..all[0].clone()
    });
    let mut sums: Vec<Flow> = sums.collect();
    sums.sort_by_cached_key(rank);
    flows.extend(sums);
    let inside_pods = rest.iter().filter(|of| of.is_inside_pod()).count();
    let omitted = inside_pods + flows.len().saturating_sub(most);
    snapshot.flows_omitted = snapshot.flows_omitted.saturating_add(omitted as u64);
    flows.truncate(most);
}
