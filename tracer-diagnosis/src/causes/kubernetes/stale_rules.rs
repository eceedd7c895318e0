//! A node sends new connections for a Service to an address that its EndpointSlices do not have. A rule does that, or an old
//! conntrack entry for a port that the client uses again.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use tracer_model::directory::Endpoints;
use tracer_model::facts::DaemonState;

use crate::causes::prelude::*;
use crate::causes::service::deleted_backend::{RULE, UNCLEAR};
use crate::causes::service::dns_backend::ENTRY;
use crate::causes::states::daemons;
use crate::evidence::cluster::{Cluster, Node};
use crate::symptoms::route::Role;
use crate::thresholds::{NODE_FOLLOWS_ENDPOINTS, PATTERN};
use crate::words::{argument, list, parse_time, seconds_between};

pub fn explain<'a>(
    cluster: &Cluster<'a>,
    client_node: Node<'a>,
    symptom: &Symptom<'a>,
    cause: &Explanation,
) -> Option<Explanation<'a>> {
    // Every lookup may follow an old entry of connection tracking.
    symptom.connect_result()?;
    let route = symptom.route.as_deref()?;
    let server = Some(route.observed()?.address)
        .filter(|at| *at != route.called && !at.ip().is_loopback())?;
    let endpoints = cluster.directory().endpoints(route.service?)?;
    let node = route
        .entry
        .map_or(Some(client_node), |name| cluster.node(name))?;
    if endpoints.listed.contains(&server) {
        return None;
    }
    let last = *symptom.events.last()?;
    // The slices were read after the call, so they show what was right for it only if they have not changed since.
    let changed = endpoints.changed.as_deref().and_then(parse_time);
    let lag = changed.map(|at| seconds_between(at, last.time) - last.waited.unwrap_or_default());
    let proxy = daemons::kube_proxy(node.evidence);
    let down = proxy.filter(|of| of.state != DaemonState::Running);
    // Something else may redirect the calls on purpose, such as a local cache. It would not choose a pod that is gone.
    let is_gone = last.rare.gone_since.is_some() || [RULE, UNCLEAR].contains(&cause.id);
    let is_stale = match down {
        Some(_) => is_gone || lag.is_some_and(|lag| lag > 0.0),
        None => is_gone && lag.is_some_and(|lag| lag >= NODE_FOLLOWS_ENDPOINTS),
    };
    let end = route.observed()?.end;
    let former = end.name.filter(|_| end.role == Role::Nobody);
    let to = Target {
        address: server,
        called: symptom.called,
        owner: former.map(Owner::Deleted),
    };
    let ports = reused_ports(node, symptom, endpoints);
    is_stale.then(|| match ports {
        Some(ports) => of_entries(node, endpoints, to, ports),
        None if node.name == client_node.name => of(node, endpoints, to),
        None => of(node, endpoints, to).seen_on(node.name),
    })
}

/// The client's ports, if the calls fail again and again from the same ones, while the node's entries for other ports lead to
/// the endpoints. A rule would choose a server for each call anew.
fn reused_ports(node: Node, symptom: &Symptom, endpoints: &Endpoints) -> Option<Vec<u16>> {
    let ports: BTreeSet<u16> = symptom
        .events
        .iter()
        .filter_map(|call| call.client_port())
        .collect();
    let are_reused =
        symptom.events.distinct(Failure::client_port) * PATTERN as u64 <= symptom.events.total();
    let route = symptom.route.as_deref()?;
    let mut looks = node.evidence.facts().looks.iter();
    let look = looks.find(|look| look.target == route.target(route.called))?;
    let mut tracked = look.tracked.iter();
    let others_work = tracked.any(|call| call.answered && endpoints.listed.contains(&call.server));
    (are_reused && others_work).then(|| ports.into_iter().collect())
}

