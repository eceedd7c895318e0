//! Facts about the node that may explain failures. Most are read only while something fails, and none is a failure by
//! itself.

mod daemons;
mod destinations;
mod expected;
mod lifecycle;
mod load;
mod looks;
mod names;
mod network;
mod onset;
mod queries;
mod servers;

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{
    change::Change, data_path::DataPath, neighbours::Neighbours, setting::Setting, time::Time,
    trace::Trace,
};

pub use self::{
    daemons::{DAEMONS, Daemon, DaemonState},
    destinations::{Destination, MOST_RECEIVERS, Receiver},
    expected::{Called, Declaration, Expectations, Expected},
    lifecycle::{Lifecycle, PodLife, Vacancy},
    load::{AgentPause, Evictions, Resource, Shortage},
    looks::{Egress, Holder, HostListener, HostPort, Look, LookTarget, MOST_LOOKS, TrackedCall},
    names::{
        AnsweringBackend, Capture, ClusterDns, Detours, FoundService, MissingName, NameFacts,
        NameFlaw, NameForm, Relation, ReplicaAnswers, Replicas, WrongDnsAddress,
    },
    network::{
        BadPath, BrokenRoute, Chain, FirewallMatch, FirewallRule, ForwardingOff, InvalidPackets,
        LastConnect, NetworkProcess, PodLink, PodWithoutRoute, PortRange, RouteFault, RuleKind,
        Silence, StuckTransfers, Takeover, Tunnel, TunnelDevice, Tunnels,
    },
    onset::{FailingCalls, Onset},
    queries::{Forwarded, QueryGroup, QueryLoad, QueryPath, QueryResult, QuerySample},
    servers::{
        AcceptQueue, Burst, ClosedPort, ProcessState, StalledServer, Throttling, TroubledProcess,
    },
};

/// All of them. What could not be read is missing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeFacts {
    /// What moves the node's packets.
    #[serde(skip_serializing_if = "DataPath::is_plain")]
    pub data_path: DataPath,
    /// The addresses of the node's devices. A masquerade gives one of them to a caller from outside.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub host_addresses: Vec<IpAddr>,
    /// Whether kube-proxy and the network plugin run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub daemons: Vec<Daemon>,
    /// `NS/NAME` of the pods whose runtime has its own network stack, such as gVisor and Kata.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sandboxes: Vec<String>,
    /// Pods that start or end.
    #[serde(skip_serializing_if = "Lifecycle::is_empty")]
    pub lifecycle: Lifecycle,
    /// The failures that users have declared as expected.
    #[serde(skip_serializing_if = "Expectations::is_empty")]
    pub expected: Expectations,
    /// When the faults began that the history follows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub onsets: Vec<Onset>,
    /// Devices on which the reverse path filter drops packets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub path_filters: Vec<PathFilter>,
    /// Pods that leave requests unanswered or lose datagrams, and how long they waited for a CPU.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cpu_waits: Vec<CpuWait>,
    /// Pods that their CPU limit has stopped: those at either end of calls that time out, and those that it stops most.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub throttling: Vec<Throttling>,
    /// What the node was short of in the window. It is always read, because it may explain failures on other nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shortages: Vec<Shortage>,
    /// The agent's own pauses that ended in the window, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub agent_pauses: Vec<AgentPause>,
    /// Set if open connections were evicted from tracer's cache in the window.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evictions: Option<Evictions>,
    /// Packets that conntrack held invalid, if established connections have failed too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invalid_packets: Option<InvalidPackets>,
    /// Packets that the network card or the kernel's receive queues lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub network_losses: Vec<NetworkLoss>,
    /// Routes and rules that were deleted in the last 24 hours, oldest first. Not those of pods that ended.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub route_deletions: Vec<RouteDeletion>,
    /// IPv6 addresses of failing pods that another host has too.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub duplicate_addresses: Vec<DuplicateAddress>,
    /// Neighbours of the node whose MAC address has changed in the last hour.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub takeovers: Vec<Takeover>,
    /// The neighbour entries for calls that fail.
    #[serde(skip_serializing_if = "Neighbours::is_empty")]
    pub neighbours: Neighbours,
    /// Ports at which packets found no socket.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub closed_ports: Vec<ClosedPort>,
    /// Pods that leave clients waiting.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stalled_servers: Vec<StalledServer>,
    /// Servers that do not answer, and what is wrong on the way to them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broken_routes: Vec<BrokenRoute>,
    /// The node's tunnels, if it has or had any. They are always read, because they explain failures on other nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tunnels: Option<Tunnels>,
    /// Hosts that complete handshakes, but acknowledge no large packet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stuck_transfers: Vec<StuckTransfers>,
    /// Addresses at which established connections fail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub last_connects: Vec<LastConnect>,
    /// Devices of failing pods that cannot pass their packets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pod_links: Vec<PodLink>,
    /// Devices that do not forward IPv4.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forwarding_off: Vec<ForwardingOff>,
    /// The rules that drop packets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub firewall_matches: Vec<FirewallMatch>,
    /// The local ports of pods whose connects get none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub port_ranges: Vec<PortRange>,
    /// A way into the network namespace of each pod that has failures or drops packets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub network_processes: Vec<NetworkProcess>,
    /// Pods that cannot send.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pods_without_route: Vec<PodWithoutRoute>,
    /// Addresses to which packets are lost or delayed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bad_paths: Vec<BadPath>,
    /// Other nodes with which packets are lost or delayed, each with `loss` or `delay`. Only the metrics need them.
    #[serde(skip)]
    pub degraded_links: Vec<(String, &'static str)>,
    /// `NS/NAME` of the pods that got DNS queries over UDP in the window, and answered each within 0.25 s. They are always
    /// read, because they explain slow lookups on other nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub prompt_dns_servers: Vec<String>,
    /// Names that do not resolve, and what the answers show of the DNS servers.
    #[serde(skip_serializing_if = "NameFacts::is_empty")]
    pub names: NameFacts,
    /// When the full table of connection tracking last dropped packets, if that was in the window. RFC 3339, UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conntrack_full_at: Option<Time>,
    /// What has changed, the most important first. It is always there, because it may precede failures on other nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<Change>,
    /// The present values of the settings that a verdict may advise.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<Setting>,
    /// The node's parts of recent traces, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub traces: Vec<Trace>,
    /// Read only for a recording, and for a question about pods or a Service. The busiest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub destinations: Vec<Destination>,
    /// What a question has made the node read about some addresses. By itself, it notes only which failing servers are outside.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub looks: Vec<Look>,
    /// The listeners in the node's own network namespace, if one of those addresses is the node's.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub host_listeners: Vec<HostListener>,
}

