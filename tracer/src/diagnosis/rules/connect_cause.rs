//! Why connections fail, where this node knows it: it dropped their packets, or sent none.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde_json::json;
use tracer_common::tcp::Outcome;

use super::commands::{Namespace, next_for};
use super::masquerade::{PortConflict, is_to};
use super::shared::{figures, of_this_node};
use super::{netfilter, stale, untranslated};
use crate::diagnosis::drops::Command;
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{Failure, host};
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::joined::Dropped;

/// An attempt that ends so fast, in seconds, has not waited for an answer.
const AT_ONCE: f64 = 0.01;

/// The same with the cause, where this node knows it.
pub(super) fn explained(
    facts: &Facts,
    finding: Finding,
    recent: &[&Failure],
    failed: u64,
) -> Finding {
    if let Some(stale) = stale::explain(facts, recent, "tcp") {
        return stale::explained(finding, stale, failed);
    }
    if let Some(why) = facts.dropped(recent) {
        // Where packets to the address of a deleted pod go does not matter, unless a pod of another node has it now.
        let has_new_owner = recent
            .iter()
            .filter_map(|f| f.peer.as_deref())
            .any(|peer| peer.service.is_none() && peer.pod.is_some() && !peer.is_gone);
        if why.drop.gone_since.is_some() && why.meaning.is_missing_host() && !has_new_owner {
            return finding;
        }
        let pods = recent.iter().map(|f| f.whose()).collect();
        return dropped_of(facts, finding, &why, failed, &pods);
    }
    if let Some(from) = untranslated::answerer(facts, recent) {
        return Finding {
            weight: of_this_node(failed, finding.share),
            towards_here: true,
            sentence: finding.sentence.then(&format!(
                "; the answers come from {from} and are not translated back, so the client refuses them"
            )),
            next: untranslated::next(facts, from),
            unknown: Some(untranslated::UNKNOWN.into()),
            ..finding
        };
    }
    let Some((port, example)) = missing_port(recent) else {
        return finding;
    };
    let (says, command) = match port {
        0 => (
            "no local port is free for this destination, so nothing was sent".to_owned(),
            Command::Set("sysctl -w net.ipv4.ip_local_port_range=\"1024 65535\"".to_owned()),
        ),
        port => (
            format!(
                "nothing was sent, because the application uses the fixed local port {port}, which already \
                 has a connection to this destination"
            ),
            Command::Show("ss -tanp".to_owned()),
        ),
    };
    let next = match (Namespace::of(facts, example), command) {
        // On the host, outgoing connections could take the ports of its services.
        (Namespace::Host | Namespace::Pod(_), Command::Set(_)) => "ss -s".to_owned(),
        (namespace, command) => namespace.run(&command),
    };
    Finding {
        towards_here: true,
        sentence: finding.sentence.then(&format!("; {says}")),
        next,
        unknown: None,
        ..finding
    }
}

/// The local port that at least half of these attempts could not get (0 for any port), and one of the attempts. They ended
/// before a packet was sent.
fn missing_port<'a>(recent: &[&'a Failure]) -> Option<(u16, &'a Failure)> {
    let mut ports: BTreeMap<u16, (usize, &Failure)> = BTreeMap::new();
    for &failure in recent.iter().filter(|f| f.cause == Outcome::Other.into()) {
        let source = failure.source.as_deref();
        let Some(port) = source
            .and_then(|s| s.parse().ok())
            .map(|s: SocketAddr| s.port())
        else {
            continue;
        };
        if port == 0 || failure.waited.is_some_and(|waited| waited < AT_ONCE) {
            ports.entry(port).or_insert((0, failure)).0 += 1;
        }
    }
    let (port, (count, example)) = ports.into_iter().max_by_key(|(_, (count, _))| *count)?;
    // One attempt with a port of its own may have been cancelled.
    (2 * count >= recent.len() && (port == 0 || count > 1)).then_some((port, example))
}

/// The same with the reason for which this node dropped the packets.
pub(super) fn dropped(facts: &Facts, finding: Finding, why: &Dropped, failed: u64) -> Finding {
    let pods = finding.pods.iter().cloned().collect();
    dropped_of(facts, finding, why, failed, &pods)
}

/// The same, where the packets of these pods (`NS/NAME`) were dropped.
fn dropped_of(
    facts: &Facts,
    mut finding: Finding,
    why: &Dropped,
    failed: u64,
    pods: &BTreeSet<String>,
) -> Finding {
    let Dropped { meaning, drop, .. } = why;
    let is_masquerade = meaning.is_netfilter() && why.is_translated;
    let towards = drop.towards.as_deref().unwrap_or_default();
    let conflict = PortConflict::of(facts.drops().filter(|drop| is_to(drop, towards)))
        .filter(|_| is_masquerade);
    // The server itself may have refused others of these connections.
    let is_rejected = why.is_rejected && conflict.is_none();
    let weight = match meaning.weight {
        _ if is_rejected => Weight::Elsewhere,
        Weight::Node => of_this_node(failed, finding.share),
        other => other,
    };
    // A pod may be known by its namespace at its socket, and by its address where the packet is forwarded.
    let mut pods = pods.clone();
    pods.insert(drop.whose());
    let drops = netfilter::drops_of(facts, &pods, towards);
    let says = if is_rejected {
        format!("netfilter {} rejects them", netfilter::places(&drops))
    } else if let Some(conflict) = &conflict {
        conflict.sentence.clone()
    } else if is_masquerade {
        format!(
            "{} after translating their source to {}",
            meaning.sentence(drop),
            host(drop.source.as_deref().unwrap_or_default()),
        )
    } else if meaning.is_netfilter() {
        format!("netfilter {} drops the packets", netfilter::places(&drops))
    } else {
        meaning.sentence(drop)
    };
    let rule = (meaning.is_blocked() && conflict.is_none())
        .then(|| netfilter::Rule::of(drops.into_iter()));
    let says = match &rule {
        Some(rule) => format!("{says}{}", rule.says),
        None => says,
    };
    let is_port_conflict = conflict.is_some();
    let next = if let Some(next) = rule.as_ref().and_then(|rule| rule.next.clone()) {
        next
    } else if let Some(conflict) = conflict {
        conflict.next
    } else if is_masquerade {
        "conntrack -S  # if insert_failed grows, masquerade with more ports or addresses; if not: nft list ruleset"
            .to_owned()
    } else {
        next_for(facts, meaning, drop)
    };
    finding.figures.extend(figures([
        ("drop_reason", json!(drop.drop_reason)),
        ("failed_because_of_it", json!(failed)),
    ]));
    Finding {
        weight,
        towards_here: finding.towards_here || meaning.weight == Weight::Node,
        drop_reason: drop.drop_reason.clone(),
        is_port_conflict,
        sentence: finding.sentence.then(&format!("; {says}")),
        next,
        unknown: rule
            .filter(|_| meaning.is_netfilter())
            .and_then(|rule| rule.unknown),
        ..finding
    }
}
