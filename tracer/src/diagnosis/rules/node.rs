//! Facts about the node that explain failures: a lack of CPU time, limits of the network card, deleted routes, duplicate
//! addresses. Most are no finding of their own, because they also occur where nothing fails.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::{Value, json};
use tracer_common::{dns::Cause, tcp::Outcome};

use super::commands::inside;
use super::shared::{FEW, figures, ratio, recent, window};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{self, Failure, address, most_common};
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::signal::Trouble;
use crate::diagnosis::words::{count, counted, later, moment, name, span};
use crate::event::{DropReason, Kind};
use crate::export::node_facts::{CpuWait, NetworkLoss, RouteDeletion};
use crate::export::snapshot::{Episode, Pod};

/// From this share of the time on, waiting for a CPU explains why a server does not answer.
const STARVED: f64 = 0.5;
/// A measurement is of "the last 10 s" for this long, in seconds.
const FRESH: u64 = 15;

/// Failures that begin within this time after the deletion of a route may come from it, seconds.
const SOON: u64 = 60;
/// Failures that a missing route or rule causes. The kernel reports only the first two as such.
const WITHOUT_ROUTE: [Trouble; 4] = [
    Trouble::Dns(Cause::NoRoute),
    Trouble::Connect(Outcome::Unreachable),
    Trouble::Dns(Cause::NoAnswer),
    Trouble::Connect(Outcome::Timeout),
];
const NETWORKD: &str = "systemd-networkd";

/// Counters of lost packets, and the sentence before and after their number. Of several, the first one is reported.
const LOSSES: [(&str, &str, &str); 7] = [
    (
        LINK_LOCAL,
        "the network card dropped",
        "to link-local addresses above EC2's limit",
    ),
    (
        "conntrack_allowance_exceeded",
        "the network card dropped",
        "because the instance has more connections than EC2 allows",
    ),
    (
        "pps_allowance_exceeded",
        "the network card delayed or dropped",
        "above EC2's limit of packets per second",
    ),
    (
        "bw_in_allowance_exceeded",
        "the network card delayed or dropped",
        "above EC2's limit of incoming bandwidth",
    ),
    (
        "bw_out_allowance_exceeded",
        "the network card delayed or dropped",
        "above EC2's limit of outgoing bandwidth",
    ),
    (
        "rx_missed_errors",
        "the network card dropped",
        "because the node took them too slowly",
    ),
    (
        "softnet_dropped",
        "the kernel of this node dropped",
        "because a CPU's queue of received packets was full",
    ),
];
/// Packets to EC2's own services, such as its DNS resolver.
const LINK_LOCAL: &str = "linklocal_allowance_exceeded";

/// Somebody deleted routes or rules of this node, and then pods began to fail.
pub(super) fn routes_deleted(facts: &Facts) -> Vec<Finding> {
    let deletions = facts.snapshot.node_facts.route_deletions.iter().rev();
    let finding = deletions.filter_map(|deletion| deleted(facts, deletion));
    finding.take(1).collect()
}

