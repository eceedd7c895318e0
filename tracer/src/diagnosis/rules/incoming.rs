//! For a pod that is asked for: requests to it that this node drops. They count for their senders, which may be on other
//! nodes, so the pod's own figures show nothing.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::commands::{inside, next_for};
use super::masquerade::PortConflict;
use super::netfilter;
use super::shared::{FEW, figures, window};
use crate::diagnosis::drops::{Meaning, explain};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::Failure;
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::rule::Rule;
use crate::diagnosis::words::{counted, moment, name};
use crate::event::DropReason;

/// Adds one finding for each reason that no finding about the pod's clients names yet, about the port that loses most.
pub(super) fn add_dropped_requests(facts: &Facts, found: &mut Vec<Finding>) {
    let Some(pod) = facts.pod.map(name) else {
        return;
    };
    // By reason, then by server and place.
    let mut reasons: BTreeMap<usize, BTreeMap<_, Vec<&Failure>>> = BTreeMap::new();
    for drop in facts.drops().filter(|d| d.requested_pod() == Some(&pod)) {
        let names_it =
            |f: &Finding| f.rule == Rule::ClientsFail && f.drop_reason == drop.drop_reason;
        if let Some((place, meaning)) = drop.drop_reason.as_ref().and_then(explain)
            && (meaning.alone.is_some() || meaning.is_missing_host())
            && !found.iter().any(names_it)
        {
            let servers = reasons.entry(place).or_default();
            servers
                .entry((&drop.towards, &drop.dropped_in))
                .or_default()
                .push(drop);
        }
    }
    let most = reasons
        .values()
        .filter_map(|servers| servers.values().max_by_key(|drops| drops.len()));
    let findings = most.filter_map(|drops| finding(facts, &pod, drops));
    found.extend(findings.take(facts.most));
    found.extend(closed_dns_port(facts, &pod));
}

/// Queries arrive in the pod, and find no socket.
fn closed_dns_port(facts: &Facts, pod: &str) -> Option<Finding> {
    let drops = facts
        .drops()
        .filter(|drop| drop.is_refused_query() && drop.receiver() == Some(pod));
    let drops: Vec<&Failure> = drops.collect();
    let last = drops.last().filter(|_| drops.len() as u64 >= FEW)?;
    let server = last.towards.as_ref()?;
    Some(Finding {
        subject: DropReason::NoSocket.to_string(),
        pods: vec![pod.to_owned()],
        towards_here: true,
        sentence: format!(
            "{} to {pod} found that nobody listens at {server}, the last at {}",
            counted(
                drops.len() as u64,
                "recorded DNS query",
                "recorded DNS queries"
            ),
            moment(&last.time, &facts.snapshot.time),
        )
        .into(),
        since: Some(drops[0].time.clone()),
        figures: figures([
            ("server", json!(server)),
            ("server_pod", json!(pod)),
            ("recorded", json!(drops.len())),
        ]),
        next: inside(facts, facts.pod?, "ss -ulnp"),
        ..Finding::new(Rule::PacketsDropped)
    })
}

