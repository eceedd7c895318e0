//! Lookups that fail, and nothing on this node is seen to be the cause.

use std::collections::HashSet;

use serde_json::json;
use tracer_common::{
    Hook,
    dns::{Cause, Outcome},
};

use super::commands::pod_flag;
use super::shared::{elsewhere, figures, ratio, since, victims};
use super::{parts, stale};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{Failure, most_common, ranked};
use crate::diagnosis::finding::Finding;
use crate::diagnosis::rule::Rule;
use crate::diagnosis::sentence::Sentence;
use crate::diagnosis::signal::Trouble;
use crate::diagnosis::words::{name, share};
use crate::event::{DropReason, Family, Kind};
use crate::export::snapshot::{Episode, Pod};

/// Causes that lie elsewhere, or where nothing on this node is seen, and what cannot be known.
const ELSEWHERE: [(Cause, &str, &str); 4] = [
    (
        Cause::Server,
        "the server answers with an error",
        "why the server answers so: ask the server's own log",
    ),
    (
        Cause::NoAnswer,
        "no answer came, and none of their packets is seen to be dropped on this node",
        "whether query or answer was lost beyond this node, or the server is silent: look at the \
         server's node",
    ),
    (
        Cause::PortUnreachable,
        "the server's host answers that the port is unreachable",
        "whether nobody listens there or a firewall rejects the lookups: look at the server's pod and node",
    ),
    (
        Cause::NeighbourUnresolved,
        "the next host on the way to the server does not answer ARP or neighbour discovery",
        "whether that host is gone or cut off",
    ),
];

/// A DNS server on this node that answers with errors, because its own server does not answer it.
struct Forwarder<'a> {
    pod: &'a Pod,
    /// `ip:port` that does not answer it.
    asks: &'a str,
    /// Its own lookups.
    episode: &'a Episode,
}

impl<'a> Forwarder<'a> {
    /// The one that fails for the same names as its clients.
    fn of(facts: &Facts<'a>) -> Option<Self> {
        let errors = facts.recent(Cause::Server);
        let names: HashSet<&str> = errors.iter().filter_map(|f| f.name.as_deref()).collect();
        let suffering = facts.suffering(Trouble::Dns(Cause::NoAnswer)).into_iter();
        let serves_errors = |(pod, _): &(&Pod, _)| {
            let errors = pod.figures.dns.served.get("servfail");
            errors.is_some_and(|errors| *errors > 0)
        };
        suffering.filter(serves_errors).find_map(|(pod, episode)| {
            let own = facts.recent_of(pod, Kind::DnsFailure);
            let own: Vec<&Failure> = own.filter(|f| f.cause == Cause::NoAnswer.into()).collect();
            let is_same = |f: &&Failure| f.name.as_deref().is_some_and(|name| names.contains(name));
            own.iter().any(is_same).then_some(())?;
            let (asks, _) = most_common(&own, |f| f.towards.as_deref())?;
            Some(Self { pod, asks, episode })
        })
    }

    fn means(&self) -> String {
        let Self { pod, asks, episode } = self;
        let share = share(episode.recent_failed, episode.recent_attempts);
        format!(
            "{} answers with an error, because {asks} does not answer {share} of its own lookups",
            name(pod)
        )
    }
}

/// Lookups fail, and nothing on this node is seen to be the cause.
pub(super) fn killed_elsewhere(facts: &Facts) -> Vec<Finding> {
    let forwarder = facts
        .active(Trouble::Dns(Cause::Server))
        .and_then(|_| Forwarder::of(facts));
    // Its own lookups are part of the finding on its clients.
    let is_told = |cause: Cause| {
        cause == Cause::NoAnswer
            && facts.pod.is_none()
            && forwarder.is_some()
            && facts.suffering(Trouble::Dns(cause)).len() == 1
    };
    ELSEWHERE
        .into_iter()
        .filter(|(cause, ..)| !is_told(*cause))
        .flat_map(
            |row @ (cause, ..)| match facts.active(Trouble::Dns(cause)) {
                // A forwarder does not explain the errors of other servers.
                Some(episode) if cause == Cause::Server && forwarder.is_some() => parts::by_server(
                    facts,
                    &facts.recent(cause),
                    episode.recent_failed,
                    |facts, _| of_cause(facts, row),
                ),
                _ => of_cause(facts, row).into_iter().collect(),
            },
        )
        .collect()
}

