//! Sums the evidence of a row.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tracer_common::protocol::Protocol;
use tracer_model::{flow::Traffic, owner::workload_by_name};

use super::{
    endings,
    ends::Book,
    groups::{Client, Group, Pair},
    tracked,
    view::{Direction, End, Error, Row, Transport, Unit},
};
use crate::evidence::rows::worst;
use crate::judge::ledger;
use crate::symptoms::count::sum;

/// Most clients, called addresses and receivers of a row.
const MOST_ENDS: usize = 20;

impl Group<'_> {
    fn in_ledger(&self, figure: fn(&ledger::Row) -> u64) -> Option<u64> {
        let entries = self.pairs.iter().filter_map(|pair| pair.entry.as_ref());
        entries
            .map(|of| figure(&of.row))
            .reduce(u64::saturating_add)
    }
}

/// First the rows with failures, then those with other calls that were not served, then the busiest.
pub(crate) fn rank(group: &Group) -> impl Ord + use<> {
    let datagrams = group.pairs.iter().filter_map(|pair| pair.datagrams);
    let datagrams = sum(datagrams.flat_map(|of| [of.sent, of.received]));
    (
        Reverse((
            group.failed(),
            group.in_ledger(ledger::Row::unserved).unwrap_or_default(),
        )),
        group.direction,
        Reverse(group.in_ledger(|row| row.seen).unwrap_or(datagrams)),
    )
}

/// The flows of a pair, with the bytes as the subject sees them.
fn traffic(pair: &Pair) -> Option<Traffic> {
    let flows = &pair.entry.as_ref()?.sources.flows;
    let mut traffic: Traffic = flows.iter().map(|flow| &flow.traffic).sum();
    if matches!(pair.client, Some(Client::Pod(_))) {
        std::mem::swap(&mut traffic.bytes_sent, &mut traffic.bytes_received);
    }
    (!flows.is_empty()).then_some(traffic)
}

/// The calls of a pair that got an answer. `None` if its calls are not counted.
fn answered(pair: &Pair) -> Option<u64> {
    let served = pair.entry.as_ref()?.row.served;
    Some(traffic(pair).map_or(served, |all| served.min(all.whole_answers())))
}

/// The failed calls of a pair that the client gave up, or that are still open.
fn given_up(pair: &Pair) -> u64 {
    let Some(row) = pair
        .entry
        .as_ref()
        .map(|entry| &entry.row)
        .filter(|row| row.failed > 0)
    else {
        return 0;
    };
    let all = endings::of_pair(pair);
    let count = |names: [&str; 2]| sum(names.map(|name| all.get(name).map_or(0, |of| of.count)));
    let overdue = count(["waiting", "connecting"]).saturating_sub(row.waiting);
    let cancelled = traffic(pair).map_or(0, |all| all.cancelled());
    sum([count(["given_up", "unaccepted"]), overdue, cancelled]).min(row.failed)
}

pub(crate) fn row(group: &Group, book: &Book) -> Row {
    let pairs = || group.pairs.iter();
    let entries = || pairs().filter_map(|pair| pair.entry.as_ref());
    let flows: Vec<Traffic> = pairs().filter_map(traffic).collect();
    let traffic: Option<Traffic> = (!flows.is_empty()).then(|| flows.iter().sum());
    let of_flows = |figure: fn(&Traffic) -> u64| traffic.as_ref().map(figure);
    let of_datagrams = |figure: fn(&tracer_model::peer_counts::Datagrams) -> u64| {
        let all = pairs().filter_map(|pair| pair.datagrams);
        all.map(figure).reduce(u64::saturating_add)
    };
    let mut corrected: BTreeMap<&str, u64> = BTreeMap::new();
    for (name, count) in entries().flat_map(|entry| &entry.row.corrected) {
        let known = corrected.entry(name).or_default();
        *known = known.saturating_add(*count);
    }
    let servers = |addresses: BTreeSet<_>| -> Vec<End> {
        addresses
            .into_iter()
            .take(MOST_ENDS)
            .map(|at| book.server(at))
            .collect()
    };
    let mut clients: Vec<End> = Vec::new();
    for end in pairs().filter_map(|pair| pair.client_end(book)) {
        if !clients.contains(&end) {
            clients.push(end);
        }
    }
    let called = servers(pairs().flat_map(Pair::called_addresses).collect());
    let dropping = pairs()
        .filter(|pair| pair.entry.is_none())
        .flat_map(Pair::recent);
    let nodes: BTreeSet<&str> = (pairs().map(|pair| pair.node.name))
        .chain(dropping.map(|(node, _)| node.name))
        .collect();
    let ended_by_server = of_flows(|all| all.ended_by_server).unwrap_or_default();
    let of_sockets = pairs().filter_map(|pair| pair.datagrams?.past.as_deref());
    let pasts = entries()
        .filter_map(|of| of.sources.past())
        .chain(of_sockets);
    let peer = label(group, &clients, &called, book);
    clients.truncate(MOST_ENDS);
    Row {
        direction: group.direction,
        peer,
        pods: group.pods.iter().map(|pod| (*pod).to_owned()).collect(),
        nodes: nodes.into_iter().map(str::to_owned).collect(),
        clients,
        called,
        port: group.pairs[0].port,
        receivers: servers(pairs().flat_map(Pair::receivers).collect()),
        transport: group.transport,
        unit: match group.transport {
            Transport::Tcp => Unit::Requests,
            Transport::Udp => Unit::Datagrams,
            Transport::Dns if entries().any(|of| of.sources.counts_lookups()) => Unit::Lookups,
            Transport::Dns => Unit::Queries,
        },
        sampled: entries().any(|of| of.row.is_cut),
        queries: (entries().filter_map(|of| Some(of.sources.lookups?.lookups)))
            .reduce(u64::saturating_add),
        protocols: protocols(group, traffic.as_ref()),
        via_proxy: entries()
            .flat_map(|of| &of.sources.flows)
            .any(|flow| flow.via_proxy),
        open: of_flows(|all| all.open),
        seen: group.in_ledger(|row| row.seen),
        served: group.in_ledger(|row| row.served),
        answered: pairs().filter_map(answered).reduce(u64::saturating_add),
        waiting: group.in_ledger(|row| row.waiting),
        expected: group.in_ledger(|row| row.expected).unwrap_or_default(),
        past: worst(pasts).copied(),
        corrected,
        failed: group.failed(),
        given_up: sum(pairs().map(given_up)),
        unexplained: group.in_ledger(|row| row.unexplained).unwrap_or_default(),
        answer_seconds: (traffic.as_ref().and_then(|all| all.answer_seconds))
            .or_else(|| lookup_seconds(group))
            .map(|seconds| (seconds * 1e6).round() / 1e6),
        bytes_sent: of_flows(|all| all.bytes_sent).or(of_datagrams(|of| of.bytes_sent)),
        bytes_received: of_flows(|all| all.bytes_received).or(of_datagrams(|of| of.bytes_received)),
        datagrams_sent: of_datagrams(|of| of.sent),
        datagrams_received: of_datagrams(|of| of.received),
        errors: errors(group, traffic.as_ref()),
        ended_by_client: of_flows(Traffic::ended)
            .unwrap_or_default()
            .saturating_sub(ended_by_server),
        ended_by_server,
        endings: endings::of(group, traffic.as_ref(), book),
        conntrack: tracked::lines(group, book),
    }
}

