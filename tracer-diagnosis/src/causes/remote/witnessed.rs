//! Another node has seen where the calls end, so its cause is theirs.

use super::Flow;
use crate::causes::explanation::{Certainty, PORT_CLOSED};
use crate::causes::prelude::*;
use crate::causes::server_pod::port_closed::closed::{
    Closed, MAY_BE_SIDECAR, NOT_YET, OTHER_PORT, TARGET_PORT, WRONG_POD, answers_none,
};
use crate::locate::witness::{Fit, Sighting};
use crate::words::list;

pub(super) fn explain<'a>(flow: &Flow<'a>, sighting: Sighting<'a>) -> Option<Explanation<'a>> {
    let Sighting { witness, fit, .. } = sighting;
    let (own, theirs) = (flow.seen.cause, witness.fault.cause());
    if own.certainty == Certainty::Observed && theirs.certainty == Certainty::Unknown {
        return None;
    }
    // The other node may take itself for the client's.
    let hop = theirs.hop.map(|hop| match hop {
        Hop::ClientNode | Hop::ClientPod => Hop::ServerNode,
        hop => hop,
    });
    let (reached, how) = match hop {
        Some(Hop::ServerPod) => (Hop::ServerPod, "the packets reached the pod"),
        _ => (Hop::ServerNode, "the packets reached the other node"),
    };
    let sends = flow.calls.service.zip(
        flow.calls
            .server
            .or(sighting.calls.and_then(|of| of.server)),
    );
    let sends = sends.filter(|_| hop == Some(Hop::ServerPod));
    let is_traced = flow
        .seen
        .symptom
        .is_dropped_in_trace(witness.node.name, &DropReason::NeighCreatefail);
    let describe = move |case: &Case| {
        let mut description = there(case, sighting);
        let sends = sends.map(|(service, to)| {
            format!(
                "Service {service} {sends} the calls to {to}; ",
                sends = case.tense("sends", "sent")
            )
        });
        description.why = format!(
            "{}{}. {}",
            sends.unwrap_or_default(),
            description.why,
            proof(sighting, is_traced)
        );
        description
    };
    let explanation = Explanation {
        hop,
        cause_node: Some(witness.node.name),
        reached: (fit != Fit::Node).then_some((reached, how)),
        is_partial: false,
        may_spread: false,
        rule: None,
        rivals: Vec::new(),
        ..theirs.described(describe)
    };
    let explanation = explanation.inferred_if(fit == Fit::Node && !is_traced);
    Some(if matches!(own.id, TARGET_PORT | WRONG_POD) {
        of_service(own, sighting, explanation)
    } else {
        of_target_port(flow, of_selector(flow, sighting, explanation))
    })
}

/// The fault in the words of the node that has seen it.
fn there(case: &Case, Sighting { witness, .. }: Sighting) -> Description {
    let symptoms: Vec<&Symptom> = witness.fault.symptoms().collect();
    let case = Case {
        is_over: case.is_over,
        is_repaired: case.is_repaired,
        is_elsewhere: true,
        directory: case.directory,
        ..Case::of(witness.node.evidence, &symptoms)
    };
    let mut description = crate::causes::describe(witness.fault.cause(), &case);
    let main = case.main();
    description.figures.extend(figures([
        (
            "drop_reason",
            json!(main.dropped.as_ref().map(|of| &of.reason)),
        ),
        ("server_pod", json!(main.server_pod)),
    ]));
    if description.commands.is_empty() {
        description.commands.push(case.events());
    }
    description
}

fn proof(Sighting { witness, fit, .. }: Sighting, is_traced: bool) -> String {
    let name = witness.node.name;
    match fit {
        Fit::Calls => format!("Node {name} has seen the same calls"),
        Fit::Client => format!("Node {name} has seen this client's packets at the same time"),
        Fit::Server => format!("Node {name} has seen this server fail at the same time"),
        Fit::Tunnel => {
            format!("These packets are the tunnel from the client's node to node {name}")
        }
        Fit::Node if is_traced => format!("A trace has seen node {name} drop these calls"),
        Fit::Node => format!("The server is on node {name}, which has not shown these very calls"),
    }
}

