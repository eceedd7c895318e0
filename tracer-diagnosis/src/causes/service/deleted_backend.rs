//! Packets for a Service are still sent to a pod that no longer exists.

use crate::causes::command::Action;
use crate::causes::prelude::*;
use std::net::SocketAddr;
use std::time::SystemTime;

use tracer_model::facts::DaemonState;

use crate::causes::states::daemons;
use crate::thresholds::NODE_FOLLOWS_ENDPOINTS;
use crate::words::seconds_between;

pub const RULE: &str = "stale-service-rule";
const ENTRY: &str = "stale-conntrack-entry";
pub const UNCLEAR: &str = "deleted-backend";
pub const CAUSE: Cause = Cause {
    ids: &[RULE, ENTRY, UNCLEAR],
    explain,
};

/// A deleted pod behind a Service.
#[derive(Clone, Copy)]
struct Backend<'a> {
    service: SocketAddr,
    address: SocketAddr,
    pod: &'a str,
    gone_since: SystemTime,
}

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    if matches!(symptom.what, What::Established(_))
        || symptom.lookup_cause() == Some(dns::Cause::Server)
    {
        return None;
    }
    let packet = dropped_packet(evidence, symptom);
    let backend = match packet {
        Some(packet) => Backend::of(packet, packet.rare.translated_from?, packet.destination?)?,
        None => without_drop(symptom)?,
    };
    // Only a dropped packet shows whether a rule or an old entry sends the calls there.
    let packet =
        packet.filter(|of| seconds_between(backend.gone_since, of.time) >= NODE_FOLLOWS_ENDPOINTS);
    let translated = symptom.events.last().and_then(|of| of.translated_at());
    let is_translated_again = translated
        .is_some_and(|at| seconds_between(backend.gone_since, at) >= NODE_FOLLOWS_ENDPOINTS);
    let protocol = if symptom.lookup_cause().is_some() {
        "udp"
    } else {
        "tcp"
    };
    let explanation = match packet {
        Some(packet) if packet.is_established => {
            let client = packet.rare.client.or(packet.source)?;
            Explanation::observed(ENTRY, Hop::Service, Blame::Node, move |case| {
                backend.old_entry(case, protocol, client)
            })
        }
        _ if packet.is_some() || is_translated_again => {
            Explanation::observed(RULE, Hop::Service, Blame::Node, move |case| {
                backend.old_rule(case)
            })
        }
        _ => {
            let is_elsewhere = symptom.rule == Rule::DnsKilledElsewhere;
            let blame = if is_elsewhere {
                Blame::Involved
            } else {
                Blame::Node
            };
            Explanation::observed(UNCLEAR, Hop::Service, blame, move |case| {
                backend.unclear(case)
            })
        }
    };
    Some(Explanation {
        family: UNCLEAR,
        lacks_facts: explanation.id != ENTRY,
        ..explanation.of([Object::Socket(backend.service), Object::Name(backend.pod)])
    })
}

/// The latest dropped packet that shows where most of these calls were sent.
fn dropped_packet<'a>(evidence: &Evidence<'a>, symptom: &Symptom<'a>) -> Option<&'a Failure> {
    let calls = &symptom.events;
    let (to, _) = calls.most_common(|call| evidence.redirected(call)?.destination)?;
    let mut packets = calls
        .iter()
        .rev()
        .filter_map(|call| evidence.redirected(call));
    packets.find(|packet| packet.destination == Some(to))
}

/// Finds the backend from the failed calls when this node drops none of their packets.
fn without_drop<'a>(symptom: &Symptom<'a>) -> Option<Backend<'a>> {
    let last = symptom.events.last().filter(|_| !symptom.is_slow())?;
    // A pod on another node may have the address by now.
    let peer = last.peer.as_ref();
    let has_new_owner = peer.is_some_and(|peer| {
        peer.pod.is_some() && peer.pod.as_deref() != last.last_owner.as_deref()
    });
    Backend::of(last, last.destination?, last.backend?).filter(|_| !has_new_owner)
}

impl<'a> Backend<'a> {
    fn of(event: &'a Failure, service: SocketAddr, address: SocketAddr) -> Option<Self> {
        Some(Self {
            service,
            address,
            pod: event.last_owner.as_deref()?,
            gone_since: event.rare.gone_since?,
        })
    }

    /// What the three cases have in common.
    fn description(self, case: &Case) -> Description {
        let Self {
            service,
            address,
            pod,
            ..
        } = self;
        let host = address.ip();
        let proxy = daemons::kube_proxy(case.evidence)
            .filter(|of| matches!(of.state, DaemonState::Ended | DaemonState::Stopped));
        let proxy = proxy.map(|of| {
            format!(
                ", and {}",
                daemons::words(of, &case.evidence.counters.snapshot.node)
            )
        });
        Description {
            why: format!(
                "packets for {service} {} to {address}, the address of {pod} until {}{}",
                case.tense("go", "went"),
                case.clock(self.gone_since),
                proxy.unwrap_or_default(),
            ),
            commands: vec![
                Command::kubectl(&format!("get endpointslices -A -o yaml | grep -wF {host}")),
                plugin::show_service(case.evidence, host),
            ],
            ..Description::default()
        }
    }

    fn old_entry(self, case: &Case, protocol: &str, client: SocketAddr) -> Description {
        let (host, port) = (client.ip(), client.port());
        Description {
            headline: format!(
                "connection tracking still {} packets to the deleted pod {}",
                case.tense("sends", "sent"),
                self.pod
            ),
            commands: vec![Command {
                action: Action::Change,
                ..Command::check(format!(
                    "conntrack -D -p {protocol} -s {host} --sport {port}"
                ))
                .note("there is nothing to undo: the next packet creates a new entry")
            }],
            ..self.description(case)
        }
    }

    fn old_rule(self, case: &Case) -> Description {
        Description {
            headline: format!(
                "{}'s rules still {} packets to the deleted pod {}",
                case.here(),
                case.tense("send", "sent"),
                self.pod
            ),
            unknown: Some(format!(
                "whether the Service's endpoints are out of date, or only the node's rules; the log of {} shows the second",
                plugin::service_proxy(case.evidence)
            )),
            ..self.description(case)
        }
    }

    fn unclear(self, case: &Case) -> Description {
        let is_tracked = plugin::uses_conntrack(case.evidence)
            && !case.main().mostly(|of| of.translated_at().is_some());
        Description {
            headline: format!(
                "calls to {} {} to the deleted pod {}",
                self.service,
                case.tense("go", "went"),
                self.pod
            ),
            unknown: Some(if is_tracked {
                format!(
                    "what sends them there: if neither the endpoints nor the rules have the address, \
                     `conntrack -D --reply-src {}` removes the old entries",
                    self.address.ip()
                )
            } else {
                "whether the Service's endpoints are out of date, or only the node's copy".into()
            }),
            ..self.description(case)
        }
    }
}