fn deleted(facts: &Facts, deletion: &RouteDeletion) -> Option<Finding> {
    let is_asked_for = |pod: &Pod| {
        let asked = facts.pod;
        asked.is_none_or(|asked| (&asked.namespace, &asked.pod) == (&pod.namespace, &pod.pod))
    };
    let began_soon = |(pod, episode): &(&Pod, &Episode)| {
        let gap = later(&deletion.time, &episode.since);
        is_asked_for(pod) && gap.is_some_and(|gap| gap.as_secs() <= SOON)
    };
    let [mut failed, mut without_route] = [0; 2];
    let mut largest_share: f64 = 0.0;
    let mut pods = BTreeSet::new();
    let mut since: Option<&str> = None;
    for trouble in WITHOUT_ROUTE {
        let before = failed;
        for (pod, episode) in facts.suffering(trouble).into_iter().filter(began_soon) {
            if has_another_cause(facts, pod, trouble) {
                continue;
            }
            failed += episode.recent_failed;
            if matches!(
                trouble,
                Trouble::Dns(Cause::NoRoute) | Trouble::Connect(Outcome::Unreachable)
            ) {
                without_route += episode.recent_failed;
            }
            pods.insert(name(pod));
            let began = episode.since.as_str();
            since = Some(since.map_or(began, |since| since.min(began)));
        }
        let attempts = recent(facts.figures(), trouble.signal()).1;
        largest_share = largest_share.max(ratio(failed - before, attempts).min(1.0));
    }
    if failed < FEW {
        return None;
    }
    let whose = match pods.first() {
        Some(pod) if pods.len() == 1 => pod.clone(),
        _ => counted(pods.len() as u64, "pod", "pods"),
    };
    let what: Vec<String> = [
        (deletion.rules, "routing rule", "routing rules"),
        (deletion.routes, "route to a pod", "routes to pods"),
        (deletion.default_routes, "default route", "default routes"),
    ]
    .into_iter()
    .filter(|(number, ..)| *number > 0)
    .map(|(number, one, many)| counted(number, one, many))
    .collect();
    // A sentence begins with a capital letter, and the name of a program may be a word.
    let by = match deletion.by.as_deref() {
        Some(by) if by.chars().all(|c| c.is_ascii_alphanumeric()) => format!("the program {by}"),
        Some(by) => by.to_owned(),
        None => "a program".to_owned(),
    };
    Some(Finding {
        pods: pods.iter().cloned().collect(),
        // Where the kernel finds no route, it is this node that drops the packets.
        weight: if without_route > 0 {
            Weight::Node
        } else {
            Weight::Elsewhere
        },
        share: largest_share,
        towards_here: true,
        sentence: format!(
            "{by} deleted {} on this node at {}, and lookups or TCP connects of {whose} began to fail within a minute \
             ({} {})",
            what.join(" and "),
            moment(&deletion.time, &facts.snapshot.time),
            count(failed),
            window(facts),
        )
        .into(),
        since: since.map(str::to_owned),
        figures: figures([
            ("deleted_at", json!(deletion.time)),
            ("deleted_by", json!(deletion.by)),
            ("rules", json!(deletion.rules)),
            ("routes", json!(deletion.routes)),
            ("default_routes", json!(deletion.default_routes)),
            ("failed", json!(failed)),
            ("pods", json!(pods)),
        ]),
        next: if deletion.by.as_deref() == Some(NETWORKD) {
            let setting = if deletion.rules > 0 {
                "ManageForeignRoutingPolicyRules"
            } else {
                "ManageForeignRoutes"
            };
            format!("ip rule; ip route  # and set {setting}=no in /etc/systemd/networkd.conf")
        } else {
            "ip rule; ip route".into()
        },
        unknown: (without_route == 0).then(|| {
            "whether the deletion is the cause: compare `ip rule` and `ip route` with those of a healthy node".into()
        }),
        ..Finding::new(Rule::RoutesDeleted)
    })
}

/// True if this node drops the packets of these connects for a reason that has nothing to do with routes.
fn has_another_cause(facts: &Facts, pod: &Pod, trouble: Trouble) -> bool {
    let Trouble::Connect(result) = trouble else {
        return false;
    };
    let failures = facts.recent_of(pod, Kind::ConnectFailure);
    let failures: Vec<&Failure> = failures.filter(|f| f.cause == result.into()).collect();
    facts.dropped(&failures).is_some_and(|why| {
        !why.meaning.is_missing_host() && why.drop.drop_reason != Some(DropReason::IpRpfilter)
    })
}

