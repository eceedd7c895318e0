//! Parameters of the programs: their read-only globals, set before they are loaded.

use std::time::Duration;

use anyhow::Result;
use rustix::time::{ClockId, clock_getres};
use tracer_common::{dns::MAX_PORTS, tcp::MAX_SILENT_PORTS};
use zerocopy::IntoBytes as _;

use super::drop_places;
use crate::{
    bpf::{
        constants,
        direct_reads::Cast,
        linkage,
        offsets::Offsets,
        shared::{Creators, Node},
        test_settings,
    },
    host::kallsyms::{Ranges, Reading},
};

/// Parameters of the programs.
#[derive(Clone, Debug)]
pub struct Parameters {
    /// Maximum number of ring buffer records per second, for each hook.
    pub event_rate: u64,
    /// The ports of DNS servers to watch, at most [`MAX_PORTS`].
    pub dns_ports: Vec<u16>,
    /// Deadline of a lookup.
    pub dns_timeout: Duration,
    /// From this duration on, an answered lookup is slow.
    pub dns_slow: Duration,
    /// Ports where requests over TCP must be answered, at most [`MAX_SILENT_PORTS`].
    pub silent_ports: Vec<u16>,
    /// How long a request to one of these ports may wait.
    pub silent_after: Duration,
    /// Whether the programs read the headers of protocols.
    pub reads_headers: bool,
    /// False if connections are not followed, and calls are not counted by peer.
    pub follows_calls: bool,
    /// The only node that is counted, if several share the kernel.
    pub node: Option<Node>,
}

/// Kernel functions that the programs recognise by address, and the globals for their bounds.
const BOUNDS: [(&str, &str, &str); 7] = [
    ("___neigh_create", "NEIGH_CREATE_START", "NEIGH_CREATE_END"),
    (
        "neigh_periodic_work",
        "NEIGH_PERIODIC_START",
        "NEIGH_PERIODIC_END",
    ),
    (
        "neigh_invalidate",
        "NEIGH_INVALIDATE_START",
        "NEIGH_INVALIDATE_END",
    ),
    ("ndisc_error_report", "NDISC_ERROR_START", "NDISC_ERROR_END"),
    ("arp_error_report", "ARP_ERROR_START", "ARP_ERROR_END"),
    ("nf_hook_slow", "NF_HOOK_SLOW_START", "NF_HOOK_SLOW_END"),
    ("io_poll_wake", "IO_POLL_WAKE_START", "IO_POLL_WAKE_END"),
];

/// See the global of this name. Both the registers and the numbers are fixed by each architecture's ABI.
static SYSCALL_LAYOUT: [u32; 5] = if cfg!(target_arch = "x86_64") {
    [120, 104, 72, 42, 44] // orig_ax, si, r8
} else if cfg!(target_arch = "aarch64") {
    [64, 8, 32, 203, 206] // x8, x1, x4
} else {
    [0; 5]
};

/// The functions in [`BOUNDS`] whose presence on the kernel's stack shows the kind of a garbage collection.
const COLLECTIONS: [&str; 2] = ["___neigh_create", "neigh_periodic_work"];

/// Starts to look up the addresses of these functions.
pub fn functions() -> Reading {
    let names = BOUNDS.map(|(name, _, _)| name);
    let wanted = names
        .into_iter()
        .chain(drop_places::names())
        .filter(|name| !test_settings::is_without(name));
    Reading::of(wanted.collect())
}

/// Why the kernel's stack does not show the kind of a garbage collection; `None` if it does.
pub(super) fn why_no_collections(functions: &Result<Ranges>) -> Option<String> {
    match functions {
        Err(why) => Some(format!("{why:#}")),
        // Inlined, or under another name.
        Ok(ranges) => COLLECTIONS
            .iter()
            .find(|name| !ranges.contains_key(*name))
            .map(|name| format!("this kernel has no function {name} of its own")),
    }
}

/// Each global's value, in the form that the programs read. Agents with the same object and values share their programs.
#[derive(Hash)]
pub(super) struct Globals<'a> {
    event_rate: u64,
    dns_ports: [u16; MAX_PORTS as usize],
    dns_timeout_ns: u64,
    dns_slow_ns: u64,
    silent_ports: [u16; MAX_SILENT_PORTS],
    silent_after_ns: u64,
    jiffy_ns: u64,
    node_netns: u32,
    creators: Creators,
    stream_messages: u32,
    reads_headers: u32,
    follows_calls: u32,
    cast_type: u32,
    /// Where functions of the kernel begin and end.
    bounds: Vec<(&'static str, u64)>,
    offsets: &'a [(&'static str, u32)],
}