fn of_entries<'a>(
    node: Node<'a>,
    endpoints: &'a Endpoints,
    to: Target<'a>,
    ports: Vec<u16>,
) -> Explanation<'a> {
    let (service, name, server) = (&*endpoints.service, node.name, to.address);
    let describe = move |case: &Case| {
        let former = match to.owner {
            Some(Owner::Deleted(pod)) => format!(", the address of the deleted pod {pod}"),
            _ => ", which is no longer an endpoint".to_owned(),
        };
        Description {
            headline: format!(
                "old conntrack entries on node {name} {} calls to a deleted pod",
                case.tense("send", "sent")
            ),
            why: format!(
                "the client {} its source {} {} again, so each call {} the entry that translates Service {service} to {server}{former}. \
                 Calls from other ports {} the endpoints",
                case.tense("uses", "used"),
                if ports.len() == 1 { "port" } else { "ports" },
                list(ports.iter().map(ToString::to_string)),
                case.tense("meets", "met"),
                case.tense("reach", "reached"),
            ),
            commands: vec![
                Command::check(format!("conntrack -L -p tcp --reply-src {}", server.ip()))
                    .note("remove these entries with -D in place of -L"),
            ],
            figures: figures([("service", json!(service)), ("backend", json!(server))]),
            unknown: None,
        }
    };
    Explanation {
        family: UNCLEAR,
        ..Explanation::observed(ENTRY, Hop::Service, Blame::Node, describe)
            .of([Object::Name(name)])
            .of(to.called.map(Object::Socket))
            .seen_on(name)
    }
}

/// The address to which a stale rule sends the calls.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub address: SocketAddr,
    /// That of the Service.
    pub called: Option<SocketAddr>,
    pub owner: Option<Owner<'a>>,
}

/// `NS/NAME` of the pod at that address.
#[derive(Clone, Copy)]
pub enum Owner<'a> {
    Deleted(&'a str),
    /// It answers in the Service's place.
    Answers(&'a str),
}

/// The explanation of such a rule.
pub fn of<'a>(node: Node<'a>, endpoints: &'a Endpoints, to: Target<'a>) -> Explanation<'a> {
    let proxy = daemons::kube_proxy(node.evidence);
    let down = proxy.filter(|of| of.state != DaemonState::Running);
    let server = to.address;
    let service = &*endpoints.service;
    let describe = move |case: &Case| {
        let (sends, name) = (case.tense("sends", "sent"), node.name);
        let former = to.owner.map(|owner| match owner {
            Owner::Deleted(pod) => format!(", the address of the deleted pod {pod}"),
            Owner::Answers(pod) => format!(", where {pod} answers them"),
        });
        let listed: Vec<String> = endpoints.listed.iter().map(SocketAddr::to_string).collect();
        let listed = if listed.is_empty() {
            "no endpoint".to_owned()
        } else {
            format!("only {}", list(listed.iter()))
        };
        let program = plugin::service_proxy(node.evidence);
        let blame = match (down, proxy) {
            (Some(of), _) if matches!(to.owner, Some(Owner::Answers(_))) => {
                format!(
                    "Nothing updates the rules of any Service, because {}",
                    daemons::words(of, name)
                )
            }
            (Some(_), _) => "Nothing updates the rules of any Service there".to_owned(),
            (None, Some(_)) => format!(
                "{program} runs there, but {} behind",
                case.tense("is", "was")
            ),
            (None, None) => format!("The rules come from {program}"),
        };
        let selector = argument(&format!("spec.nodeName={name}"));
        Description {
            headline: match (to.owner, down) {
                (Some(Owner::Answers(pod)), _) => {
                    format!(
                        "a stale rule on node {name} {sends} calls for Service {service} to {pod}"
                    )
                }
                (_, Some(of)) => format!("stale Service rules: {}", daemons::words(of, name)),
                (_, None) => format!(
                    "node {name} {} a stale rule for Service {service}",
                    case.tense("has", "had")
                ),
            },
            why: format!(
                "node {name} still {sends} calls for Service {service} to {server}{}, while the \
                 EndpointSlices {have} {listed}. {blame}",
                former.unwrap_or_default(),
                have = case.tense("have", "had")
            ),
            commands: vec![
                Command::kubectl(&format!("get pods -A --field-selector {selector}"))
                    .note(format!("find {program}, and read its log")),
                plugin::show_service(node.evidence, server.ip()),
            ],
            figures: figures([("service", json!(service))]),
            unknown: None,
        }
    };
    Explanation {
        family: UNCLEAR,
        ..Explanation::observed(RULE, Hop::Service, Blame::Node, describe)
            .of([Object::Name(node.name)])
            .of(to.called.map(Object::Socket))
    }
}