/// Connects that fail because of a deleted route or a duplicate address become part of that finding.
pub(super) fn add_consequences(facts: &Facts, found: &mut Vec<Finding>) {
    let is_cause = |f: &mut Finding| matches!(f.rule, Rule::RoutesDeleted | Rule::DuplicateAddress);
    let mut causes: Vec<Finding> = found.extract_if(.., is_cause).collect();
    for cause in &mut causes {
        let affected: BTreeSet<&String> = cause.pods.iter().collect();
        let follows = |f: &mut Finding| {
            matches!(f.rule, Rule::DeadEndpoint | Rule::ConnectsFail)
                && f.pods.iter().all(|pod| affected.contains(pod))
                && match cause.rule {
                    Rule::RoutesDeleted => matches!(
                        f.drop_reason,
                        Some(DropReason::IpInnoroutes | DropReason::IpOutnoroutes)
                    ),
                    _ => has_link_local_source(facts, f),
                }
        };
        let consequences: Vec<Finding> = found.extract_if(.., follows).collect();
        for consequence in &consequences {
            cause.weight = cause.weight.max(consequence.weight);
            cause.share = cause.share.max(consequence.share);
        }
        if let Some(to) = consequences.iter().find_map(|f| text(f, "destination")) {
            let to = facts.destination(to);
            cause.sentence.push(&match cause.rule {
                Rule::RoutesDeleted => format!("; packets of connects to {to} find no route"),
                _ => format!("; its connects to {to} fail"),
            });
        }
    }
    found.splice(..0, causes);
}

/// True if the connects of this finding were sent from a link-local address, as by a pod without another one.
fn has_link_local_source(facts: &Facts, finding: &Finding) -> bool {
    let results = [Outcome::Timeout, Outcome::Unreachable].into_iter();
    results.flat_map(|result| facts.recent(result)).any(|f| {
        matches!(f.host(), Some(IpAddr::V6(own)) if own.is_unicast_link_local())
            && f.asked()
                .any(|asked| Some(asked) == text(finding, "destination"))
            && finding.pods.contains(&f.whose())
    })
}

/// A failing pod has an IPv6 address that it cannot use.
pub(super) fn duplicate_address(facts: &Facts) -> Vec<Finding> {
    let duplicates = facts.snapshot.node_facts.duplicate_addresses.iter();
    let finding = duplicates.filter_map(|duplicate| {
        let is_it = |pod: &&Pod| (&pod.namespace, &pod.pod) == (&duplicate.namespace, &duplicate.pod);
        let pod = match facts.pod {
            Some(asked) => Some(asked).filter(is_it),
            None => facts.snapshot.pods.iter().find(is_it),
        }?;
        Some(Finding {
            subject: duplicate.address.clone(),
            pods: vec![name(pod)],
            weight: Weight::Elsewhere,
            towards_here: true,
            sentence: format!(
                "{} cannot use its address {}, because another host has the same one (duplicate address detection \
                 failed)",
                name(pod),
                duplicate.address,
            )
            .into(),
            figures: figures([
                ("pod", json!(name(pod))),
                ("address", json!(duplicate.address)),
            ]),
            next: inside(facts, pod, "ip -6 address show dadfailed"),
            unknown: Some(format!("which host also has {}", duplicate.address)),
            ..Finding::new(Rule::DuplicateAddress)
        })
    });
    finding.take(facts.most).collect()
}

/// Adds what is known of the node to the findings that it explains.
pub(super) fn explain(facts: &Facts, found: &mut [Finding]) {
    // What explains several findings is told once.
    let mut told: Vec<&CpuWait> = Vec::new();
    for finding in found.iter_mut().filter(|f| f.weight != Weight::Past) {
        if let Some(wait) = slow_server(facts, finding) {
            finding.towards_here = true;
            if !told.contains(&wait) {
                add_cpu_wait(facts, finding, wait);
                told.push(wait);
            }
        } else if let Some(loss) = loss_on_the_way(facts, finding) {
            add_loss(finding, loss);
        }
    }
}

/// Connections and attempts to connect that got no answer.
fn unanswered<'a>(facts: &Facts<'a>) -> Vec<&'a Failure> {
    let results = [Outcome::Timeout, Outcome::Silent, Outcome::Unanswered];
    let node = facts.of_node();
    results.into_iter().flat_map(|of| node.recent(of)).collect()
}