/// The finding for one row of [`ELSEWHERE`].
fn of_cause(facts: &Facts, (cause, means, unknown): (Cause, &str, &str)) -> Option<Finding> {
    let episode = facts.active(Trouble::Dns(cause))?;
    // All network namespaces of the node share the table. Where it is full, a host on this node cannot make an
    // entry for the one that asks, and so does not answer.
    let node = facts.of_node();
    let full = Family::ALL
        .into_iter()
        .any(|family| node.active(Trouble::TableFull(family)).is_some());
    // Without such a drop, the server's host has reported it, or a firewall on the way.
    let nobody_listens = cause == Cause::PortUnreachable
        && drop_reasons(facts, cause).contains(&&DropReason::NoSocket);
    let means = if cause == Cause::NoAnswer && !facts.is_attached(Hook::Drops) {
        "no answer came"
    } else if cause == Cause::NeighbourUnresolved && full {
        "the next host on the way to the server does not answer ARP or neighbour \
                 discovery, and a neighbour table of this node is full"
    } else if nobody_listens {
        "nobody listens at the server's port"
    } else {
        means
    };
    let forwarder = (cause == Cause::Server)
        .then(|| Forwarder::of(facts))
        .flatten();
    let forwarder = forwarder.as_ref();
    let means = match forwarder {
        Some(forwarder) => forwarder.means(),
        None if cause == Cause::Server => format!("{means}{}", errors(facts)),
        None => means.to_owned(),
    };
    let means = format!("{means}{}", only(facts, cause, episode));
    let stale = matches!(cause, Cause::NeighbourUnresolved | Cause::NoAnswer)
        .then(|| stale::explain(facts, &facts.recent(cause), "udp"))
        .flatten();
    if let Some(stale) = stale {
        return Some(Finding {
            towards_here: true,
            unknown: stale.unknown,
            ..finding(
                Rule::DnsKilledElsewhere,
                facts,
                cause,
                episode,
                &stale.means,
                stale.next,
            )
        });
    }
    let unknown = forwarder.map_or_else(
                || unknown.to_owned(),
                |forwarder| {
                    format!(
                        "whether {} limits the rate of queries or they are lost on the way (on AWS, `ethtool \
                         -S` counts linklocal_allowance_exceeded)",
                        forwarder.asks
                    )
                },
            );
    let mut finding = finding(
        Rule::DnsKilledElsewhere,
        facts,
        cause,
        episode,
        &means,
        events(facts),
    );
    finding
        .pods
        .extend(forwarder.map(|forwarder| name(forwarder.pod)));
    Some(Finding {
        weight: elsewhere(
            facts.failed(episode),
            ratio(facts.failed(episode), episode.recent_attempts),
        ),
        towards_here: finding.towards_here || nobody_listens,
        unknown: (!nobody_listens).then_some(unknown),
        ..finding
    })
}

/// ` (SERVFAIL)`: the errors that servers answer with, the most frequent first.
fn errors(facts: &Facts) -> String {
    let recent = facts.recent(Cause::Server);
    let outcomes = ranked(&recent, |f| f.outcome.map(Outcome::name));
    let names: Vec<String> = match &outcomes[..] {
        [(only, _)] => vec![only.to_uppercase()],
        several => (several.iter().take(3))
            .map(|(name, count)| format!("{count} {}", name.to_uppercase()))
            .collect(),
    };
    if names.is_empty() {
        String::new()
    } else {
        format!(" ({})", names.join(", "))
    }
}