fn lookup_seconds(group: &Group) -> Option<f64> {
    let all = group
        .pairs
        .iter()
        .filter_map(|pair| pair.entry.as_ref()?.sources.lookups);
    let weighted = all.filter_map(|of| {
        let weight = of.answered.max(1) as f64;
        Some((of.answer_seconds? * weight, weight))
    });
    let (seconds, weight) = weighted.reduce(|sum, more| (sum.0 + more.0, sum.1 + more.1))?;
    Some(seconds / weight)
}

/// A flow has those in which the server has answered, and an event also those in which only the client has spoken.
fn protocols(group: &Group, traffic: Option<&Traffic>) -> Vec<&'static str> {
    let events = group.pairs.iter().flat_map(Pair::recent);
    let all = (traffic.into_iter().flat_map(|all| all.protocols.iter()))
        .chain(events.filter_map(|(_, event)| event.dialogue.protocol));
    let known = all.filter(|of| !matches!(of, Protocol::Unknown | Protocol::Other));
    let names: BTreeSet<_> = known.map(Protocol::name).collect();
    names.into_iter().collect()
}

/// An error of a UDP socket, in words.
pub fn socket_error(name: &str) -> String {
    let meaning = match name {
        "ECONNABORTED" => {
            ": it was aborted from outside, as by Cilium when its backend goes. Later sends fail until it connects again"
        }
        _ => "",
    };
    format!("the socket got {name}{meaning}")
}

fn errors(group: &Group, traffic: Option<&Traffic>) -> Vec<Error> {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    let of_headers = traffic.into_iter().flat_map(|all| &all.errors);
    let of_sockets = group
        .pairs
        .iter()
        .filter_map(|pair| pair.datagrams)
        .flat_map(|of| &of.errors);
    let all = (of_headers.map(|of| (of.error.to_string(), of.count)))
        .chain(of_sockets.map(|(name, count)| (socket_error(name), *count)));
    for (error, count) in all {
        let known = counts.entry(error).or_default();
        *known = known.saturating_add(count);
    }
    let mut errors: Vec<Error> = counts
        .into_iter()
        .map(|(error, count)| Error { error, count })
        .collect();
    errors.sort_by_key(|of| Reverse(of.count));
    errors
}

/// `svc/prices:80`, or `web (4 pods) > :8080`. For a question about many workloads, it has the subject's end too.
fn label(group: &Group, clients: &[End], called: &[End], book: &Book) -> String {
    let (own, pair) = (group.own.map(|own| book.short(own)), &group.pairs[0]);
    let server = match (pair.called, pair.port, called) {
        (Some(at), ..) if at.ip().is_unspecified() => "other servers".to_owned(),
        (Some(_), _, [end]) => book.label(end),
        (_, Some(port), _) => format!("{}:{port}", own.unwrap_or_default()),
        _ if group.transport == Transport::Dns => "all DNS servers".to_owned(),
        _ if matches!(pair.client, Some(Client::Address(_))) => "other ports".to_owned(),
        _ => "unknown servers".to_owned(),
    };
    let pods: BTreeSet<&str> = clients
        .iter()
        .filter_map(|end| end.holders.first()?.pod.as_deref())
        .collect();
    let client = match (group.direction, clients, pods.first()) {
        (Direction::Out, ..) => own.map(str::to_owned),
        (.., Some(pod)) if pods.len() > 1 => {
            let workload = workload_by_name(pod).unwrap_or(pod);
            Some(format!("{} ({} pods)", book.short(workload), pods.len()))
        }
        (_, [end, ..], None) if end.address.is_unspecified() => Some("other clients".to_owned()),
        (_, clients, _) => clients.first().map(|end| book.label(end)),
    };
    client.map_or_else(|| server.clone(), |client| format!("{client} > {server}"))
}
