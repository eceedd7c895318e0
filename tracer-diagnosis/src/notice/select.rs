//! Chooses what a pod's team may know. Every name and address of a notice passes through this file.

use std::{cmp::Reverse, collections::BTreeMap, net::IpAddr, time::SystemTime};

use serde_json::{Map, Value};
use tracer_common::tcp::Outcome;
use tracer_model::owner::OwnerRef;
use tracer_model::{
    event::{FailureKind, ServiceState},
    history::NAMED_PODS,
};

use super::{
    name::Name,
    parts::{Detail, Failed, Hit, MOST, Notice, PodNotice, Target},
};
use crate::{
    causes::{
        diagnoses::Seen,
        explanation::{Case, Certainty, PORT_CLOSED},
    },
    evidence::Evidence,
    evidence::hop::Hop,
    link::fault::Fault,
    symptoms::{Symptom, What},
};

/// The notices for the first of the fault's `pods`, and for the servers on this node that are at fault. A fault that gives
/// only `warning` has none.
pub fn of_fault(evidence: &Evidence, fault: &Fault, pods: &[String]) -> Vec<PodNotice> {
    if !fault.weight.fails() {
        return Vec::new();
    }
    let mut chosen = first_pods(pods.iter().map(String::as_str));
    let servers = fault.seen.iter().filter_map(server_at_fault);
    let servers = first_pods(servers.filter(|pod| !chosen.contains(pod)));
    chosen.extend(servers);
    let is_over = !chosen.is_empty() && fault.is_over(evidence);
    let notice = |pod: &str| {
        Some(PodNotice {
            pod: pod.to_owned(),
            rule: fault.rule(),
            notice: Team { evidence, pod }.notice(fault, is_over)?,
        })
    };
    chosen.into_iter().filter_map(notice).collect()
}

fn namespace(object: &str) -> &str {
    object.split_once('/').unwrap_or_default().0
}

/// Namespaces take turns, so that the replicas of one team do not hide the fault from another.
fn first_pods<'a>(pods: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut by_namespace: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut ranked = Vec::new();
    for pod in pods.filter(|pod| OwnerRef::of(pod).is_pod()) {
        let earlier = by_namespace.entry(namespace(pod)).or_default();
        if earlier.len() < NAMED_PODS && !earlier.contains(&pod) {
            ranked.push((earlier.len(), pod));
            earlier.push(pod);
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.iter().take(NAMED_PODS).map(|of| of.1).collect()
}

fn server_at_fault<'a>(seen: &Seen<'a>) -> Option<&'a str> {
    let is_at_fault = seen.cause.hop == Some(Hop::ServerPod) || seen.cause.family == PORT_CLOSED;
    seen.symptom.server_pod.filter(|_| is_at_fault)
}

/// Those who may read the Events of this pod.
struct Team<'a> {
    evidence: &'a Evidence<'a>,
    pod: &'a str,
}

