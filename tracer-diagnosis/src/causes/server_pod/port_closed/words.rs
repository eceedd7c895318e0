//! A closed port in words.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use tracer_model::{directory::ProbeKind, event::PortHistory, owner::OwnerRef};

use super::closed::{
    Closed, LOOPBACK, MAY_BE_SIDECAR, NOT_YET, OTHER_ADDRESS, OTHER_PORT, STOPPED, TARGET_PORT,
    WRONG_POD,
};
use crate::causes::prelude::*;
use crate::symptoms::route::Role;
use crate::words::{counted, how_closed, list, seconds_between, span};

/// The numbers of these signals on Linux.
const SIGINT: u8 = 2;
const SIGTERM: u8 = 15;

/// The exit code of a shell whose child got SIGTERM.
const TERMINATED: u8 = 143;

fn names<T: ToString>(all: impl IntoIterator<Item = T>) -> String {
    list(
        all.into_iter()
            .map(|of| of.to_string())
            .collect::<Vec<_>>()
            .iter(),
    )
}

/// `port 80`, `ports 80 and 443`.
fn ports(all: &[u16]) -> String {
    format!(
        "{} {}",
        if all.len() == 1 { "port" } else { "ports" },
        names(all)
    )
}

/// The pod with the closed port, or the node. After a pod's processes exit, its namespace may have no name, so this falls
/// back to the last owner of the address.
fn owner(case: &Case, closed: Closed) -> String {
    let node = case.evidence.counters.snapshot.netns;
    let in_pod = closed
        .packet
        .filter(|of| node.is_some_and(|node| of.netns != node));
    let pod = closed.pod().or_else(|| in_pod?.last_owner.as_deref());
    pod.map_or_else(|| case.node(), str::to_owned)
}

pub fn describe(case: &Case, id: CauseId, closed: Closed) -> Description {
    let mut description = general(case, closed);
    let pod = owner(case, closed);
    let port = closed
        .address()
        .map(|at| at.port())
        .or(closed.backends.map(|of| of.target_port))
        .unwrap_or_default();
    let (same_port, others) = (names(closed.same_port()), closed.other_ports());
    let why = &description.why;
    (description.headline, description.why) = match id {
        LOOPBACK => {
            let own = if case.main().pod == closed.pod() && case.main().what != What::Packets {
                ", even from its own processes, such as a sidecar"
            } else {
                ""
            };
            (
                say!(
                    case,
                    "{pod} [listens|listened] at port {port} on loopback only"
                ),
                say!(
                    case,
                    "its listener [is|was] bound to {same_port}, so it [refuses|refused] what [is|was] sent to \
                     its address{own}{advice}",
                    advice = case.advice("; bind it to 0.0.0.0 or [::]")
                ),
            )
        }
        OTHER_ADDRESS => {
            let is_v4 = closed.address().is_some_and(|at| at.is_ipv4());
            let place = match closed.same_port().all(|at| at.is_ipv4() != is_v4) {
                true if is_v4 => "over IPv6 only",
                true => "over IPv4 only",
                false => "on another address",
            };
            (
                say!(case, "{pod} [listens|listened] at port {port} {place}"),
                say!(case, "{why}; its listener [is|was] bound to {same_port}"),
            )
        }
        OTHER_PORT => (
            say!(
                case,
                "{pod} [listens|listened] on {}, not on {port}",
                short(&others)
            ),
            why.clone(),
        ),
        NOT_YET => {
            let has_probe = case.has_setting(&pod, |of| {
                of.probes.iter().any(|of| of.kind == ProbeKind::Readiness)
            });
            let advice = match has_probe {
                Some(true) => "; its readiness probe did not keep these calls away",
                Some(false) => {
                    "; it has no readiness probe, which would keep a Service from sending calls so early"
                }
                None => "",
            };
            let created = case.evidence.counters.created(&pod).zip(closed.packet);
            let age = created.map_or(0.0, |(created, packet)| {
                seconds_between(created, packet.time)
            });
            (
                say!(
                    case,
                    "{pod} [gets|got] calls before it [listens|listened] at port {port}"
                ),
                format!(
                    "{why}. The pod was {} old at the last refusal{advice}",
                    span(age)
                ),
            )
        }
        STOPPED => return stopped(case, closed, description),
        TARGET_PORT | WRONG_POD => return of_service(case, id, closed, (&pod, port), description),
        _ => return description,
    };
    description
}

/// For a headline: `8080`, or `3 other ports`.
fn short(ports: &[u16]) -> String {
    match ports {
        [only] => only.to_string(),
        _ => format!("{} other ports", ports.len()),
    }
}

