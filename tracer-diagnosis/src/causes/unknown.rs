//! No cause is known. The finding says how far the calls got, and advises only on the hops that are left.

use tracer_model::owner::OwnerRef;

use crate::causes::prelude::*;
use std::collections::BTreeSet;

use super::network::{card_losses, large_packets::ping, next_node::way};
use crate::causes::explanation::UNKNOWN;
use crate::evidence::trace::End;
use crate::symptoms::Group;
use crate::words::counted;

/// How the other end reacts. Symptoms with different reactions are different faults.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reaction {
    /// Nothing comes back, or only late.
    Silence,
    /// A reset or an ICMP error for the port.
    Refusal,
    /// An ICMP error for the host or the network.
    Unreachable,
    /// A reset of an established connection.
    Reset,
    /// The kernel has dropped a packet, and does not say why (before Linux 5.18).
    Drop,
    /// An error of the client's own kernel.
    Error,
}

impl Reaction {
    fn of(symptom: &Symptom) -> Self {
        match (symptom.connect_result(), symptom.lookup_cause()) {
            _ if symptom.lacks_answer() => Self::Silence,
            _ if symptom.what == What::Established(Outcome::Reset) => Self::Reset,
            (Some(Outcome::Refused), _) | (_, Some(dns::Cause::PortUnreachable)) => Self::Refusal,
            (Some(Outcome::Unreachable), _) => Self::Unreachable,
            (_, Some(_)) => Self::Drop,
            _ => Self::Error,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Silence => "silence",
            Self::Refusal => "refusal",
            Self::Unreachable => "unreachable",
            Self::Reset => "reset",
            Self::Drop => "drop",
            Self::Error => "error",
        }
    }
}

pub fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Explanation<'a> {
    let reaction = Reaction::of(symptom);
    let blame = if reaction == Reaction::Drop {
        Blame::Involved
    } else {
        Blame::Elsewhere
    };
    let hop = has_reached_server(evidence, symptom).then_some(Hop::ServerPod);
    let explanation = Explanation {
        scope: reaction.name(),
        // The kernel answers a connect, but only the application answers a request.
        waits_for: symptom.called_pod().filter(|_| {
            symptom.is_accepted()
                || matches!(
                    symptom.rule,
                    Rule::ConnectionsReset | Rule::ServerDoesNotAnswer
                )
                || symptom.lookup_cause().is_some()
                || reaction == Reaction::Refusal
        }),
        // A server that accepts connections can be reached.
        may_spread: matches!(reaction, Reaction::Silence | Reaction::Unreachable)
            && hop.is_none()
            && !symptom.is_accepted(),
        ..Explanation::observed(UNKNOWN, hop, blame, move |case| describe(case, reaction))
    };
    let hosts = [symptom.called, symptom.server].into_iter().flatten();
    let hosts = hosts.map(|at| match symptom.pod {
        // Each pod has loopback addresses of its own.
        Some(pod) if at.ip().is_loopback() => Object::Client(pod),
        _ => Object::Host(at.ip()),
    });
    let server = if symptom.is_server_end {
        symptom.pod
    } else {
        symptom.server_pod
    };
    let server = server.filter(|pod| OwnerRef::of(pod).is_known());
    let client = symptom.pod.filter(|_| symptom.is_of_other_servers);
    (explanation.of(hosts).of(server.map(Object::Name))).of(client.map(Object::Client))
}

/// True if a server on this node has received the request, and has not answered in time.
fn has_reached_server(evidence: &Evidence, symptom: &Symptom) -> bool {
    if symptom.is_server_end && symptom.rule == Rule::ConnectionsUnanswered {
        return true;
    }
    let counters = &evidence.counters;
    let leaves_queries = |pod| {
        counters
            .active(Some(pod), FailureKind::Unanswered)
            .is_some()
    };
    let is_dns =
        symptom.lookup_cause().is_some() || symptom.counted() == Some(FailureKind::Unanswered);
    let is_slow_answer = symptom.is_answered_late()
        || symptom.counted() == Some(FailureKind::Slow(dns::Cause::Server));
    symptom.is_server_here(evidence)
        && !symptom.is_server_end
        && (is_slow_answer
            || symptom.is_accepted() && !evidence.is_answer_resent(symptom.events.last().copied())
            || is_dns && symptom.lacks_answer() && symptom.server_pod.is_some_and(leaves_queries))
}