impl Team<'_> {
    fn notice(&self, fault: &Fault, is_over: bool) -> Option<Notice> {
        let pod = Some(self.pod);
        let mut seen: Vec<&Seen> = fault
            .seen
            .iter()
            .filter(|of| of.symptom.pod == pod && !of.symptom.is_pod_replaced)
            .collect();
        if seen.is_empty() {
            seen.extend(fault.seen.iter().filter(|of| server_at_fault(of) == pod));
        }
        let Seen { cause, symptom, .. } = **seen.first()?;
        let symptoms: Vec<&Symptom> = seen.iter().map(|of| of.symptom).collect();
        // Of one symptom, so that the figures are about the server whose namespace is checked.
        let figures = (cause.describe)(&Case::of(self.evidence, &[symptom])).figures;
        Some(Notice {
            cause: Name::new(cause.id.name)?,
            is_inferred: cause.certainty == Certainty::Inferred
                || figures.contains_key("policies_are_likely"),
            hop: cause.hop,
            weight: Some(fault.weight),
            since: symptoms.iter().filter_map(|of| unix(of.first()?)).min(),
            last: symptoms.iter().filter_map(|of| unix(of.last()?)).max(),
            is_over,
            window_seconds: self.evidence.counters.snapshot.window_seconds.round() as u32,
            hits: self.hits(&symptoms),
            details: self.details(symptom, cause.hop, &figures),
        })
    }

    /// The name of an object, `NS/NAME`, if it is in the pod's namespace.
    fn own(&self, object: &str) -> Option<Name> {
        Name::new(object).filter(|_| namespace(object) == namespace(self.pod))
    }

    fn is_caller(&self, symptom: &Symptom) -> bool {
        symptom.pod == Some(self.pod) && symptom.is_own_call()
    }

    fn hits(&self, symptoms: &[&Symptom]) -> Vec<Hit> {
        let mut hits: Vec<Hit> = Vec::new();
        for symptom in symptoms.iter().filter(|of| of.failed > 0) {
            let Some(what) = failed(symptom.what) else {
                continue;
            };
            let to = self.target(symptom);
            let address = if to == Target::ThisPod {
                symptom.server
            } else {
                symptom.called
            };
            let port = address
                .map(|at| at.port())
                .filter(|port| *port != 0 && !symptom.is_server_end);
            let same = hits
                .iter()
                .position(|of| (of.what, &of.to, of.port) == (what, &to, port));
            match same {
                Some(at) => hits[at].failed = hits[at].failed.saturating_add(symptom.failed),
                None if hits.len() < MOST => hits.push(Hit {
                    what,
                    failed: symptom.failed,
                    to,
                    port,
                }),
                None => {}
            }
        }
        if let [_, others @ ..] = &mut hits[..] {
            others.sort_by_key(|of| Reverse(of.failed));
        }
        hits
    }

    fn target(&self, symptom: &Symptom) -> Target {
        let is_caller = self.is_caller(symptom);
        let is_packets = matches!(symptom.what, What::Packets | What::State);
        if !is_caller && (symptom.server_pod == Some(self.pod) || !is_packets) {
            return Target::ThisPod;
        }

        // The route may name the Service behind a node port, which the caller must not learn if it is in another namespace.
        let service = symptom.peer().and_then(|peer| peer.service.as_deref());
        // A dropped packet does not prove that this pod made the call.
        let service = service.and_then(|of| {
            if is_caller {
                Name::new(of)
            } else {
                self.own(of)
            }
        });
        if let Some(service) = service {
            return Target::Service(service);
        }
        if let Some(pod) = symptom
            .called_pod()
            .filter(|pod| OwnerRef::of(pod).is_pod())
        {
            return self.own(pod).map_or(Target::OtherNamespace, Target::Pod);
        }
        let is_outside = |address: &IpAddr| {
            is_caller
                && is_public_or_loopback(*address)
                && !symptom.is_through_service(self.evidence)
                && symptom
                    .events
                    .iter()
                    .filter_map(|of| of.peer.as_deref())
                    .all(|of| of.range_node.is_none() && of.node.is_none())
        };
        let address = symptom.called.map(|at| at.ip().to_canonical());
        address
            .filter(is_outside)
            .map_or(Target::Unnamed, Target::Address)
    }

    /// Takes single figures by their names, and checks the owner of each.
    fn details(
        &self,
        symptom: &Symptom,
        hop: Option<Hop>,
        figures: &Map<String, Value>,
    ) -> Vec<Detail> {
        let figure = |name| figures.get(name).unwrap_or(&Value::Null);
        let texts = |name| {
            figure(name)
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
        };
        let mut details = Vec::new();
        let policies: Vec<Name> = texts("policies")
            .filter_map(|of| self.own(of))
            .take(MOST)
            .collect();
        if !policies.is_empty() {
            details.push(Detail::Policies(policies));
        }
        let target = self.target(symptom);
        let server = symptom.called_pod().and_then(|pod| self.own(pod));
        if let Some((state, Some(service))) = symptom.service_state()
            && self.own(service).is_some()
            && hop == Some(Hop::Service)
        {
            details.extend(self.of_service(state));
        }
        let is_own_service =
            matches!(&target, Target::Service(of) if self.own(of.as_ref()).is_some());
        if is_own_service || target == Target::ThisPod {
            let port = figure("target_port").as_u64();
            details.extend(
                port.and_then(|port| Name::new(&port.to_string()))
                    .map(Detail::TargetPort),
            );
        }
        if server.is_some() || target == Target::ThisPod {
            let listeners: Vec<_> = texts("listeners")
                .filter_map(|of| of.parse().ok())
                .take(MOST)
                .collect();
            if !listeners.is_empty() {
                details.push(Detail::Listeners(listeners));
            }
            details.extend(figure("file_limit").as_u64().map(Detail::FileLimit));
        }
        if is_own_service && hop == Some(Hop::ServerPod) {
            details.extend(server.map(Detail::Backend));
        }
        let idle = figure("idle_seconds").as_f64();
        details.extend(idle.map(|seconds| Detail::IdleMilliseconds((seconds * 1e3) as u32)));
        if let Some(name) = self.looked_up(symptom, figure("name").as_str()) {
            details.push(Detail::LookedUp(name));
            let similar = figure("service")
                .as_str()
                .filter(|_| symptom.what == What::Unresolved);
            details.extend(
                similar
                    .and_then(|of| self.own(of))
                    .map(Detail::SimilarService),
            );
        }
        details.truncate(MOST);
        details
    }

    /// Of a Service in the pod's namespace.
    fn of_service(&self, state: &ServiceState) -> Option<Detail> {
        let names = |all: &[String]| {
            all.iter()
                .filter_map(|of| Name::new(of))
                .take(MOST)
                .collect()
        };
        Some(match state {
            ServiceState::PortMissing { ports } => Detail::ServicePorts(names(ports)),
            ServiceState::NoPod { selector, .. } => Detail::Selector(names(selector)),
            ServiceState::NotReady { pod, state, .. } => {
                Detail::NotReady(self.own(pod)?, state.as_deref().and_then(Name::new))
            }
            ServiceState::UnknownTargetPort { target } => Detail::TargetPort(Name::new(target)?),
            ServiceState::Backends(of) if !of.declared_ports.is_empty() => {
                Detail::DeclaredPorts(of.declared_ports.iter().copied().take(MOST).collect())
            }
            _ => return None,
        })
    }

    /// A name that the pod looked up for itself. A DNS server looks up those of its clients.
    fn looked_up(&self, symptom: &Symptom, missing: Option<&str>) -> Option<Name> {
        let dns = &self.evidence.counters.figures(Some(self.pod))?.dns;
        let serves = dns.serving > 0 || dns.served.values().any(|count| *count > 0);
        if serves || !self.is_caller(symptom) {
            return None;
        }
        let name = if symptom.what == What::Unresolved {
            let mut facts = self.evidence.facts().names.missing.iter();
            missing.filter(|name| facts.any(|of| of.pod == self.pod && of.qname == *name))?
        } else {
            symptom
                .events
                .most_common(|of| of.name.as_deref().filter(|_| of.pod == self.pod))?
                .0
        };
        Name::new(name).filter(|_| !names_foreign_pod(name, namespace(self.pod)))
    }
}

