//! The node sends the calls to no pod of the Service, for another reason than a lack of ready pods.

use tracer_model::time::Time;
use tracer_model::{event::ServiceState, facts::DaemonState};

use crate::causes::node::firewall::rules;
use crate::causes::prelude::*;
use crate::causes::states::daemons;
use crate::words::{argument, counted, list, seconds_between};

pub(in crate::causes) const PORT_MISSING: CauseId = CauseId::new("service-port-missing");
const TARGET: CauseId = CauseId::new("target-port-name-unknown");
const LOCAL: CauseId = CauseId::new("service-no-local-pod");
const DELETED: CauseId = CauseId::new("service-deleted").with(&[Trait::NoServer]);
pub const NOT_TRANSLATED: CauseId = CauseId::new("service-not-translated");
pub const CAUSE: Cause = Cause::new(
    &[PORT_MISSING, TARGET, LOCAL, DELETED, NOT_TRANSLATED],
    explain,
);

/// What else keeps a running kube-proxy from translating such calls.
pub(super) const OTHER_ADDRESSES: &str = "whether kube-proxy serves node ports at this address: in its mode nftables, it serves only the node's \
     primary address unless --nodeport-addresses lists more";

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let called = symptom
        .called
        .filter(|_| symptom.called == symptom.server)?;
    if symptom.is_slow()
        || matches!(symptom.what, What::Established(_))
        || symptom.lookup_cause() == Some(dns::Cause::Server)
    {
        return None;
    }
    let deleted = symptom
        .service()
        .filter(|name| symptom.deleted_peer() == Some(name));
    let (state, service) = match deleted {
        Some(service) => (&ServiceState::Unallocated, Some(service)),
        None => symptom.service_state()?,
    };
    // Another rule may drop the packets before kube-proxy's see them.
    let is_filtered = symptom.is_dropped(&DropReason::NetfilterDrop)
        && !rules(evidence, symptom).iter().any(|of| of.of_kube_proxy)
        || symptom
            .packet()
            .is_some_and(|of| of.dropped_by_end().is_some());
    let (id, blame) = match state {
        ServiceState::PortMissing { .. } => (PORT_MISSING, Blame::Involved),
        ServiceState::UnknownTargetPort { .. } => (TARGET, Blame::Involved),
        ServiceState::NoLocalPod { .. } if !is_filtered || rules(evidence, symptom).is_empty() => {
            (LOCAL, Blame::Involved)
        }
        ServiceState::Unallocated => (DELETED, Blame::Involved),
        ServiceState::NotTranslated { since, until, .. }
            if !is_filtered && fails_between(symptom, *since, *until) =>
        {
            (NOT_TRANSLATED, Blame::Node)
        }
        _ => return None,
    };
    // Nobody may wait for an answer to such datagrams.
    let is_one_way =
        symptom.what == What::Packets && symptom.packet().is_some_and(|of| !of.is_request());
    let blame = if is_one_way { Blame::Minor } else { blame };
    let explanation = Explanation::observed(id, Hop::Service, blame, move |case| {
        describe(case, state, service)
    });
    Some(match id {
        NOT_TRANSLATED if !symptom.is_dropped(&DropReason::NoSocket) => explanation,
        NOT_TRANSLATED | PORT_MISSING => explanation.of([Object::Socket(called)]),
        _ => explanation.of([service.map_or(Object::Host(called.ip()), Object::Name)]),
    })
}

/// True if one of the calls began in this time.
fn fails_between(symptom: &Symptom, since: Time, until: Time) -> bool {
    symptom.events.iter().chain(symptom.packets()).any(|of| {
        let began = seconds_between(since, of.time) - of.waited.unwrap_or_default();
        (0.0..=seconds_between(since, until)).contains(&began)
    })
}

