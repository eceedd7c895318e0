//! Metrics of TCP connections, and of destinations that answer no client.

use tracer_common::{
    ending::Ending,
    protocol::error::Class,
    tcp::{Counts, Outcome},
};
use tracer_model::flow::Side;

use super::{
    families::{Families, Samples},
    labels::OTHER,
    zeros::Kind,
};
use crate::aggregate::{Figures, NodeFigures};

/// Two metrics that also grow for healthy pods.
pub const RETRANSMITS: &str = "pod_retransmits_total";
pub const RESETS: &str = "pod_resets_total";

/// The outcomes of established connections. Empty until one has failed, so that healthy pods and nodes have no such series.
fn endings(counts: &Counts) -> impl Iterator<Item = ([(&'static str, &'static str); 2], u64)> {
    let has_failed = counts.failed_endings() > 0;
    let sides = Side::ALL.into_iter().zip(counts.endings);
    sides
        .filter(move |_| has_failed)
        .flat_map(|(side, counts)| {
            Ending::named(counts)
                .map(move |(name, n)| ([("outcome", name), ("side", side.name())], n))
        })
}

/// The classes of errors that have occurred.
fn errors(counts: &Counts) -> impl Iterator<Item = ([(&'static str, &'static str); 2], u64)> {
    let sides = Side::ALL.into_iter().zip(counts.errors);
    sides.flat_map(|(side, counts)| {
        let seen = Class::ALL.iter().zip(counts).filter(|(_, n)| *n > 0);
        seen.map(move |(class, n)| ([("class", class.name()), ("side", side.name())], n))
    })
}

/// Adds the node's TCP metrics.
pub fn node(out: &mut Families, node: &NodeFigures) {
    let counts = &node.total.tcp;
    for (result, n) in Outcome::RESULTS.iter().zip(counts.results) {
        out.counter(
            "node_connects_total",
            "TCP connection attempts of the node that ended, by result.",
            &[("result", result.name())],
            n,
        );
    }
    out.counter(
        "node_slow_connects_total",
        "Connection attempts of the node that succeeded only after the SYN was sent again.",
        &[],
        counts.slow,
    );
    out.counter(
        "node_connect_destinations_untracked_total",
        "Failed attempts to destinations that are not followed, because a map or the quota was full.",
        &[],
        counts.untracked,
    );
    for (labels, n) in endings(counts) {
        out.counter(
            "node_connections_total",
            "Established TCP connections of the node that ended, by outcome and side. Shown once one has failed.",
            &labels,
            n,
        );
    }
    for (labels, n) in errors(counts) {
        out.counter("node_protocol_errors_total",
"Error answers, refused logins and failed TLS handshakes of the node, by class and side. Shown from the first error.", &labels, n);
    }
    for dead in &node.dead_endpoints {
        let owner = dead.lease.owner.as_ref().map(ToString::to_string);
        out.gauge(
            "dead_endpoint_info",
            "1; a destination that answers nobody, and the pod of this node that had its address last.",
            &[
                ("destination", &dead.destination),
                ("last_owner", owner.as_deref().unwrap_or_default()),
            ],
            1.0,
        );
    }
}

/// Adds a pod's TCP metrics.
pub fn pod(out: &mut dyn Samples, figures: &Figures) {
    let counts = &figures.tcp;
    let kind = Kind::tcp(counts);
    // The server's side of a connection makes no attempts.
    if counts.ended() > 0 {
        for (result, n) in kind.shown(Outcome::RESULTS.into_iter().zip(counts.results)) {
            out.counter(
                "pod_connects_total",
                "TCP connection attempts of the pod that ended, by result.",
                &[("result", result.name())],
                n,
            );
        }
    }
    for (name, help, n) in [
        (
            "pod_slow_connects_total",
            "Connection attempts of the pod that succeeded only after the SYN was sent again.",
            counts.slow,
        ),
        (
            RETRANSMITS,
            "TCP segments that the pod sent again on established connections.",
            counts.retransmits,
        ),
        (
            RESETS,
            "Established connections of the pod that the other end reset.",
            counts.resets,
        ),
        (
            "pod_silent_connections_total",
            "Times that the other end of an established connection of the pod fell silent.",
            counts.silent,
        ),
        (
            "pod_unanswered_connections_total",
            "Connections that the pod gave up because no answer came, or part of an answer was lost.",
            counts.unanswered,
        ),
    ] {
        if kind.shows(n) {
            out.counter(name, help, &[], n);
        }
    }
    for (labels, n) in endings(counts) {
        out.counter(
            "pod_connections_total",
            "Established TCP connections of the pod that ended, by outcome and side. Shown once one has failed.",
            &labels,
            n,
        );
    }
    for (labels, n) in errors(counts) {
        out.counter("pod_protocol_errors_total",
"Error answers, refused logins and failed TLS handshakes of the pod, by class and side. Shown from the first error.", &labels, n);
    }
    for (destination, n) in &figures.dead_attempts {
        let destination = destination.as_deref().unwrap_or(OTHER);
        out.counter(
            "pod_dead_endpoint_attempts_total",
            "Failed attempts of the pod to a destination that answers nobody: the node's busiest 100, \
             else (other).",
            &[("destination", destination)],
            *n,
        );
    }
}
