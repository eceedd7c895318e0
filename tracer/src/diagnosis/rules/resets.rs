//! Established connections that were reset: after their client had sent the last message, or for a reason of this node's kernel.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use tracer_common::tcp::Outcome;

use super::commands::pod_flag;
use super::connect_cause::dropped;
use super::shared::{FEW, figures, since_first, window};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{Failure, most_common};
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::sentence::Sentence;
use crate::diagnosis::words::{counted, name, seconds_between};

const UNKNOWN_CONNECTION: &str = "its kernel does not know the connection: the process has restarted, the packets now reach \
                                  another backend, or one came with an address that was not translated back";

/// Reasons of the kernel, what each means, and whether it is a fault. Applications that reset connections on purpose are
/// none.
const REASONS: [(&str, &str, bool); 7] = [
    ("no_socket", UNKNOWN_CONNECTION, true),
    // The same at a port that has a listener, which takes only SYNs.
    ("tcp_flags", UNKNOWN_CONNECTION, true),
    (
        "tcp_abort_on_memory",
        "its kernel had no memory for the connection",
        true,
    ),
    (
        "tcp_keepalive_timeout",
        "it got no answer to its keepalive packets",
        true,
    ),
    (
        "tcp_abort_on_close",
        "the application closed it before it had read everything",
        false,
    ),
    (
        "tcp_abort_on_linger",
        "the application closed it without waiting (SO_LINGER)",
        false,
    ),
    (
        "tcp_abort_on_data",
        "the application had closed it, and more data came",
        false,
    ),
];

/// Resets that end within this time, in seconds, may come from a single restart of the server.
const RESTART: f64 = 5.0;

/// Connections were reset by the other end. What an application does on purpose is said only to who asks for the pod.
pub(super) fn reset(facts: &Facts) -> Vec<Finding> {
    let mut found = interrupted(facts);
    let told: Vec<String> = found.iter().map(|f| f.subject.clone()).collect();
    let mut ends: BTreeMap<(&str, &str), Vec<&Failure>> = BTreeMap::new();
    let resets = facts.recent(Outcome::Reset).into_iter();
    let is_new = |f: &&Failure| !told.iter().any(|to| Some(to) == f.towards.as_ref());
    for failure in resets.filter(is_new) {
        if let (Some(reason), Some(towards)) = (&failure.reset_reason, &failure.towards) {
            ends.entry((reason, towards)).or_default().push(failure);
        }
    }
    let finding = |((reason, towards), failures): ((&str, &str), Vec<&Failure>)| {
        let (_, means, is_fault) = REASONS.into_iter().find(|(name, ..)| *name == reason)?;
        let count = failures.len() as u64;
        (count >= FEW && (is_fault || facts.pod.is_some())).then_some(())?;
        let first = failures[0];
        let pods: BTreeSet<(&str, &str)> =
            failures.iter().map(|f| (&*f.namespace, &*f.pod)).collect();
        let whose = if pods.len() == 1 {
            format!("{}/{}", first.namespace, first.pod)
        } else {
            counted(pods.len() as u64, "pod", "pods")
        };
        Some(Finding {
            subject: towards.to_owned(),
            pods: (pods.iter())
                .map(|(namespace, pod)| format!("{namespace}/{pod}"))
                .collect(),
            weight: if is_fault {
                Weight::Elsewhere
            } else {
                Weight::Past
            },
            towards_here: true,
            sentence: Sentence::from(format!(
                "{} reset {} of {whose} {}",
                facts.destination(towards),
                counted(count, "connection", "connections"),
                window(facts),
            ))
            .since(&since_first(facts, first))
            .then(&format!(": {means}")),
            since: Some(first.time.clone()),
            figures: figures([
                ("destination", json!(towards)),
                ("reset_reason", json!(reason)),
                ("recorded", json!(count)),
            ]),
            next: format!(
                "tracer events --since 5m --kind connect_failure{}",
                pod_flag(facts)
            ),
            ..Finding::new(Rule::ConnectionsReset)
        })
    };
    found.extend(ends.into_iter().filter_map(finding));
    found.truncate(facts.most);
    found
}

