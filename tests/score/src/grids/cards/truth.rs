//! What really happened in a cell, and what the agents have counted.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use super::cell::{Cell, ENDS, End, Fault, Traffic};

/// A fault must fail at least this many calls.
const FAILED_CALLS: u64 = 5;

#[derive(Serialize, Deserialize)]
pub struct Truth {
    pub cell: Cell,
    /// The client's results.
    pub ok: u64,
    pub slow: u64,
    pub failed: u64,
    /// The fault's own count: packets that its rule dropped, calls that the server ignored, or entries that the kernel refused.
    pub hits: u64,
    pub nodes: [Counts; 2],
}

/// How much a node's counters have grown during the cell.
#[derive(Default, Serialize, Deserialize)]
pub struct Counts {
    /// The kernel's own count. The others are the agent's.
    pub table_fulls: u64,
    pub refused_entries: u64,
    pub failed_lookups: u64,
    pub failed_lookups_of_pod: u64,
    pub drops: BTreeMap<String, u64>,
}

impl Truth {
    /// Fails unless the cell went as intended. It uses nothing from tracer.
    pub fn check(&self) -> Result<()> {
        let is_as_intended = match self.cell.fault {
            Fault::Healthy => self.ok > 0 && self.failed == 0,
            // One refused entry or one lost ARP packet in a tunnel can fail many calls.
            Fault::FullTable | Fault::Wire => self.failed >= FAILED_CALLS && self.hits > 0,
            _ => self.ok > 0 && self.failed >= FAILED_CALLS && self.hits >= self.failed,
        };
        ensure!(
            is_as_intended,
            "the calls did not go as intended: {}",
            self.calls()
        );
        Ok(())
    }

    pub fn calls(&self) -> String {
        format!(
            "{} ok, {} slow, {} failed; the fault hit {} times",
            self.ok, self.slow, self.failed, self.hits
        )
    }

    /// Each count of an agent that differs from the truth.
    pub fn wrong_counts(&self) -> Vec<String> {
        let mut wrong = Vec::new();
        for (end, counts) in ENDS.into_iter().zip(&self.nodes) {
            let looks_up = end == End::Client && self.cell.traffic == Traffic::Lookups;
            let lookups = if looks_up { self.failed } else { 0 };
            for (what, counted, truth) in [
                ("failed lookups", counts.failed_lookups, lookups),
                (
                    "failed lookups of the pod",
                    counts.failed_lookups_of_pod,
                    lookups,
                ),
                (
                    "refused entries",
                    counts.refused_entries,
                    counts.table_fulls,
                ),
            ] {
                if counted != truth {
                    wrong.push(format!(
                        "{} counts {counted} {what}, not {truth}",
                        end.node()
                    ));
                }
            }
            if matches!(self.cell.fault, Fault::Healthy | Fault::SilentServer)
                && !counts.drops.is_empty()
            {
                wrong.push(format!("{} counts drops: {:?}", end.node(), counts.drops));
            }
        }
        wrong
    }
}
