//! Several paths lose packets, and all of them use the link of one node. That also explains a few timeouts on these paths.

use std::cell::LazyCell;

use tracer_model::{
    event::Signal,
    flow::{Side, Traffic},
};

use crate::causes::diagnoses::{Diagnoses, of_all_nodes};
use crate::causes::explanation::UNKNOWN;
use crate::causes::network::bad_path::LOSS;
use crate::causes::prelude::*;
use crate::causes::proposals::{Proposals, Proposed};
use crate::evidence::cluster::{Cluster, Node};
use crate::evidence::traffic::{Connections, links::LossyLink};
use crate::thresholds::ratio;

pub(super) fn explain<'a>(
    cluster: &Cluster<'a>,
    diagnoses: &'a [Diagnoses<'a>],
    so_far: &Proposed<'a>,
) -> Proposals<'a> {
    if !cluster.is_simultaneous {
        return Proposals::new();
    }
    let connections = &cluster.connections;
    let link = LazyCell::new(|| connections.lossy_link());
    let lacking = of_all_nodes(diagnoses).filter(|(place, _, own)| {
        [LOSS, UNKNOWN].contains(&own.id) && so_far.latest(place).is_none_or(|of| of.hop.is_none())
    });
    let found = lacking.filter_map(|(place, symptom, own)| {
        let link = link.as_ref()?;
        fits(connections, link, cluster.nodes[place.node], symptom, own)
            .then(|| (place, explanation(link, own)))
    });
    found.collect()
}

fn fits(
    connections: &Connections,
    link: &LossyLink,
    node: Node,
    symptom: &Symptom,
    cause: &Explanation,
) -> bool {
    let crosses = |to| connections.crosses(link, node.name, to);
    if cause.id == LOSS {
        // A Service's address is on no node.
        let is_likely = link.peers.contains(&node.name);
        return cause
            .objects
            .iter()
            .any(|of| matches!(of, Object::Host(to) if crosses(*to).unwrap_or(is_likely)));
    }
    let (Some(pod), Some(called), Some(server)) = (symptom.pod, symptom.called, symptom.server)
    else {
        return false;
    };
    let calls = if symptom.lookup_cause().is_some() {
        node.evidence.counters.attempts(pod, Signal::Dns)
    } else {
        let flows = Side::ALL
            .into_iter()
            .flat_map(|side| connections.of_pod(pod, side));
        let flows = flows.filter(|of| {
            of.address == called.ip() && (symptom.is_server_end || of.port == called.port())
        });
        flows.map(|of| &of.traffic).sum::<Traffic>().calls()
    };
    // A call needs a packet in each direction. A server that is down fails more calls than that explains.
    let expected = 2.0 * ratio(link.lossy.resent, link.lossy.packets) * calls as f64;
    cause.hop.is_none()
        && symptom.lacks_answer()
        && crosses(server.ip()) == Some(true)
        && symptom.failed as f64 <= expected
}

fn explanation<'a>(link: &LossyLink<'a>, own: &'a Explanation<'a>) -> Explanation<'a> {
    let (node, why) = (link.node, link.evidence());
    let describe = move |case: &Case| Description {
        headline: format!(
            "the link of node {node} {} packets",
            case.tense("loses", "lost")
        ),
        why: why.clone(),
        unknown: Some("whether its card, its cable or the switch loses them".into()),
        commands: ["ip -s link", "tc -s qdisc"].map(Command::check).into(),
        ..(own.describe)(case)
    };
    Explanation::inferred(LOSS, Hop::Network, own.blame, describe)
        .of([Object::Name(node)])
        .with_rule(Rule::PathDegraded)
        .seen_on(node)
}
