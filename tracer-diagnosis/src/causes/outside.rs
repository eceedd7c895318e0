//! The server is outside the cluster, and nothing inside explains the failures. No agent sees that server, so these causes say
//! only how it reacts, how far the cluster is cleared, and what its operators need to know.

use std::net::{IpAddr, SocketAddr};

use tracer_common::ending::Ending;
use tracer_model::directory::Directory;

use super::diagnoses::{Diagnoses, of_all_nodes};
use super::explanation::{Certainty, UNKNOWN};
use super::lost::words;
use super::node::network_policy;
use super::proposals::{Proposals, Proposed};
use crate::causes::prelude::*;
use crate::evidence::trace::End;
use crate::symptoms::{
    Group,
    route::{Role, Route},
};
use crate::thresholds::FLOW_READ_WITHIN;
use crate::words::{capital, list};

/// Only this one needs a trace, which shows that the packets leave the node.
pub const SILENT: CauseId = CauseId::new("outside-server-silent").with(&[
    Trait::OnlyTheError,
    Trait::Outside,
    Trait::OnlySilence,
]);
/// The id of a refusal.
pub const REFUSES: CauseId =
    CauseId::new("outside-server-refuses").with(&[Trait::OnlyTheError, Trait::Outside]);
const RESETS: CauseId =
    CauseId::new("outside-server-resets").with(&[Trait::OnlyTheError, Trait::Outside]);
const HANGS: CauseId =
    CauseId::new("outside-server-hangs").with(&[Trait::OnlyTheError, Trait::Outside]);
/// The ids of these causes.
pub const IDS: [CauseId; 4] = [SILENT, REFUSES, RESETS, HANGS];

/// These come last, because every cause inside the cluster says more.
pub fn explain<'a>(
    directory: &Directory,
    diagnoses: &[Diagnoses<'a>],
    so_far: &Proposed<'a>,
) -> Proposals<'a> {
    // Only the plugin finds a Service by its external IP.
    let knows_services = directory.searched_all_services;
    let all = of_all_nodes(diagnoses);
    all.filter_map(|(place, symptom, own)| {
        Some((place, of(symptom, so_far.or(&place, own), knows_services)?))
    })
    .collect()
}

fn of<'a>(
    symptom: &Symptom<'a>,
    present: &Explanation<'a>,
    knows_services: bool,
) -> Option<Explanation<'a>> {
    let route = symptom
        .route
        .clone()
        .filter(|route| route.leaves_cluster())?;
    let has_left = symptom
        .loss()
        .is_none_or(|loss| loss.place.end == End::Left);
    // No policy has denied packets that a trace has seen leave.
    let is_refuted = present.id == network_policy::UNSEEN && symptom.loss().is_some();
    let is_open = present.id == UNKNOWN || present.is_partial || is_refuted;
    if !is_open
        || !has_left
        || present.blame <= Blame::Nobody
        || symptom.dropped.is_some()
        || symptom.is_slow()
        || symptom.fails_by_question()
    {
        return None;
    }
    let id = match (symptom.what, symptom.lookup_cause()) {
        (What::Counted(FailureKind::Connect(Outcome::Refused)), _)
        | (_, Some(dns::Cause::PortUnreachable)) => REFUSES,
        (What::Established(Outcome::Reset | Outcome::Closed), _) => RESETS,
        // Later packets of the answer have arrived, so the server does not hang.
        _ if symptom.mostly(|call| call.missing.is_some()) => return None,
        _ if symptom.is_accepted() => HANGS,
        _ if symptom.lacks_answer() => SILENT,
        _ => return None,
    };
    // A refusal removes its conntrack entry, so nothing shows whether the node has translated the address.
    let may_be_service = id == REFUSES && !knows_services && !route.udp && route.service.is_none();
    // Without a trace, the node may have lost the packets itself.
    let is_inferred = may_be_service
        || route.servers.iter().any(|server| server.is_role_inferred)
        || id == SILENT && symptom.loss().is_none();
    let blame = if id == HANGS && may_be_polls(symptom) {
        Blame::Warning
    } else {
        present.blame
    };
    let hosts: Vec<_> = route
        .servers
        .iter()
        .map(|server| Object::Host(server.address.ip()))
        .collect();
    // What the client's node has found out about the resets still holds.
    let general = (id == RESETS).then(|| present.describe.clone());
    let describe = move |case: &Case| {
        let mut description = describe(
            case,
            id,
            &route,
            general.as_ref().map(|general| general(case)),
        );
        if let Some(unknown) = description.unknown.as_mut().filter(|_| may_be_service) {
            *unknown += "; and whether a Service has the address as an external IP, because not all Services were searched";
        }
        description
    };
    Some(Explanation {
        // A look adds the source address, and the other nodes show which sources get through.
        lacks_facts: true,
        rule: present.rule,
        may_spread: present.may_spread,
        certainty: if is_inferred {
            Certainty::Inferred
        } else {
            Certainty::Observed
        },
        ..Explanation::observed(id, None, blame, describe).of(hosts)
    })
}