fn text<'a>(finding: &'a Finding, figure: &str) -> Option<&'a str> {
    finding.figures.get(figure)?.as_str()
}

/// The pod of this node that does not answer according to this finding, if it had no CPU for most of the time.
fn slow_server<'a>(facts: &Facts<'a>, finding: &Finding) -> Option<&'a CpuWait> {
    let waits = facts.snapshot.node_facts.cpu_waits.iter();
    let mut starved = waits.filter(|wait| wait.share >= STARVED).peekable();
    // Most often there is none.
    starved.peek()?;
    // Packets that are dropped never reach the server.
    if finding.drop_reason.is_some() {
        return None;
    }
    let mut servers: Vec<String> = Vec::new();
    let mut asked = None;
    match finding.rule {
        Rule::DnsKilledElsewhere | Rule::DnsSlow => {
            let lookups = match finding.trouble? {
                Trouble::Dns(Cause::NoAnswer) => facts.recent(Cause::NoAnswer),
                Trouble::Slow(cause @ (Cause::NoAnswer | Cause::Server)) => {
                    facts.recent(failure::Cause::SlowLookup(cause.into()))
                }
                _ => return None,
            };
            let server = most_common(&lookups, Failure::server);
            asked = server.and_then(|(server, _)| address(server));
        }
        Rule::ServerDoesNotAnswer | Rule::ReceiveBufferFull => {
            servers.extend(text(finding, "pod").map(str::to_owned));
        }
        Rule::DnsKilledHere if finding.trouble == Some(Trouble::Dns(Cause::SocketBufferFull)) => {
            let losing = facts.suffering(Trouble::ReceiveBufferFull).into_iter();
            servers.extend(losing.map(|(pod, _)| name(pod)));
        }
        Rule::ClientsFail => {
            let own = name(facts.pod?);
            let is_own = |f: &&Failure| facts.asked_pod(f) == Some(&*own);
            if unanswered(facts).iter().any(is_own) {
                servers.push(own);
            }
        }
        Rule::SilentPeer
        | Rule::ConnectionsUnanswered
        | Rule::ConnectsFail
        | Rule::DeadEndpoint => {
            let destination = text(finding, "destination")?;
            let failures = unanswered(facts).into_iter();
            let towards = failures.filter(|f| f.asked().any(|asked| asked == destination));
            servers.extend(
                towards
                    .filter_map(|f| facts.asked_pod(f))
                    .map(str::to_owned),
            );
        }
        _ => {}
    }
    starved.find(|wait| {
        servers.contains(&format!("{}/{}", wait.namespace, wait.pod))
            || asked.is_some_and(|asked| wait.addresses.contains(&asked))
    })
}

fn add_cpu_wait(facts: &Facts, finding: &mut Finding, wait: &CpuWait) {
    let now = &facts.snapshot.time;
    let when = match later(&wait.time, now) {
        Some(age) if age.as_secs() > FRESH => {
            format!(
                "the {} before {}",
                span(wait.seconds),
                moment(&wait.time, now)
            )
        }
        _ => format!("the last {}", span(wait.seconds)),
    };
    let is_throttled = |(all, throttled): &(u64, u64)| *throttled > 0 && 2 * throttled >= *all;
    let periods = wait.periods.zip(wait.throttled_periods);
    let why = match periods {
        Some((all, throttled)) if is_throttled(&(all, throttled)) => format!(
            ", because its CPU limit throttles it ({} of {} periods)",
            count(throttled),
            count(all)
        ),
        // A limit that applies at times explains only a part.
        Some((all, throttled)) if 10 * throttled <= all => {
            ", because the node's CPUs are busy".to_owned()
        }
        _ => String::new(),
    };
    let pod = format!("{}/{}", wait.namespace, wait.pod);
    // A finding with the figure `pod` begins with that pod.
    let who = if text(finding, "pod") == Some(&pod) {
        "one of its threads".to_owned()
    } else {
        format!("a thread of {pod}")
    };
    finding.sentence.push(&format!(
        "; {who} spent {:.0} % of {when} waiting for a CPU{why}",
        100.0 * wait.share,
    ));
    finding.figures.extend(figures([
        (
            "cpu_wait_ratio",
            json!((100.0 * wait.share).round() / 100.0),
        ),
        ("cpu_periods", json!(wait.periods)),
        ("cpu_periods_throttled", json!(wait.throttled_periods)),
    ]));
    if periods.as_ref().is_some_and(is_throttled) {
        if !wait.namespace.starts_with('(') {
            finding.next = format!(
                "kubectl describe pod -n {} {}  # its CPU limit is too low",
                wait.namespace, wait.pod
            );
        }
    } else {
        finding.next = "top -b -n 1 | head -n 20".into();
    }
}

