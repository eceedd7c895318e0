//! Packets that the network card or the kernel's receive queues have lost. The counters are since boot, and harmless bursts
//! increase them too.

use std::{collections::BTreeMap, fs, path::Path};

use crate::sys;

/// Counters of EC2's network card (ENA) for packets above a limit of the instance. No other driver has such counters.
const ALLOWANCES: [&str; 5] = [
    "bw_in_allowance_exceeded",
    "bw_out_allowance_exceeded",
    "pps_allowance_exceeded",
    "conntrack_allowance_exceeded",
    "linklocal_allowance_exceeded",
];
const ENA: &str = "ena";

/// Packets that the card dropped because the driver was too slow.
const MISSED: &str = "rx_missed_errors";
/// Replaces [`MISSED`] with ENA, which leaves that counter at 0.
const OVERRUN: &str = "rx_over_errors";
/// Replaces [`MISSED`] with Google's gVNIC, which has one counter for each queue: `rx_queue_drop_cnt[0]`.
const QUEUE_DROPS: &str = "rx_queue_drop_cnt";
const GVNIC: &str = "gve";
/// Packets that the kernel dropped because a CPU's queue of received packets was full.
const BACKLOG_DROPPED: &str = "softnet_dropped";
/// How often a CPU left packets waiting, because it had used up its time for them. Nothing is lost.
const TIME_SQUEEZE: &str = "softnet_time_squeeze";

const DEVICES: &str = "/sys/class/net";
const SOFTNET: &str = "/proc/net/softnet_stat";

/// Counters by device and name. Those of the whole node have no device.
pub type Counters = BTreeMap<(String, &'static str), u64>;

/// The current values of all readable counters. If the kernel `is_shared` by several nodes, the CPUs' queues are left out,
/// because their counters do not show which node lost a packet.
pub fn read(is_shared: bool) -> Counters {
    let mut counters = Counters::new();
    for device in fs::read_dir(DEVICES).into_iter().flatten().flatten() {
        // Only physical devices have this link.
        if device.path().join("device").exists()
            && let Ok(name) = device.file_name().into_string()
        {
            read_device(&device.path(), &name, &mut counters);
        }
    }
    if !is_shared
        && let Some((dropped, squeezed)) = fs::read_to_string(SOFTNET)
            .ok()
            .as_deref()
            .and_then(softnet)
    {
        counters.insert((String::new(), BACKLOG_DROPPED), dropped);
        counters.insert((String::new(), TIME_SQUEEZE), squeezed);
    }
    counters
}

fn read_device(folder: &Path, name: &str, counters: &mut Counters) {
    for counter in [MISSED, OVERRUN] {
        let value = fs::read_to_string(folder.join("statistics").join(counter));
        if let Some(value) = value.ok().and_then(|text| text.trim().parse().ok()) {
            counters.insert((name.to_owned(), counter), value);
        }
    }
    if let Ok(Some((names, values))) = sys::device_counters(name, GVNIC) {
        counters.insert((name.to_owned(), QUEUE_DROPS), queue_drops(&names, &values));
    }
    match sys::device_counters(name, ENA) {
        Ok(Some((names, values))) => {
            for (counter, value) in allowances(&names, &values) {
                counters.insert((name.to_owned(), counter), value);
            }
        }
        Ok(None) => {}
        Err(error) => tracing::debug!("cannot read the counters of {name}: {error}"),
    }
}

/// The counters of [`ALLOWANCES`], from names of 32 bytes each and their values.
fn allowances<'a>(
    names: &'a [[u8; sys::COUNTER_NAME]],
    values: &'a [u64],
) -> impl Iterator<Item = (&'static str, u64)> + 'a {
    names.iter().zip(values).filter_map(|(name, value)| {
        let end = name.iter().position(|byte| *byte == 0);
        let name = &name[..end.unwrap_or(name.len())];
        let known = ALLOWANCES.iter().find(|known| known.as_bytes() == name)?;
        Some((*known, *value))
    })
}

/// The sum of [`QUEUE_DROPS`] over all queues.
fn queue_drops(names: &[[u8; sys::COUNTER_NAME]], values: &[u64]) -> u64 {
    let all = names.iter().zip(values);
    let own = all.filter(|(name, _)| name.starts_with(QUEUE_DROPS.as_bytes()));
    own.fold(0, |sum, (_, value)| sum.saturating_add(*value))
}

/// The sums over all CPUs of the second and the third column, which are hexadecimal.
fn softnet(text: &str) -> Option<(u64, u64)> {
    let mut sums = (0, 0);
    for line in text.lines() {
        let mut columns = line.split_whitespace().skip(1);
        let mut column = || u64::from_str_radix(columns.next()?, 16).ok();
        sums.0 += column()?;
        sums.1 += column()?;
    }
    Some(sums)
}

/// By how much each counter has grown, without those that have not.
pub fn growth(earlier: &Counters, now: &Counters) -> Counters {
    let grown = now.iter().filter_map(|(key, value)| {
        let grown = value.checked_sub(*earlier.get(key)?)?;
        (grown > 0).then(|| (key.clone(), grown))
    });
    grown.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drops_of_all_gvnic_queues_are_added() {
        let names = ["rx_packets", "rx_queue_drop_cnt[0]", "rx_queue_drop_cnt[1]"].map(|name| {
            let mut bytes = [0; sys::COUNTER_NAME];
            bytes[..name.len()].copy_from_slice(name.as_bytes());
            bytes
        });
        assert_eq!(queue_drops(&names, &[100, 3, 4]), 7);
    }

    #[test]
    fn the_columns_of_softnet_stat_are_hexadecimal() {
        // Linux 6.18, two CPUs.
        let text = "0009c1d4 0000001a 00000003 00000000 00000000 00000000 00000000 00000000 00000000 00000000 00000000 00000000 00000000 00000000 00000000\n\
                    000b33f1 00000001 00000010 00000000 00000000 00000000 00000000 00000000 00000000 00000000 00000000 00000000 00000001 00000000 00000000\n";
        assert_eq!(softnet(text), Some((27, 19)));
        assert_eq!(softnet("0009c1d4\n"), None);
    }

    #[test]
    fn only_the_limits_of_the_instance_are_taken_from_the_card() {
        let name = |text: &str| {
            let mut name = [0; sys::COUNTER_NAME];
            name[..text.len()].copy_from_slice(text.as_bytes());
            name
        };
        let names = [
            "total_resets",
            "bw_in_allowance_exceeded",
            "linklocal_allowance_exceeded",
            "queue_0_tx_cnt",
        ]
        .map(name);
        let found: Vec<_> = allowances(&names, &[1, 0, 1204, 88]).collect();
        let expected = [
            ("bw_in_allowance_exceeded", 0),
            ("linklocal_allowance_exceeded", 1204),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn only_increased_counters_are_reported() {
        let counters = |values: &[(&str, u64)]| -> Counters {
            let key = |device: &str| (device.to_owned(), MISSED);
            values.iter().map(|(device, n)| (key(device), *n)).collect()
        };
        let before = counters(&[("eth0", 5), ("eth1", 7), ("eth2", 9)]);
        // eth2 was recreated, and eth3 is new.
        let now = counters(&[("eth0", 5), ("eth1", 10), ("eth2", 1), ("eth3", 4)]);
        assert_eq!(growth(&before, &now), counters(&[("eth1", 3)]));
    }

    #[test]
    fn this_kernel_has_the_counters_of_its_queues() {
        let has_queues =
            |is_shared| read(is_shared).contains_key(&(String::new(), BACKLOG_DROPPED));
        assert!(has_queues(false) && !has_queues(true));
    }
}