/// The client's node has read the Service in the API server. That says more than the closed port which confirms it.
fn of_service<'a>(
    own: &'a Explanation<'a>,
    sighting: Sighting<'a>,
    closed: Explanation<'a>,
) -> Explanation<'a> {
    if closed.family != PORT_CLOSED {
        return closed;
    }
    let describe = move |case: &Case| {
        let (mut description, theirs) = ((own.describe)(case), there(case, sighting));
        description.why = format!(
            "{}. On node {}, {}",
            description.why, sighting.witness.node.name, theirs.why
        );
        description.unknown = theirs.unknown;
        description.commands.extend(theirs.commands);
        description.figures.extend(theirs.figures);
        description
    };
    let explanation = Explanation {
        id: own.id,
        hop: own.hop,
        waits_for: None,
        ..closed.described(describe)
    };
    explanation.of(own.objects.iter().copied())
}

/// The pod's node sees calls at a port without a listener. Only the client's node knows that a Service has chosen that port.
fn of_target_port<'a>(flow: &Flow<'a>, closed: Explanation<'a>) -> Explanation<'a> {
    let (evidence, symptom) = (flow.node.evidence, flow.seen.symptom);
    let backends = Closed::of(evidence, symptom).backends;
    // If a pod declares the port or answers there, the Service is right and this pod is not.
    let backends = backends
        .filter(|of| closed.id == OTHER_PORT && !of.is_declared && answers_none(evidence, symptom));
    let Some((backends, service)) = backends.zip(flow.calls.service) else {
        return closed;
    };
    let general = closed.describe.clone();
    let explanation = closed.described(move |case: &Case| {
        let mut description = general(case);
        let port = backends.target_port;
        description.why = format!(
            "{}. The Service's targetPort {} {port}",
            description.why,
            case.tense("is", "was")
        );
        description.unknown = Some(MAY_BE_SIDECAR.into());
        let show = Command::of_object("describe service", service, "");
        description.commands = Vec::from_iter(
            show.map(|of| of.note("its TargetPort must be a port on which the pod listens")),
        );
        description.figures.extend(figures([
            ("service", json!(service)),
            ("target_port", json!(port)),
        ]));
        description
    });
    Explanation {
        hop: Some(Hop::Service),
        ..explanation
    }
}

/// Only the client's node knows that the Service has several workloads, and only the pod's node that it lacks the port.
fn of_selector<'a>(
    flow: &Flow<'a>,
    Sighting { witness, .. }: Sighting<'a>,
    closed: Explanation<'a>,
) -> Explanation<'a> {
    let (refused, there) = (witness.fault.main(), witness.node.evidence);
    let backends = Closed::of(flow.node.evidence, flow.seen.symptom).backends;
    let is_mixed = backends.filter(|of| !of.workloads.is_empty() && !of.is_declared);
    let is_mixed = is_mixed.filter(|_| !answers_none(flow.node.evidence, flow.seen.symptom));
    let (Some(backends), Some(service), Some(pod), Some(address)) = (
        is_mixed,
        flow.calls.service,
        refused.server_pod,
        refused.server,
    ) else {
        return closed;
    };
    let lacks_port =
        matches!(closed.id, PORT_CLOSED | OTHER_PORT) && Closed::of(there, refused).fact.is_some();
    if !lacks_port && closed.id != NOT_YET {
        return closed;
    }
    // A new pod may be a canary that starts slowly.
    let is_wrong = lacks_port
        && !witness
            .fault
            .last()
            .is_some_and(|last| there.counters.is_starting(pod, last));
    let general = closed.describe.clone();
    let explanation = closed.described(move |case: &Case| {
        let mut description = general(case);
        description.why = format!(
            "{}. The selector matches pods of {}, and other calls succeed: check that {pod} \
             belongs in this Service",
            description.why,
            list(backends.workloads.iter())
        );
        if is_wrong {
            let (selects, port) = (case.tense("selects", "selected"), address.port());
            description.headline = format!(
                "Service {service} also {selects} {pod}, which {lacks} port {port}",
                lacks = case.tense("lacks", "lacked")
            );
            let labels = Command::of_object("get pod", pod, " --show-labels")
                .map(|of| of.note("narrow the selector, or change these labels"));
            description.commands.splice(0..0, labels);
        }
        description
    });
    if is_wrong {
        Explanation {
            id: WRONG_POD,
            hop: Some(Hop::Service),
            waits_for: None,
            ..explanation
        }
    } else {
        explanation
    }
}
