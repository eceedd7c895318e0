//! The neighbour tables: limits, use, and what to set them to.

use std::fmt;

use schemars::JsonSchema;
use serde::Serialize;
use tracer_model::{event::Family, neighbour_limits::thresholds_for, snapshot::Snapshot};

use crate::host::neighbour_tables;
use crate::host::platform;

/// One neighbour table.
#[derive(Debug, Serialize, JsonSchema)]
pub struct NeighbourTable {
    /// `ipv4` or `ipv6`.
    pub family: &'static str,
    /// `gc_entries`; `None` where the hook `neigh` cannot run.
    pub entries: Option<u32>,
    /// gc_thresh1, 2, 3.
    pub limits: [u32; 3],
    /// Creations refused since boot.
    pub table_fulls: u64,
    /// Highest `gc_entries` since counting began, which outlives restarts; `None` where no agent answers.
    pub peak_since_start: Option<u64>,
    /// Entries created again within 10 s after a forced garbage collection had removed them, since
    /// counting began: many mean that the table thrashes.
    pub recreated: Option<u64>,
    /// What to do, if anything.
    pub advice: Option<Advice>,
}

/// Limits to set, and why.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Advice {
    /// Why the present limits are too low.
    pub reason: String,
    /// gc_thresh1, 2, 3 to set.
    pub gc_thresh: [u64; 3],
    /// The commands that set them on this node.
    pub sysctl: Vec<String>,
    /// Kernel memory of a table that is filled to the new limit.
    pub memory_bytes: u64,
}

/// Both tables, with `gc_entries` as read before and what an agent knows of the past.
pub fn examine(entries: [Option<u32>; 2], agent: Option<&Snapshot>) -> Vec<NeighbourTable> {
    let Ok(tables) = neighbour_tables::read() else {
        return Vec::new();
    };
    let pods = agent.map_or(0, |agent| agent.pods.len() as u64);
    Family::ALL
        .into_iter()
        .zip(tables)
        .zip(entries)
        .filter_map(|((family, table), entries)| {
            let table = table?;
            let known = agent.and_then(|agent| agent.tables.iter().find(|t| t.family == family));
            let peak_since_start = known.map(|table| table.entries_peak_since_start);
            let highest = peak_since_start
                .unwrap_or_default()
                .max(entries.unwrap_or_default().into());
            let figures = agent.and_then(|agent| agent.total.neighbour.get(family.name()));
            let seen = Seen {
                highest,
                refused: figures.map(|figures| figures.table_full),
                pods,
            };
            Some(NeighbourTable {
                family: family.name(),
                entries,
                limits: table.limits,
                table_fulls: table.table_fulls,
                peak_since_start,
                recreated: figures.map(|figures| figures.recreated),
                advice: advice(family.name(), &seen, table.limits, table.table_fulls),
            })
        })
        .collect()
}

/// The kernel's default for gc_thresh3 (net/ipv4/arp.c, net/ipv6/ndisc.c). Few nodes have a lower limit.
const DEFAULT_LIMIT: u64 = 1024;
/// One entry in the kernel's slab: `struct neighbour` and its key are 330 to 350 bytes.
const ENTRY_BYTES: u64 = 512;

/// What is known of a table's past.
struct Seen {
    /// The highest number of entries.
    highest: u64,
    /// Creations refused while an agent counted.
    refused: Option<u64>,
    /// Pods that share it.
    pods: u64,
}

