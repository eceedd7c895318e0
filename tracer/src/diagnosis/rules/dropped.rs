//! Packets that this node drops although no failure of a client is known: the client is on another node, or still tries.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use serde_json::json;

use super::commands::next_for;
use super::masquerade::PortConflict;
use super::netfilter;
use super::shared::{FEW, figures, window};
use crate::diagnosis::drops::explain;
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::Failure;
use crate::diagnosis::finding::Finding;
use crate::diagnosis::rule::Rule;
use crate::diagnosis::words::{counted, name};
use crate::export::snapshot::Pod;

/// One finding for each reason, about the client and server that lose most packets.
pub(super) fn packets_dropped(facts: &Facts) -> Vec<Finding> {
    // By reason, then by client and server.
    let mut reasons: BTreeMap<usize, BTreeMap<Flow, Vec<&Failure>>> = BTreeMap::new();
    let asked = facts.pod.map(name);
    for drop in facts.drops() {
        let is_of_pod = |pod: &Pod| {
            let to = || Flow::of(drop).and_then(|flow| facts.owner(flow.server.ip()));
            let own = asked.as_deref();
            // Requests to the pod have a rule of their own.
            drop.requested_pod() != own && (drop.is_of(pod) || drop.receiver().or_else(to) == own)
        };
        if !facts.pod.is_none_or(is_of_pod) || facts.is_reported(drop) {
            continue;
        }
        if let (Some((place, meaning)), Some(flow)) =
            (drop.drop_reason.as_ref().and_then(explain), Flow::of(drop))
            && meaning.alone.is_some()
        {
            let flows = reasons.entry(place).or_default();
            flows.entry(flow).or_default().push(drop);
        }
    }
    let finding = |flows: BTreeMap<Flow, Vec<&Failure>>| {
        let flows = flows.into_iter();
        let (flow, drops) = flows.max_by_key(|(_, drops)| drops.len())?;
        let (_, meaning) = drops[0].drop_reason.as_ref().and_then(explain)?;
        let weight = meaning.alone?;
        if (drops.len() as u64) < FEW {
            return None;
        }
        // Others may lose packets for the same reason, but the sentence is not about them.
        let pods: BTreeSet<String> = drops.iter().map(|drop| drop.whose()).collect();
        let receiver = drops[0].receiver().filter(|_| !flow.is_answer);
        let owner = receiver.or_else(|| facts.owner(flow.server.ip()));
        let address = flow.server.to_string();
        let server = match (facts.destination(&address), owner) {
            (unnamed, Some(owner)) if unnamed == address => format!("{address} ({owner})"),
            (server, _) => server,
        };
        let between = if flow.is_answer {
            format!("from {server} to {}", flow.client)
        } else {
            format!("from {} to {server}", flow.client)
        };
        let conflict = PortConflict::of(drops.iter().copied());
        let count = counted(drops.len() as u64, "packet", "packets");
        let sentence = match &conflict {
            Some(conflict) => format!(
                "{}; {count} {between} dropped and recorded {}",
                conflict.sentence,
                window(facts)
            ),
            None => format!(
                "{}: {count} {between} recorded {}",
                meaning.sentence(drops[0]),
                window(facts)
            ),
        };
        let rule = (meaning.is_blocked() && conflict.is_none())
            .then(|| netfilter::Rule::of(drops.iter().copied()));
        let sentence = match &rule {
            Some(rule) => format!("{sentence}{}", rule.says),
            None => sentence,
        };
        Some(Finding {
            // The client and server that lose most may be others soon.
            subject: (drops[0].drop_reason.as_ref()).map_or_else(String::new, ToString::to_string),
            pods: pods.into_iter().collect(),
            weight,
            towards_here: true,
            drop_reason: drops[0].drop_reason.clone(),
            is_port_conflict: conflict.is_some(),
            sentence: sentence.into(),
            since: Some(drops[0].time.clone()),
            figures: figures([
                ("client", json!(flow.client)),
                ("server", json!(flow.server)),
                ("server_pod", json!(owner)),
                ("drop_reason", json!(drops[0].drop_reason)),
                ("recorded", json!(drops.len())),
            ]),
            next: (conflict.map(|conflict| conflict.next))
                .or_else(|| rule.as_ref()?.next.clone())
                .unwrap_or_else(|| next_for(facts, meaning, drops[0])),
            unknown: rule
                .filter(|_| meaning.is_netfilter())
                .and_then(|rule| rule.unknown),
            ..Finding::new(Rule::PacketsDropped)
        })
    };
    reasons
        .into_values()
        .filter_map(finding)
        .take(facts.most)
        .collect()
}

/// A client and its server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Flow {
    client: IpAddr,
    /// Servers have the lower port.
    server: SocketAddr,
    /// The packets are the server's.
    is_answer: bool,
}

impl Flow {
    /// `None` for packets that are not between two hosts.
    fn of(drop: &Failure) -> Option<Self> {
        let [from, to] = [&drop.source, &drop.towards].map(|at| at.as_deref()?.parse().ok());
        let (from, to): (SocketAddr, SocketAddr) = (from?, to?);
        let is_host = |at: &SocketAddr| match at.ip() {
            IpAddr::V4(ip) => !(ip.is_multicast() || ip.is_broadcast() || ip.is_loopback()),
            IpAddr::V6(ip) => !(ip.is_multicast() || ip.is_loopback()),
        };
        let is_answer = !drop.opens && from.port() < to.port();
        let (client, server) = if is_answer { (to, from) } else { (from, to) };
        ([from, to].iter().all(is_host) && server.port() != 0).then_some(Self {
            client: client.ip(),
            server,
            is_answer,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::evidence::Recent;
    use crate::export::snapshot::Snapshot;

    #[test]
    fn only_the_pods_that_the_sentence_is_about_are_affected() {
        let snapshot = include_str!("recorded/client-elsewhere.json");
        let snapshot: Snapshot = serde_json::from_str(snapshot).unwrap();
        let lines = include_str!("recorded/client-elsewhere.ndjson").lines();
        let mut failures: Vec<Failure> = lines.filter_map(Failure::parse).collect();
        // Another pod loses a packet for the same reason.
        failures.push(Failure {
            namespace: "shop".into(),
            pod: "cart".into(),
            source: Some("10.244.0.7:50000".into()),
            towards: Some("203.0.113.9:443".into()),
            ..failures.last().unwrap().clone()
        });
        let facts = Facts {
            snapshot: &snapshot,
            recent: &Recent::of(&snapshot, &failures),
            pod: None,
            most: 1,
            part: None,
        };
        let found = packets_dropped(&facts);
        assert_eq!(found[0].pods, ["(netns)/fr-far"], "{}", found[0].sentence);
    }
}
