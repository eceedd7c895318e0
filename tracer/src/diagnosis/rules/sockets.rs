//! Connection tracking, receive buffers, and servers on this node that do not answer.

use std::collections::HashSet;

use serde_json::{Value, json};
use tracer_common::dns::Cause;

use super::commands::inside;
use super::conntrack_holders::holders;
use super::shared::{figures, of_this_node, ratio, recent, since, window};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::Failure;
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::sentence::Sentence;
use crate::diagnosis::signal::{Signal, Trouble};
use crate::diagnosis::words::{argument, count, counted, later, moment, name, share};
use crate::event::DropReason;
use crate::export::snapshot::{Conntrack, Episode, Pod};

/// Share of the limit from which there is a warning.
const FULL: f64 = 0.95;

/// The table of connection tracking is full or nearly full.
pub(super) fn conntrack_full(facts: &Facts) -> Vec<Finding> {
    let Some(conntrack) = &facts.snapshot.conntrack else {
        return Vec::new();
    };
    let filled = ratio(conntrack.entries, conntrack.limit);
    // 0 is no limit.
    if conntrack.limit == 0 {
        return Vec::new();
    }
    if filled < FULL {
        return conntrack_was_full(facts, conntrack).into_iter().collect();
    }
    // A moment later there may be a few free entries.
    let was_full = |f: &&Failure| f.drop_reason == Some(DropReason::ConntrackTableFull);
    let full =
        conntrack.entries >= conntrack.limit || facts.recent(Cause::Netfilter).iter().any(was_full);
    let top = conntrack.holders.first();
    vec![Finding {
        weight: if full { Weight::Node } else { Weight::Warning },
        share: filled / 2.0,
        sentence: format!(
            "connection tracking has {} of {} entries ({}{}){}",
            count(conntrack.entries),
            count(conntrack.limit),
            share(conntrack.entries, conntrack.limit),
            holders(conntrack, facts.pod)
                .map_or_else(String::new, |holders| format!("; {holders}")),
            if full {
                ", so the kernel drops the first packets of new connections unless it can evict an \
                 entry"
            } else {
                " and is nearly full"
            },
        )
        .into(),
        figures: figures([
            ("entries", json!(conntrack.entries)),
            ("limit", json!(conntrack.limit)),
            ("drops_since_boot", json!(conntrack.drops)),
            ("early_drops_since_boot", json!(conntrack.early_drops)),
            ("top_holder", json!(top.map(|top| top.pod.as_ref().unwrap_or(&top.address)))),
            ("top_holder_share", json!(top.map(|top| top.share))),
        ]),
        next: facts
            .snapshot
            .platform
            .set(&[("net.netfilter.nf_conntrack_max", conntrack.limit * 2)]),
        unknown: (full && top.is_none()).then(|| {
            "who holds the entries: `conntrack -L | grep -o 'src=[^ ]*' | sort | uniq -c | sort -rn | head`"
                .into()
        }),
        ..Finding::new(Rule::ConntrackFull)
    }]
}

/// The table has free entries again, but what it dropped is still in the window, and looks like the work of a firewall.
fn conntrack_was_full(facts: &Facts, conntrack: &Conntrack) -> Option<Finding> {
    let at = facts.snapshot.node_facts.conntrack_full_at.as_ref()?;
    let is_asked_for = |drop: &&Failure| {
        facts
            .pod
            .is_none_or(|pod| drop.is_of(pod) || drop.receiver() == Some(&name(pod)))
    };
    let (after, until): (Vec<_>, Vec<_>) = (facts.drops().filter(is_asked_for))
        .filter(|drop| drop.drop_reason == Some(DropReason::NetfilterDrop))
        .partition(|drop| later(at, &drop.time).is_some());
    // Drops that go on are those of a rule.
    (until.len() > 4 * after.len()).then(|| Finding {
        weight: Weight::Node,
        sentence: format!(
            "connection tracking was full and dropped packets until {} (now {} of {} entries)",
            moment(at, &facts.snapshot.time),
            count(conntrack.entries),
            count(conntrack.limit),
        )
        .into(),
        figures: figures([
            ("entries", json!(conntrack.entries)),
            ("limit", json!(conntrack.limit)),
            ("drops_since_boot", json!(conntrack.drops)),
            ("full_at", json!(at)),
        ]),
        next: "tracer why --since 10m".into(),
        ..Finding::new(Rule::ConntrackFull)
    })
}