fn describe(case: &Case, reaction: Reaction) -> Description {
    let (evidence, main) = (case.evidence, case.main());
    let is_here = main.is_server_here(evidence);
    let has_reached = has_reached_server(evidence, main);
    let to = case.servers();
    let no_drop = if evidence.sees_drops() {
        format!("no drop was seen on {}", case.here())
    } else {
        format!("tracer may have missed drops on {}", case.here())
    };
    let (headline, why, unknown) = match reaction {
        Reaction::Silence if has_reached => (
            silence(case),
            say!(
                case,
                "the requests [reach|reached] its socket, and no answer [follows|followed] in time"
            ),
            "why the application does not answer: read its log",
        ),
        Reaction::Silence
            if main.is_answered_late() || main.lookup_cause() == Some(dns::Cause::Server) =>
        {
            (
                silence(case),
                say!(case, "the answers [arrive|arrived], but late"),
                "whether the server or the network is slow",
            )
        }
        Reaction::Silence if main.is_accepted() && !is_here => (
            silence(case),
            // A client that still waits may not have connected since.
            if main.mostly(|of| of.dialogue.is_open() && of.dialogue.bytes_sent > Some(0)) {
                "the requests were acknowledged, so they reached the server or a proxy".into()
            } else {
                say!(
                    case,
                    "connects [succeed|succeeded], so the host can be reached"
                )
            },
            if main.mostly(Failure::may_poll) {
                "whether this is a long poll, the application hangs, or its answer is lost on the way"
            } else {
                "whether the application hangs, or its answers are lost on the way"
            },
        ),
        Reaction::Silence if !is_here && main.mostly(Failure::is_singled_out) => (
            silence(case),
            say!(
                case,
                "other pods [connect|connected] to it at the same time, as if a network policy or firewall blocked \
                 only this client; {no_drop}"
            ),
            "which policy or rule it is: ask the server's node",
        ),
        Reaction::Silence => (
            silence(case),
            format!(
                "the {} sent its packets, and {no_drop}{}",
                if main.is_server_end {
                    "server"
                } else {
                    "client"
                },
                way(case).unwrap_or_default()
            ),
            if is_here && !main.is_server_end {
                "whether the node routes the packets to the server, and its answers back"
            } else {
                "whether the packets are lost on the way, such as by a wrong route or a missing \
                 masquerade, or the other end is silent"
            },
        ),
        Reaction::Refusal => (
            say!(case, "calls to {to} [are|were] refused"),
            say!(case, "a refusal [comes|came] back, and {no_drop}"),
            "whether nobody listens there, or a firewall on the way refuses the calls",
        ),
        Reaction::Unreachable => (
            say!(case, "calls to {to} [get|got] the error \"unreachable\""),
            say!(
                case,
                "an ICMP error [comes|came] back{}, and {no_drop}",
                icmp(main).unwrap_or_default()
            ),
            "which router or firewall on the way reports it",
        ),
        Reaction::Reset if main.mostly(|of| of.dialogue.stateless_reset) => (
            say!(case, "established connections to {to} [are|were] reset"),
            say!(
                case,
                "the client's data [gets|got] a reset without the ACK flag, which usually means that its \
                 sender has no such connection; {no_drop}"
            ),
            "whether the packets reach another server than before, the server's host or a NAT has \
             forgotten the connections, or a firewall rejects them",
        ),
        Reaction::Reset if main.mostly(Failure::is_reset_in_use) => (
            say!(
                case,
                "connections to {to} [are|were] reset while they [are|were] in use"
            ),
            say!(
                case,
                "the resets [come|came] between two requests, sooner than the client's usual pause ends. A client that does not \
                 notice that loses its next request; {no_drop}"
            ),
            "whether the server or a proxy in front of it restarts; and whether the client notices the resets in time",
        ),
        Reaction::Reset => (
            say!(case, "established connections to {to} [are|were] reset"),
            say!(
                case,
                "a reset [comes|came] back after the client has sent data, and {no_drop}"
            ),
            "whether the server closes the connections, or a proxy, load balancer or firewall on \
             the way has forgotten them; and whether the client expected an answer",
        ),
        Reaction::Drop => (
            say!(
                case,
                "packets of lookups [are|were] dropped on {}",
                case.node()
            ),
            "tracer does not know the kernel's reason".to_owned(),
            "whether the answers only came after their clients had closed the socket",
        ),
        Reaction::Error => (
            say!(case, "connects to {to} [fail|failed] with an error"),
            say!(
                case,
                "they [are|were] neither refused nor left without an answer"
            ),
            "which error the application gets: read its log",
        ),
    };
    let description = Description {
        headline: contrast(case).unwrap_or(headline),
        why,
        unknown: Some(unknown.to_owned()),
        commands: advice(case, is_here),
        ..Description::default()
    };
    if reaction == Reaction::Silence && !is_here {
        card_losses::add(case, case.failed(), description)
    } else {
        description
    }
}

