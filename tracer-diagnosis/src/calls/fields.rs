//! All that is recorded about one call, as named values. A new field of an event's dialogue or circumstances is included by itself.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde_json::Value as Json;
use tracer_common::{ending::Ending, tcp::Outcome};
use tracer_model::{
    event::{Field, Kind},
    flow::Flow,
};

use super::{ends::Book, groups::Pair};
use crate::evidence::{Failure, cluster::Node};
use crate::words::seconds_between;

/// A pod's start or end that is further from a call than this many seconds is not mentioned.
const NEAR: f64 = 30.0;
/// These fields name the ending, count the calls themselves, or repeat `answers`.
const LEFT_OUT: [&str; 6] = [
    "turns",
    "side",
    "ending",
    "ended_by",
    "in_a_row",
    "answered_before",
];

/// The value of a field.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    /// The field is true.
    Set,
    Text(String),
    Number(f64),
}

/// The fields of one call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record(pub BTreeMap<String, Value>);

impl Record {
    pub fn text(&mut self, field: &str, value: Option<impl ToString>) {
        let value = value
            .map(|text| text.to_string())
            .filter(|text| !text.is_empty());
        self.0
            .extend(value.map(|text| (field.to_owned(), Value::Text(text))));
    }

    pub fn number(&mut self, field: &str, value: Option<f64>) {
        self.0
            .extend(value.map(|number| (field.to_owned(), Value::Number(number))));
    }

    fn add_all(&mut self, part: impl Serialize) {
        let Ok(Json::Object(fields)) = serde_json::to_value(part) else {
            return;
        };
        for (field, value) in fields
            .into_iter()
            .filter(|(field, _)| !LEFT_OUT.contains(&&**field))
        {
            match value {
                Json::Bool(true) => drop(self.0.insert(field, Value::Set)),
                Json::Number(number) => self.number(&field, number.as_f64()),
                Json::String(text) => self.text(&field, Some(text)),
                Json::Bool(false) => drop(self.0.insert(format!("not_{field}"), Value::Set)),
                _ => {}
            }
        }
    }

    /// The seconds from the start, the deletion and the exit of the pod at one end to the call.
    fn add_life(&mut self, end: &str, pod: Option<&str>, time: SystemTime, book: &Book) {
        let Some(pod) = pod else { return };
        let (mut starts, mut deletions, mut exits) = (Vec::new(), Vec::new(), Vec::new());
        let directory = book.cluster.directory();
        if let Some(state) = directory.pod(pod) {
            starts.extend(state.created.known());
            deletions.extend(state.deleted.map(|at| *at));
        }
        let ended = directory.exits.iter().filter(|exit| exit.pod == pod);
        exits.extend(ended.map(|exit| *exit.time));
        let home = book
            .cluster
            .connections
            .node_of(pod)
            .and_then(|name| book.cluster.node(name));
        let addresses = book.addresses_of(pod);
        for node in home
            .iter()
            .chain(book.cluster.nodes.iter().take(super::MOST_ROWS))
        {
            for life in node.evidence.lives.all(pod) {
                starts.push(life.created);
                deletions.extend(life.deleted);
            }
            let vacant = node.evidence.counters.snapshot.vacant_addresses.iter();
            let own = vacant
                .filter(|(at, _)| addresses.is_some_and(|own| own.contains(&at.to_canonical())));
            exits.extend(own.map(|(_, time)| **time));
        }
        for (stage, times, from) in [
            ("start", starts, 0.0),
            ("deletion", deletions, 0.0),
            ("exit", exits, -NEAR),
        ] {
            let distances = times.into_iter().map(|at| seconds_between(at, time));
            let nearest = distances
                .filter(|of| (from..NEAR).contains(of))
                .map(f64::abs)
                .reduce(f64::min);
            self.number(&format!("{end}_{stage}_seconds"), nearest);
        }
    }
}

