//! Calls go to an address that no pod has. Only the address's own node knows that, and it may drop nothing: it sends the
//! packets on by its default route.

use std::net::IpAddr;

use super::Flow;
use crate::causes::network::next_hop;
use crate::causes::old_address::{DELETED_POD, Keeper, OldAddress, Owner, RULE};
use crate::causes::prelude::*;
use crate::evidence::cluster::Cluster;
use crate::locate::calls::Reaction;
use crate::thresholds::{NODE_FOLLOWS_ENDPOINTS, SKEW};

pub(super) fn explain<'a>(cluster: &Cluster<'a>, flow: &Flow<'a>) -> Option<Explanation<'a>> {
    let calls = &flow.calls;
    let (address, node) = (calls.server?.ip(), cluster.node(calls.node()?)?);
    let known = &node.evidence.counters.snapshot.addresses;
    let former = known
        .former
        .iter()
        .find(|of| of.address == address)
        .map(|of| &*of.last_owner);
    let is_vacant = !known.pods.as_ref()?.contains(&address) && !known.node.contains(&address);
    // What the pod refused while it ended is the start of the same fault. Behind a Service, refusals have a cause of their own.
    let was_ending =
        former.is_some() && calls.reaction == Reaction::Refusal && calls.service.is_none();
    // A port that was closed long before has another fault.
    let counters = &node.evidence.counters;
    let left = node.evidence.lives.left(address, counters.now);
    let began_with_end = left.is_some_and(|at| calls.ages[0] <= counters.age(at) + SKEW);
    let is_lost = match calls.range_node {
        Some(_) => {
            was_ending && began_with_end
                || matches!(calls.reaction, Reaction::Silence | Reaction::Other)
        }
        // The client's node has learned the name while the pod ended, and had no request left to see that it is gone.
        None => {
            former.is_some()
                && former == calls.server_pod
                && (was_ending || calls.reaction == Reaction::Silence)
        }
    };
    if !is_lost || !is_vacant || former.is_none() && may_be_gateway(address) {
        return None;
    }
    // Only a rule sends new connections there. A lookup may follow an old entry of connection tracking.
    let is_new = flow.seen.symptom.connect_result().is_some();
    let lasts = calls.ages[0] - calls.ages[1] >= NODE_FOLLOWS_ENDPOINTS && !flow.is_over;
    let symptom = flow.seen.symptom;
    // An open connection stays with its pod, whatever the Service's endpoints are now.
    let keeper = match calls.service {
        Some(_) if is_new && lasts => Keeper::Rule,
        Some(_) if !matches!(symptom.what, What::Established(_)) => Keeper::Unclear,
        _ => Keeper::Client,
    };
    let is_brief = calls.range_node.is_none() && !lasts && matches!(keeper, Keeper::Unclear);
    let owner = match former {
        Some(pod) if is_brief => Owner::Ending(pod),
        Some(pod) => Owner::Deleted(pod, None),
        None => Owner::Unused,
    };
    let entry = symptom
        .route
        .as_ref()
        .and_then(|route| cluster.node(route.entry?));
    let old = OldAddress {
        service: calls.service,
        home: Some(node.name),
        ..OldAddress::of(
            entry.unwrap_or(flow.node).evidence,
            symptom,
            (keeper, owner),
            calls.server?,
        )
    };
    let explanation = old.explanation();
    let is_rule = explanation.id == RULE;
    // Calls through a Service and direct calls to the address are one fault.
    Some(Explanation {
        family: DELETED_POD,
        objects: vec![Object::Host(address)],
        ..explanation
            .inferred_if(is_rule)
            .misdirecting()
            .builds_on(&[next_hop::ID])
            .seen_on(node.name)
    })
}

/// Network plugins keep the first addresses of a range for the node's own devices.
fn may_be_gateway(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.octets()[3] <= 2,
        IpAddr::V6(address) => address.segments()[7] <= 2,
    }
}