/// Without a cause, what all failing calls share is the best lead.
fn contrast(case: &Case) -> Option<String> {
    let main = case.main();
    let mut labels = main.groups().iter().filter_map(Group::label);
    let label = labels.next().filter(|_| !main.is_slow())?;
    let mut compared = case.symptoms.iter().filter(|of| of.contrast.is_some());
    compared.all(|of| of.contrast == main.contrast).then(|| {
        say!(
            case,
            "{} {} [fail|failed] only {label}",
            if main.lookup_cause().is_some() {
                "lookups at"
            } else {
                "calls to"
            },
            case.servers()
        )
    })
}

/// ` from 10.0.0.1 ("host unreachable")`.
fn icmp(symptom: &Symptom) -> Option<String> {
    let last = &symptom.events.last()?.circumstances;
    Some(format!(
        " from {} (\"{}\")",
        last.icmp_from?,
        last.icmp?.label()
    ))
}

/// The headline for calls without an answer. It names the smallest thing that all of them share.
fn silence(case: &Case) -> String {
    let main = case.main();
    let to = case.servers();
    let alike = || {
        case.symptoms
            .iter()
            .filter(|of| of.is_server_end == main.is_server_end)
    };
    let hosts: BTreeSet<_> = alike().filter_map(|of| Some(of.called?.ip())).collect();
    let is_one_pod =
        main.server_pod.is_some() && alike().all(|of| of.server_pod == main.server_pod);
    if let (true, Rule::ConnectionsUnanswered, Some(pod)) =
        (main.is_server_end, main.rule, main.pod)
    {
        let pods = alike()
            .filter_map(|of| of.pod)
            .collect::<BTreeSet<_>>()
            .len();
        if pods > 1 {
            return say!(
                case,
                "{pods} pods [do|did] not answer before their clients give up"
            );
        }
        return say!(
            case,
            "{pod} [does|did] not answer before its clients give up"
        );
    }
    if main.is_server_end {
        let clients = if hosts.len() > 1 {
            format!("{} clients", hosts.len())
        } else {
            format!("client {to}")
        };
        return say!(case, "no acknowledgements [come|came] from {clients}");
    }
    // The cause stays unknown, because a starved node looks like one program that hangs.
    let is_host = case
        .symptoms
        .iter()
        .all(|of| of.peer_pod().is_none() && of.service().is_none());
    if let Some(node) = only_node(case).filter(|_| case.has_several_nodes && is_host) {
        return say!(
            case,
            "a server on node {node} [does|did] not answer in time"
        );
    }
    if hosts.len() > 1 && !is_one_pod {
        let many = counted(hosts.len() as u64, "destination", "destinations");
        return match (only_node(case), case.only_pod()) {
            (Some(node), _) => say!(case, "calls to {many} on node {node} [get|got] no answer"),
            (None, Some(pod)) => say!(case, "calls of {pod} to {many} [get|got] no answer"),
            (None, None) => say!(
                case,
                "calls from {} to {many} [get|got] no answer",
                case.node()
            ),
        };
    }
    match main.what {
        _ if main.is_answered_late() => say!(
            case,
            "{to} [answers|answered] lookups after their clients have given up"
        ),
        What::Counted(FailureKind::Slow(dns::Cause::Server)) => {
            say!(case, "{to} [answers|answered] lookups slowly")
        }
        _ if main.pod == main.server_pod && main.called != main.server => {
            say!(
                case,
                "{to} [gets|got] no answer from itself through a Service"
            )
        }
        _ if main.is_slow() => say!(case, "the first packets to {to} [get|got] no answer"),
        What::Counted(FailureKind::Dns(_) | FailureKind::Unanswered) => {
            say!(case, "{to} [leaves|left] lookups unanswered")
        }
        What::Established(Outcome::Unanswered) => say!(
            case,
            "{to} [accepts|accepted] connections but [does|did] not answer"
        ),
        What::Established(_) => say!(
            case,
            "{to} [does|did] not answer on established connections"
        ),
        _ => say!(case, "{to} [does|did] not answer"),
    }
}

