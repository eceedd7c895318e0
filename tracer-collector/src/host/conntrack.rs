//! Connection tracking's own figures, of the agent's network namespace, which is the host's.
//!
//! Entries and limit are sysctls: they need no capability, and where they do not exist the kernel
//! tracks no connections. The counters come by netlink (ctnetlink): /proc/net/stat/nf_conntrack has
//! the same, but not where CONFIG_NF_CONNTRACK_PROCFS is off, as in Debian's kernels.

pub mod entries;

use std::{io, ops::ControlFlow, path::Path};

use anyhow::{Context as _, Result};
use netlink_sys::Socket;

use super::{
    netlink::{self, Question, attributes},
    settings::Polled,
};

/// The figures at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conntrack {
    /// Connections in the table (`nf_conntrack_count`).
    pub entries: u32,
    /// Most that it takes (`nf_conntrack_max`); 0 is no limit.
    pub limit: u32,
    /// `None` where the kernel does not give them.
    pub counters: Option<Counters>,
}

/// Counters of the kernel (`struct ip_conntrack_stat`, net/netfilter/nf_conntrack_core.c), since
/// boot or since conntrack was loaded. Each CPU has its own of 32 bits; this is their sum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Connections whose entry could not be inserted, mostly because of another packet with the same
    /// addresses and ports had been faster. The packet is dropped; before 5.10 races that were
    /// settled without a loss are counted too.
    pub insert_failed: u64,
    /// Packets dropped: the table was full, or such a race lost (which is in
    /// `insert_failed` too: the two do not add up); since 2024 also what the TCP tracker refuses.
    pub drops: u64,
    /// Other entries removed from a full table to add a new one. No packet is dropped for it, so
    /// it is not among `drops`.
    pub early_drops: u64,
    /// Packets that fit no connection, such as segments outside the TCP window.
    pub invalid: u64,
}

const ENTRIES: &str = "/proc/sys/net/netfilter/nf_conntrack_count";
const LIMIT: &str = "/proc/sys/net/netfilter/nf_conntrack_max";

/// True if the kernel tracks connections. A question by netlink would load the module for it.
pub fn is_active() -> bool {
    Path::new(ENTRIES).exists()
}

/// True if segments outside the TCP window count as valid. `None` if that cannot be read.
pub fn is_liberal() -> Option<bool> {
    let value = sysctl(&mut Polled::at(
        "/proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal",
    ));
    Some(value.ok()?? != 0)
}

/// For how many seconds the kernel keeps a TCP connection that both ends have closed. `None` if that cannot be read.
pub fn time_wait() -> Option<u32> {
    sysctl(&mut Polled::at(
        "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_time_wait",
    ))
    .ok()?
}

/// The most seconds for which the kernel keeps the entry of a UDP flow after a datagram: without an answer, and with one.
pub fn udp_timeouts() -> Option<[u32; 2]> {
    let read = |name: &str| sysctl(&mut Polled::named(name)).ok()?;
    let plain = read("net.netfilter.nf_conntrack_udp_timeout")?;
    let stream = read("net.netfilter.nf_conntrack_udp_timeout_stream")?;
    Some([plain, plain.max(stream)])
}

/// Numbers of include/uapi/linux/netfilter/nfnetlink_conntrack.h.
const IPCTNL_MSG_CT_GET_STATS_CPU: u16 = 4;
const CTA_STATS_INVALID: u16 = 4;
const CTA_STATS_INSERT_FAILED: u16 = 9;
const CTA_STATS_DROP: u16 = 10;
const CTA_STATS_EARLY_DROP: u16 = 11;

/// Reads the figures.
#[derive(Debug)]
pub struct Reader {
    entries: Polled,
    limit: Polled,
    /// Kept after a complete answer.
    socket: Option<Socket>,
    /// The kernel has refused. It is not asked again, because it would look for a module each time.
    no_counters: bool,
}

impl Default for Reader {
    fn default() -> Self {
        Self {
            entries: Polled::at(ENTRIES),
            limit: Polled::at(LIMIT),
            socket: None,
            no_counters: false,
        }
    }
}

