//! Lookups and connections that succeed, but slowly: on a second try, or because somebody takes long.

use std::collections::BTreeSet;

use serde_json::json;
use tracer_common::{dns::Cause, tcp::Outcome};

use super::commands::pod_flag;
use super::connect_cause::explained;
use super::shared::{LITTLE, Victims, figures, median_wait, of_this_node, ratio, since, victims};
use super::{parts, stale};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{self, Failure, most_common};
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::sentence::Sentence;
use crate::diagnosis::signal::Trouble;
use crate::diagnosis::words::{counted, seconds};
use crate::export::snapshot::Episode;

/// Why lookups are slow, and whether this node is the cause.
fn meaning(cause: Cause) -> (&'static str, bool) {
    match cause {
        Cause::Server => ("the server takes that long to answer", false),
        Cause::NoAnswer => (
            "the first query got no answer in time, so the client had to ask again",
            false,
        ),
        Cause::PortUnreachable => ("the first server asked refuses the queries", false),
        Cause::NeighbourUnresolved => (
            "the next host on the way to the first server does not answer ARP or neighbour discovery",
            false,
        ),
        Cause::NeighbourTableFull => (
            "the first packet was dropped, because a neighbour table of this node is full",
            true,
        ),
        Cause::NeighbourQueueFull => (
            "the first packet was dropped here, because too many wait for one neighbour",
            true,
        ),
        Cause::Netfilter => ("netfilter on this node drops the first packet", true),
        Cause::SocketBufferFull => (
            "the first packet was lost in a full receive buffer on this node",
            true,
        ),
        Cause::NoRoute => ("this node has no route for the first packet", true),
        Cause::Dropped => ("the kernel of this node drops the first packet", true),
    }
}

/// Lookups succeed, but their clients wait for a second or more.
pub(super) fn lookups_slow(facts: &Facts) -> Vec<Finding> {
    let of_cause = |cause: Cause| {
        let trouble = Trouble::Slow(cause);
        let episode = facts.active(trouble).filter(|of| is_worth_it(of))?;
        let recent = facts.recent(failure::Cause::SlowLookup(cause.into()));
        let server = most_common(&recent, |f| f.towards.as_deref());
        let at = server.map_or_else(String::new, |(server, _)| {
            format!(" at {}", facts.destination(server))
        });
        let victims = victims(facts, trouble, episode);
        let (means, is_here) = meaning(cause);
        let reason = recent.iter().rev().find_map(|f| f.drop_reason.as_ref());
        let reason = reason.map_or_else(String::new, |reason| format!(" ({reason})"));
        let stale = stale::explain(facts, &recent, "udp");
        let stale_means =
            (stale.as_ref()).map_or_else(String::new, |stale| format!("; {}", stale.means));
        let share = ratio(victims.failed, episode.recent_attempts);
        Some(Finding {
            subject: cause.name().to_owned(),
            pods: victims.names.clone(),
            trouble: Some(trouble),
            weight: if is_here {
                of_this_node(victims.failed, share)
            } else {
                Weight::Elsewhere
            },
            share,
            towards_here: is_here || facts.is_here(&recent),
            sentence: Sentence::from(format!(
                "{} are slow{at}{}",
                victims.sentence(facts, "lookups", ""),
                waited(&recent),
            ))
            .since(&format!(" {}", since(facts, &victims.since)))
            .then(&format!(": {means}{reason}{stale_means}")),
            since: Some(victims.since.clone()),
            figures: slow_figures(&victims, cause.name(), server.map(|(server, _)| server)),
            next: stale.map_or_else(
                || format!("tracer events --since 5m --kind dns_slow{}", pod_flag(facts)),
                |stale| stale.next,
            ),
            unknown: (cause == Cause::NoAnswer).then(|| {
                "whether the query or its answer was lost beyond this node, or the server is slow".into()
            }),
            ..Finding::new(Rule::DnsSlow)
        })
    };
    Cause::ALL.into_iter().filter_map(of_cause).collect()
}

/// Connections open only after their first packet was sent again.
pub(super) fn connects_slow(facts: &Facts) -> Vec<Finding> {
    let trouble = Trouble::SynLost;
    let Some(episode) = facts.active(trouble).filter(|of| is_worth_it(of)) else {
        return Vec::new();
    };
    let recent = facts.recent(Outcome::Established);
    parts::by_reason(facts, &recent, episode.recent_failed, |facts, recent| {
        Some(second_tries(facts, episode, recent))
    })
}

