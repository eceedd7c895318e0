//! Everything that metrics, the API and `top` show of the node at one moment. The collector builds it after each reading
//! of the kernel's counters; from then on it never changes, so any number of readers can share it.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use tracer_common::{Hook, peers::Kind};
use tracer_model::{
    facts::{NameFacts, NodeFacts},
    owner::Owner,
};

use super::findings::OpenFinding;
use crate::{
    aggregate::{NodeFigures, history::Sample, pressure::PressureState},
    bpf::{
        load::HookStatus,
        maps::{Filling, HOOKS},
        reasons::Reasons,
        shared::Node,
    },
    host::{conntrack::Conntrack, neighbour_tables::NeighbourTable},
    pods::SourceStatus,
};

/// A client with many entries in the connection tracking table.
#[derive(Clone, Debug, PartialEq)]
pub struct ConntrackHolder {
    /// The current or last owner of the address, if it is a pod of this node.
    pub owner: Option<Arc<Owner>>,
    /// The address with the most of these entries.
    pub address: IpAddr,
    /// Its share of the entries, 0 to 1.
    pub share: f64,
}

/// What stays the same while the agent runs.
#[derive(Clone)]
pub struct AgentInfo {
    /// The node's name.
    pub node: String,
    /// The only node that is counted, if several share the kernel.
    pub shared_kernel: Option<Node>,
    /// Whether the programs read the headers of protocols.
    pub reads_headers: bool,
    /// `--dns-port`.
    pub dns_ports: Vec<u16>,
    /// Time range of the failure ratios (`--window`).
    pub window: Duration,
    /// When counting began. This is before `watched_since` if the agent continues the counters of an earlier one.
    pub since: SystemTime,
    /// When this agent started, by the wall clock.
    pub watched_since: SystemTime,
    /// When this agent started, by the monotonic clock.
    pub started: Instant,
    /// The state of each hook.
    pub hooks: Vec<HookStatus>,
    /// The kernel's drop reasons.
    pub reasons: Arc<Reasons>,
    /// Numbers and names of the drop reasons that mean failure.
    pub failure_reasons: Vec<(u32, String)>,
    /// How often the state directory held state that could not be used.
    pub state_resets: u64,
}

/// One neighbour table.
#[derive(Clone, Copy, Debug, Default)]
pub struct TableReport {
    /// Limits and the kernel's own counters, by netlink; `None` if the kernel has no such table.
    pub kernel: Option<NeighbourTable>,
    /// `gc_entries`, by the hook `neigh`; `None` if the hook does not run.
    pub entries: Option<u32>,
    /// Highest `gc_entries` of the last 60 s.
    pub peak: u32,
    /// Highest `gc_entries` since counting began.
    pub highest: u32,
    /// Forecast; infinite without a rising trend.
    pub seconds_until_full: f64,
    /// How close the table is to its limit.
    pub pressure: PressureState,
}

