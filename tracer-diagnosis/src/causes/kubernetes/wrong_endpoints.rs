//! The node does what the EndpointSlices say, but they list a pod that cannot serve.

use std::net::SocketAddr;

use tracer_model::directory::{Directory, Endpoints};

use crate::causes::explanation::PORT_CLOSED;
use crate::causes::old_address::{Keeper, OldAddress, Owner, RULE, UNCLEAR};
use crate::causes::prelude::*;
use crate::thresholds::NODE_FOLLOWS_ENDPOINTS;
use crate::words::{list, parse_time, seconds_between};

pub const UNREADY: &str = "service-publishes-unready-pods";

/// `cause`: what the nodes have seen.
pub fn explain<'a>(
    directory: &'a Directory,
    evidence: &'a Evidence<'a>,
    symptom: &Symptom<'a>,
    cause: &Explanation<'a>,
) -> Option<Explanation<'a>> {
    let endpoints = directory.endpoints(symptom.peer()?.service.as_ref()?)?;
    // A client that calls the endpoints itself chooses them itself.
    let is_called = |at: SocketAddr| !endpoints.listed.contains(&at);
    symptom
        .called
        .filter(|at| is_called(*at) && cause.blame > Blame::Undecided)?;
    let is_unready_endpoint = |object: &Object| match object {
        Object::Name(pod) => {
            endpoints.pods.iter().any(|of| of == pod) && is_unready(directory, pod)
        }
        _ => false,
    };
    // No pod has had the address for longer than a node needs to learn that.
    let is_long_gone = |last: &&Failure| {
        (last.rare.gone_since)
            .is_some_and(|gone| seconds_between(gone, last.time) >= NODE_FOLLOWS_ENDPOINTS)
    };
    let explanation = if cause.id == RULE
        || cause.id == UNCLEAR && symptom.events.last().is_some_and(is_long_gone)
    {
        stale(evidence, endpoints, symptom)?
    } else if cause.family == PORT_CLOSED
        && endpoints.publishes_unready
        // Without a ready pod, the calls would fail anyway.
        && endpoints.pods.iter().any(|pod| !is_unready(directory, pod))
        && cause.objects.iter().any(is_unready_endpoint)
    {
        unready(directory, endpoints)
    } else {
        return None;
    };
    Some(explanation.of([Object::Name(&endpoints.service)]))
}

fn is_unready(directory: &Directory, pod: &str) -> bool {
    directory
        .pod(pod)
        .is_some_and(|of| of.unready_since.is_some())
}

fn stale<'a>(
    evidence: &'a Evidence<'a>,
    endpoints: &'a Endpoints,
    symptom: &Symptom<'a>,
) -> Option<Explanation<'a>> {
    let server = symptom.route.as_deref()?.observed()?;
    let address = server.address;
    let slice = endpoints
        .slices
        .iter()
        .find(|of| of.ready.contains(&address.ip()))?;
    // After the last failure, a new pod may have got the address.
    if parse_time(endpoints.changed.as_deref()?)? > symptom.last()? {
        return None;
    }
    let owner = (server.end.name).map_or(Owner::Unused, |pod| Owner::Deleted(pod, None));
    Some(OldAddress::of(evidence, symptom, (Keeper::Slice(slice), owner), address).explanation())
}

fn unready<'a>(directory: &'a Directory, endpoints: &'a Endpoints) -> Explanation<'a> {
    let service = &*endpoints.service;
    let describe = move |case: &Case| {
        let pods: Vec<&String> = endpoints
            .pods
            .iter()
            .filter(|pod| is_unready(directory, pod))
            .collect();
        Description {
            headline: format!(
                "Service {service} {} calls to pods that are not ready",
                case.tense("sends", "sent")
            ),
            why: format!(
                "it has publishNotReadyAddresses, so unready pods get calls too, and {} them. Not ready: {}{}",
                case.tense("refuse", "refused"),
                list(pods.iter()),
                case.advice(". Remove that field, or give the clients a Service without it"),
            ),
            commands: Vec::from_iter(Command::of_object("get service", service, " -o yaml")),
            figures: figures([("service", json!(service))]),
            unknown: None,
        }
    };
    Explanation::observed(UNREADY, Hop::Service, Blame::Elsewhere, describe)
}
