//! Fills the neighbour tables, which belong to the whole machine. The caller must own the tests' lock.

use anyhow::{Context as _, Result};
use cluster::{
    lab::Cluster,
    layout::{CONTROL_PLANE, Family, NODES},
    network::UNDERLAY_MAC,
    places::pair::word_after,
};
use xtask::{sh, tests_lock};

use super::script::{inside, sysctl};

const NETNS: &str = "crowd";
/// The kernel's defaults of `gc_thresh2` and `gc_thresh3`.
const LIMITS: [(u8, usize); 2] = [(2, 512), (3, 1024)];
const ENTRIES: usize = 1100;

/// Dropping it restores the limits.
pub struct FullTable<'a>(&'a Cluster);

impl<'a> FullTable<'a> {
    pub fn fill(cluster: &'a Cluster, families: &[Family]) -> Result<Self> {
        let (table, machine) = (Self(cluster), &cluster.control_plane);
        machine.shell(&format!(
            "ip netns add {NETNS}; ip -n {NETNS} link add near up type veth peer name far; \
             ip -n {NETNS} link set far up; ip -n {NETNS} link set lo up"
        ))?;
        table.set_own_entries("permanent")?;
        for family in families {
            let name = family.pick("ipv4", "ipv6");
            let limit = |number, value: usize| {
                let setting = format!("/proc/sys/net/{name}/neigh/default/gc_thresh{number}");
                tests_lock::change(&setting, &value.to_string())
            };
            limit(3, 4 * ENTRIES)?;
            // The kernel cannot evict an entry while it waits for an answer.
            let patience = sysctl(&format!("{name}/neigh/near/retrans_time_ms"), 600_000);
            machine.shell(&inside(NETNS, &patience))?;
            let add = |number: usize| {
                let (high, low) = (number / 200, number % 200 + 1);
                let address = family.pick(
                    format!("198.18.{high}.{low}"),
                    format!("fd00:18::{high}:{low}"),
                );
                format!("neighbour add {address} dev near nud none use\n")
            };
            let batch: Vec<String> = (0..ENTRIES).map(add).collect();
            machine.feed(&["ip", "-n", NETNS, "-batch", "-"], &batch.concat())?;
            for (number, value) in LIMITS {
                limit(number, value)?;
            }
        }
        Ok(table)
    }

    /// The entries between the control plane and the nodes must not be evicted, because the questions need them.
    fn set_own_entries(&self, state: &str) -> Result<()> {
        let set = |machine, mac: &str| {
            let each = self.0.layout.each(|family| {
                let address = family.machine(machine);
                format!("ip neighbour replace {address} dev eth0 lladdr {mac} nud {state}")
            });
            each.join("; ")
        };
        for number in NODES {
            let link = self.0.node(number).shell(&format!(
                "{}; ip -o link show dev eth0",
                set(CONTROL_PLANE, UNDERLAY_MAC)
            ))?;
            let mac = word_after(&link, "link/ether").context("a node has no MAC address")?;
            self.0.control_plane.shell(&set(number, mac))?;
        }
        Ok(())
    }
}

impl Drop for FullTable<'_> {
    fn drop(&mut self) {
        let restored = tests_lock::restore();
        let emptied = self
            .0
            .control_plane
            .shell(&format!("ip netns delete {NETNS}"));
        if let Err(error) = restored.and(emptied).and(self.set_own_entries("stale")) {
            sh::step(format!("cannot restore the neighbour tables: {error:#}"));
        }
    }
}