/// What netfilter drops while connection tracking is full becomes part of that finding.
pub(super) fn add_consequences(facts: &Facts, found: &mut Vec<Finding>) {
    let is_full = |f: &Finding| {
        let has_dropped = f
            .figures
            .get("drops_since_boot")
            .is_none_or(|drops| *drops != 0);
        f.rule == Rule::ConntrackFull && f.weight == Weight::Node && has_dropped
    };
    let Some(at) = found.iter().position(is_full) else {
        return;
    };
    let mut full = found.remove(at);
    // Drops that go on after the table had free entries again are those of a rule.
    let until = full.figures.get("full_at").and_then(Value::as_str);
    let blocked: HashSet<String> = facts
        .drops()
        .filter(|drop| drop.drop_reason == Some(DropReason::NetfilterDrop))
        .filter(|drop| until.is_some_and(|until| later(until, &drop.time).is_some()))
        .map(Failure::whose)
        .collect();
    let mut failed = [("connects", 0), ("lookups", 0)];
    found.retain(|f| {
        let figure = |name: &str| f.figures.get(name);
        if f.drop_reason != Some(DropReason::NetfilterDrop)
            || !matches!(f.weight, Weight::Node | Weight::Few) && f.rule != Rule::PacketsDropped
            || f.is_port_conflict
            || f.pods.iter().any(|pod| blocked.contains(pod))
        {
            return true;
        }
        let count = |name| figure(name).and_then(Value::as_u64).unwrap_or_default();
        failed[0].1 += count("failed_because_of_it");
        failed[1].1 += count("lookups_failed");
        full.share = full.share.max(f.share);
        false
    });
    let failed: Vec<String> = failed
        .into_iter()
        .filter(|(_, failed)| *failed > 0)
        .map(|(what, failed)| format!("{} {what}", count(failed)))
        .collect();
    if !failed.is_empty() {
        let failed = failed.join(" and ");
        let why = format!("; {failed} failed, because netfilter dropped their packets");
        full.sentence.push(&why);
    }
    found.insert(0, full);
}

/// Datagrams arrive faster than a process reads them.
pub(super) fn receive_buffer_full(facts: &Facts) -> Vec<Finding> {
    let [(pod, episode), rest @ ..] = &of(facts, Trouble::ReceiveBufferFull)[..] else {
        return Vec::new();
    };
    let others = match rest.len() as u64 {
        0 => String::new(),
        n => format!("; {} more lose some too", counted(n, "pod", "pods")),
    };
    let lost = episode.recent_failed + rest.iter().map(|(_, e)| e.recent_failed).sum::<u64>();
    let share = 0.0; // the number of all datagrams is not known
    let losing = std::iter::once(*pod).chain(rest.iter().map(|(pod, _)| *pod));
    let losing = losing.map(name).collect();
    vec![Finding {
        // The pod that loses most may be another soon.
        pods: losing,
        trouble: Some(Trouble::ReceiveBufferFull),
        weight: of_this_node(lost, share),
        share,
        sentence: Sentence::from(format!(
            "{} lost {} in full receive buffers {}",
            name(pod),
            counted(episode.recent_failed, "datagram", "datagrams"),
            window(facts),
        ))
        .since(&format!(", {}", since(facts, &episode.since)))
        .then(&format!(
            ": they arrive faster than it reads them, or it has reached a memory limit{others}"
        )),
        since: Some(episode.since.clone()),
        figures: figures([
            ("pod", json!(name(pod))),
            ("datagrams_lost", json!(episode.recent_failed)),
            ("pods", json!(rest.len() + 1)),
        ]),
        next: inside(facts, pod, "ss -uamn"),
        unknown: Some("how many datagrams came in all: the share lost is not known".into()),
        ..Finding::new(Rule::ReceiveBufferFull)
    }]
}

/// A DNS server on this node leaves queries unanswered.
pub(super) fn server_does_not_answer(facts: &Facts) -> Vec<Finding> {
    let silent = of(facts, Trouble::Unanswered);
    let Some((pod, episode)) = silent.first() else {
        return Vec::new();
    };
    let of_all = recent(facts.figures(), Signal::Served).1;
    // A forwarder may wait for a server of its own.
    let of_pod = Facts {
        pod: Some(pod),
        ..*facts
    };
    let asks_in_vain = of_pod.active(Trouble::Dns(Cause::NoAnswer)).is_some();
    vec![Finding {
        pods: silent.iter().map(|(pod, _)| name(pod)).collect(),
        trouble: Some(Trouble::Unanswered),
        weight: Weight::Elsewhere,
        share: ratio(episode.recent_failed, of_all.max(episode.recent_attempts)),
        towards_here: true,
        sentence: Sentence::from(format!(
            "{} left {} of {} DNS queries ({}) unanswered {}",
            name(pod),
            count(episode.recent_failed),
            count(episode.recent_attempts.max(episode.recent_failed)),
            share(
                episode.recent_failed,
                episode.recent_attempts.max(episode.recent_failed)
            ),
            window(facts),
        ))
        .since(&format!(", {}", since(facts, &episode.since)))
        .then(if asks_in_vain {
            ", and gets no answer to some of its own"
        } else {
            ""
        }),
        since: Some(episode.since.clone()),
        figures: figures([
            ("pod", json!(name(pod))),
            ("unanswered", json!(episode.recent_failed)),
            ("received", json!(episode.recent_attempts)),
        ]),
        next: match facts.pod {
            // `tracer why` for that pod is the command that runs now.
            Some(_) => "tracer events --since 5m --kind dns_failure".into(),
            None => format!("tracer why {}", argument(&name(pod))),
        },
        unknown: Some("why that server is silent: look at its log".into()),
        ..Finding::new(Rule::ServerDoesNotAnswer)
    }]
}

/// The pods with this trouble, most failures first; only the pod that was asked for, if there is one.
fn of<'a>(facts: &Facts<'a>, trouble: Trouble) -> Vec<(&'a Pod, &'a Episode)> {
    let mut pods = facts.suffering(trouble);
    if let Some(asked) = facts.pod {
        pods.retain(|(pod, _)| (&pod.namespace, &pod.pod) == (&asked.namespace, &asked.pod));
    }
    pods
}