/// Advice for a table, from its highest number of entries and its refusals. Raising the limits does not reset the kernel's
/// count of refusals.
fn advice(family: &str, seen: &Seen, limits: [u32; 3], table_fulls: u64) -> Option<Advice> {
    let (limit, highest) = (u64::from(limits[2]), seen.highest);
    let is_short = highest * 10 >= limit * 7;
    let reason = match (table_fulls, seen.refused) {
        (0, _) if is_short => {
            format!("up to {highest} of {limit} entries were in use, more than 70 %")
        }
        (0, _) => return None,
        (fulls, _) if is_short => format!("{fulls} creations were refused since boot"),
        // The table was full when it refused, and an agent saw that many entries: the limit has been raised since.
        (_, Some(1..)) if highest >= DEFAULT_LIMIT => return None,
        (fulls, _) => format!(
            "{fulls} creations were refused since boot (if the limits have been raised since, leave them)"
        ),
    };
    let reason = match seen.pods {
        0 => reason,
        pods => format!("{reason}; {pods} pods and host services share the table"),
    };
    let wanted = thresholds_for(highest, limit);
    // Somebody may have raised one of the lower limits further.
    let gc_thresh = [0, 1, 2].map(|place| wanted[place].max(limits[place].into()));
    Some(Advice {
        reason,
        gc_thresh,
        sysctl: commands(family, gc_thresh),
        memory_bytes: gc_thresh[2] * ENTRY_BYTES,
    })
}

fn commands(family: &str, gc_thresh: [u64; 3]) -> Vec<String> {
    let names = [1, 2, 3].map(|n| format!("net.{family}.neigh.default.gc_thresh{n}"));
    let settings: Vec<_> = names.iter().map(String::as_str).zip(gc_thresh).collect();
    platform::set_each(&settings)
}

impl fmt::Display for NeighbourTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self
            .entries
            .map_or_else(|| "-".to_owned(), |entries| entries.to_string());
        let [low, middle, high] = self.limits;
        writeln!(
            f,
            "      {:<15} {entries} of {high} entries (gc_thresh {low}/{middle}/{high}), {} refused since boot",
            self.family, self.table_fulls
        )?;
        self.details(f)
    }
}

impl NeighbourTable {
    fn details(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(peak) = self.peak_since_start {
            let recreated = self.recreated.unwrap_or_default();
            writeln!(
                f,
                "      {:<15} since counting began: at most {peak} entries, {recreated} made again within 10 s of a forced collection",
                ""
            )?;
        }
        let Some(advice) = &self.advice else {
            return Ok(());
        };
        writeln!(
            f,
            "      {:<15} {}; raise the limits (full, the table then takes {:.1} MB):",
            "",
            advice.reason,
            advice.memory_bytes as f64 / 1e6
        )?;
        for line in &advice.sysctl {
            writeln!(f, "      {:<15}   {line}", "")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(highest: u64, pods: u64) -> Seen {
        Seen {
            highest,
            refused: None,
            pods,
        }
    }

    #[test]
    fn a_healthy_table_needs_no_advice() {
        assert_eq!(advice("ipv4", &seen(10, 5), [128, 512, 1024], 0), None);
    }

    #[test]
    fn limits_that_were_raised_are_not_to_be_raised_again() {
        let mut seen = seen(1024, 5);
        seen.refused = Some(7);
        let default = [128, 512, 1024];
        let raised = advice("ipv4", &seen, default, 7).unwrap().gc_thresh;
        let raised = raised.map(|limit| limit as u32);
        assert_eq!(advice("ipv4", &seen, raised, 7), None);
        // Refused while no agent counted: the limit at that time is unknown.
        for refused in [None, Some(0), Some(7)] {
            let seen = Seen {
                highest: 10,
                refused,
                pods: 0,
            };
            let reason = advice("ipv4", &seen, raised, 7).unwrap().reason;
            assert!(reason.contains("raised since"), "{reason}");
        }
    }

    #[test]
    fn advice_for_a_full_table_raises_the_limits() {
        let filled = advice("ipv4", &seen(717, 0), [128, 512, 1024], 0).unwrap();
        assert!(filled.reason.contains("70 %"), "{}", filled.reason);
        let refused = advice("ipv6", &seen(5000, 30), [1024, 2048, 4096], 3).unwrap();
        assert_eq!(refused.gc_thresh, [4096, 8192, 16384]);
        assert_eq!(
            refused.sysctl[2],
            "sysctl -w net.ipv6.neigh.default.gc_thresh3=16384"
        );
        assert!(refused.reason.contains("30 pods"), "{}", refused.reason);
    }
}
