//! Lookups whose packets are dropped on this node, for another reason than a full neighbour table.

use std::collections::HashMap;

use tracer_common::{Hook, dns::Cause};

use super::commands::{inside, next_for};
use super::dns::{drop_reasons, events, finding};
use super::masquerade::PortConflict;
use super::shared::{of_this_node, ratio};
use super::{netfilter, parts, stale, untranslated};
use crate::diagnosis::drops::explain;
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{host, most_common};
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::signal::{Signal, Trouble};
use crate::event::DropReason;
use crate::export::snapshot::Pod;

/// Causes on this node, what they mean, and the command that shows more.
const HERE: [(Cause, &str, &str); 5] = [
    (
        Cause::Netfilter,
        "drops or rejects their packets",
        "nft list ruleset",
    ),
    (
        Cause::SocketBufferFull,
        "a full receive buffer on this node loses their packets: datagrams arrive faster than a process reads them, or \
         it has reached a memory limit",
        "ss -uamn",
    ),
    (
        Cause::NeighbourQueueFull,
        "too many packets wait here for one neighbour that does not answer",
        "ip neigh show",
    ),
    (
        Cause::NoRoute,
        "this node or the pod has no route for their packets",
        "ip route",
    ),
    (
        Cause::Dropped,
        "the kernel of this node drops their packets for a reason of its own",
        "",
    ),
];

/// What is known of one cause.
#[derive(Default)]
struct Explanation {
    means: String,
    next: String,
    unknown: Option<String>,
    /// Nothing on this node is at fault.
    is_elsewhere: bool,
    /// It happens on this node, whatever is at fault.
    is_here: bool,
    /// Another connection has the source port.
    is_port_conflict: bool,
}

/// Packets of lookups are dropped on this node.
pub(super) fn killed_here(facts: &Facts) -> Vec<Finding> {
    let of_cause = |facts: &Facts, (cause, means, next): (Cause, &str, &str)| {
        let episode = facts.active(Trouble::Dns(cause))?;
        let why = match cause {
            Cause::Netfilter => netfilter(facts, means, next),
            Cause::NoRoute => no_route(facts, means, next),
            Cause::Dropped => dropped(facts, means),
            _ => Explanation {
                means: means.into(),
                next: where_it_is(facts, cause, next),
                ..Explanation::default()
            },
        };
        let finding = finding(
            Rule::DnsKilledHere,
            facts,
            cause,
            episode,
            &why.means,
            why.next,
        );
        let share = ratio(facts.failed(episode), episode.recent_attempts);
        Some(Finding {
            weight: if why.is_elsewhere {
                Weight::Elsewhere
            } else {
                of_this_node(facts.failed(episode), share)
            },
            towards_here: finding.towards_here || why.is_here,
            is_port_conflict: why.is_port_conflict,
            unknown: why.unknown,
            ..finding
        })
    };
    let by_reason =
        |here @ (cause, ..): (Cause, &str, &str)| match facts.active(Trouble::Dns(cause)) {
            // This cause stands for many reasons.
            Some(episode) if cause == Cause::Dropped => {
                let recent = facts.recent(cause);
                parts::by_reason(facts, &recent, episode.recent_failed, |facts, _| {
                    of_cause(facts, here)
                })
            }
            _ => of_cause(facts, here).into_iter().collect(),
        };
    HERE.into_iter().flat_map(by_reason).collect()
}

fn netfilter(facts: &Facts, means: &str, next: &str) -> Explanation {
    let recent = facts.recent(Cause::Netfilter);
    let pods = recent.iter().map(|f| f.whose()).collect();
    let server = most_common(&recent, |f| f.towards.as_deref());
    let drops = server.map_or_else(Vec::new, |(server, _)| {
        netfilter::drops_of(facts, &pods, server)
    });
    let conflict = PortConflict::of(drops.iter().copied());
    if let Some(conflict) = conflict {
        return Explanation {
            means: conflict.sentence,
            next: conflict.next,
            is_port_conflict: true,
            ..Explanation::default()
        };
    }
    let reasons = drop_reasons(facts, Cause::Netfilter);
    // Connection tracking drops on its own, without a rule.
    match reasons.last() {
        Some(last) if reasons.iter().all(|reason| reason.is_conntrack()) => Explanation {
            means: format!("connection tracking on this node drops their packets ({last})"),
            next: "tracer doctor".into(),
            ..Explanation::default()
        },
        _ => {
            let drop = drops.last().copied();
            let of_drop = || {
                Some(next_for(
                    facts,
                    explain(drop?.drop_reason.as_ref()?)?.1,
                    drop?,
                ))
            };
            let place = netfilter::places(&drops);
            let rule = netfilter::Rule::of(drops.into_iter());
            Explanation {
                means: format!("netfilter {place} {means}{}", rule.says),
                next: rule.next.or_else(of_drop).unwrap_or_else(|| next.into()),
                unknown: rule.unknown,
                ..Explanation::default()
            }
        }
    }
}

