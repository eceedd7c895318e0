//! The names that the subject has looked up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use tracer_model::event::{Kind, question::REDACTED};

use super::{
    ends::Book,
    groups::{Client, Group, Pair},
    to::To,
    view::{Name, Transport},
};
use crate::evidence::{
    cluster::{Cluster, Node},
    lookups::{Lookup, Reply},
};
use crate::render::lookup;
use crate::symptoms::count::sum;

/// Failed lookups that are alike.
struct Failed<'a> {
    node: Node<'a>,
    pod: &'a str,
    name: Option<&'a str>,
    /// The type of the query. `None` for whole lookups.
    kind: Option<&'a str>,
    server: Option<SocketAddr>,
    result: &'static str,
    count: u64,
}

/// What is known of one name at one server.
#[derive(Default)]
struct Evidence<'a> {
    failed: Vec<Failed<'a>>,
    lookups: Vec<(Node<'a>, &'a Lookup<'a>)>,
}

/// Those with most failures first. `to` selects by the name or by the server.
pub(super) fn of(cluster: &Cluster, book: &Book, groups: &[Group], to: Option<&To>) -> Vec<Name> {
    let pairs = groups
        .iter()
        .filter(|of| of.transport == Transport::Dns)
        .flat_map(|of| &of.pairs);
    let events = pairs
        .clone()
        .flat_map(Pair::recent)
        .filter(|(_, of)| of.kind == Kind::DnsFailure);
    let errors = events.map(|(node, event)| Failed {
        node,
        pod: &event.pod,
        name: event.name.as_deref(),
        kind: Some(event.name_type.as_deref().unwrap_or_default()),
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
    let scope = cluster.connections.scope;
    let is_caller = |node: Node, pod: &str| {
        callers.contains(&(node.name, pod)) || scope.has_pod(pod) && scope.service().is_none()
    };
    let missing = cluster.nodes.iter().flat_map(|node| {
        let all = node.evidence.facts().names.missing.iter();
        all.filter(|of| of.failed > 0 && callers.contains(&(node.name, &*of.pod)))
            .map(|of| (*node, of))
    });
    let missing = missing.map(|(node, of)| Failed {
        node,
        pod: &of.pod,
        name: Some(&*of.qname).filter(|name| !name.is_empty() && *name != REDACTED),
        kind: None,
        server: of.server,
        result: lookup::result(Reply::NoAddress(of.answer)),
        count: of.failed,
    });
    let mut all: BTreeMap<_, Evidence> = BTreeMap::new();
    for failed in errors.chain(missing) {
        let lookup = failed.name.and_then(|name| {
            let lookups = &failed.node.evidence.lookups;
            lookups
                .with_query(failed.pod, name)
                .or_else(|| lookups.of_pod(failed.pod).iter().find(|of| of.name == name))
        });
        let name = lookup.map(|of| of.name).or(failed.name);
        let server = lookup.map(|of| of.steps[0].server).or(failed.server);
        all.entry((name, server)).or_default().failed.push(failed);
    }
    for node in &cluster.nodes {
        for lookup in node
            .evidence
            .lookups
            .all()
            .filter(|of| is_caller(*node, &of.client.pod))
        {
            let is_asked = to.is_some_and(|to| lookup.names().any(|name| to.has_name(name)));
            if lookup.count() > 0 || is_asked || lookup.missed_service().is_some() {
                let key = (Some(lookup.name), Some(lookup.steps[0].server));
                all.entry(key).or_default().lookups.push((*node, lookup));
            }
        }
    }
    name_the_others(&mut all);
    let rows = all
        .into_iter()
        .filter_map(|(key, evidence)| row(key, &evidence, book, to));
    let mut names: Vec<Name> = rows.collect();
    names.sort_by_key(|of| Reverse((of.failed, of.lookups)));
    names
}

/// The agent adds up the failed lookups of a pod that has many missing names. This moves them to the names that are known.
fn name_the_others<'a>(all: &mut BTreeMap<(Option<&'a str>, Option<SocketAddr>), Evidence<'a>>) {
    let mut others = BTreeMap::new();
    let (unnamed, named): (Vec<_>, Vec<_>) =
        all.iter_mut().partition(|((name, _), _)| name.is_none());
    for failed in unnamed.into_iter().flat_map(|(_, of)| &mut of.failed) {
        if failed.kind.is_none() {
            others.insert((failed.node.name, failed.pod), failed);
        }
    }
    for (_, evidence) in named {
        for (node, lookup) in &evidence.lookups {
            let pod = &*lookup.client.pod;
            let is_missing = lookup
                .steps
                .iter()
                .all(|of| matches!(of.reply, Reply::NoAddress(_)))
                && lookup.steps.iter().any(|of| of.kind == "A")
                && evidence.failed.iter().all(|of| of.pod != pod);
            if let Some(rest) = others.get_mut(&(node.name, pod)).filter(|_| is_missing) {
                let count = lookup.count().min(rest.count);
                rest.count -= count;
                let (name, result) = (Some(lookup.name), lookup::result(lookup.steps[0].reply));
                evidence.failed.push(Failed {
                    name,
                    result,
                    count,
                    ..**rest
                });
            }
        }
    }
    all.retain(|_, of| {
        of.failed.retain(|failed| failed.count > 0);
        !of.failed.is_empty() || !of.lookups.is_empty()
    });
}