fn general(case: &Case, closed: Closed) -> Description {
    let main = case.main();
    if let (None, Some(backends), false) = (
        closed.address(),
        closed.backends,
        main.is_server_here(case.evidence),
    ) {
        let port = backends.target_port;
        let mixed = match &*backends.workloads {
            [] => String::new(),
            workloads => format!("; its selector matches pods of {}", list(workloads.iter())),
        };
        let ask = backends.pod.as_deref().map(Command::why_pod);
        return Description {
            headline: say!(
                case,
                "pods of {} [refuse|refused] connections at port {port}",
                case.servers()
            ),
            why: say!(
                case,
                "the Service [has|had] {} and the targetPort {port}, and a reset [comes|came] back{mixed}",
                counted(backends.pods as u64, "ready pod", "ready pods")
            ),
            unknown: Some("what the pods listen on: their node knows".into()),
            commands: Vec::from_iter(ask),
            figures: figures([("target_port", json!(port))]),
        };
    }
    let mut servers = case.server_addresses();
    // The node translated earlier calls, and these end at the address that was called.
    if let Some(own) = closed
        .address()
        .filter(|at| main.called == Some(*at) && !servers.contains(at))
    {
        servers = [own].into();
    }
    let all_ports: BTreeSet<u16> = servers.iter().map(SocketAddr::port).collect();
    let is_loopback = main.server.is_some_and(|at| at.ip().is_loopback());
    let pod = if is_loopback {
        main.pod
    } else {
        main.server_pod
    };
    let is_one_pod = pod.is_some() && case.symptoms.iter().all(|of| of.server_pod == pod);
    let of = if is_one_pod || main.called == main.server {
        "of"
    } else {
        "behind"
    };
    let at = match all_ports.first() {
        _ if case.symptoms.iter().any(|of| of.is_of_other_servers) => case.servers(),
        _ if is_loopback || pod.is_none() && servers.len() == 1 => names(servers.iter().take(1)),
        Some(port) if all_ports.len() == 1 => format!("port {port} {of} {}", case.servers()),
        _ => format!("{} ports {of} {}", all_ports.len(), case.servers()),
    };
    let is_tcp = main.connect_result().is_some() || closed.packet.is_some_and(|of| of.opens);
    let (protocol, listens) = (
        if is_tcp { "TCP" } else { "UDP" },
        case.tense("listens", "listened"),
    );
    let owner = closed
        .pod()
        .filter(|pod| OwnerRef::of(pod).is_host())
        .unwrap_or("the pod");
    let listeners = match (closed.pod().zip(closed.fact), &*closed.other_ports()) {
        _ if closed.same_port().next().is_some() => String::new(),
        (None, _) => String::new(),
        (Some(_), []) => format!("; {owner} {listens} on no {protocol} port that they could reach"),
        (Some(_), others) => format!("; {owner} {listens} on {protocol} {}", ports(others)),
    };
    let server = main
        .route
        .as_ref()
        .and_then(|route| route.server(main.server?));
    let on_node =
        server.filter(|server| matches!(server.end.role, Role::Node | Role::HostNetworkPod));
    let on_node = on_node.map_or_else(String::new, |_| format!(" on {}", case.node()));
    let namesake = closed.namesake().map_or_else(String::new, |(comm, at)| {
        format!(". It is probably the server that is meant: its program, {comm:?}, also serves the endpoint {at}")
    });
    Description {
        headline: format!("nobody {listens} at {at}"),
        why: say!(
            case,
            "the packets [reach|reached] {}{on_node}, where the kernel [finds|found] no socket for them{listeners}{namesake}",
            names(&servers)
        ),
        unknown: closed.fact.is_none().then(|| {
            "where the pod does listen: its sockets were not read in time, or the agent cannot see \
             its processes"
                .into()
        }),
        commands: Command::check(if is_tcp { "ss -ltnp" } else { "ss -ulnp" })
            .inside(case.evidence, pod),
        figures: figures([("listeners", json!(closed.listeners()))]),
    }
}

fn is_crash(port: PortHistory) -> bool {
    port.exit_signal
        .is_some_and(|signal| ![SIGTERM, SIGINT].contains(&signal))
        || port
            .exit_code
            .is_some_and(|code| ![0, TERMINATED].contains(&code))
}