/// Packets that the network card or the kernel has lost on the way to another host, which does not answer according to this
/// finding.
fn loss_on_the_way<'a>(facts: &Facts<'a>, finding: &Finding) -> Option<(u64, &'a NetworkLoss)> {
    let losses = &facts.snapshot.node_facts.network_losses;
    if losses.is_empty() || finding.towards_here || finding.drop_reason.is_some() {
        return None;
    }
    let number = |figure: &str| finding.figures.get(figure).and_then(Value::as_u64);
    let (failed, is_link_local) = match finding.rule {
        Rule::DnsKilledElsewhere => match finding.trouble {
            Some(Trouble::Dns(Cause::NoAnswer)) => (number("lookups_failed")?, true),
            Some(Trouble::Dns(Cause::Server)) => (unanswered_servers(facts), true),
            _ => return None,
        },
        Rule::SilentPeer | Rule::ConnectsFail | Rule::DeadEndpoint => {
            let destination = text(finding, "destination")?;
            let failures = unanswered(facts);
            let towards = failures
                .iter()
                .filter(|f| f.asked().any(|asked| asked == destination));
            let is_link_local = match address(destination)? {
                IpAddr::V4(address) => address.is_link_local(),
                IpAddr::V6(address) => address.is_unicast_link_local(),
            };
            (towards.count() as u64, is_link_local)
        }
        _ => return None,
    };
    let grown = |counter: &str| -> u64 {
        let same = losses.iter().filter(|loss| loss.counter == counter);
        same.map(|loss| loss.grown).sum()
    };
    // Fewer packets than failures are a burst that happened at the same time.
    let explains = |grown: u64| failed > 0 && grown >= FEW && 2 * grown >= failed;
    LOSSES.iter().find_map(|(counter, ..)| {
        let grown = grown(counter);
        let is_on_the_way = *counter != LINK_LOCAL || is_link_local;
        let loss = losses.iter().find(|loss| loss.counter == *counter)?;
        (is_on_the_way && explains(grown)).then_some((grown, loss))
    })
}

/// Lookups without an answer of DNS servers on this node that answer with errors themselves.
fn unanswered_servers(facts: &Facts) -> u64 {
    let node = facts.of_node();
    let suffering = node.suffering(Trouble::Dns(Cause::NoAnswer)).into_iter();
    let serves_errors = |pod: &Pod| {
        let errors = pod.figures.dns.served.get("servfail");
        errors.is_some_and(|errors| *errors > 0)
    };
    let servers = suffering.filter(|(pod, _)| serves_errors(pod));
    servers.map(|(_, episode)| episode.recent_failed).sum()
}

fn add_loss(finding: &mut Finding, (grown, loss): (u64, &NetworkLoss)) {
    let words = LOSSES.iter().find(|(counter, ..)| *counter == loss.counter);
    let Some((counter, what, why)) = words else {
        return;
    };
    finding.sentence.push(&format!(
        "; in the last {}, {what} {} {why} ({counter})",
        span(loss.seconds),
        counted(grown, "packet", "packets"),
    ));
    finding.figures.insert((*counter).to_owned(), json!(grown));
    if *counter == LINK_LOCAL {
        finding.unknown = None;
    }
}

#[cfg(test)]
mod tests;