/// The failed lookups by result. Each lookup asks a question once, so of a pod's failed queries, only the most frequent question counts.
fn results(all: &[Failed]) -> BTreeMap<String, u64> {
    let mut pods: BTreeMap<_, BTreeMap<_, Vec<&Failed>>> = BTreeMap::new();
    for of in all {
        let questions = pods
            .entry((of.node.name, of.pod, of.kind.is_some()))
            .or_default();
        let question = (of.name, of.kind, of.server);
        questions.entry(question).or_default().push(of);
    }
    let most = pods.into_values().filter_map(|questions| {
        let all = questions.into_values();
        all.max_by_key(|failed| sum(failed.iter().map(|of| of.count)))
    });
    let mut results: BTreeMap<String, u64> = BTreeMap::new();
    for failed in most.flatten() {
        let known = results.entry(failed.result.to_owned()).or_default();
        *known = known.saturating_add(failed.count);
    }
    results
}

/// `None` if `to` does not select it.
fn row(
    (name, server): (Option<&str>, Option<SocketAddr>),
    all: &Evidence,
    book: &Book,
    to: Option<&To>,
) -> Option<Name> {
    let server = server.map(|at| book.server(at));
    let lookups = || all.lookups.iter().map(|(_, lookup)| lookup);
    let has_name = |to: &To| {
        name.into_iter()
            .chain(lookups().flat_map(|of| of.names()))
            .any(|name| to.has_name(name))
    };
    let matched = name.filter(|_| to.is_some_and(has_name));
    let is_at_server = |to: &To| {
        server.as_ref().is_some_and(|end| {
            to.has_port(end.port.into_iter())
                && (to.has_address(end.address) || to.object_at(end).is_some())
        })
    };
    (matched.is_some() || to.is_none_or(is_at_server)).then_some(())?;
    let results = results(&all.failed);
    let failed = sum(results.values().copied());
    let pods: BTreeSet<&str> = (all.failed.iter().map(|of| of.pod))
        .chain(lookups().map(|of| &*of.client.pod))
        .collect();
    let example = (all.lookups.iter()).max_by_key(|(_, of)| {
        (
            all.failed.iter().any(|failed| failed.pod == of.client.pod),
            of.count(),
        )
    });
    let mut answers = lookups()
        .flat_map(|of| &of.steps)
        .filter_map(|step| step.answers);
    Some(Name {
        name: name.map(str::to_owned),
        server: server.map_or_else(|| "unknown".to_owned(), |end| book.label(&end)),
        pods: pods.into_iter().map(str::to_owned).collect(),
        lookups: example.map(|_| sum(lookups().map(|of| of.count())).max(failed)),
        sampled: answers.any(|of| of.sampled),
        seconds: example.map(|(_, of)| of.seconds()),
        lookup: example.map(|(node, of)| lookup::report(of, *node, book.cluster)),
        failed,
        results,
        matched: matched.map(|name| format!("the looked-up name {name}")),
    })
}
