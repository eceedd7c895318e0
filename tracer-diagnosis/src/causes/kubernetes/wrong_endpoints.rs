//! The node does what the EndpointSlices say, but they list a pod that cannot serve.

use std::collections::HashMap;
use std::net::SocketAddr;

use tracer_model::change;
use tracer_model::directory::{Directory, Endpoints, Host};

use super::BadState;
use crate::causes::explanation::PORT_CLOSED;
use crate::causes::old_address::{Keeper, OldAddress, Owner, RULE, UNCLEAR};
use crate::causes::prelude::*;
use crate::evidence::cluster::Cluster;
use crate::symptoms::route::Role;
use crate::thresholds::NODE_FOLLOWS_ENDPOINTS;
use crate::words::{list, seconds_between};

pub const UNREADY: CauseId = CauseId::new("service-publishes-unready-pods");

/// `cause`: what the nodes have seen.
pub fn explain<'a>(
    directory: &'a Directory,
    evidence: &'a Evidence<'a>,
    symptom: &Symptom<'a>,
    cause: &Explanation<'a>,
) -> Option<Explanation<'a>> {
    let route = symptom.route.as_deref()?;
    let endpoints = directory.endpoints(route.service?)?;
    // A client that calls the endpoints itself chooses them itself.
    let is_called = |at: SocketAddr| !endpoints.listed.contains(&at);
    symptom
        .called
        .filter(|at| is_called(*at) && cause.blame > Blame::Nobody)?;
    let is_unready_endpoint = |object: &Object| match object {
        Object::Name(pod) => {
            endpoints.pods.iter().any(|of| of == pod) && is_unready(directory, pod)
        }
        _ => false,
    };
    // No pod has had the address for longer than a node needs to learn that.
    let since = symptom
        .events
        .last()
        .and_then(|last| last.rare.gone_since)
        .or(symptom.first());
    let lasts = (since.zip(symptom.last()))
        .is_some_and(|(since, last)| seconds_between(since, last) >= NODE_FOLLOWS_ENDPOINTS);
    // An open connection stays with its pod, whatever the endpoints are now.
    let is_vacant = cause.id == UNCLEAR
        || !matches!(symptom.what, What::Established(_))
            && route
                .observed()
                .is_some_and(|server| server.end.role == Role::Nobody);
    let explanation = if cause.id == RULE || is_vacant && lasts {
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

/// The Service that is asked for lists a deleted pod as ready. Its callers may be outside the cluster, where no agent sees them fail.
pub fn state<'a>(cluster: &Cluster<'a>) -> Option<BadState<'a>> {
    let service = cluster.connections.scope.service()?;
    let endpoints = cluster.directory().endpoints(service)?;
    let ready: HashMap<_, _> = endpoints.ready().map(|at| (at.ip(), at)).collect();
    cluster.nodes.iter().find_map(|node| {
        let counters = &node.evidence.counters;
        let known = &counters.snapshot.addresses;
        let has_just_changed = |name: &str| {
            node.evidence.facts().changes.iter().any(|change| {
                matches!(&change.object, change::Object::Pod { pod } if pod == name)
                    && counters.age(change.time) < NODE_FOLLOWS_ENDPOINTS
            })
        };
        let used = known.pods.as_ref()?;
        let old = known.former.iter().find(|old| {
            ready.contains_key(&old.address)
                && !used.contains(&old.address)
                && !has_just_changed(&old.last_owner)
        })?;
        let slice = (endpoints.slices.iter()).find(|slice| slice.ready.contains(&old.address))?;
        // Another node's pod may have the address by now, and then Kubernetes lists it rightly.
        let is_new = |host: &Host| {
            host.addresses.contains(&old.address) && host.pod.as_deref() != Some(&old.last_owner)
        };
        (!endpoints.hosts.iter().any(is_new)).then_some(())?;
        let symptom = Symptom::of_object(None, None, None, false);
        let found = (Keeper::Slice(slice), Owner::Deleted(&old.last_owner, None));
        let old = OldAddress {
            service: Some(service),
            home: Some(node.name),
            ..OldAddress::of(node.evidence, &symptom, found, ready[&old.address])
        };
        let explanation = Explanation {
            blame: Blame::Warning,
            ..old.explanation()
        };
        Some((None, (symptom, explanation)))
    })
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
    if *endpoints.changed? > symptom.last()? {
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
            headline: say!(
                case,
                "Service {service} [sends|sent] calls to pods that are not ready"
            ),
            why: say!(
                case,
                "it has publishNotReadyAddresses, so unready pods get calls too, and [refuse|refused] them. Not ready: {}{}",
                list(pods.iter()),
                case.advice(". Remove that field, or give the clients a Service without it")
            ),
            commands: Vec::from_iter(Command::of_object("get service", service, " -o yaml")),
            figures: figures([("service", json!(service))]),
            unknown: None,
        }
    };
    Explanation::observed(UNREADY, Hop::Service, Blame::Elsewhere, describe)
}