fn second_tries(facts: &Facts, episode: &Episode, recent: &[&Failure]) -> Finding {
    let trouble = Trouble::SynLost;
    let towards = most_common(recent, |f| f.towards.as_deref());
    let to = towards.map_or_else(String::new, |(towards, n)| {
        let mostly = if n == recent.len() { "" } else { "mostly " };
        format!(" {mostly}to {}", facts.destination(towards))
    });
    let victims = victims(facts, trouble, episode);
    let finding = Finding {
        pods: victims.names.clone(),
        trouble: Some(trouble),
        weight: Weight::Elsewhere,
        share: ratio(victims.failed, episode.recent_attempts),
        towards_here: facts.is_here(recent),
        sentence: Sentence::from(format!(
            "{}{to} succeed only at the second try or later{}",
            victims.sentence(facts, "TCP connects", ""),
            waited(recent),
        ))
        .since(&format!(" {}", since(facts, &victims.since)))
        .then(", because the first packet gets no answer"),
        since: Some(victims.since.clone()),
        figures: slow_figures(&victims, "syn_lost", towards.map(|(towards, _)| towards)),
        next: format!(
            "tracer events --since 5m --kind connect_slow{}",
            pod_flag(facts)
        ),
        unknown: Some("where the first packet is lost: look at the node of the destination".into()),
        ..Finding::new(Rule::ConnectsSlow)
    };
    explained(facts, finding, recent, victims.failed)
}

/// Keeps one of several findings with the same cause, if some connections to a destination are slow and others fail, or
/// several pods make them.
pub(super) fn remove_repeated(found: &mut Vec<Finding>) {
    let same = |f: &Finding| {
        let is_connect = matches!(
            f.rule,
            Rule::ConnectsSlow | Rule::ConnectsFail | Rule::DeadEndpoint
        );
        let destination = f.figures.get("destination")?.as_str()?.to_owned();
        (is_connect && f.towards_here).then(|| (destination, f.next.clone()))
    };
    // A dead endpoint has a finding for each pod that calls it.
    let told = |f: &Finding| match f.figures.get("pod").and_then(|pod| pod.as_str()) {
        Some(pod) => vec![pod.to_owned()],
        None => f.pods.clone(),
    };
    found.sort_by(|a, b| b.share.total_cmp(&a.share));
    let mut kept: Vec<Finding> = Vec::new();
    let mut others: Vec<BTreeSet<String>> = Vec::new();
    for mut finding in found.drain(..) {
        let alike = std::mem::take(&mut finding.alike);
        let cause = same(&finding);
        let first = kept
            .iter()
            .position(|f| cause.is_some() && same(f) == cause);
        if let Some(at) = first {
            others[at].extend(told(&finding).into_iter().chain(alike));
        } else {
            kept.push(finding);
            others.push(alike.into_iter().collect());
        }
    }
    for (finding, mut others) in kept.iter_mut().zip(others) {
        for pod in told(finding) {
            others.remove(&pod);
        }
        if !others.is_empty() {
            let more = counted(others.len() as u64, "more pod has", "more pods have");
            finding.sentence.push(&format!("; {more} the same problem"));
            others.extend(std::mem::take(&mut finding.pods));
            finding.pods = others.into_iter().collect();
        }
    }
    *found = kept;
}

/// A packet is lost now and then on every network.
fn is_worth_it(episode: &Episode) -> bool {
    let share = ratio(episode.recent_failed, episode.recent_attempts);
    episode.recent_failed >= 2 && share >= LITTLE
}

/// `, after 2.0 s`: how long they typically took.
fn waited(recent: &[&Failure]) -> String {
    median_wait(recent).map_or_else(String::new, |median| {
        format!(" (typically {})", seconds(median))
    })
}

fn slow_figures(
    victims: &Victims,
    cause: &str,
    towards: Option<&str>,
) -> serde_json::Map<String, serde_json::Value> {
    figures([
        ("cause", json!(cause)),
        ("slow", json!(victims.failed)),
        ("attempts", json!(victims.attempts)),
        ("pods", json!(victims.pods)),
        ("destination", json!(towards)),
    ])
}