/// What the failed lookups have in common, and others that succeed do not. Clients ask for both kinds of addresses at once,
/// so about half of the lookups fail if one kind does.
fn only(facts: &Facts, cause: Cause, episode: &Episode) -> String {
    let recent = facts.recent(cause);
    // Without some of the events, the others may be of another type.
    if recent.len() < 3 || (recent.len() as u64) < episode.recent_failed {
        return String::new();
    }
    // Other pods ask for other names.
    let victims = victims(facts, Trouble::Dns(cause), episode);
    let share = ratio(victims.failed, victims.attempts);
    let others_succeed = (0.4..=0.6).contains(&share);
    let kind = recent[0].name_type.as_deref();
    let is_one_kind = recent.iter().all(|f| f.name_type.as_deref() == kind);
    match kind {
        Some("AAAA") if is_one_kind && others_succeed => {
            "; only lookups of IPv6 addresses (AAAA) fail".to_owned()
        }
        _ if recent.iter().all(|f| f.over_tcp) => "; these are lookups over TCP".to_owned(),
        _ => String::new(),
    }
}

pub(super) fn finding(
    rule: Rule,
    facts: &Facts,
    cause: Cause,
    episode: &Episode,
    means: &str,
    next: String,
) -> Finding {
    let recent = facts.recent(cause);
    let server = most_common(&recent, |f| f.towards.as_deref());
    let asked = most_common(&recent, |f| f.name.as_deref());
    let victims = victims(facts, Trouble::Dns(cause), episode);
    let at = server.map_or_else(String::new, |(server, n)| {
        let mostly = if n == recent.len() { "" } else { "mostly " };
        format!(" {mostly}at {}", facts.destination(server))
    });
    let behind = most_common(&recent, |f| f.redirected_to.as_deref());
    let behind = behind.map_or_else(String::new, |(address, n)| {
        let to = facts.destination(address);
        format!("; {n} of {} recorded were sent to {to}", recent.len())
    });
    let mainly = asked.map_or_else(String::new, |(asked, n)| {
        format!(", {} of {} recorded for {asked}", n, recent.len())
    });
    Finding {
        subject: cause.name().to_owned(),
        pods: victims.names.clone(),
        trouble: Some(Trouble::Dns(cause)),
        share: ratio(episode.recent_failed, episode.recent_attempts),
        towards_here: facts.is_here(&recent),
        drop_reason: (cause == Cause::Netfilter).then_some(DropReason::NetfilterDrop),
        sentence: Sentence::from(format!(
            "{} fail{at}",
            victims.sentence(facts, "lookups", &mainly)
        ))
        .since(&format!(" {}", since(facts, &victims.since)))
        .then(&format!(": {means}{behind}")),
        since: Some(victims.since),
        figures: figures([
            ("cause", json!(cause.name())),
            ("lookups_failed", json!(victims.failed)),
            ("lookups", json!(victims.attempts)),
            ("pods", json!(victims.pods)),
            ("server", json!(server.map(|(server, _)| server))),
            ("server_failures_recorded", json!(server.map(|(_, n)| n))),
            ("name", json!(asked.map(|(asked, _)| asked))),
            ("failures_recorded", json!(recent.len())),
        ]),
        next,
        ..Finding::new(rule)
    }
}

/// Why packets of these lookups were dropped, the latest last.
pub(super) fn drop_reasons<'a>(facts: &Facts<'a>, cause: Cause) -> Vec<&'a DropReason> {
    let recent = facts.recent(cause).into_iter();
    recent.filter_map(|f| f.drop_reason.as_ref()).collect()
}

pub(super) fn events(facts: &Facts) -> String {
    format!(
        "tracer events --since 5m --kind dns_failure{}",
        pod_flag(facts)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::judge;
    use crate::export::snapshot::Snapshot;

    #[test]
    fn what_the_kernel_knows_of_a_port_is_not_unknown() {
        let snapshot: Snapshot =
            serde_json::from_str(include_str!("recorded/dns-over-tcp.json")).unwrap();
        let events = include_str!("recorded/dns-over-tcp.ndjson").lines();
        let mut events: Vec<Failure> = events.filter_map(Failure::parse).collect();
        let unknown = |events: &[Failure]| {
            let findings = judge(&snapshot, events, None).findings.into_iter();
            let mut of_port = findings.filter(|finding| finding.subject == "port_unreachable");
            of_port.next().unwrap().unknown
        };
        assert_eq!(unknown(&events), None, "the kernel found no listener");
        for event in events.iter_mut().filter(|f| f.kind == Kind::DnsFailure) {
            event.drop_reason = None;
        }
        let told = unknown(&events).unwrap();
        assert!(told.starts_with("whether nobody listens"), "{told}");
    }
}