fn stopped(case: &Case, closed: Closed, mut description: Description) -> Description {
    let Some(packet) = closed.packet else {
        return description;
    };
    let main = case.main();
    let all = case.symptoms.iter().map(|of| Closed::of(case.evidence, of));
    let pods: BTreeSet<&str> = all
        .filter(|of| {
            of.packet
                .is_some_and(|of| of.rare.port.closed_seconds.is_some())
        })
        .filter_map(Closed::pod)
        .collect();
    let pod = owner(case, closed);
    let (port, history) = (
        packet.destination.map_or(0, |at| at.port()),
        packet.rare.port,
    );
    let how = how_closed(history);
    let ago = std::time::Duration::try_from_secs_f64(history.closed_seconds.unwrap_or_default())
        .unwrap_or_default();
    let at = case.clock(packet.time.checked_sub(ago).unwrap_or(packet.time));
    let subject = if pods.len() > 1 {
        format!("{} pods", pods.len())
    } else {
        pod.clone()
    };
    description.headline = format!(
        "{subject} stopped listening at port {port}, but still {} calls",
        case.tense(if pods.len() > 1 { "get" } else { "gets" }, "got")
    );
    let others = match pods.len() {
        ..=1 => String::new(),
        _ => format!("; so did {}", names(pods.iter().filter(|of| **of != pod))),
    };
    let advice = match closed.other_ports() {
        _ if !is_crash(history) && main.called != main.server => {
            let advice = match case.has_setting(&pod, |of| of.has_pre_stop) {
                Some(true) => ", although its workload has a preStop hook",
                Some(false) => "; it has no preStop delay, which prevents that in a rollout",
                None => "",
            };
            format!(". The Service went on sending calls there{advice}")
        }
        others if !others.is_empty() => format!(". It now listens on {}", ports(&others)),
        _ => String::new(),
    };
    description.why = format!("{pod} stopped listening at {at}, when {how}{others}{advice}");
    description.unknown = None;
    let log = Command::of_pod(
        "logs",
        &pod,
        if is_crash(history) {
            " --previous --tail=50"
        } else {
            " --tail=50"
        },
    );
    description.commands.splice(0..0, log);
    description.figures.extend(figures([
        ("exit_code", json!(history.exit_code)),
        ("exit_signal", json!(history.exit_signal)),
    ]));
    description
}

fn of_service(
    case: &Case,
    id: CauseId,
    closed: Closed,
    (pod, port): (&str, u16),
    mut description: Description,
) -> Description {
    let main = case.main();
    let service = main.service();
    let called = service.map_or_else(
        || names(main.called),
        |service| format!("Service {service}"),
    );
    let backends = closed.backends.cloned().unwrap_or_default();
    if id == WRONG_POD {
        let odd = closed
            .pod()
            .or(backends.odd_pods.first().map(String::as_str))
            .unwrap_or(pod);
        description.headline = say!(
            case,
            "{called} also [selects|selected] {odd}, which [lacks|lacked] port {port}"
        );
        description.why = match closed.address() {
            Some(_) => format!(
                "its selector matches pods of {}; {}",
                list(backends.workloads.iter()),
                description.why
            ),
            None => format!(
                "{}. {odd} does not declare that port, while pods of another workload do",
                description.why
            ),
        };
        description.commands.splice(
            0..0,
            Command::of_pod("get pod", odd, " --show-labels")
                .map(|of| of.note("narrow the selector, or change these labels")),
        );
    } else if closed.address().is_some() {
        let others = closed.other_ports();
        let others = if others.len() == 1 {
            short(&others)
        } else {
            "others".to_owned()
        };
        description.headline = say!(
            case,
            "{called} [sends|sent] to port {port}, but {pod} [listens|listened] on {others}"
        );
        if service.is_some() {
            description.why = say!(
                case,
                "{}. The Service's targetPort [is|was] {port}",
                description.why
            );
        }
    } else {
        let declared = &backends.declared_ports;
        let others = if declared.len() == 1 {
            short(declared)
        } else {
            "others".to_owned()
        };
        description.headline = say!(
            case,
            "{called} [sends|sent] to port {port}, but its pods [declare|declared] {others}"
        );
        description.why = format!(
            "{}; their containers declare {}",
            description.why,
            ports(declared)
        );
    }
    let state = case.directory.and_then(|of| of.pod(pod));
    if id == TARGET_PORT && state.is_none_or(|of| of.containers.len() != 1) {
        description.unknown = Some(MAY_BE_SIDECAR.into());
    }
    let edit = service.and_then(|service| {
        Command::of_object("describe service", service, "")
            .map(|of| of.note("compare its TargetPort and Selector with the pods"))
    });
    description.commands.splice(0..0, edit);
    description.figures.extend(figures([
        ("service", json!(service)),
        ("target_port", json!(port)),
    ]));
    description
}