/// The node at one moment.
#[derive(Clone)]
pub struct NodeReport {
    /// What stays the same from one report to the next.
    pub agent: Arc<AgentInfo>,
    /// The end time of the reading that this report shows.
    pub at: Instant,
    /// How long the reading took.
    pub took: Duration,
    /// When the kernel's counters were last read in full. Earlier than `at` if the last reading failed: the figures are
    /// then as of the reading before. `None`: not yet.
    pub read_at: Option<Instant>,
    /// When the agent did not run.
    pub pauses: super::pauses::Pauses,
    /// The figures of the node and of every pod.
    pub figures: Arc<NodeFigures>,
    /// The neighbour tables, by family.
    pub tables: [TableReport; 2],
    /// The last ten minutes, oldest first.
    pub history: Vec<Sample>,
    /// Connection tracking; `None` if the kernel has none.
    pub conntrack: Option<Conntrack>,
    /// The clients with the most conntrack entries, if the table is nearly full.
    pub conntrack_holders: Vec<ConntrackHolder>,
    /// When details of failures were last lost or held back, by hook.
    pub details_lost: [Option<Instant>; HOOKS],
    /// When the counts of evicted connections last grew.
    pub evicted_at: [Option<Instant>; 2],
    /// Runs that the kernel skipped, by hook.
    pub misses: Vec<(Hook, u64)>,
    /// The eBPF maps that can become full.
    pub fillings: Vec<Filling>,
    /// The pod sources.
    pub sources: Vec<SourceStatus>,
    /// Addresses that pods of this node lost lately, with their last owners.
    pub gone: Vec<(IpAddr, Arc<Owner>)>,
    /// Addresses whose pods ended in the window or shortly before, and when.
    pub vacant: Vec<(IpAddr, Instant)>,
    /// Pods that may still be starting.
    pub new_pods: Vec<crate::pods::NewPod>,
    /// Pods that have figures, and no longer exist.
    pub deleted: Vec<Arc<Owner>>,
    /// Pods whose runtime has its own network stack.
    pub sandboxes: Vec<Arc<Owner>>,
    /// The addresses of all pods, if they are known.
    pub pod_addresses: Option<Vec<IpAddr>>,
    /// The node's own addresses, if a pod source knows them.
    pub node_addresses: Option<Vec<IpAddr>>,
    /// Address ranges that only pods of this node have addresses in.
    pub pod_ranges: Vec<String>,
    /// Failures by kind and peer.
    pub peers: Vec<(Kind, String, u64)>,
    /// Failures by kind and Service. Empty without an API server.
    pub services: Vec<(Kind, String, u64)>,
    /// Facts that may explain the failures.
    pub node_facts: Arc<NodeFacts>,
    /// Names that do not resolve.
    pub names: Arc<NameReport>,
    /// When the full table of connection tracking last dropped packets, if that was in the window.
    pub conntrack_full_at: Option<Instant>,
    /// The open findings.
    pub findings: Arc<Vec<OpenFinding>>,
    /// Readings of the kernel's counters that failed.
    pub read_errors: u64,
    /// True if the report has owners that are not saved in the state directory yet. After a crash, their counts could go to
    /// another owner.
    pub is_unsaved: bool,
    /// Ring records that could not be decoded.
    pub undecodable: u64,
}

impl NodeReport {
    /// The report of an agent that has not read anything yet.
    pub fn before_first_reading(agent: Arc<AgentInfo>) -> Self {
        Self {
            at: agent.started,
            agent,
            took: Duration::ZERO,
            read_at: None,
            pauses: super::pauses::Pauses::default(),
            figures: Arc::default(),
            tables: Default::default(),
            history: Vec::new(),
            conntrack: None,
            conntrack_holders: Vec::new(),
            details_lost: [None; HOOKS],
            evicted_at: [None; 2],
            misses: Vec::new(),
            fillings: Vec::new(),
            sources: Vec::new(),
            gone: Vec::new(),
            vacant: Vec::new(),
            new_pods: Vec::new(),
            pod_addresses: None,
            deleted: Vec::new(),
            sandboxes: Vec::new(),
            node_addresses: None,
            pod_ranges: Vec::new(),
            peers: Vec::new(),
            services: Vec::new(),
            node_facts: Arc::default(),
            names: Arc::default(),
            conntrack_full_at: None,
            findings: Arc::default(),
            read_errors: 0,
            is_unsaved: false,
            undecodable: 0,
        }
    }

    /// Time since the kernel's counters were last read in full, or since the agent's start.
    pub fn read_age(&self) -> Duration {
        self.read_at.unwrap_or(self.agent.started).elapsed()
    }
}

/// What the answers to lookups show.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NameReport {
    /// The facts of the window.
    pub facts: NameFacts,
    /// The counts since counting began.
    pub counts: NameCounts,
    /// The number of answers that were not followed through their search list.
    pub skipped: u64,
}

/// Lookups of applications that got no address. The kernel does not have these counts, so they are saved for the next agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct NameCounts {
    /// The count of the whole node.
    pub unresolved: u64,
    /// The counts by owner.
    pub by_owner: std::collections::BTreeMap<Arc<Owner>, u64>,
}

impl NameCounts {
    /// The count of one owner.
    pub fn of(&self, owner: &Owner) -> u64 {
        self.by_owner.get(owner).copied().unwrap_or_default()
    }
}
