//! The packets reach the server's pod, and nobody listens at their port.

use crate::diagnosis::causes::prelude::*;
use std::collections::BTreeSet;

use crate::diagnosis::words::list;

const ID: &str = "port-closed";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let server = symptom.server?;
    let is_closed = if symptom.connect_result() == Some(Outcome::Refused) {
        let reason = symptom
            .events
            .last()
            .and_then(|of| of.reset_reason.as_deref());
        symptom.dropped.is_none() && (evidence.is_closed(server) || reason == Some("no_socket"))
    } else {
        symptom.is_dropped(&DropReason::NoSocket) && !symptom.is_answered_late()
    };
    // The replicas of a Service share a wrong port, and a process that has ended closes all its ports.
    let sockets = [symptom.called, symptom.server].into_iter().flatten();
    let explanation = Explanation {
        // Each pod has loopback addresses of its own.
        scope: symptom
            .pod
            .filter(|_| server.ip().is_loopback())
            .unwrap_or_default(),
        ..Explanation::new(ID, Hop::ServerPod, Blame::Involved, describe)
    };
    is_closed.then(|| {
        explanation
            .of(sockets.map(Object::Socket))
            .of(symptom.server_pod.map(Object::Name))
    })
}

fn describe(case: &Case) -> Description {
    let main = case.main();
    let servers: BTreeSet<_> = case.symptoms.iter().filter_map(|of| of.server).collect();
    let ports: BTreeSet<u16> = servers.iter().map(std::net::SocketAddr::port).collect();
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
    let at = match ports.first() {
        _ if is_loopback || pod.is_none() && servers.len() == 1 => {
            list(servers.iter().take(1).map(ToString::to_string))
        }
        Some(port) if ports.len() == 1 => format!("port {port} {of} {}", case.servers()),
        _ => format!("{} ports {of} {}", ports.len(), case.servers()),
    };
    let is_tcp = main.connect_result().is_some();
    Description {
        headline: format!("nobody {} at {at}", case.tense("listens", "listened")),
        why: format!(
            "the packets {} {}, where the kernel {} no socket for them",
            case.tense("reach", "reached"),
            list(servers.iter().map(ToString::to_string)),
            case.tense("finds", "found"),
        ),
        commands: Command::check(if is_tcp { "ss -ltnp" } else { "ss -ulnp" })
            .inside(case.evidence, pod),
        ..Description::default()
    }
}
