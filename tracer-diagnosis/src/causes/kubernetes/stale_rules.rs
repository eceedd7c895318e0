//! A node sends new connections for a Service to an address that its EndpointSlices do not have.

use std::net::SocketAddr;

use tracer_model::directory::{Directory, Endpoints};
use tracer_model::facts::DaemonState;

use crate::causes::prelude::*;
use crate::causes::service::deleted_backend::{RULE, UNCLEAR};
use crate::causes::states::daemons;
use crate::evidence::cluster::Node;
use crate::thresholds::NODE_FOLLOWS_ENDPOINTS;
use crate::words::{argument, list, parse_time, seconds_between};

pub fn explain<'a>(
    directory: &'a Directory,
    node: Node<'a>,
    symptom: &Symptom<'a>,
    cause: &Explanation,
) -> Option<Explanation<'a>> {
    // Only a rule translates a new connection. A lookup may follow an old entry of connection tracking.
    symptom.connect_result()?;
    let server = symptom
        .server
        .filter(|at| Some(*at) != symptom.called && !at.ip().is_loopback())?;
    let endpoints = directory.endpoints(symptom.peer()?.service.as_ref()?)?;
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
    let former = (last.last_owner.as_deref()).filter(|_| last.rare.gone_since.is_some());
    let to = Target {
        address: server,
        called: symptom.called,
        owner: former.map(Owner::Deleted),
    };
    is_stale.then(|| of(node, endpoints, to))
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
