//! Finds the program that is meant to serve an address of a node. All programs there share that address.

use std::net::SocketAddr;

use tracer_model::directory::Endpoints;
use tracer_model::facts::{HostListener, LookTarget};

use crate::evidence::cluster::{Cluster, Node};
use crate::symptoms::route::Program;
use crate::thresholds::MOST_SERVERS;

/// The first of these that exists:
///
/// 1. the program that listens at the address;
/// 2. the Service's pod on this node;
/// 3. the program that has the port on another address;
/// 4. the only program with the name of one that serves another endpoint of the Service.
pub(super) fn meant<'a>(
    cluster: &Cluster<'a>,
    node: Node<'a>,
    service: Option<&str>,
    target: LookTarget,
) -> Option<Program<'a>> {
    let all = &node.evidence.facts().host_listeners[..];
    let program = |owner, listens, namesake| Program {
        owner,
        listens,
        namesake,
        all,
    };
    if let Some(socket) = taker(node, target) {
        return Some(program(socket.pod.as_deref()?, true, None));
    }
    let directory = cluster.directory();
    let endpoints = service.and_then(|service| directory.endpoints(service));
    let is_here = |pod: &&String| {
        let is_listed = all.iter().any(|socket| socket.pod.as_ref() == Some(pod));
        is_listed
            || directory
                .pod(pod)
                .is_some_and(|state| state.node.as_deref() == Some(node.name))
    };
    let mut pods = endpoints
        .into_iter()
        .flat_map(|all| &all.pods)
        .filter(is_here);
    let of_service = pods
        .next()
        .filter(|_| pods.next().is_none() && !all.is_empty());
    let mut at_port = all.iter().filter(|socket| {
        (socket.address.port(), socket.udp) == (target.address.port(), target.udp)
    });
    let at_port = at_port.find_map(|socket| socket.pod.as_ref());
    if let Some(owner) = of_service.or(at_port) {
        return Some(program(owner, false, None));
    }
    let (comm, sibling) = sibling(cluster, endpoints?, target)?;
    let namesakes = all
        .iter()
        .filter(|socket| socket.comm.as_deref() == Some(comm));
    let mut owners = namesakes.map(|socket| socket.pod.as_deref());
    let owner = owners
        .next()?
        .filter(|first| owners.all(|other| other == Some(first)))?;
    Some(program(owner, false, Some((comm, sibling))))
}

fn taker(node: Node<'_>, target: LookTarget) -> Option<&HostListener> {
    let mut all = node.evidence.facts().host_listeners.iter();
    all.find(|socket| socket.takes(target))
}

/// The name of the program that serves another endpoint with this port, and that endpoint.
fn sibling<'a>(
    cluster: &Cluster<'a>,
    endpoints: &Endpoints,
    target: LookTarget,
) -> Option<(&'a str, SocketAddr)> {
    let others = endpoints
        .listed
        .iter()
        .filter(|at| at.port() == target.address.port());
    others.take(MOST_SERVERS).find_map(|&address| {
        let node = cluster.node(cluster.node_at(address.ip())?)?;
        Some((
            taker(node, LookTarget { address, ..target })?
                .comm
                .as_deref()?,
            address,
        ))
    })
}