impl<'a> Globals<'a> {
    /// `functions`: their addresses, or why they are unknown.
    pub(super) fn of(
        parameters: &Parameters,
        offsets: &'a Offsets,
        functions: &Result<Ranges>,
        cast: Option<Cast>,
    ) -> Result<Self> {
        let knows_collections = why_no_collections(functions).is_none();
        let known = |name| {
            let ranges = functions.as_ref().ok()?;
            ranges.get(name)
        };
        let bounds = BOUNDS
            .iter()
            .filter(|(name, ..)| knows_collections || !COLLECTIONS.contains(name))
            .filter_map(|(name, start, end)| Some((start, end, known(name)?)))
            .flat_map(|(start, end, range)| [(*start, range.start), (*end, range.end)])
            .collect();
        let follows_tcp = linkage::takes_globals(&offsets.features);
        let mut silent_ports = parameters.silent_ports.clone();
        if !follows_tcp {
            // DNS over TCP is not followed here. Instead, a connection with an unanswered query is reported as silent.
            silent_ports.extend(&parameters.dns_ports);
        }
        Ok(Self {
            event_rate: parameters.event_rate,
            dns_ports: filled(&parameters.dns_ports),
            dns_timeout_ns: u64::try_from(deadline(parameters.dns_timeout).as_nanos())?,
            dns_slow_ns: u64::try_from(deadline(parameters.dns_slow).as_nanos())?,
            silent_ports: filled(&silent_ports),
            silent_after_ns: u64::try_from(parameters.silent_after.as_nanos())?,
            // This clock advances once in each jiffy.
            jiffy_ns: u64::try_from(clock_getres(ClockId::MonotonicCoarse).tv_nsec)?,
            node_netns: parameters.node.map_or(0, |node| node.netns),
            creators: parameters
                .node
                .map_or(Creators::UNKNOWN, |node| node.creators),
            // With static functions, the verifier would exceed its limit of steps.
            stream_messages: if follows_tcp { 8 } else { 0 },
            reads_headers: parameters.reads_headers.into(),
            follows_calls: parameters.follows_calls.into(),
            cast_type: cast.map_or(0, |cast| cast.to_type),
            bounds,
            offsets: &offsets.globals,
        })
    }

    /// The object with these values. `build`: see the global `BUILD`.
    pub(super) fn set(&self, object: &[u8], build: u64) -> Result<Vec<u8>> {
        let creators = &self.creators;
        let mut values = vec![
            ("BUILD", build.as_bytes()),
            ("EVENT_RATE", self.event_rate.as_bytes()),
            ("DNS_PORTS", self.dns_ports.as_bytes()),
            ("DNS_TIMEOUT_NS", self.dns_timeout_ns.as_bytes()),
            ("DNS_SLOW_NS", self.dns_slow_ns.as_bytes()),
            ("SILENT_PORTS", self.silent_ports.as_bytes()),
            ("SILENT_AFTER_NS", self.silent_after_ns.as_bytes()),
            ("JIFFY_NS", self.jiffy_ns.as_bytes()),
            ("NODE_NETNS", self.node_netns.as_bytes()),
            ("NODE_CGROUP", creators.cgroup.as_bytes()),
            ("OFF_NET_RTNL", creators.socket_offset.as_bytes()),
            ("OFF_CGROUP_PARENT", creators.parent_offset.as_bytes()),
            ("SYSCALL_LAYOUT", SYSCALL_LAYOUT.as_bytes()),
            ("READS_HEADERS", self.reads_headers.as_bytes()),
            ("FOLLOWS_CALLS", self.follows_calls.as_bytes()),
            ("CAST_TYPE", self.cast_type.as_bytes()),
            ("STREAM_MESSAGES", self.stream_messages.as_bytes()),
        ];
        values.extend(
            self.bounds
                .iter()
                .map(|(name, address)| (*name, address.as_bytes())),
        );
        values.extend(
            self.offsets
                .iter()
                .map(|(name, offset)| (*name, offset.as_bytes())),
        );
        constants::set(object, &values)
    }
}

/// The time after which a lookup counts as timed out or slow: a little less than `timeout`. Resolvers have timeouts of whole
/// seconds, and glibc repeats its query up to 1 ms before they end. The repeated query must always count as a new lookup,
/// and the client's wait as a slow one.
fn deadline(timeout: Duration) -> Duration {
    timeout.saturating_sub((timeout / 100).min(Duration::from_millis(10)))
}

/// The ports in an array of the size that the programs expect. 0 marks an unused element.
fn filled<const N: usize>(ports: &[u16]) -> [u16; N] {
    let mut places = [0; N];
    for (place, port) in places.iter_mut().zip(ports) {
        *place = *port;
    }
    places
}