fn add_new<T: PartialEq>(known: &mut Vec<T>, mut more: Vec<T>) {
    more.retain(|fact| !known.contains(fact));
    known.append(&mut more);
}

impl NodeFacts {
    /// Adds the answer to a request for looks.
    pub fn add_looks(&mut self, answer: Self) {
        let is_new = |old: &Look| answer.looks.iter().all(|new| new.target != old.target);
        self.looks.retain(is_new);
        self.looks.extend(answer.looks);
        add_new(&mut self.host_listeners, answer.host_listeners);
        // The judge takes the first fact that fits. Those from the time of the failures come before these.
        add_new(&mut self.closed_ports, answer.closed_ports);
        add_new(&mut self.stalled_servers, answer.stalled_servers);
        add_new(&mut self.firewall_matches, answer.firewall_matches);
    }

    /// The present value of a setting, by its name for sysctl(8).
    pub fn sysctl(&self, name: &str) -> Option<u64> {
        Some(self.settings.iter().find(|of| of.sysctl() == name)?.value)
    }

    /// True if this switch of a device is known to be on now.
    pub fn is_on(&self, switch: &str, device: &str) -> bool {
        self.settings
            .contains(&Setting::new(switch, Some(device), 1))
    }

    /// True if there are none.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// How long a pod waited for a CPU: its longest wait in the window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CpuWait {
    /// Kubernetes namespace, or a word in parentheses.
    pub namespace: String,
    /// The pod.
    pub pod: String,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// The end of the measurement, RFC 3339, UTC.
    pub time: Time,
    /// Its length.
    pub seconds: f64,
    /// The share of it for which the thread that waited longest had no CPU, 0 to 1.
    pub share: f64,
    /// Periods of the CPU limit in it, 0 without a limit. `None`: not known.
    pub periods: Option<u64>,
    /// Periods in which the pod had used up its limit and had to wait.
    pub throttled_periods: Option<u64>,
}

/// The `rp_filter` settings that apply to a device. The higher one counts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PathFilter {
    /// The pod in which the packets are dropped, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// The device.
    pub device: String,
    /// Its own: 0 is off, 1 strict and 2 loose.
    pub own: u8,
    /// That of `all`.
    pub all: u8,
}

/// By how much a counter of lost packets has grown.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkLoss {
    /// The network card; empty for the kernel's own counters.
    pub device: String,
    /// The counter's name.
    pub counter: String,
    /// By how much it has grown.
    pub grown: u64,
    /// In which time.
    pub seconds: f64,
}

/// Routes and rules that one process deleted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteDeletion {
    /// The first deletion, RFC 3339, UTC.
    pub time: Time,
    /// The process, if it still ran.
    pub by: Option<String>,
    /// Routing rules.
    pub rules: u64,
    /// Routes to pods of this node that still exist.
    pub routes: u64,
    /// Default routes of the main table.
    pub default_routes: u64,
    /// `NS/NAME` of the pods that lost a route or rule. Empty if there are too many to list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pods: Vec<String>,
}

/// An IPv6 address that another host has too, so that the pod cannot use it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DuplicateAddress {
    /// Kubernetes namespace, or a word in parentheses.
    pub namespace: String,
    /// The pod.
    pub pod: String,
    /// The address.
    pub address: String,
}