impl Reader {
    /// The figures; `None` where the kernel tracks no connections.
    pub fn read(&mut self) -> Result<Option<Conntrack>> {
        // Before netlink, which would load a conntrack that nobody asked for.
        let (Some(entries), Some(limit)) = (sysctl(&mut self.entries)?, sysctl(&mut self.limit)?)
        else {
            return Ok(None);
        };
        let counters = if self.no_counters {
            None
        } else {
            self.counters()
                .context("cannot read conntrack's counters by netlink")?
        };
        Ok(Some(Conntrack {
            entries,
            limit,
            counters,
        }))
    }

    fn counters(&mut self) -> Result<Option<Counters>> {
        let mut counters = Counters::default();
        let question = Question::netfilter(
            entries::SUBSYSTEM,
            IPCTNL_MSG_CT_GET_STATS_CPU,
            0,
            Vec::new(),
        );
        let socket =
            (self.socket.take()).map_or_else(|| netlink::connect(question.protocol), Ok)?;
        let answer = question.dump().ask_on(&socket, |_, of_cpu| {
            counters.add(of_cpu);
            ControlFlow::Continue(())
        })?;
        if let Err(error) = answer {
            tracing::warn!(
                "cannot read conntrack's counters: the kernel returned an error: {error}"
            );
            self.no_counters = true;
            return Ok(None);
        }
        self.socket = Some(socket);
        Ok(Some(counters))
    }
}

impl Counters {
    /// Adds what one CPU has counted, given as attributes.
    fn add(&mut self, of_cpu: &[u8]) {
        for (kind, value) in attributes(of_cpu) {
            let counter = match kind {
                CTA_STATS_INSERT_FAILED => &mut self.insert_failed,
                CTA_STATS_INVALID => &mut self.invalid,
                CTA_STATS_DROP => &mut self.drops,
                CTA_STATS_EARLY_DROP => &mut self.early_drops,
                _ => continue,
            };
            if let Ok(value) = value.try_into() {
                *counter += u64::from(u32::from_be_bytes(value));
            }
        }
    }
}

/// A number under /proc/sys; `None` where there is no such file.
fn sysctl(file: &mut Polled) -> Result<Option<u32>> {
    match file.read() {
        Ok(value) => Ok(Some(value.try_into()?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", file.path())),
    }
}

#[cfg(test)]
mod tests {
    use netlink_packet_core::{DefaultNla, Emitable as _};

    use super::*;

    #[test]
    fn per_cpu_counters_are_summed_and_unknown_attributes_ignored() {
        let of = |kind, value: u32| DefaultNla::new(kind, value.to_be_bytes().to_vec());
        let mut counters = Counters::default();
        let mut add = |attributes: &[DefaultNla]| {
            let mut bytes = vec![0; attributes.buffer_len()];
            attributes.emit(&mut bytes);
            counters.add(&bytes);
        };
        add(&[of(9, 1), of(10, u32::MAX), of(11, 3), of(4, 2), of(99, 7)]);
        add(&[of(10, 1), DefaultNla::new(9, vec![1]), of(11, 4)]);
        let wanted = Counters {
            insert_failed: 1,
            drops: 1 << 32,
            early_drops: 7,
            invalid: 2,
        };
        assert_eq!(counters, wanted);
    }

    #[test]
    fn netlink_figures_match_proc_on_the_running_kernel() {
        let mut reader = Reader::default();
        let Some(figures) = reader.read().unwrap() else {
            crate::skip::skip("nf_conntrack is not loaded");
            return;
        };
        assert_eq!(Some(figures.limit), sysctl(&mut Polled::at(LIMIT)).unwrap());
        assert_eq!(figures.counters.is_none(), reader.no_counters);
        let summary = std::fs::read_to_string("/proc/net/stat/nf_conntrack");
        if let (Some(counters), Ok(text)) = (figures.counters, summary) {
            let mut lines = text.lines().map(|line| line.split_whitespace());
            let names: Vec<&str> = lines.next().unwrap().collect();
            let column = names.iter().position(|name| *name == "drop").unwrap();
            let drops: u64 = lines
                .map(|mut line| u64::from_str_radix(line.nth(column).unwrap(), 16).unwrap())
                .sum();
            assert_eq!(counters.drops, drops);
        } else {
            crate::skip::skip(
                "the counters: they need CAP_NET_ADMIN and /proc/net/stat/nf_conntrack",
            );
        }
    }
}
