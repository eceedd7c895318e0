//! The node does what the EndpointSlices say, but they list a pod that cannot serve.

use std::net::SocketAddr;

use tracer_model::directory::{Directory, Endpoints};

use crate::causes::explanation::PORT_CLOSED;
use crate::causes::prelude::*;
use crate::causes::service::deleted_backend::RULE;
use crate::words::{list, parse_time};

pub const STALE: &str = "stale-endpoint";
pub const UNREADY: &str = "service-publishes-unready-pods";

/// `cause`: what the nodes have seen.
pub fn explain<'a>(
    directory: &'a Directory,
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
    // This cause means that no pod has had the address for longer than a node needs to learn that.
    let explanation = if cause.id == RULE {
        stale(endpoints, symptom)?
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

fn stale<'a>(endpoints: &'a Endpoints, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let (service, address) = (&*endpoints.service, symptom.server?.ip());
    let slice = endpoints
        .slices
        .iter()
        .find(|of| of.ready.contains(&address))?;
    // After the last failure, a new pod may have got the address.
    if parse_time(endpoints.changed.as_deref()?)? > symptom.last()? {
        return None;
    }
    let pod = symptom
        .called_pod()
        .map_or_else(String::new, |pod| format!(", which belonged to {pod},"));
    let describe = move |case: &Case| {
        let keeper = match &slice.manager {
            _ if slice.follows_selector => "Kubernetes manages this slice, so the pod's object is out of date, or the controller manager is behind".to_owned(),
            Some(manager) => format!("This slice does not follow the Service's selector: it is managed by {manager}"),
            None => "This slice does not follow the Service's selector, and names no manager".to_owned(),
        };
        Description {
            headline: format!(
                "an EndpointSlice of Service {service} still {} a deleted pod",
                case.tense("lists", "listed")
            ),
            why: format!(
                "no pod has the address {address}{pod} but EndpointSlice {} {} it as ready, so every node {} calls there. {keeper}",
                slice.slice,
                case.tense("lists", "listed"),
                case.tense("sends", "sent"),
            ),
            commands: Vec::from_iter(Command::of_object(
                "get endpointslice",
                &slice.slice,
                " -o yaml",
            )),
            figures: figures([("service", json!(service))]),
            unknown: None,
        }
    };
    Some(Explanation::observed(
        STALE,
        Hop::Service,
        Blame::Elsewhere,
        describe,
    ))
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
