//! Calls go to an address that no pod has. Only the address's own node knows that, and it may drop nothing: it sends the
//! packets on by its default route.

use std::net::IpAddr;

use super::Flow;
use crate::causes::network::next_hop;
use crate::causes::prelude::*;
use crate::causes::server_pod::deleted_pod;
use crate::causes::service::deleted_backend::{RULE, UNCLEAR};
use crate::evidence::cluster::Cluster;
use crate::locate::calls::Reaction;
use crate::thresholds::{NODE_FOLLOWS_ENDPOINTS, SKEW};
use crate::words::parse_time;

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
    let left =
        parse_time(&counters.snapshot.time).and_then(|now| node.evidence.lives.left(address, now));
    let began_with_end = left.is_some_and(|at| calls.ages[0] <= counters.age(at) + SKEW);
    let is_lost = match calls.range_node {
        Some(_) => {
            was_ending && began_with_end
                || matches!(calls.reaction, Reaction::Silence | Reaction::Other)
        }
        // The client's node has learned the name while the pod ended, and had no request left to see that it is gone, or
        // is an older agent.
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
    // An open connection stays with its pod, whatever the Service's endpoints are now.
    let service = calls.service.filter(|_| !is_established(flow.seen.symptom));
    let (id, hop) = match service {
        Some(_) if is_new && lasts => (RULE, Hop::Service),
        Some(_) => (UNCLEAR, Hop::Service),
        None => (deleted_pod::ID, Hop::ServerPod),
    };
    let is_brief = calls.range_node.is_none() && !lasts;
    let describe = move |case: &Case| {
        let mut words = describe(case, address, (node.name, former), service);
        if let Some(service) = service.filter(|_| is_brief) {
            words.headline =
                format!("calls for Service {service} went to a pod that was being deleted");
            words.commands = Command::of_object("describe service", service, "")
                .into_iter()
                .collect();
        }
        words
    };
    let explanation = Explanation::observed(id, hop, Blame::Elsewhere, describe);
    // A look shows whether a rule or an old conntrack entry sends the calls there.
    let explanation = explanation
        .lacking_facts(service.is_some())
        .inferred_if(id == RULE)
        .misdirecting()
        .builds_on(&[next_hop::ID]);
    Some(Explanation {
        family: deleted_pod::ID,
        ..explanation.of([Object::Host(address)]).seen_on(node.name)
    })
}

const fn is_established(symptom: &Symptom) -> bool {
    matches!(symptom.what, What::Established(_))
}

fn describe(
    case: &Case,
    address: IpAddr,
    (node, former): (&str, Option<&str>),
    service: Option<&str>,
) -> Description {
    let call = case.tense("call", "called");
    let (mut headline, why, unknown) = match former {
        Some(pod) => (
            format!("{pod} was deleted, but clients still {call} its address"),
            format!("{address} was the address of {pod} on node {node}, and no pod has it now"),
            None,
        ),
        None => (
            format!(
                "clients {call} {address}, which no pod {has}",
                has = case.tense("has", "had")
            ),
            format!(
                "the address is in the range of node {node}, and none of its pods has it: usually the pod was deleted"
            ),
            Some("which pod had the address, if any: the node does not remember one".into()),
        ),
    };
    if let Some(service) = service {
        let target = former.map_or("an unused address", |_| "a deleted pod");
        headline = format!(
            "{} still {} {target} for Service {service}",
            (case.main().route.as_ref().and_then(|route| route.entry))
                .map_or_else(|| case.node(), |entry| format!("node {entry}")),
            case.tense("uses", "used")
        );
    }
    let advice = "if it lacks that address, read the log of the node's kube-proxy";
    let endpoints = service
        .and_then(|service| Command::of_object("describe service", service, ""))
        .map(|of| of.note(advice));
    let remedy = if case.symptoms.iter().all(|of| is_established(of)) {
        "it must notice that the old connection is dead, and connect again"
    } else {
        "find out where it gets this address"
    };
    let logs =
        || Command::of_object("logs", case.main().pod?, " --tail=50").map(|of| of.note(remedy));
    let command = endpoints
        .or_else(logs)
        .unwrap_or_else(|| Command::kubectl("get pods -A -o wide"));
    Description {
        headline,
        why,
        unknown,
        commands: vec![command],
        ..Description::default()
    }
}

/// Network plugins keep the first addresses of a range for the node's own devices.
fn may_be_gateway(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.octets()[3] <= 2,
        IpAddr::V6(address) => address.segments()[7] <= 2,
    }
}
