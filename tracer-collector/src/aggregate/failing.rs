//! Moves the windows of the node and of its failing pods between two full readings. So their counts and times stay right to
//! the second, although the other pods are read less often.

use std::sync::Arc;

use anyhow::Result;
use tracer_common::{counters::Counters as _, dns, tcp};
use tracer_model::owner::Owner;

use super::{Aggregate, Failing, Figures};
use crate::bpf::maps::Reading;

impl Aggregate {
    /// Finds the keys of the failing pods, which are sorted by name.
    pub(super) fn note_keys_of_failing(&mut self) {
        let place = |all: &[Failing], owner: &Arc<Owner>| {
            all.binary_search_by(|of| of.owner.cmp(owner)).ok()
        };
        for (key, value) in &self.reading.dns {
            if let Some(place) = self
                .dns
                .owner(key)
                .and_then(|owner| place(&self.failing, owner))
            {
                self.failing[place].dns.push((*key, value.counts));
            }
        }
        for (key, value) in &self.reading.tcp {
            if let Some(place) = self
                .tcp
                .owner(key)
                .and_then(|owner| place(&self.failing, owner))
            {
                self.failing[place].tcp.push((*key, value.counts));
            }
        }
    }

    /// Reads the counters of each failing pod, for [`Self::note_failing`].
    pub fn read_failing(
        &self,
        lookups: impl Fn(&dns::Key) -> Result<dns::Counts>,
        connections: impl Fn(&tcp::Key) -> Result<tcp::Counts>,
    ) -> Result<Vec<Figures>> {
        let read = |pod: &Failing| {
            let mut grown = pod.grown.clone();
            for (key, earlier) in &pod.dns {
                grown.dns.add(&lookups(key)?.since(earlier));
            }
            for (key, earlier) in &pod.tcp {
                grown.tcp.add(&connections(key)?.since(earlier));
            }
            Ok(grown)
        };
        self.failing.iter().map(read).collect()
    }

    /// Adds those counters and the node's `totals` to the windows. False if another pod fails, or one of these in another way.
    pub fn note_failing(&mut self, pods: &[Figures], totals: &Reading, second: u64) -> bool {
        let seconds = (second, self.window.as_secs().max(1));
        let (mut explained, mut figures) = (0, Figures::default());
        for (pod, grown) in self.failing.iter().zip(pods) {
            explained += grown.failure_sum().saturating_sub(pod.grown.failure_sum());
            let windows = self.windows.entry(pod.owner.clone()).or_default();
            windows.note(seconds, &mut figures, grown);
            if self
                .figures
                .owners
                .get(&pod.owner)
                .map(Figures::failing_kinds)
                != Some(figures.failing_kinds())
            {
                return false;
            }
        }
        let node = Figures {
            neigh: totals.neigh_node,
            dns: totals.dns_node,
            tcp: totals.tcp_node,
            ..Figures::default()
        };
        if let Some(found) = &self.found {
            self.node_windows
                .note(seconds, &mut figures, &node.since(found));
        }
        node.since(&self.figures.total).failure_sum() == explained
    }
}