/// True for a DNS name that has an address in it, or may be `POD.SERVICE.NAMESPACE` of another namespace, with or without
/// a search domain. The agent does not know all namespaces, so only a short name with a common public ending rules that out.
fn names_foreign_pod(name: &str, own: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let labels: Vec<&str> = name.trim_end_matches('.').split('.').collect();
    let is_public =
        matches!(labels.last(), Some(&("com" | "net" | "org" | "io"))) && labels.len() == 3;
    labels.contains(&"arpa")
        || labels.contains(&"pod")
        || (!is_public && labels.get(2).is_some_and(|of| ![own, "svc"].contains(of)))
}

/// Any other address may be that of a pod which the agent cannot name. With IPv6, pods have global addresses.
fn is_public_or_loopback(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(of) => {
            !of.is_private()
                && !matches!(
                    of.octets(),
                    [100, 64..=127, ..] | [198, 18 | 19, ..] | [240..=255, ..]
                )
        }
        IpAddr::V6(of) => of.is_loopback(),
    }
}

fn failed(what: What) -> Option<Failed> {
    Some(match what {
        What::Counted(FailureKind::Dns(_) | FailureKind::Unanswered) => Failed::Lookups,
        What::Counted(FailureKind::Slow(_)) => Failed::SlowLookups,
        What::Counted(FailureKind::Connect(Outcome::Refused)) => Failed::RefusedConnects,
        What::Counted(FailureKind::Connect(Outcome::Timeout)) => Failed::UnansweredConnects,
        What::Counted(FailureKind::Connect(_)) => Failed::Connects,
        What::Counted(FailureKind::SynLost) => Failed::SlowConnects,
        What::Counted(FailureKind::ReceiveBufferFull) | What::Packets => Failed::Packets,
        What::Established(Outcome::Reset) => Failed::ResetConnections,
        What::Established(Outcome::Closed) => Failed::ClosedConnections,
        What::Established(_) => Failed::UnansweredConnections,
        What::Unresolved => Failed::UnresolvedLookups,
        What::Counted(FailureKind::TableFull(_) | FailureKind::Recreated(_)) | What::State => {
            return None;
        }
    })
}

fn unix(time: SystemTime) -> Option<u32> {
    time.duration_since(SystemTime::UNIX_EPOCH)
        .ok()?
        .as_secs()
        .try_into()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_looked_up_name_may_have_a_foreign_service_but_no_foreign_pod() {
        for name in [
            "db",
            "example.com",
            "api.example.com.",
            "db-0.db.shop",
            "db.bank.svc.cluster.local",
            "db-0.db.shop.svc",
        ] {
            assert!(!names_foreign_pod(name, "shop"), "{name}");
        }
        for name in [
            "db-0.db.bank.SVC",
            "db-0.db.bank",
            "db-0.db.bank.corp.example.com",
            "db-0.db.bank.shop.svc.cluster.local",
            "db-0.db.bank.ec2.internal",
            "10-0-0-1.bank.pod.cluster.local",
            "1.0.0.10.in-addr.arpa",
        ] {
            assert!(names_foreign_pod(name, "shop"), "{name}");
        }
    }

    #[test]
    fn replicas_of_one_team_leave_a_notice_for_another() {
        let replicas: Vec<String> = (0..30).map(|n| format!("shop/web-{n}")).collect();
        let chosen = first_pods(
            replicas
                .iter()
                .map(String::as_str)
                .chain(["(host)/sshd", "bank/db"]),
        );
        assert_eq!(chosen[..3], ["shop/web-0", "bank/db", "shop/web-1"]);
        assert_eq!(chosen.len(), NAMED_PODS);
    }
}
