//! What the nodes know about the packets between them. A call through a Service shows its nodes at the server's end.

use std::collections::HashSet;
use std::net::IpAddr;

use tracer_model::facts::{QueryPath, QueryResult, QuerySample};
use tracer_model::flow::{Side, Traffic};

use crate::causes::explanation::Certainty;
use crate::causes::prelude::*;
use crate::evidence::cluster::{Cluster, Node};
use crate::locate::links::{Ends, Sample, Tries};
use crate::thresholds::{MOST_CALLS, OVER_AFTER, QUICK_ROUND_TRIP, ratio};

/// True if the cause says no more than that packets may be lost.
pub(super) fn is_unexplained(cause: &Explanation) -> bool {
    cause.blame > Blame::Nobody
        && match cause.hop {
            None => cause.certainty == Certainty::Unknown || cause.may_be_loss,
            Some(hop) => hop == Hop::Network && cause.certainty != Certainty::Observed,
        }
}

/// The address at the other end.
pub(super) fn address(symptom: &Symptom) -> Option<IpAddr> {
    symptom
        .server
        .map(|server| server.ip())
        .or(symptom.path.map(|path| path.to))
}

/// For an address that is on no node. An agent knows only the Services at which calls have failed.
pub(super) fn may_be_service(cluster: &Cluster, from: &str, to: IpAddr) -> bool {
    let is_private = match to {
        IpAddr::V4(to) => to.is_private(),
        IpAddr::V6(to) => to.is_unique_local(),
    };
    is_private
        || cluster
            .node(from)
            .is_some_and(|node| node.evidence.is_service(to))
}

/// The node at the other end, if it is known.
pub(super) fn other_node<'a>(cluster: &Cluster<'a>, symptom: &Symptom<'a>) -> Option<&'a str> {
    cluster
        .connections
        .node_at(address(symptom)?)
        .or_else(|| symptom.peer_node())
}

pub(super) fn ends<'a>(cluster: &Cluster<'a>, nodes: [&'a str; 2]) -> Ends<'a> {
    let [one, other] = nodes.map(|node| cluster.connections.zone_of(node));
    Ends {
        nodes,
        zones: one.zip(other).map(Into::into),
    }
}

/// The sampled lookups of all clients, each with its node.
pub(super) fn query_paths<'a>(
    cluster: &Cluster<'a>,
) -> impl Iterator<Item = (&'a str, &'a QueryPath)> {
    let of_node = |&node: &Node<'a>| {
        node.evidence
            .facts()
            .names
            .paths
            .iter()
            .map(move |path| (node.name, path))
    };
    cluster.nodes.iter().flat_map(of_node)
}

/// The number of other nodes whose pods ask the DNS servers of this node, and that report no trouble with their lookups.
pub(super) fn healthy_dns_clients(cluster: &Cluster, server: &str) -> usize {
    let samples = cluster
        .node(server)
        .into_iter()
        .flat_map(|node| &node.evidence.facts().names.queries);
    let clients = samples.flat_map(|sample| &sample.quick_clients);
    let nodes = clients.filter_map(|client| cluster.node(cluster.connections.node_at(*client)?));
    let healthy =
        nodes.filter(|node| node.name != server && node.evidence.facts().names.paths.is_empty());
    healthy.map(|node| node.name).collect::<HashSet<_>>().len()
}

/// `count` also gets the client's node, and the server's sample, which alone can show that the server is not at fault.
fn of_lookups<'a>(
    cluster: &Cluster<'a>,
    count: impl Fn(&QueryPath, Node, &QuerySample) -> Option<Tries>,
) -> impl Iterator<Item = Sample<'a>> {
    query_paths(cluster).filter_map(move |(node, path)| {
        let other = cluster.node(
            cluster
                .connections
                .node_at(path.server)
                .filter(|other| *other != node)?,
        )?;
        let mut served = other.evidence.facts().names.queries.iter();
        let served = served.find(|sample| {
            sample.side == Side::Server && sample.addresses.contains(&path.server)
        })?;
        Some(Sample {
            ends: ends(cluster, [node, other.name]),
            pod: &path.pod,
            peer: path.server,
            tries: count(path, cluster.node(node)?, served)?,
        })
    })
}

fn of_flows<'a>(
    cluster: &Cluster<'a>,
    count: impl Fn(&Traffic) -> Option<Tries>,
) -> Vec<Sample<'a>> {
    let connections = &cluster.connections;
    let samples = connections.all().filter_map(|(node, flow)| {
        let other = connections
            .node_at(flow.address)
            .filter(|_| !flow.via_proxy)?;
        Some(Sample {
            ends: ends(cluster, [node, other]),
            pod: &flow.pod,
            peer: flow.address,
            tries: count(&flow.traffic)?,
        })
    });
    samples.collect()
}

