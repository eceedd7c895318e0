//! Which of the counted failures are harmless, and the Services of dead endpoints.

use tracer_common::peers::Kind;

use super::families::{Families, Samples as _};
use crate::export::assessment::Assessment;

/// Most series that name a Service: the same as the number of dead endpoints that have a name.
const MOST_SERVICES: usize = 100;

/// `peers`: the peers that have a counter. Other peers get no series, so that a scan of many hosts adds none.
pub(super) fn add(out: &mut Families, assessment: &Assessment, peers: &[(Kind, String, u64)]) {
    for signal in [Kind::Dns, Kind::Connect] {
        if let Some(tally) = assessment.node.get(&signal) {
            out.gauge(
                "node_harmless_ratio",
                "Share of the node's failures in the last window that are harmless.",
                &[("signal", signal.name())],
                tally.harmless_ratio(),
            );
        }
    }
    for (kind, peer, _) in peers {
        if let Some(tally) = assessment.peers.get(&(*kind, peer.clone())) {
            out.gauge(
                "node_peer_harmless_ratio",
                "Share of the failed calls to a peer in the last window that are harmless.",
                &[("peer", peer), ("kind", kind.name())],
                tally.harmless_ratio(),
            );
        }
    }
    for ((client, destination), tally) in &assessment.dead_endpoints {
        if let Some((namespace, pod)) = client.split_once('/') {
            out.gauge(
                "pod_dead_endpoint_harmless_ratio",
                "Share of the pod's failed attempts to a dead endpoint in the last window that are harmless.",
                &[
                    ("namespace", namespace),
                    ("pod", pod),
                    ("destination", destination),
                ],
                tally.harmless_ratio(),
            );
        }
    }
    for (destination, service) in assessment.services.iter().take(MOST_SERVICES) {
        out.gauge(
            "dead_endpoint_service_info",
            "1; a dead endpoint, and the Service that its clients called in the last window.",
            &[("destination", destination), ("service", service)],
            1.0,
        );
    }
}
