//! Answers that are too large for UDP: the client asks again over TCP, which is often forgotten in policies.

use std::collections::BTreeSet;

use serde_json::json;
use tracer_common::tcp::Outcome;

use super::commands::{inside, next_for};
use super::shared::{figures, since_first, which_netfilter_rule, window};
use crate::diagnosis::drops::explain;
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{Failure, host, most_common, port};
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::sentence::Sentence;
use crate::diagnosis::words::{counted, name};
use crate::event::Kind;
use crate::export::snapshot::Pod;

const DNS: &str = "53";

/// A server truncates its answers, and connections to its TCP port fail.
pub(super) fn blocked(facts: &Facts) -> Vec<Finding> {
    let pods = facts.snapshot.pods.iter();
    let pods = pods.filter(|pod| facts.pod.is_none_or(|asked| name(asked) == name(pod)));
    pods.filter(|pod| truncated(pod) > 0)
        .filter_map(|pod| of_pod(facts, pod))
        .collect()
}

/// Truncated answers that the pod got in the window; of an older agent, since counting began.
fn truncated(pod: &Pod) -> u64 {
    let dns = &pod.figures.dns;
    dns.recent_truncated.unwrap_or(dns.truncated)
}

fn of_pod(facts: &Facts, pod: &Pod) -> Option<Finding> {
    let to_dns = |asked: Option<&str>| asked.is_some_and(|asked| port(asked) == DNS);
    let failed: Vec<&Failure> = facts
        .recent_of(pod, Kind::ConnectFailure)
        .filter(|f| to_dns(f.towards.as_deref()) && has_no_connection(f))
        .collect();
    // The attempt itself may go on for two minutes.
    let dropped: Vec<&Failure> = facts
        .recent_of(pod, Kind::Drop)
        .filter(|drop| drop.opens && to_dns(asked(drop)))
        .collect();
    let first = failed.iter().chain(&dropped).min_by_key(|f| &f.time)?;
    let (server, _) =
        most_common(&failed, |f| f.towards.as_deref()).or_else(|| most_common(&dropped, asked))?;
    // A server that does not answer over UDP either is down.
    let is_silent = |f: &Failure| f.towards.as_deref() == Some(server) && !f.over_tcp;
    if facts.recent_of(pod, Kind::DnsFailure).any(is_silent) {
        return None;
    }
    let drop = dropped.last();
    let why = drop.and_then(|drop| Some((explain(drop.drop_reason.as_ref()?)?.1, *drop)));
    let (how, next) = match why {
        Some((meaning, drop)) => (meaning.sentence(drop), next_for(facts, meaning, drop)),
        None if failed.iter().all(|f| f.cause == Outcome::Refused.into()) => (
            "its host refuses TCP connections to port 53".into(),
            inside(facts, pod, &format!("dig +tcp @{} .", host(server))),
        ),
        None => (
            "connections to its TCP port 53 get no answer".into(),
            inside(facts, pod, &format!("dig +tcp @{} .", host(server))),
        ),
    };
    let backends: BTreeSet<&str> = (failed.iter().chain(&dropped))
        .filter(|f| asked(f) == Some(server))
        .filter_map(|f| f.server())
        .filter(|backend| *backend != server)
        .collect();
    let attempts = failed.len().max(1);
    Some(Finding {
        subject: server.to_owned(),
        pods: vec![name(pod)],
        weight: if why.is_some() {
            Weight::Node
        } else {
            Weight::Elsewhere
        },
        share: 1.0,
        towards_here: drop.is_some() || facts.is_here(&failed),
        drop_reason: drop.and_then(|drop| drop.drop_reason.clone()),
        sentence: Sentence::from(format!(
            "{} cannot ask {server} over TCP, which answers that are too large for UDP need ({} {}",
            name(pod),
            counted(attempts as u64, "connection", "connections"),
            window(facts),
        ))
        .since(&since_first(facts, first))
        .then(&format!("): {how}")),
        since: Some(first.time.clone()),
        figures: figures([
            ("pod", json!(name(pod))),
            ("destination", json!(server)),
            (
                "backends",
                json!((!backends.is_empty()).then_some(backends)),
            ),
            ("truncated_answers", json!(truncated(pod))),
            ("connects_failed", json!(failed.len())),
            ("packets_dropped", json!(dropped.len())),
        ]),
        next,
        unknown: why
            .filter(|(meaning, _)| meaning.is_netfilter())
            .map(|(_, drop)| which_netfilter_rule(Some(drop))),
        ..Finding::new(Rule::DnsOverTcpBlocked)
    })
}

/// The address that a dropped packet's client asked for.
fn asked(drop: &Failure) -> Option<&str> {
    drop.translated_from.as_deref().or(drop.towards.as_deref())
}

fn has_no_connection(failure: &Failure) -> bool {
    [Outcome::Refused, Outcome::Timeout, Outcome::Unreachable]
        .into_iter()
        .any(|result| failure.cause == result.into())
}

/// Removes findings about the same connections.
pub(super) fn remove_consequences(found: &mut Vec<Finding>) {
    let destination = |f: &Finding| Some(f.figures.get("destination")?.as_str()?.to_owned());
    let blocked: Vec<String> = found
        .iter()
        .filter(|f| f.rule == Rule::DnsOverTcpBlocked)
        .flat_map(|f| {
            let backends = f.figures.get("backends").and_then(|all| all.as_array());
            let backends = backends
                .into_iter()
                .flatten()
                .filter_map(|one| one.as_str());
            backends.map(str::to_owned).chain(destination(f))
        })
        .collect();
    let is_consequence = |f: &Finding| {
        f.rule != Rule::DnsOverTcpBlocked
            && f.rule != Rule::DnsSlow
            && (destination(f).is_some_and(|to| blocked.contains(&to))
                || f.figures
                    .get("server")
                    .and_then(|s| s.as_str())
                    .is_some_and(|server| {
                        f.rule == Rule::PacketsDropped && blocked.iter().any(|to| to == server)
                    }))
    };
    found.retain(|f| !is_consequence(f));
}