fn describe(case: &Case, state: &ServiceState, service: Option<&str>) -> Description {
    let main = case.main();
    let (host, port) = main
        .called
        .map_or_else(Default::default, |at| (at.ip().to_string(), at.port()));
    let name = service.unwrap_or_default();
    let node = case.node();
    let mut commands = Vec::from_iter(Command::of_object("describe service", name, ""));
    // Only a packet for the node's own address reaches its sockets.
    let is_node_port = matches!(state, ServiceState::NotTranslated { .. })
        && (main.is_dropped(&DropReason::NoSocket)
            || main
                .route
                .as_ref()
                .is_some_and(|route| route.entry.is_some()));
    let ready = |pods: usize| counted(pods as u64, "ready pod", "ready pods");
    let (headline, why) = match state {
        ServiceState::PortMissing { ports } => {
            let is_udp = main.lookup_cause().is_some() && !main.mostly(|of| of.over_tcp)
                || main.packet().is_some_and(|of| of.is_udp);
            (
                say!(
                    case,
                    "the Service {name} [has|had] no port {port}/{}",
                    if is_udp { "UDP" } else { "TCP" }
                ),
                say!(
                    case,
                    "it [has|had] only {}, so the node [sends|sent] the calls to no pod",
                    list(ports.iter())
                ),
            )
        }
        ServiceState::UnknownTargetPort { target } => (
            say!(
                case,
                "no pod of Service {name} [has|had] a port named {}",
                target.replace(' ', "_")
            ),
            say!(
                case,
                "that name [is|was] the targetPort of its port {port}, so the node [has|had] no port to \
                 send the calls to"
            ),
        ),
        ServiceState::NoLocalPod { external, pods } => (
            say!(case, "the Service {name} [has|had] no pod on {node}"),
            say!(
                case,
                "its {}TrafficPolicy [is|was] Local, so the node [does|did] not use its {} elsewhere{advice}",
                if *external { "external" } else { "internal" },
                ready(*pods),
                advice = case.advice(
                    "; run a pod on each node that gets calls, or set the policy to Cluster"
                )
            ),
        ),
        ServiceState::NotTranslated { pods, local, .. } => {
            let selector = argument(&format!(
                "spec.nodeName={}",
                case.evidence.counters.snapshot.node
            ));
            let proxy = plugin::service_proxy(case.evidence);
            let rule = rules(case.evidence, main)
                .iter()
                .find(|of| of.of_kube_proxy);
            let comment = rule
                .and_then(|of| of.comment.as_ref())
                .map_or_else(String::new, |text| format!(" ({text:?})"));
            let mut advice = format!("read the log of {proxy}, or restart it");
            let state = match daemons::kube_proxy(case.evidence) {
                // It has a rule for this Service, so it knows the Service, and only misses the pod.
                Some(of) if of.state == DaemonState::Running && *local && rule.is_some() => {
                    let name = &case.evidence.counters.snapshot.node;
                    advice = format!(
                        "check that {proxy} has the node name {name} (--hostname-override), then read its log"
                    );
                    say!(
                        case,
                        "the traffic policy is Local and a ready pod [is|was] on this node, but a rule of {proxy} [drops|dropped] the packets{comment}. \
                         So {proxy} [does|did] not see that pod as local: it has another name for the node, or is behind"
                    )
                }
                Some(of) if of.state == DaemonState::Running && is_node_port => {
                    format!("{proxy} runs there now")
                }
                Some(of) if of.state == DaemonState::Running => say!(
                    case,
                    "{proxy} runs there now, so it [is|was down or] behind, or its rules were deleted"
                ),
                Some(of) => daemons::words(of, &case.evidence.counters.snapshot.node),
                None => say!(case, "{proxy} on it [is|was] down or behind"),
            };
            let namespaces = if proxy == "kube-proxy" {
                "-n kube-system"
            } else {
                "-A"
            };
            commands = vec![
                Command::kubectl(&format!(
                    "get pods {namespaces} --field-selector {selector}"
                ))
                .note(advice),
            ];
            (
                say!(
                    case,
                    "{node} [does|did] not translate calls to {}",
                    case.servers()
                ),
                say!(
                    case,
                    "the Service {name} [has|had] {}, and the node [sends|sent] the packets to none of them: \
                     {state}",
                    ready(*pods)
                ),
            )
        }
        _ if service.is_none() && main.lookup_cause().is_some() => {
            commands = vec![
                Command::kubectl("get services -A -l k8s-app=kube-dns").note(
                    "install a cluster DNS at this address, or set the kubelet's clusterDNS to \
                     the right one and create the pods again",
                ),
            ];
            (
                say!(
                    case,
                    "no Service [has|had] the address {host} of the pods' DNS server"
                ),
                say!(
                    case,
                    "{host} is an address for Services that none [has|had]: the cluster's DNS was \
                     never installed, was deleted, or [has|had] another address"
                ),
            )
        }
        _ => {
            commands = vec![
                Command::kubectl("get services -A")
                    .note("then restart the client, or correct its address"),
            ];
            let headline = match service {
                Some(_) => say!(
                    case,
                    "the Service {name} was deleted, but clients still [call|called] it"
                ),
                None => say!(case, "no Service [has|had] the address {host}"),
            };
            (
                headline,
                say!(
                    case,
                    "{host} is an address for Services that none [has|had]; a Service that is created \
                     again gets a new address, and clients may keep the old one"
                ),
            )
        }
    };
    Description {
        headline,
        why,
        commands,
        unknown: is_node_port.then(|| OTHER_ADDRESSES.into()),
        figures: figures([("service", json!(service)), ("service_state", json!(state))]),
    }
}
