//! How loaded the node's CPUs, memory and disks are, from `/proc`.

use std::{collections::HashMap, fs, path::Path, time::Duration};

/// Ticks of all CPUs since the boot.
#[derive(Clone, Copy, Debug)]
pub struct CpuTimes {
    /// In any state.
    pub all: u64,
    /// Without work, `io_wait` included.
    pub idle: u64,
    /// Without work, while a process waited for I/O.
    pub io_wait: u64,
    /// The number of CPUs.
    pub cpus: usize,
}

/// Reads `stat`.
pub fn cpu_times(proc: &Path) -> Option<CpuTimes> {
    let text = fs::read_to_string(proc.join("stat")).ok()?;
    let mut lines = text.lines();
    // Only the first eight columns count. The times of virtual machines follow, and are already included in the first two.
    let ticks = lines.next()?.split_whitespace().skip(1).take(8);
    let ticks: Vec<u64> = ticks.map_while(|column| column.parse().ok()).collect();
    let io_wait = *ticks.get(4)?;
    Some(CpuTimes {
        all: ticks.iter().sum(),
        idle: ticks[3] + io_wait,
        io_wait,
        cpus: lines.take_while(|line| line.starts_with("cpu")).count(),
    })
}

/// For how long some process has waited for `cpu`, `memory` or `io` since the boot. `None` without PSI.
pub fn stalled(proc: &Path, resource: &str) -> Option<Duration> {
    let text = fs::read_to_string(proc.join("pressure").join(resource)).ok()?;
    let (_, total) = text.lines().next()?.rsplit_once("total=")?;
    total.parse().ok().map(Duration::from_micros)
}

/// For how long each block device has had requests in flight since the boot, by its name.
pub fn disk_times(proc: &Path) -> HashMap<String, Duration> {
    let text = fs::read_to_string(proc.join("diskstats")).unwrap_or_default();
    let disk = |line: &str| {
        let mut fields = line.split_whitespace();
        let (name, io_ticks) = (fields.nth(2)?, fields.nth(9)?);
        Some((
            name.to_owned(),
            Duration::from_millis(io_ticks.parse().ok()?),
        ))
    };
    text.lines().filter_map(disk).collect()
}

/// The threads that run or wait for a CPU now.
pub fn runnable(proc: &Path) -> Option<usize> {
    let text = fs::read_to_string(proc.join("loadavg")).ok()?;
    text.split([' ', '/']).nth(3)?.parse().ok()
}

/// The share of the memory that is available without swapping, 0 to 1.
pub fn available_memory(proc: &Path) -> Option<f64> {
    let text = fs::read_to_string(proc.join("meminfo")).ok()?;
    let field = |name: &str| -> Option<f64> {
        let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse().ok()
    };
    Some(field("MemAvailable:")? / field("MemTotal:")?)
}
