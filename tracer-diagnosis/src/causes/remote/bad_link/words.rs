//! A bad link in words.

use std::collections::HashSet;

use super::{BadLink, LOSS, Outlier, Suspect};
use crate::causes::prelude::*;
use crate::words::{count, counted, list, share};

pub(super) fn describe(case: &Case, link: &BadLink) -> Description {
    let Outlier {
        suspect,
        own,
        others,
        peers,
    } = &link.found;
    let (place, ends, unknown) = match suspect {
        Suspect::Node(node) => (
            format!("the link of node {node}"),
            format!("{node} and its peers {}", list(peers.iter())),
            "whether its card, its cable or the switch is at fault",
        ),
        Suspect::Pair([one, other]) => (
            format!("the path between nodes {one} and {other}"),
            "them".to_owned(),
            "whether one of the two nodes or the network is at fault",
        ),
    };
    let (bad, all, round_trips) = (count(own.bad), count(own.all), round_trips(link));
    let (verb, evidence) = match round_trips {
        Some((now, usual)) => (
            case.tense("delays", "delayed"),
            format!(
                "a round trip takes {:.0} ms instead of {:.2} ms for {bad} of {all} pairs of client and server between {ends}",
                1e3 * now,
                1e3 * usual
            ),
        ),
        None => (
            case.tense("loses", "lost"),
            format!(
                "{bad} of {all} packets ({}) between {ends} got no reply at the first try",
                share(own.bad, own.all)
            ),
        ),
    };
    let control = match others.all {
        0 => "no traffic between other nodes could be compared, so more of the network may be affected".to_owned(),
        all => format!(
            "between other nodes, {} of {}",
            count(others.bad),
            count(all)
        ),
    };
    let mut known = HashSet::new();
    let pods: Vec<&str> = link
        .slowed
        .iter()
        .map(|(_, flow)| &*flow.pod)
        .filter(|pod| known.insert(*pod))
        .collect();
    let slowed = (!pods.is_empty())
        .then(|| format!("It {} {}", case.tense("slows", "slowed"), list(pods.iter())));
    let parts = [
        Some(format!("{evidence}; {control}")),
        direction(link),
        slowed,
    ];
    let of_loss = |count: u64| json!((link.id == LOSS).then_some(count));
    let path = case.symptoms.iter().find_map(|symptom| symptom.path);
    Description {
        headline: format!("{place} {verb} packets"),
        why: parts.into_iter().flatten().collect::<Vec<_>>().join(". "),
        unknown: Some(unknown.into()),
        commands: ["ip -s link", "tc -s qdisc"].map(Command::check).into(),
        figures: figures([
            ("link_nodes", json!(suspect.nodes())),
            ("destination", json!(path.map(|path| path.to))),
            ("next_node", json!(path.and_then(|path| path.next_node))),
            ("segments", of_loss(own.all)),
            ("segments_resent", of_loss(own.bad)),
            ("round_trip_seconds", json!(round_trips.map(|(now, _)| now))),
            (
                "usual_round_trip_seconds",
                json!(round_trips.map(|(_, usual)| usual)),
            ),
        ]),
    }
}

/// For a delay: the times of the median flow, now and before.
fn round_trips(link: &BadLink) -> Option<(f64, f64)> {
    let flows = link.slowed.iter().filter(|_| link.id != LOSS);
    let mut all: Vec<_> = flows
        .filter_map(|(_, flow)| {
            flow.traffic
                .round_trip_seconds
                .zip(flow.traffic.usual_round_trip_seconds)
        })
        .collect();
    all.sort_by(|one, other| one.0.total_cmp(&other.0));
    all.get(all.len() / 2).copied()
}

/// Only a trace shows it.
fn direction(link: &BadLink) -> Option<String> {
    let node = link.found.suspect.nodes()[0];
    let ways = [
        ("from", link.lost(|from| from == node)),
        ("to", link.lost(|from| from != node)),
    ];
    let parts: Vec<_> = ways
        .into_iter()
        .filter(|(_, lost)| *lost > 0)
        .map(|(way, lost)| format!("{} {way} {node}", counted(lost, "packet", "packets")))
        .collect();
    (!parts.is_empty()).then(|| format!("In a trace, {} did not arrive", list(parts.iter())))
}