/// The fields of a failed call or a dropped packet.
pub(super) fn of_event(node: Node, event: &Failure, book: &Book) -> Record {
    let mut record = Record::default();
    record.add_all(*event.dialogue);
    record.add_all(*event.circumstances);
    record.add_all(event.rare.port);
    let (client, server) = event.connection();
    let is_packet = event.kind == Kind::Drop;
    // Both ends give the same fields.
    if event.is_of_server() && !is_packet {
        let bytes = ["bytes_sent", "bytes_received"].map(|field| record.0.remove(field));
        let swapped = ["bytes_received", "bytes_sent"].into_iter().zip(bytes);
        record
            .0
            .extend(swapped.filter_map(|(field, value)| Some((field.to_owned(), value?))));
    }
    let dialogue = &event.dialogue;
    // The resolver may have given up long before tracer did.
    let is_own_limit = event.outcome == Some(tracer_common::dns::Outcome::Timeout);
    let was_idle = dialogue.ending == Some(Ending::CutOff) && !event.lacks_body();
    let waited = if was_idle {
        "silence_seconds"
    } else {
        "waited_seconds"
    };
    record.number(
        waited,
        event
            .waited
            .filter(|_| !dialogue.is_open() && !event.is_connecting() && !is_own_limit),
    );
    let how = match event.result {
        Some(Outcome::Reset) if dialogue.ending == Some(Ending::CutOff) => Some("a reset"),
        Some(Outcome::Closed) => Some("a FIN"),
        _ => None,
    };
    record.text("closed_with", how);
    record.text(
        "outcome",
        event.outcome.map(tracer_common::dns::Outcome::name),
    );
    record.text(
        "cause",
        event.lookup_cause.map(tracer_common::dns::Cause::name),
    );
    record.text("qname", event.name.as_ref());
    record.text("qtype", event.name_type.as_ref());
    record.text("reason", event.drop_reason.as_ref());
    record.text("policies", Some(event.rare.policies.join(", ")));
    record.text("reset_reason", event.rare.reset_reason.as_ref());
    record.text(
        "missing",
        event.missing.and_then(|of| Field::from(of).text()),
    );
    record.number(
        "mtu",
        event.mtu.filter(|_| event.missing.is_some()).map(f64::from),
    );
    record.number("accept_queue", event.rare.accept_queue.map(f64::from));
    record.text("comm", event.comm.as_ref().filter(|_| !is_packet));
    if is_packet {
        let place = event
            .dropped_in
            .as_deref()
            .map(|pod| format!("in pod {}", book.short(pod)));
        record.text("place", place.or(Some(format!("on {}", node.name))));
        record.text("device", event.device.as_ref());
        record.text("source_port", event.client_port().filter(|_| event.is_udp));
        return record;
    }
    record.text(
        "source_port",
        event
            .source_port
            .or(client.map(|at| at.port()))
            .filter(|port| *port != 0),
    );
    record.text("pod", Some(book.short(&event.pod)));
    record.text("node", Some(node.name));
    let receiver = event.backend.filter(|_| !event.is_of_server());
    record.text("receiver", receiver.map(|at| book.label(&book.server(at))));
    let other = if event.is_of_server() { client } else { server };
    let mut pods = [Some(&*event.pod), other.and_then(|at| book.pod_at(at.ip()))];
    if event.is_of_server() {
        pods.reverse();
    }
    record.add_life("client", pods[0], event.time, book);
    record.add_life("server", pods[1], event.time, book);
    record
}

/// What a flow shows of its connections that failed without an event, as most do at a server.
pub(super) fn of_flow(node: Node, flow: &Flow, book: &Book) -> Record {
    let mut record = Record::default();
    let idle = Duration::try_from_secs_f64(flow.traffic.idle_seconds).ok();
    if let Some(last_use) = idle.and_then(|idle| node.evidence.counters.now.checked_sub(idle)) {
        record.add_life("last_use", Some(&flow.pod), last_use, book);
        record.0.retain(|field, _| field == "last_use_exit_seconds");
    }
    record.0.extend(
        (flow.pod_replaced || book.is_deleted(&flow.pod))
            .then(|| ("pod_deleted".to_owned(), Value::Set)),
    );
    record.text("pod", Some(book.short(&flow.pod)));
    record.text("node", Some(node.name));
    record
}

/// What the counters show of the calls of a pair that were served. Single calls that work have no event.
pub(super) fn of_working_calls(pair: &Pair, book: &Book) -> Vec<Record> {
    let Some(entry) = pair.entry.as_ref().filter(|entry| entry.row.served > 0) else {
        return Vec::new();
    };
    let one = |field, value: &str| {
        let mut record = Record::default();
        record.text(field, Some(value));
        record
    };
    let protocols = entry
        .sources
        .flows
        .iter()
        .flat_map(|flow| flow.traffic.protocols.iter());
    // conntrack lists only the connections that were answered.
    let destinations = pair.node.evidence.facts().destinations.iter();
    let receivers = destinations
        .filter(|of| Some(of.called) == pair.called)
        .flat_map(|of| &of.receivers);
    [
        one("pod", book.short(entry.pod)),
        one("node", pair.node.name),
    ]
    .into_iter()
    .chain(protocols.map(|protocol| one("protocol", protocol.name())))
    .chain(receivers.map(|to| one("receiver", &book.label(&book.server(to.address)))))
    .collect()
}