/// The node of all servers, if it is known.
pub fn only_node<'a>(case: &Case<'a>) -> Option<&'a str> {
    let first = case.main().peer_node();
    first.filter(|_| case.symptoms.iter().all(|of| of.peer_node() == first))
}

/// Commands for the hops that are not known to work.
fn advice(case: &Case, is_here: bool) -> Vec<Command> {
    let (evidence, main) = (case.evidence, case.main());
    let mut commands = Vec::new();

    let own = main
        .pod
        .filter(|_| main.is_server_end && has_reached_server(evidence, main));
    let ignored = main.loss().filter(|loss| loss.place.end == End::Unanswered);
    let traced = ignored.and_then(|loss| loss.place.last().at.pod.as_deref());
    if let Some(pod) = main.server_pod.or(own) {
        commands.extend(Command::of_pod("logs", pod, " --tail=50"));
        let is_tcp = main.lookup_cause().is_none() && main.rule != Rule::ServerDoesNotAnswer;
        commands.extend(
            Command::check(if is_tcp { "ss -tanp" } else { "ss -uanp" })
                .inside(evidence, Some(pod)),
        );
    } else if let Some(pod) = traced {
        commands.extend(Command::of_pod("logs", pod, " --tail=50"));
    } else if let Some(node) = only_node(case).filter(|_| !is_here) {
        let is_only = |pod: &&str| case.symptoms.iter().all(|of| of.peer_pod() == Some(pod));
        commands.push(match main.peer_pod().filter(is_only) {
            Some(pod) => Command::why_pod(pod),
            None => Command::why_node(node),
        });
    } else if let Some(service) = main.service() {
        commands.extend(Command::of_object("describe service", service, ""));
    }
    if commands.is_empty() {
        commands.push(case.events());
    }
    // A node that drops nothing may still send the packets the wrong way.
    let is_lost = main.lacks_answer()
        && main.is_call()
        && ignored.is_none()
        && !has_reached_server(evidence, main);
    let to = main
        .server
        .map(|to| to.ip())
        .filter(|to| is_lost && !to.is_loopback() && !evidence.is_service(*to));
    commands.extend(to.map(|to| Command::check(format!("ip route get {to}"))));
    // Only the network between two nodes loses large packets silently.
    let has_stalled = matches!(
        main.what,
        What::Established(Outcome::Silent | Outcome::Unanswered | Outcome::Stalled)
    );
    let end = main
        .events
        .last()
        .filter(|end| has_stalled && end.owner().is_none() && (!is_here || main.is_server_end));
    let pings = end.into_iter().flat_map(|end| ping(evidence, end)).take(1);
    let note = "if only a ping without -s gets a reply, large packets are lost";
    commands.extend(pings.map(|ping| ping.note(note)));
    commands
}