fn no_route(facts: &Facts, means: &str, next: &str) -> Explanation {
    let recent = facts.recent(Cause::NoRoute);
    if let Some(stale) = stale::explain(facts, &recent, "udp") {
        return Explanation {
            means: stale.means,
            next: stale.next,
            unknown: stale.unknown,
            is_here: true,
            ..Explanation::default()
        };
    }
    let server = most_common(&recent, |f| f.towards.as_deref());
    match server {
        Some((server, _)) if others_succeed(facts, Cause::NoRoute) => Explanation {
            means: "this node has no route for their packets, while lookups of other pods succeed".into(),
            next: format!("conntrack -L -d {}", host(server)),
            unknown: Some(
                "whether conntrack still sends them to a pod that is gone: then `conntrack -D` with the \
                 client's address and port ends it"
                    .into(),
            ),
            ..Explanation::default()
        },
        _ => Explanation {
            means: means.into(),
            next: where_it_is(facts, Cause::NoRoute, next),
            ..Explanation::default()
        },
    }
}

fn dropped(facts: &Facts, means: &str) -> Explanation {
    let reasons = drop_reasons(facts, Cause::Dropped);
    let mut counts: HashMap<&DropReason, usize> = HashMap::new();
    for reason in reasons {
        *counts.entry(reason).or_default() += 1;
    }
    // Clients that hang up excuse no other drop, unless they are the most.
    let rank = |(reason, count): &(&DropReason, usize)| {
        let is_other = **reason != DropReason::NoSocket;
        (*count, is_other, reason.to_string())
    };
    let most = counts.into_iter().max_by_key(rank);
    let Some((main, _)) = most else {
        // Before 5.18 no kernel says why.
        let says_nothing = !facts.is_attached(Hook::Drops);
        let means = if says_nothing {
            "their packets were dropped on this node, and the kernel does not say why; an answer is, too, if \
             its client has closed its socket"
        } else {
            means
        };
        return Explanation {
            means: means.into(),
            next: events(facts),
            is_elsewhere: says_nothing,
            is_here: says_nothing,
            ..Explanation::default()
        };
    };
    if *main == DropReason::NoSocket {
        return refused_answers(facts);
    }
    let example = || Some((explain(main)?.1, facts.example(main)?));
    match example() {
        Some((meaning, drop)) => Explanation {
            means: meaning.sentence(drop),
            next: next_for(facts, meaning, drop),
            ..Explanation::default()
        },
        None => Explanation {
            means: format!("{means} ({main})"),
            next: events(facts),
            ..Explanation::default()
        },
    }
}

/// An answer finds no socket: it came too late, or from an address that the client did not ask.
fn refused_answers(facts: &Facts) -> Explanation {
    let lookups = facts.recent(Cause::Dropped);
    // A pod's own address is not translated. In a flood, some events lack the pod.
    let direct = lookups
        .iter()
        .filter(|f| f.last_owner.is_some() && f.redirected_to.is_none());
    let is_direct = 2 * direct.count() > lookups.len();
    match facts.answers_instead(&lookups) {
        Some(instead) if is_direct => Explanation {
            means: format!("the answers come from {instead} instead, so the clients refuse them"),
            next: events(facts),
            unknown: Some("why: a server with several addresses has to bind a socket to each of them".into()),
            is_here: true,
            ..Explanation::default()
        },
        Some(instead) => Explanation {
            means: format!(
                "the answers come from {instead} instead, so the clients refuse them: netfilter does not \
                 translate them back, or the server answers from another of its addresses"
            ),
            next: untranslated::next(facts, instead),
            unknown: Some(untranslated::UNKNOWN.into()),
            is_here: true,
            ..Explanation::default()
        },
        None => Explanation {
            means: "the answers came after their clients had given up and closed the socket (no_socket)".into(),
            next: events(facts),
            is_elsewhere: true,
            ..Explanation::default()
        },
    }
}

/// True if lookups of other pods on this node succeed, and none fails for this cause.
fn others_succeed(facts: &Facts, cause: Cause) -> bool {
    let succeeds = |pod: &Pod| pod.figures.failure_ratio.get(Signal::Dns.name()) == Some(&0.0);
    facts.suffering(Trouble::Dns(cause)).len() == 1 && facts.snapshot.pods.iter().any(succeeds)
}

/// The command for the network namespace of the pod that it is about, if there is only one: the pod with full buffers,
/// client or server, or else the client.
fn where_it_is(facts: &Facts, cause: Cause, command: &str) -> String {
    let pod = match facts.pod {
        _ if cause == Cause::SocketBufferFull => {
            let readers = facts.suffering(Trouble::ReceiveBufferFull);
            readers.first().map(|(reader, _)| *reader)
        }
        Some(asked) => Some(asked),
        None => match facts.suffering(Trouble::Dns(cause))[..] {
            [(only, _)] => Some(only),
            _ => None,
        },
    };
    pod.map_or_else(|| command.to_owned(), |pod| inside(facts, pod, command))
}
