//! A node sends new connections for a Service to an address that its EndpointSlices do not have.

use std::net::SocketAddr;

use tracer_model::directory::Directory;
use tracer_model::facts::DaemonState;

use crate::causes::prelude::*;
use crate::causes::service::deleted_backend::{RULE, UNCLEAR};
use crate::cluster::Node;
use crate::states::daemons;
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
    let is_gone = last.gone_since.is_some() || [RULE, UNCLEAR].contains(&cause.id);
    let is_stale = match down {
        Some(_) => is_gone || lag.is_some_and(|lag| lag > 0.0),
        None => is_gone && lag.is_some_and(|lag| lag >= NODE_FOLLOWS_ENDPOINTS),
    };
    let service = &*endpoints.service;
    let describe = move |case: &Case| {
        let (sends, name) = (case.tense("sends", "sent"), node.name);
        let former = last
            .last_owner
            .as_ref()
            .filter(|_| last.gone_since.is_some());
        let former = former.map(|pod| format!(", the address of the deleted pod {pod}"));
        let listed: Vec<String> = endpoints.listed.iter().map(SocketAddr::to_string).collect();
        let listed = if listed.is_empty() {
            "no endpoint".to_owned()
        } else {
            format!("only {}", list(listed.iter()))
        };
        let program = plugin::service_proxy(node.evidence);
        let blame = match (down, proxy) {
            (Some(_), _) => "Nothing updates the rules of any Service there".to_owned(),
            (None, Some(_)) => format!(
                "{program} runs there, but {} behind",
                case.tense("is", "was")
            ),
            (None, None) => format!("The rules come from {program}"),
        };
        let selector = argument(&format!("spec.nodeName={name}"));
        Description {
            headline: match down {
                Some(of) => format!("stale Service rules: {}", daemons::words(of, name)),
                None => format!(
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
    is_stale.then(|| Explanation {
        family: UNCLEAR,
        ..Explanation::observed(RULE, Hop::Service, Blame::Node, describe)
            .of([Object::Name(node.name)])
            .of(symptom.called.map(Object::Socket))
    })
}