/// The client's node cannot tell a long poll from a request that hangs, and no agent sees the server.
fn may_be_polls(symptom: &Symptom) -> bool {
    symptom.mostly(Failure::may_poll)
}

/// The source address, the device and the next hop. A trace shows what the packets really had.
fn departure<'a>(
    case: &Case<'a>,
    route: &Route<'a>,
) -> (Option<IpAddr>, Option<(&'a str, IpAddr)>) {
    let last = case.main().loss().map(|loss| loss.place.last());
    let traced =
        last.and_then(|last| Some((&*last.at.device, last.way().route.as_ref()?.next_hop)));
    (
        last.map(|last| last.addresses().0).or(route.source),
        traced.or(route
            .egress
            .map(|egress| (&*egress.device, egress.next_hop))),
    )
}

/// Kubernetes removes a pod that fails from its Service, but no address that somebody else has listed.
fn fixed_endpoint(case: &Case, route: &Route) -> Option<String> {
    let (address, service) = (route.servers.first()?.address.ip(), route.service?);
    // The API server keeps the slice with its Service's name up to date.
    let mut slices = (case.directory?.endpoints(service)?.slices.iter())
        .filter(|slice| !route.is_to_api_server() || slice.slice != service);
    let slice = slices.find(|slice| !slice.follows_selector && slice.ready.contains(&address))?;
    Some(format!(
        ", from EndpointSlice {}, which Kubernetes does not update if the server moves",
        slice.slice
    ))
}

/// True if the Service has other endpoints than these, and has answered the same client since its first failure.
fn has_working_endpoint(case: &Case, route: &Route, failing: &[SocketAddr]) -> bool {
    let (main, counters) = (case.main(), &case.evidence.counters);
    let endpoints = route.service.and_then(|of| case.directory?.endpoints(of));
    let mut ready = endpoints
        .iter()
        .flat_map(|of| &of.slices)
        .flat_map(|slice| &slice.ready);
    let age = main.events.first().map_or(0.0, |of| counters.age(of.time));
    let mut flows = counters.snapshot.flows.iter();
    matches!(main.what, What::Counted(_))
        && ready.any(|at| {
            failing
                .iter()
                .all(|of| of.ip() != *at && of.is_ipv4() == at.is_ipv4())
        })
        && flows.any(|flow| {
            (Some(&*flow.pod), flow.called()) == (main.pod, main.called)
                && flow.traffic.count(Ending::Answered) > 0
                // Failures and retransmissions also end the idle time, so the answers could be older than the fault.
                && (flow.traffic.failed(), flow.traffic.resent) == (0, 0)
                && flow.traffic.idle_seconds + FLOW_READ_WITHIN < age
        })
}

/// What to ask the server's operators, if only some of a source's connects get through.
pub fn advice(group: &Group) -> Option<String> {
    Some(match group {
        Group::SourcePorts(..) => {
            ". Ask whether a firewall or network ACL admits only some source ports".to_owned()
        }
        Group::ConnectRate(rate) => {
            format!(". Ask what limits new connections to about {rate} a second")
        }
        _ => return None,
    })
}

fn describe(case: &Case, id: CauseId, route: &Route, general: Option<Description>) -> Description {
    let (main, node) = (case.main(), case.node());
    let all = case
        .symptoms
        .iter()
        .filter_map(|symptom| symptom.route.as_deref());
    let mut addresses: Vec<_> = all
        .flat_map(|route| &route.servers)
        .map(|server| server.address)
        .collect();
    addresses.sort_unstable();
    addresses.dedup();
    let is_one = addresses.len() == 1;
    let is_part = has_working_endpoint(case, route, &addresses);
    let is_api_server = route.is_to_api_server() && !is_part;
    let server = match &addresses[..] {
        _ if is_api_server => "the API server".to_owned(),
        [only] => format!("{only}, outside the cluster,"),
        all => format!("{} servers outside the cluster", all.len()),
    };
    let verb = |one, several, past| {
        case.tense(
            if is_one || is_api_server {
                one
            } else {
                several
            },
            past,
        )
    };
    let does = verb("does", "do", "did");
    let (source, exit) = departure(case, route);
    let from = source.map(|source| format!(" from {source}"));
    let by = exit.map(|(device, next_hop)| format!(" by {device}, to the next hop {next_hop}"));
    let way = format!("{}{}", from.unwrap_or_default(), by.unwrap_or_default());
    let leave = if way.is_empty() {
        String::new()
    } else {
        say!(case, ". The calls [leave|left] {node}{way}")
    };
    let no_drop = if case.evidence.sees_drops() {
        format!("no drop was seen on {node}")
    } else {
        format!("tracer may have missed drops on {node}")
    };
    let caller = source.map_or_else(|| "this node".to_owned(), |source| source.to_string());
    let of_sources = main.groups().iter().find_map(advice);
    let some = if of_sources.is_some() {
        " some connects"
    } else {
        ""
    };
    let serves_others = of_sources.is_some() || main.groups().iter().any(Group::clears_servers);
    let is_old = if is_part {
        "that address is still right, and whether "
    } else {
        ""
    };
    let admits = of_sources.unwrap_or_else(|| {
        format!(". Ask whether {is_old}its firewall or allow-list admits {caller}")
    });
    let lost = match main.loss() {
        Some(loss) => say!(
            case,
            "{node} [passes|passed] them on: in a trace, {}",
            words::fate(loss)
        ),
        None => say!(case, "no reply [comes|came] back, and {no_drop}{leave}"),
    };
    // No allow-list keeps out a connection that has had answers.
    let were_answered = (case.symptoms.iter()).all(|of| {
        matches!(of.what, What::Established(_)) && of.mostly(|call| call.dialogue.answers > Some(0))
    });
    let (headline, mut why, advice, unknown) = match id {
        SILENT if were_answered => (
            format!("{server} {} answering on open connections", case.tense(if is_one || is_api_server { "has stopped" } else { "have stopped" }, "stopped")),
            format!("these connections had answers before. {}", capital(&lost)),
            ". If a new connection works, a firewall or load balancer has forgotten them, and the client must connect again".to_owned(),
            "whether only these connections are lost, or the server is down or cut off",
        ),
        SILENT => (
            format!("{server} {does} not answer{some}"),
            lost,
            admits,
            if serves_others {
                "whether the requests or the replies are lost beyond the node"
            } else {
                "whether the requests or the replies are lost beyond the node, or the server is down"
            },
        ),
        REFUSES => (
            format!(
                "{server} {} the calls",
                verb("refuses", "refuse", "refused")
            ),
            say!(case, "a refusal [comes|came] back, and {no_drop}{leave}"),
            if serves_others {
                admits
            } else {
                ". Ask whether it listens at that address and port".to_owned()
            },
            if serves_others {
                "which firewall refuses the calls"
            } else {
                "whether nobody listens there, or a firewall on the way refuses the calls"
            },
        ),
        HANGS if may_be_polls(main) => (
            format!(
                "{server} {} not answered yet: a long poll, or a server that hangs",
                verb("has", "have", "had")
            ),
            say!(
                case,
                "the requests [are|were] acknowledged and still [wait|waited], so the way there works{leave}"
            ),
            ". If the client does not poll, ask for the server's log".to_owned(),
            "whether anything is wrong: a long poll, an application that hangs and answers that are lost all look the same from here",
        ),
        HANGS => (
            format!(
                "{server} {} connections but {does} not answer",
                verb("accepts", "accept", "accepted")
            ),
            say!(
                case,
                "the connects [succeed|succeeded] and the requests [are|were] acknowledged, so the way there works{leave}"
            ),
            ". Ask for its log".to_owned(),
            "whether the application or a proxy in front of it hangs, or its answers are lost on the way",
        ),
        _ => (
            format!(
                "{server} {} connections {}",
                verb("ends", "end", "ended"),
                if case.main().mostly(Failure::is_reset_in_use) {
                    "that are in use"
                } else {
                    "before its answer"
                }
            ),
            format!(
                "{}{leave}",
                general.map_or_default(|general| general.why)
            ),
            ". Ask for its log".to_owned(),
            "whether the server ends them, or a proxy, load balancer or firewall on the way",
        ),
    };
    if let Some(service) = route.service {
        let to = list(addresses.iter().map(ToString::to_string));
        why = say!(
            case,
            "Service {service} [sends|sent] {}the calls to {to}{}{}. {}",
            if is_part { "some of " } else { "" },
            fixed_endpoint(case, route)
                .filter(|_| [SILENT, REFUSES].contains(&id) && !serves_others)
                .unwrap_or_default(),
            if is_part {
                ". Other calls to the Service were answered"
            } else {
                ""
            },
            capital(&why)
        );
    }
    let is_unmasqueraded =
        source.is_some() && source == main.events.last().and_then(|call| call.host());
    if id == SILENT && !were_answered && is_unmasqueraded && route.caller.role == Role::Pod {
        why += ". That source is the pod's own address, so the replies need a route back to it";
    }
    let deleted = if route.servers.iter().any(|server| server.is_role_inferred) {
        "; and whether the address was a deleted pod's, because the cluster's ranges do not show that"
    } else {
        ""
    };
    let first = addresses.first().filter(|_| id == SILENT);
    let probe = first.map(|to| {
        Command::check(format!("mtr -rnc 20 {}", to.ip()))
            .note("it shows the routers on the way; a firewall may treat its probes differently")
    });
    Description {
        headline,
        why: why + case.advice(&advice),
        unknown: Some(format!("{unknown}{deleted}")),
        commands: probe.into_iter().chain([case.events()]).collect(),
        figures: figures([
            ("source", json!(source)),
            ("device", json!(exit.map(|(device, _)| device))),
            ("next_hop", json!(exit.map(|(_, next_hop)| next_hop))),
        ]),
    }
}
