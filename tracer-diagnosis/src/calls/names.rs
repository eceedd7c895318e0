//! The names whose lookups failed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use tracer_model::event::{Kind, NoAddress, question::REDACTED};

use super::{
    ends::Book,
    groups::{Client, Group, Pair},
    to::To,
    view::{FailingName, Transport},
};
use crate::evidence::cluster::Cluster;
use crate::symptoms::count::sum;

/// Failed lookups that are alike.
struct Failed<'a> {
    pod: &'a str,
    name: Option<&'a str>,
    server: Option<SocketAddr>,
    result: &'static str,
    count: u64,
}

const fn result(answer: NoAddress) -> &'static str {
    match answer {
        NoAddress::Nxdomain => "nxdomain",
        NoAddress::Empty => "nodata",
        NoAddress::Alias => "only_cname",
        NoAddress::Truncated => "truncated",
    }
}

/// Those with most failures first. `to` selects by the name or by the server.
pub(super) fn of(
    cluster: &Cluster,
    book: &Book,
    groups: &[Group],
    to: Option<&To>,
) -> Vec<FailingName> {
    let pairs = groups
        .iter()
        .filter(|of| of.transport == Transport::Dns)
        .flat_map(|of| &of.pairs);
    let events = pairs
        .clone()
        .flat_map(Pair::recent)
        .filter(|(_, of)| of.kind == Kind::DnsFailure);
    let errors = events.map(|(_, event)| Failed {
        pod: &event.pod,
        name: event.name.as_deref(),
        server: event.destination,
        result: event
            .outcome
            .map_or("failed", tracer_common::dns::Outcome::name),
        count: event.count,
    });
    let callers: BTreeSet<(&str, &str)> = pairs
        .filter_map(|pair| match pair.client {
            Some(Client::Pod(pod)) => Some((pair.node.name, pod)),
            _ => Some((pair.node.name, pair.pod?)),
        })
        .collect();
    let missing = cluster.nodes.iter().flat_map(|node| {
        let all = node.evidence.facts().names.missing.iter();
        all.filter(|of| of.failed > 0 && callers.contains(&(node.name, &*of.pod)))
    });
    let missing = missing.map(|of| Failed {
        pod: &of.pod,
        name: Some(&*of.qname).filter(|name| !name.is_empty() && *name != REDACTED),
        server: of.server,
        result: result(of.answer),
        count: of.failed,
    });
    let mut all: BTreeMap<_, Vec<Failed>> = BTreeMap::new();
    for failed in errors.chain(missing) {
        let name = failed.name.map(|name| {
            name.strip_suffix('.')
                .filter(|of| !of.is_empty())
                .unwrap_or(name)
        });
        all.entry((name, failed.server)).or_default().push(failed);
    }
    let row = |((name, server), all): ((Option<&str>, Option<SocketAddr>), Vec<Failed>)| {
        let server = server.map(|at| book.server(at));
        let matched = name.filter(|name| to.is_some_and(|to| to.has_name(name)));
        let is_at_server = |to: &To| {
            server.as_ref().is_some_and(|end| {
                to.has_port(end.port.into_iter())
                    && (to.has_address(end.address) || to.object_at(end).is_some())
            })
        };
        (matched.is_some() || to.is_none_or(is_at_server)).then_some(())?;
        let mut results: BTreeMap<String, u64> = BTreeMap::new();
        for failed in &all {
            let known = results.entry(failed.result.to_owned()).or_default();
            *known = known.saturating_add(failed.count);
        }
        let pods: BTreeSet<&str> = all.iter().map(|of| of.pod).collect();
        Some(FailingName {
            name: name.map(str::to_owned),
            server: server.map_or_else(|| "unknown".to_owned(), |end| book.label(&end)),
            pods: pods.into_iter().map(str::to_owned).collect(),
            failed: sum(results.values().copied()),
            results,
            matched: matched.map(|name| format!("the looked-up name {name}")),
        })
    };
    let mut names: Vec<FailingName> = all.into_iter().filter_map(row).collect();
    names.sort_by_key(|of| Reverse(of.failed));
    names
}
