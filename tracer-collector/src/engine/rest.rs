//! Decides when the collector may rest: wake less often, and read only the node's totals instead of every pod's counters.
//!
//! Every failure shows in those totals, so resting does not delay its detection. Only successful calls reach the pods'
//! figures later. A request for a report always gets a full reading.

use std::time::{Duration, Instant};

use tracer_common::Hook;

use crate::{
    aggregate::{Figures, pressure::PressureState},
    bpf::maps::Reading,
    export::report::NodeReport,
};

/// The rest begins this long after the last change of pods, or after the last failed call has left the window. A new pod
/// gets its addresses within this time.
const SETTLE: Duration = Duration::from_secs(10);

/// See the module.
pub struct Rest {
    disturbed: Instant,
    /// Changes with every failure.
    failures: u64,
}

impl Rest {
    /// Not resting yet.
    pub fn new(now: Instant) -> Self {
        Self {
            disturbed: now,
            failures: 0,
        }
    }

    /// True if nothing has happened for a while.
    pub fn has_begun(&self) -> bool {
        self.disturbed.elapsed() >= SETTLE
    }

    /// Ends the rest.
    pub fn disturb(&mut self) {
        self.disturbed = Instant::now();
    }

    /// Ends the rest if the report shows anything that needs attention. True if the rest continues and the node's totals
    /// have no new failure. A dropped packet alone does not end the rest, because most nodes drop a few.
    /// `events`: the number of published events, without protocol errors.
    pub fn note(&mut self, totals: &Reading, report: &NodeReport, events: u64) -> bool {
        if needs_attention(report) {
            self.disturb();
        }
        let failures = failure_sum(totals, report) + events;
        std::mem::replace(&mut self.failures, failures) == failures && self.has_begun()
    }
}

fn failure_sum(totals: &Reading, report: &NodeReport) -> u64 {
    let reasons = &report.agent.failure_reasons;
    let is_failure = |(number, _): &(u32, u64)| reasons.iter().any(|(reason, _)| reason == number);
    let node = Figures {
        neigh: totals.neigh_node,
        dns: totals.dns_node,
        tcp: totals.tcp_node,
        drops: totals
            .drops_node
            .iter()
            .copied()
            .filter(is_failure)
            .collect(),
        ..Figures::default()
    };
    let hooks = Hook::ALL.into_iter().filter(|hook| *hook != Hook::Cgroups);
    let records = hooks.map(|hook| {
        let ring = totals.ring[hook as usize];
        // The TCP hook's records include protocol errors, which need no full reading.
        let sent = if hook == Hook::Tcp { 0 } else { ring.sent };
        sent + ring.lost + ring.suppressed
    });
    let received = totals.receive_drops.iter().map(|(_, drops)| drops.dropped);
    node.failure_sum() + records.chain(received).sum::<u64>() + report.names.counts.unresolved
}

fn needs_attention(report: &NodeReport) -> bool {
    let figures = &report.figures;
    let all = figures.owners.values().chain([&figures.total]);
    all.flat_map(|pod| &pod.episodes)
        .any(|episode| episode.recent.failed > 0)
        || figures.pending.iter().any(|n| *n > 0)
        || report
            .tables
            .iter()
            .any(|table| table.pressure != PressureState::Normal)
}
