//! The answers whose errors a `fine` cannot rule out.

use std::collections::BTreeSet;

use tracer_common::protocol::Protocol;
use tracer_model::flow::Side;

use crate::evidence::cluster::Cluster;
use crate::evidence::traffic::errors::protocols;

/// `HTTP/2, TLS`. `None` if the status of each answer of the subject was read.
pub(super) fn answers(cluster: &Cluster) -> Option<String> {
    let (connections, mut unread) = (&cluster.connections, BTreeSet::new());
    let sides = Side::ALL
        .into_iter()
        .filter(|of| *of == Side::Server || connections.scope.service().is_none());
    for pod in connections.subject() {
        let reads = cluster
            .clock(connections.node_of(pod))
            .snapshot
            .reads_headers;
        let flows = sides
            .clone()
            .flat_map(|side| connections.asked_of_pod(pod, side));
        for flow in flows.filter(|of| of.traffic.answers > 0 && !connections.is_probe(of)) {
            if !reads {
                unread.insert("reading headers is off");
            } else if flow.traffic.protocols.is_empty() {
                unread.extend(name(Protocol::Unknown));
            } else {
                unread.extend(protocols(&flow.traffic).filter_map(name));
            }
        }
    }
    (!unread.is_empty()).then(|| Vec::from_iter(unread).join(", "))
}

const fn name(protocol: Protocol) -> Option<&'static str> {
    Some(match protocol {
        Protocol::Http => return None,
        Protocol::Unknown | Protocol::Other => "unknown protocol",
        Protocol::Http2 => "HTTP/2",
        Protocol::Tls => "TLS",
        Protocol::Postgres => "PostgreSQL",
        Protocol::Mysql => "MySQL",
        Protocol::Redis => "Redis",
    })
}