/// Servers, or something on the way to them, that reset connections on which the client had sent last. TCP does not show
/// whether that was a request, or a message that needs no answer, such as an AMQP acknowledgement.
fn interrupted(facts: &Facts) -> Vec<Finding> {
    let mut servers: BTreeMap<&str, Vec<&Failure>> = BTreeMap::new();
    let resets = facts.of_node().recent(Outcome::Reset).into_iter();
    for failure in resets.filter(|f| f.is_interrupted) {
        let asked = facts.pod.map(name);
        let is_asked_for = asked.is_none_or(|asked| {
            failure.whose() == asked || facts.asked_pod(failure) == Some(&asked)
        });
        if let (Some(towards), true) = (&failure.towards, is_asked_for) {
            servers.entry(towards).or_default().push(failure);
        }
    }
    let finding = |(towards, failures): (&str, Vec<&Failure>)| {
        let ([first, ..], [.., last]) = (&failures[..], &failures[..]) else {
            return None;
        };
        let lasted = seconds_between(&first.time, &last.time)?;
        let count = failures.len() as u64;
        (count >= FEW && lasted >= RESTART).then_some(())?;
        let pods: BTreeSet<String> = failures.iter().map(|f| f.whose()).collect();
        let whose = match pods.first() {
            Some(pod) if pods.len() == 1 => pod.clone(),
            _ => counted(pods.len() as u64, "pod", "pods"),
        };
        let reason = most_common(&failures, |f| f.reset_reason.as_deref());
        let means = reason
            .and_then(|(reason, _)| REASONS.into_iter().find(|(name, ..)| *name == reason))
            .map_or_else(String::new, |(_, means, _)| format!(": {means}"));
        // Behind a Service, several pods may have been asked.
        let mut asked = failures.iter().map(|f| facts.asked_pod(f));
        let server = asked.next().flatten();
        let server = server.filter(|server| asked.all(|other| other == Some(*server)));
        let to = facts.destination(towards);
        let to = match server {
            Some(server) if !to.contains(server) => format!("{to}, which is {server},"),
            _ => to,
        };
        let finding = Finding {
            subject: towards.to_owned(),
            pods: pods.into_iter().collect(),
            towards_here: failures.iter().any(|f| facts.asked_pod(f).is_some()),
            sentence: Sentence::from(format!(
                "{} of {whose} to {to} were reset {}",
                counted(count, "connection", "connections"),
                window(facts),
            ))
            .since(&since_first(facts, first))
            .then(&format!(
                ", each after the client had sent the last data{means}"
            )),
            since: Some(first.time.clone()),
            figures: figures([
                ("destination", json!(towards)),
                ("reset_reason", json!(reason.map(|(reason, _)| reason))),
                ("recorded", json!(count)),
            ]),
            next: format!(
                "tracer events --since 5m --kind connect_failure{}",
                pod_flag(facts)
            ),
            unknown: Some(format!(
                "why {towards} resets them: the server may crash, or close connections that clients keep open; a proxy, load \
                 balancer or firewall on the way may have forgotten them; and whether the client expected an answer to that data"
            )),
            ..Finding::new(Rule::ConnectionsReset)
        };
        // A firewall that rejects a packet sends the reset in the server's name.
        Some(
            match facts
                .dropped(&failures)
                .filter(|why| why.meaning.is_netfilter())
            {
                Some(why) => dropped(facts, finding, &why, count),
                None => finding,
            },
        )
    };
    let mut servers: Vec<_> = servers.into_iter().collect();
    servers.sort_by_key(|(_, failures)| std::cmp::Reverse(failures.len()));
    servers.into_iter().filter_map(finding).collect()
}