fn finding(facts: &Facts, pod: &str, drops: &[&Failure]) -> Option<Finding> {
    let first = drops.first().filter(|_| drops.len() as u64 >= FEW)?;
    let (reason, server) = (first.drop_reason.as_ref()?, first.towards.as_ref()?);
    let (_, meaning) = explain(reason)?;
    let clients: BTreeSet<_> = drops.iter().filter_map(|drop| drop.host()).collect();
    let client = clients.first().filter(|_| clients.len() == 1);
    let from = client.map_or_else(
        || counted(clients.len() as u64, "address", "addresses"),
        ToString::to_string,
    );
    let conflict = PortConflict::of(drops.iter().copied());
    let rule = (meaning.is_blocked() && conflict.is_none())
        .then(|| netfilter::Rule::of(drops.iter().copied()));
    Some(Finding {
        subject: reason.to_string(),
        pods: vec![pod.to_owned()],
        weight: weight(facts, meaning, first),
        towards_here: true,
        is_port_conflict: conflict.is_some(),
        drop_reason: Some(reason.clone()),
        sentence: format!(
            "requests from {from} do not reach {pod} at {server} ({} recorded {}): {}{}",
            counted(drops.len() as u64, "packet", "packets"),
            window(facts),
            conflict
                .as_ref()
                .map_or_else(|| meaning.sentence(first), |of| of.sentence.clone()),
            rule.as_ref().map_or("", |rule| &rule.says),
        )
        .into(),
        since: Some(first.time.clone()),
        figures: figures([
            ("client", json!(client)),
            ("clients", json!(clients.len())),
            ("server", json!(server)),
            ("server_pod", json!(pod)),
            ("drop_reason", json!(reason)),
            ("recorded", json!(drops.len())),
        ]),
        next: (rule.as_ref().and_then(|rule| rule.next.clone()))
            .or(conflict.map(|conflict| conflict.next))
            .unwrap_or_else(|| next_for(facts, meaning, first)),
        unknown: rule
            .filter(|_| meaning.is_netfilter())
            .and_then(|rule| rule.unknown),
        ..Finding::new(Rule::PacketsDropped)
    })
}

/// A filter may block a client on purpose. The pod counts as sick only if its own filter makes clients of this node fail.
fn weight(facts: &Facts, meaning: &Meaning, drop: &Failure) -> Weight {
    if !meaning.is_blocked() {
        meaning.alone.unwrap_or(meaning.weight)
    } else if drop.dropped_by_end().is_some() && facts.is_reported(drop) {
        Weight::Node
    } else {
        Weight::Elsewhere
    }
}

#[cfg(test)]
mod tests {
    use super::super::connect_tests::{event, pod, snapshot};
    use super::*;
    use crate::diagnosis::{Health, Verdict, judge};

    /// The verdict on shop/web after six clients on other nodes have lost one packet each.
    fn verdict(change: impl Fn(&mut Failure)) -> Verdict {
        let snapshot = snapshot(vec![pod("web", "refused", 0, 1)]);
        let drops = [1, 2, 3, 4, 5, 6].map(|host| {
            let more = json!({"reason": "netfilter_drop", "source": format!("[fd00:9::{host}]:40000"),
                "destination": "[fd00::5]:50051", "opens": true, "last_owner": "shop/web"});
            let mut drop = event("drop", "far", 50, &more);
            change(&mut drop);
            drop
        });
        judge(&snapshot, &drops, snapshot.pods.first())
    }

    #[test]
    fn requests_of_clients_on_other_nodes_are_in_the_verdict_on_their_server() {
        let verdict = verdict(|_| {});
        assert_eq!(verdict.health, Health::FailsElsewhere);
        assert_eq!(
            verdict.sentences,
            [
                "Requests from 6 addresses do not reach shop/web at [fd00::5]:50051 (6 packets recorded in the last 60 s): \
              netfilter on this node drops the packets."
            ]
        );
    }

    #[test]
    fn a_dns_server_that_does_not_listen_is_not_fine() {
        let verdict = verdict(|drop| {
            drop.opens = false;
            drop.towards = Some("[fd00::5]:53".into());
            drop.drop_reason = Some(DropReason::NoSocket);
        });
        assert!(
            verdict.sentences[0].contains("nobody listens at [fd00::5]:53"),
            "{verdict:?}"
        );
    }

    #[test]
    fn other_packets_to_its_address_are_not() {
        let lookalikes: [fn(&mut Failure); 4] = [
            |drop| drop.opens = false,
            |drop| drop.dropped_in = Some("shop/far".into()),
            |drop| drop.last_owner = Some("shop/other".into()),
            |drop| drop.gone_since = Some("2026-01-01T00:00:10Z".into()),
        ];
        for change in lookalikes {
            assert_eq!(verdict(change).findings, []);
        }
    }
}
