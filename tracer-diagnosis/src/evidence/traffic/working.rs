//! Finds the pairs of nodes between which calls of pods work.

use std::collections::HashMap;
use std::net::IpAddr;

use tracer_model::flow::{Flow, Side};
use tracer_model::owner::OwnerRef;

use super::Connections;
use crate::thresholds::{FEW, FLOW_READ_WITHIN};

/// For each pair of nodes, in the order of their names: the most seconds since a call between them worked.
pub struct WorkingPairs<'a>(HashMap<[&'a str; 2], f64>);

impl WorkingPairs<'_> {
    /// True if a call in either direction has worked in the last `seconds`.
    pub fn worked_within(&self, [one, other]: [&str; 2], seconds: f64) -> bool {
        let age = self.0.get(&[one.min(other), one.max(other)]);
        age.is_some_and(|age| *age < seconds)
    }
}

impl<'a> Connections<'a> {
    /// Uses only the flows for which `counts` is true. A call through a Service shows its nodes at the server's end.
    pub fn working_pairs(&self, counts: impl Fn(&Flow) -> bool) -> WorkingPairs<'a> {
        let mut pairs = HashMap::new();
        for &(node, flow) in self.flows.values().flatten() {
            // The nodes' own packets may take another way than those of pods.
            let is_of_pods =
                !OwnerRef::of(&flow.pod).is_host() && !self.nodes.contains_key(&flow.address);
            if let Some(&other) = self.places.get(&flow.address)
                && is_of_pods
                && shows_contact(flow)
                && counts(flow)
            {
                let age = flow.traffic.idle_seconds + FLOW_READ_WITHIN;
                let latest = pairs
                    .entry([node.min(other), node.max(other)])
                    .or_insert(age);
                *latest = age.min(*latest);
            }
        }
        WorkingPairs(pairs)
    }

    /// The node whose own address this is.
    pub fn node_with(&self, address: IpAddr) -> Option<&'a str> {
        self.nodes.get(&address).copied()
    }
}

/// True if the flow's last activity needed the other end. Sending in vain is activity too, and so is closing an idle connection.
fn shows_contact(flow: &Flow) -> bool {
    let of = &flow.traffic;
    let closed_here = match flow.side {
        Side::Server => of.ended_by_server,
        Side::Client => of.ended().saturating_sub(of.ended_by_server),
    };
    let has_no_pool = of.open == 0 && of.ended() >= FEW.max(of.answers);
    !flow.via_proxy
        && of.answers > 0
        && [of.failed(), of.waiting, of.resent] == [0; 3]
        && (closed_here == 0 || has_no_pool)
}
