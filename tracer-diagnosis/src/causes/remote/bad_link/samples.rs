//! What the nodes know about the packets between them. A call through a Service shows its nodes at the server's end.

use std::collections::HashSet;

use tracer_model::flow::Traffic;

use crate::causes::explanation::{Certainty, UNKNOWN};
use crate::causes::prelude::*;
use crate::evidence::cluster::{Cluster, Node};
use crate::locate::links::{Sample, Tries};
use crate::thresholds::{MOST_CALLS, OVER_AFTER};
use crate::words::parse_time;

/// True if the cause says no more than that packets may be lost.
pub(super) fn is_unexplained(cause: &Explanation) -> bool {
    cause.blame > Blame::Undecided
        && (cause.id == UNKNOWN && cause.hop.is_none()
            || cause.hop == Some(Hop::Network) && cause.certainty != Certainty::Observed)
}

/// The address at the other end.
pub(super) fn address(symptom: &Symptom) -> Option<std::net::IpAddr> {
    symptom
        .server
        .map(|server| server.ip())
        .or(symptom.path.map(|path| path.to))
}

/// The node at the other end, if it is known.
pub(super) fn other_node<'a>(cluster: &Cluster<'a>, symptom: &Symptom<'a>) -> Option<&'a str> {
    cluster
        .connections
        .node_at(address(symptom)?)
        .or_else(|| symptom.peer()?.node.as_deref())
}

fn of_flows<'a>(
    cluster: &Cluster<'a>,
    count: impl Fn(&Traffic) -> Option<Tries>,
) -> Vec<Sample<'a>> {
    let connections = &cluster.connections;
    let samples = connections.all().filter_map(|(node, flow)| {
        let other = connections
            .node_at(flow.address)
            .filter(|other| *other != node && !flow.via_proxy)?;
        Some(Sample {
            nodes: [node, other],
            pod: &flow.pod,
            peer: flow.address,
            tries: count(&flow.traffic)?,
        })
    });
    samples.collect()
}

/// Each flow with new connections is one try.
pub(super) fn delays<'a>(cluster: &Cluster<'a>) -> Vec<Sample<'a>> {
    of_flows(cluster, |traffic| {
        let is_delayed = traffic.usual_round_trip_seconds.is_some();
        (is_delayed || traffic.ended() > 0).then_some(Tries {
            all: 1,
            bad: is_delayed.into(),
        })
    })
}

/// Packets with data, SYNs and queries. Both directions count together, because a lost reply makes the other end send again.
pub(super) fn losses<'s, 'a: 's>(
    cluster: &Cluster<'a>,
    failures: impl Iterator<Item = (Node<'a>, &'s Symptom<'a>, &'s Explanation<'a>)>,
) -> Vec<Sample<'a>> {
    let mut samples = of_flows(cluster, |traffic| {
        // An older agent counts only all that it sends again.
        let bad = if traffic.timeouts.is_some() {
            traffic.repaired_timeouts()?
        } else {
            traffic.resent
        };
        Some(Tries {
            all: traffic.packets,
            bad,
        })
        .filter(|tries| tries.share() < MOST_CALLS)
    });
    // A node that is known to drop packets has a finding of its own.
    let mut dropping = HashSet::new();
    for (node, symptom, cause) in failures {
        if cause.blame >= Blame::Node && cause.hop != Some(Hop::ServerPod) {
            dropping.insert(node.name);
        } else if is_unexplained(cause) {
            samples.extend(of_calls(cluster, node, symptom));
        }
    }
    samples.retain(|sample| !sample.nodes.iter().any(|node| dropping.contains(node)));
    samples
}

/// SYNs that were repeated with success, and lost queries to a server that answers all that it gets. The pod's calls to all
/// servers count as tries, so the true share may be higher.
fn of_calls<'a>(
    cluster: &Cluster<'a>,
    node: Node<'a>,
    symptom: &Symptom<'a>,
) -> Option<Sample<'a>> {
    let (episode, other) = (
        symptom.episode?,
        other_node(cluster, symptom).filter(|other| *other != node.name)?,
    );
    let is_on_the_way = match symptom.counted()? {
        FailureKind::SynLost => true,
        FailureKind::Dns(dns::Cause::NoAnswer) | FailureKind::Slow(dns::Cause::NoAnswer) => {
            let prompt = &cluster.node(other)?.evidence.facts().prompt_dns_servers;
            prompt
                .iter()
                .any(|pod| Some(&**pod) == symptom.called_pod())
                && node
                    .evidence
                    .counters
                    .age(parse_time(episode.last_success.as_ref()?)?)
                    < OVER_AFTER
        }
        _ => false,
    };
    let tries = Tries {
        all: episode.recent_attempts,
        bad: symptom.failed,
    };
    (is_on_the_way && tries.share() < MOST_CALLS).then_some(Sample {
        nodes: [node.name, other],
        pod: symptom.pod?,
        peer: symptom.server?.ip(),
        tries,
    })
}
