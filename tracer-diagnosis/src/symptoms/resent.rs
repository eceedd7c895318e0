//! Connections that send many packets again. No call fails, so they matter only if a trace shows that the packets are lost.

use tracer_model::{flow::Flow, rule::Rule};

use super::symptom::{Symptom, What};
use crate::evidence::Evidence;
use crate::thresholds::{BULK_PACKETS, LOSSY_SHARE, RESENT_PACKETS, STEADY_FAILURES, ratio};

/// One for each client and server that are still exchanging packets.
pub fn symptoms<'a>(evidence: &'a Evidence) -> impl Iterator<Item = Symptom<'a>> {
    let snapshot = evidence.counters.snapshot;
    let is_lossy = |Flow { traffic, .. }: &&Flow| {
        traffic.resent >= RESENT_PACKETS
            && ratio(traffic.resent, traffic.packets) >= LOSSY_SHARE
            && traffic.idle_seconds < STEADY_FAILURES
            && (traffic.packets as f64) < BULK_PACKETS * snapshot.window_seconds
    };
    let flows = snapshot.flows.iter().filter(is_lossy);
    flows
        .filter(|of| {
            of.called().is_some() && !of.via_proxy && !of.pod_replaced && !of.is_inside_pod()
        })
        .map(|flow| Symptom {
            called: flow.called(),
            server: flow.called(),
            server_pod: flow.last_owner.as_deref(),
            ..Symptom::new(What::State, Rule::PathDegraded, Some(&flow.pod))
        })
}