/// Each flow that sends, and each path of lookups, is one try.
pub(super) fn delays<'a>(cluster: &Cluster<'a>) -> Vec<Sample<'a>> {
    let one = |is_delayed: bool| Tries {
        all: 1,
        bad: is_delayed.into(),
    };
    let mut samples = of_flows(cluster, |traffic| {
        let is_delayed = traffic.usual_round_trip_seconds.is_some();
        // A flow that has always been slow may be younger than the delay.
        let is_quick = traffic
            .round_trip_seconds
            .is_some_and(|seconds| seconds < QUICK_ROUND_TRIP);
        ((is_delayed || is_quick) && (traffic.packets > 0 || traffic.ended() > 0))
            .then(|| one(is_delayed))
    });
    samples.extend(of_lookups(cluster, |path, _, served| {
        served
            .quick_clients
            .contains(&path.client)
            .then(|| one(path.delay.is_some()))
    }));
    samples
}

/// Packets with data, SYNs and queries. Both directions count together, because a lost reply makes the other end send again.
pub(super) fn losses<'s, 'a: 's>(
    cluster: &Cluster<'a>,
    failures: impl Iterator<Item = (Node<'a>, &'s Symptom<'a>, &'s Explanation<'a>)>,
) -> Vec<Sample<'a>> {
    let mut samples = of_flows(cluster, |traffic| {
        // An older agent counts only all that it sends again.
        let bad = if traffic.timeouts.is_some() {
            traffic.repaired_losses()?
        } else {
            traffic.resent
        };
        (ratio(traffic.timeouts.unwrap_or(bad), traffic.packets) < MOST_CALLS).then(|| Tries {
            all: traffic.packets_during_loss().max(bad),
            bad,
        })
    });
    samples.extend(of_lookups(cluster, lost_queries));
    // A node that is known to drop packets has a finding of its own.
    let mut dropping = HashSet::new();
    for (node, symptom, cause) in failures {
        if cause.blame >= Blame::Node && cause.hop != Some(Hop::ServerPod) {
            dropping.insert(node.name);
        } else if is_unexplained(cause) {
            samples.extend(of_calls(cluster, node, symptom));
        }
    }
    samples.retain(|sample| !sample.ends.nodes.iter().any(|node| dropping.contains(node)));
    samples
}

/// A resolver that asks two servers does not wait for the second answer, so only lookups that have suffered count. Each query
/// that the server has not answered in time may be one of these.
fn lost_queries(path: &QueryPath, client: Node, served: &QuerySample) -> Option<Tries> {
    let kinds = [FailureKind::Dns, FailureKind::Slow].map(|kind| kind(dns::Cause::NoAnswer));
    let episodes = kinds
        .into_iter()
        .filter_map(|kind| client.evidence.counters.active(Some(&path.pod), kind));
    let suffered = episodes.fold(0, |sum, episode| episode.recent_failed.saturating_add(sum));
    let late = served
        .groups
        .iter()
        .filter(|group| matches!(group.result, QueryResult::Slow | QueryResult::Silent));
    let bad = late.fold(path.unanswered.min(suffered), |bad, group| {
        bad.saturating_sub(group.count)
    });
    (ratio(path.unanswered, path.queries) < MOST_CALLS).then_some(Tries {
        all: path.queries,
        bad,
    })
}

/// SYNs that were repeated with success. For an older agent, which has no paths of queries, also lost queries to a server that
/// answers all that it gets. The pod's calls to all servers count as tries, so the true share may be higher.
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
        FailureKind::Dns(dns::Cause::NoAnswer) | FailureKind::Slow(dns::Cause::NoAnswer)
            if node.evidence.facts().names.paths.is_empty() =>
        {
            let prompt = &cluster.node(other)?.evidence.facts().prompt_dns_servers;
            prompt
                .iter()
                .any(|pod| Some(&**pod) == symptom.called_pod())
                && node.evidence.counters.age(episode.last_success?) < OVER_AFTER
        }
        _ => false,
    };
    let tries = Tries {
        all: episode.recent_attempts,
        bad: symptom.failed,
    };
    (is_on_the_way && tries.share() < MOST_CALLS).then_some(Sample {
        ends: ends(cluster, [node.name, other]),
        pod: symptom.pod?,
        peer: symptom.server?.ip(),
        tries,
    })
}
