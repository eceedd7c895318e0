//! Decides when the collector may rest. It then reads only the counters of the node and of the pods that already fail.
//!
//! Every other failure shows in the node's totals, so resting does not delay its detection. Only the successful calls of
//! healthy pods reach their figures later. A request for a report always gets a full reading.

use std::time::{Duration, Instant};

use crate::{
    aggregate::{Figures, pressure::PressureState},
    bpf::maps::Reading,
    export::report::NodeReport,
};

/// For this long after a change of pods, the collector looks for further ones more often.
const PODS_SETTLE: Duration = Duration::from_millis(500);

/// See the module.
pub struct Rest {
    pods_changed: Instant,
    /// Changes with everything that needs a full reading.
    mark: u64,
}

impl Rest {
    /// Not resting yet.
    pub fn new(now: Instant) -> Self {
        Self {
            pods_changed: now,
            mark: 0,
        }
    }

    /// True if pods have just come or gone.
    pub fn do_pods_change(&self) -> bool {
        self.pods_changed.elapsed() < PODS_SETTLE
    }

    pub fn note_change_of_pods(&mut self) {
        self.pods_changed = Instant::now();
    }

    /// True if nothing needs attention.
    pub fn is_possible(report: &NodeReport) -> bool {
        (report.tables.iter()).all(|table| table.pressure == PressureState::Normal)
    }

    /// True if no full reading is needed for what has happened since the last call.
    /// `decisions` grows with what is known about pods.
    pub fn note(&mut self, totals: &Reading, decisions: u64) -> bool {
        let tables = Figures {
            neigh: totals.neigh_node,
            ..Figures::default()
        };
        let unreported = totals.ring.iter().map(|ring| ring.lost + ring.suppressed);
        let received = totals.receive_drops.iter().map(|(_, drops)| drops.dropped);
        let mark = tables.failure_sum() + unreported.chain(received).sum::<u64>() + decisions;
        std::mem::replace(&mut self.mark, mark) == mark
    }
}
