//! `/api/v1/snapshot`: everything the agent knows at one moment, as JSON. The agent writes it; `tracer top` and `tracer why`
//! read it.
//!
//! The plugin keeps thousands of snapshots. So short texts in long lists are `CompactString`s, which need no allocation.

mod collected;
mod small_map;
mod upgrade;

use std::{collections::BTreeMap, net::IpAddr, ops::Not};

use compact_str::CompactString;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::{
    collected::{Collected, Part},
    small_map::SmallMap,
};
use crate::facts::NodeFacts;
use crate::{
    event::{EpisodeCause, FailureKind, Family, Field, PressureState, Signal},
    flow::Flow,
    hook::State,
    looked_up::LookedUp,
    peer_counts::{Connects, Datagrams, RowsCut, ServerLookups},
    platform::Platform,
    time::Time,
};

/// All that `top` shows.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Snapshot {
    /// When it was taken, RFC 3339, UTC.
    pub time: Time,
    /// The node's name.
    pub node: String,
    /// tracer's version.
    pub version: String,
    /// `talos`, `bottlerocket` or `linux`: how the node's kernel settings are changed.
    #[serde(default)]
    pub platform: Platform,
    /// True if other nodes share the kernel. Only this node is counted then, but `tables` are those of all nodes.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub shared_kernel: bool,
    /// When counting began, RFC 3339, UTC.
    pub since: Time,
    /// When this agent began to look: later than `since` where another had counted before. RFC 3339, UTC. Ratios and
    /// episodes are of what came after.
    #[serde(default)]
    pub watched_since: Time,
    /// How old the figures are, seconds: more than a few where the kernel's counters cannot be read.
    #[serde(default)]
    pub read_age_seconds: f64,
    /// Span of the ratios, seconds: `--window`, or more if that would begin in a pause of the agent.
    pub window_seconds: f64,
    /// The neighbour tables.
    pub tables: Vec<Table>,
    /// Connection tracking in the host's namespace; `None` where the kernel has none.
    pub conntrack: Option<Conntrack>,
    /// The node's last ten minutes.
    #[serde(default)]
    pub history: History,
    /// The hooks.
    pub hooks: Vec<Hook>,
    /// The pod sources.
    pub sources: Vec<Source>,
    /// The whole node: complete, pods that are gone included.
    pub total: Figures,
    /// Destinations that answer nobody, the busiest 100, the one with most attempts first.
    #[serde(default)]
    pub dead_endpoints: Vec<DeadEndpoint>,
    /// Addresses whose pods on this node ended in the window or shortly before, with the time, RFC 3339, UTC: a few failures
    /// towards them are normal.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub vacant_addresses: BTreeMap<IpAddr, Time>,
    /// For `vacant_addresses` that lost several pods: the times at which the earlier ones ended.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier_vacancies: BTreeMap<IpAddr, Vec<Time>>,
    /// Pods that became known in the last 15 minutes: they may not listen yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new_pods: Vec<NewPod>,
    /// `NS/NAME` of those of `pods` that no longer exist, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted_pods: Vec<String>,
    /// What other nodes may call here.
    #[serde(default)]
    pub addresses: Addresses,
    /// Inode of the agent's network namespace, which is the node's with the chart's defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub netns: Option<u32>,
    /// Failed calls to peers, by name.
    #[serde(default)]
    pub peers: Vec<Peer>,
    /// What may explain the failures.
    #[serde(default, skip_serializing_if = "NodeFacts::is_empty")]
    #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
    pub node_facts: NodeFacts,
    /// The established connections of the window. Missing if they were not collected.
    #[serde(default, skip_serializing_if = "Collected::is_missing")]
    #[schemars(with = "Option<Vec<Flow>>")]
    pub flows: Collected<Flow>,
    /// How many flows were left out for a limit, and are in no sum.
    #[serde(default, skip_serializing_if = "crate::peer_counts::is_zero")]
    pub flows_omitted: u64,
    /// The connects of the window that have failed or still wait. Missing if they were not collected.
    #[serde(default, skip_serializing_if = "Collected::is_missing")]
    #[schemars(with = "Option<Vec<Connects>>")]
    pub connects_by_server: Collected<Connects>,
    /// Only in an observation: how many entries of `connects_by_server` were left out for its size, and are in no sum.
    #[serde(default, skip_serializing_if = "crate::peer_counts::is_zero")]
    pub connects_omitted: u64,
    /// Only in an observation about a node or the cluster: true if the node had calls in the window, even if they are left out.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub had_calls: bool,
    /// The UDP traffic of the window other than DNS. Missing if it was not collected.
    #[serde(default, skip_serializing_if = "Collected::is_missing")]
    #[schemars(with = "Option<Vec<Datagrams>>")]
    pub datagrams: Collected<Datagrams>,
    /// The lookups of the window by pod and server. Missing if they were not collected.
    #[serde(default, skip_serializing_if = "Collected::is_missing")]
    #[schemars(with = "Option<Vec<ServerLookups>>")]
    pub lookups_by_server: Collected<ServerLookups>,
    /// The names that pods have looked up, with their answers. Only with `names=true` at the Unix socket, and not with `--redact-names`.
    #[serde(default, skip_serializing_if = "Collected::is_missing")]
    #[schemars(with = "Option<Vec<LookedUp>>")]
    pub looked_up: Collected<LookedUp>,
    /// What is missing in `datagrams` and `lookups_by_server`, for all pods together.
    #[serde(default, skip_serializing_if = "RowsCut::is_empty")]
    pub peer_rows_cut: RowsCut,
    /// True if the agent reads the headers of protocols (`--protocol-headers`).
    #[serde(default)]
    pub reads_headers: bool,
    /// What is not attributed yet, by hook.
    pub unattributed_pending: BTreeMap<String, u64>,
    /// One for each pod, and for each other owner, such as `(host)`.
    pub pods: Vec<Pod>,
}

impl Snapshot {
    /// True if the agent did not collect this part. Its list is empty then, which does not show that there were no such calls.
    pub const fn lacks(&self, part: Part) -> bool {
        match part {
            Part::Flows => self.flows.is_missing(),
            Part::Connects => self.connects_by_server.is_missing(),
            Part::Datagrams => self.datagrams.is_missing(),
            Part::Lookups => self.lookups_by_server.is_missing(),
        }
    }

    /// All that it lacks, such as `delivered datagrams, lookups by server`. `None` if it lacks nothing.
    pub fn not_collected(&self) -> Option<String> {
        let missing = Part::ALL.into_iter().filter(|part| self.lacks(*part));
        let words: Vec<&str> = missing.map(Part::words).collect();
        (!words.is_empty()).then(|| words.join(", "))
    }

    /// True if the node or one of its pods made or got a call in the window. Probes count.
    pub fn has_calls(&self) -> bool {
        let total = &self.total;
        let has_attempts = |signal: Signal| {
            total.failure_ratio.get(signal.name()).is_some()
                || total.recent_attempts.get(signal.name()) > Some(&0)
        };
        self.had_calls
            || [Signal::Dns, Signal::Connect].into_iter().any(has_attempts)
            || total.dns.served.iter().any(|(_, count)| *count > 0)
            || !self.connects_by_server.is_empty()
            || !self.flows.is_empty()
            || !self.datagrams.is_empty()
            || !self.lookups_by_server.is_empty()
    }
}

/// The addresses on a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Addresses {
    /// The node's own addresses, if the API server names them.
    pub node: Vec<IpAddr>,
    /// The addresses of all its pods. `None` if they are not known.
    pub pods: Option<Vec<IpAddr>>,
    /// The addresses that pods have lost in the last hour, and that none has now: the latest 200.
    pub former: Vec<FormerAddress>,
}

/// An address of a pod that has ended.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FormerAddress {
    /// The address.
    pub address: IpAddr,
    /// `NS/NAME`.
    pub last_owner: String,
}

/// A pod that may still be starting.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NewPod {
    /// Kubernetes namespace, or a word in parentheses.
    #[schemars(with = "String")]
    pub namespace: CompactString,
    /// Its name.
    #[schemars(with = "String")]
    pub pod: CompactString,
    /// When it got its addresses, or when the agent learned of that. RFC 3339, UTC.
    pub since: Time,
    /// The time that its startup probes give it to start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub startup_seconds: Option<u64>,
}

/// The node's last ten minutes in steps, oldest first; the last step is not over yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct History {
    /// Length of a step, seconds.
    pub step_seconds: u64,
    /// Most neighbour entries seen in the step, by family.
    pub entries: BTreeMap<String, Vec<u64>>,
    /// Attempts that ended in the step, by signal (`dns`, `neighbour`, `connect`).
    pub attempts: BTreeMap<String, Vec<u64>>,
    /// The attempts that failed.
    pub failed: BTreeMap<String, Vec<u64>>,
}

/// Failures of one kind without a gap of five minutes: the last such episode, which may be over.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Episode {
    /// `dns`, `dns_slow`, `neighbour`, `connect`, `served`, `receive`.
    pub signal: Field<Signal>,
    /// Why they failed: of `dns` a cause, of `connect` a result, of `neighbour` `ipv4_table_full`,
    /// `ipv6_table_full`, `ipv4_recreated`, `ipv6_recreated` (thrown out, and asked for again within
    /// 10 s), of `served` `unanswered`, of `receive` `socket_buffer_full`.
    pub cause: Field<EpisodeCause>,
    /// The first failure, to the second, RFC 3339, UTC.
    pub since: Time,
    /// The last failure, to the second, RFC 3339, UTC.
    pub last: Time,
    /// All failures with this cause.
    pub failed: u64,
    /// All attempts of the signal since the first failure.
    pub attempts: u64,
    /// Failed for this cause within the window of the ratios.
    pub recent_failed: u64,
    /// All attempts of the signal within the window.
    pub recent_attempts: u64,
    /// Those from the second of the window's first failure on. `None` if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recent_attempts_since_failure: Option<u64>,
    /// When an attempt of the signal last succeeded, to the second, RFC 3339, UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success: Option<Time>,
}

impl Episode {
    /// True if this has failed.
    pub fn is_of(&self, trouble: FailureKind) -> bool {
        self.signal == trouble.signal() && self.cause == trouble.cause()
    }
}

/// One neighbour table.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Table {
    /// `ipv4` or `ipv6`.
    pub family: Field<Family>,
    /// The kernel's `gc_entries`: what it compares with the limit. `None` where the hook `neigh`
    /// cannot run.
    pub entries: Option<u64>,
    /// Highest of the last 60 s, seen at every creation.
    pub entries_peak: u64,
    /// Highest since counting began.
    pub entries_peak_since_start: u64,
    /// Forecast; `None` without a trend.
    pub time_until_full_seconds: Option<f64>,
    /// `normal`, `rising` or `critical`.
    pub pressure: Field<PressureState>,
    /// gc_thresh1, 2, 3.
    pub limits: [u64; 3],
    /// Creations refused because the table was full, since boot.
    pub table_fulls: u64,
    /// Forced garbage collections since boot.
    pub gc_forced: u64,
    /// Periodic garbage collections since boot.
    pub gc_periodic: u64,
}

/// Connection tracking, by the kernel's own figures. The counters are since boot, and `None` where the
/// kernel does not give them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Conntrack {
    /// Connections in the table.
    pub entries: u64,
    /// The most entries that the table holds; 0 is no limit.
    pub limit: u64,
    /// Connections whose entry could not be inserted; their packets were dropped.
    pub insert_failed: Option<u64>,
    /// Packets dropped: table full, or a race lost.
    pub drops: Option<u64>,
    /// Entries evicted from a full table for new ones; no packet was dropped for them.
    pub early_drops: Option<u64>,
    /// The three clients with the most entries, by a sample of the table. Empty unless the table is at least 90 % full, and
    /// if the kernel does not show its entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<ConntrackHolder>,
}

/// A client with many entries in the connection tracking table.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ConntrackHolder {
    /// `NS/NAME` of the pod of this node that has the address, or had it last.
    #[serde(default)]
    pub pod: Option<String>,
    /// The client's address; of a pod with several, the one with the most entries.
    pub address: String,
    /// Its share of the entries, 0 to 1.
    pub share: f64,
}

/// One hook.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Hook {
    /// Its name.
    pub name: Field<tracer_common::Hook>,
    /// `attached`, `degraded`, `unavailable` or `off`.
    pub state: Field<State>,
    /// What it is attached to, such as `raw_tracepoint neigh_create`.
    pub mechanism: String,
    /// Why it is not `attached`; empty if it is.
    pub reason: String,
    /// Records streamed.
    pub events: u64,
    /// Records lost in a full ring.
    pub lost: u64,
    /// Records held back by `--event-rate`.
    pub suppressed: u64,
    /// When a record was last lost or held back, RFC 3339, UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_lost: Option<Time>,
}

impl Hook {
    /// True if it runs completely.
    pub fn is_attached(&self) -> bool {
        self.state == State::Attached
    }
}

/// One pod source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Source {
    /// Its name.
    pub name: String,
    /// Pods it knows.
    pub pods: u64,
    /// Since it last answered, seconds; `None` if it never did.
    pub age_seconds: Option<f64>,
    /// Why it does not answer; empty if it does.
    pub reason: String,
    /// There is nothing on this node that it could ask, so nothing waits for its answer.
    #[serde(default)]
    pub idle: bool,
    /// What it asks, such as the container runtimes with their pods; empty if its name shows that.
    #[serde(default)]
    pub detail: String,
}

/// One pod, or what stands for it (`(host)`, `(netns)`, `(unknown)`, `(other)`).
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Pod {
    /// Kubernetes namespace, or a word in parentheses.
    pub namespace: String,
    /// Its name.
    pub pod: String,
    /// Its figures.
    #[serde(flatten)]
    pub figures: Figures,
}

/// Counters since counting began, and ratios over the window.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Figures {
    /// Neighbour creations, by family (`ipv4`, `ipv6`).
    pub neighbour: BTreeMap<String, Neighbour>,
    /// Lookups.
    pub dns: Dns,
    /// Failures ÷ attempts over the window, by signal (`dns`, `neighbour`, `connect`); none without
    /// attempts.
    pub failure_ratio: SmallMap<f64>,
    /// The lookups (`dns`) and connects (`connect`) of the window, also without failures.
    #[serde(default, skip_serializing_if = "SmallMap::is_empty")]
    pub recent_attempts: SmallMap<u64>,
    /// The lookups of the window with the outcome `noerror`. `None` without lookups, or if it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recent_found: Option<u64>,
    /// TCP connection attempts that ended, by result; empty without any.
    #[serde(default)]
    pub connects: SmallMap<u64>,
    /// Established connections that have ended, by side and outcome; those above 0.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub connections: BTreeMap<String, BTreeMap<String, u64>>,
    /// Since when connections that it accepted have failed, without a pause as long as the window: by outcome, to the second,
    /// RFC 3339, UTC.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub server_failures_since: BTreeMap<String, Time>,
    /// Established connections that the peer reset.
    #[serde(default)]
    pub resets: u64,
    /// TCP segments sent again on established connections.
    #[serde(default)]
    pub retransmits: u64,
    /// Connection attempts that succeeded only after the SYN was sent again.
    #[serde(default)]
    pub slow_connects: u64,
    /// Established attempts that a proxy in the client's own pod accepted, such as a sidecar. Ratios and episodes leave them
    /// out.
    #[serde(default)]
    pub proxied_connects: u64,
    /// Times that the other end of an established connection fell silent.
    #[serde(default)]
    pub silent: u64,
    /// Connections that the client gave up because no answer came, or part of an answer was lost.
    #[serde(default)]
    pub unanswered: u64,
    /// Packets dropped for a reason that means failure, by the kernel's name; those above 0.
    #[serde(default)]
    pub drops: SmallMap<u64>,
    /// Destinations that answer nobody, most attempts first; the busiest 100 of the node, the rest and
    /// those that answer again as `(other)`. Not of the node's total.
    #[serde(default)]
    pub dead_endpoints: Vec<DeadEndpoint>,
    /// Datagrams lost in a full receive buffer; not of the node's total.
    #[serde(default)]
    pub receive_drops: u64,
    /// The same by port: the node's busiest 20, the rest as `(other)`.
    #[serde(default)]
    pub receive_drops_by_port: SmallMap<u64>,
    /// What has failed since counting began, and since when.
    #[serde(default)]
    pub episodes: Vec<Episode>,
}

/// A destination that answers nobody.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DeadEndpoint {
    /// `ip:port`.
    #[schemars(with = "String")]
    pub destination: CompactString,
    /// Failed attempts: of the pod since counting began, or of all since `since`.
    pub attempts: u64,
    /// `NS/NAME` of the pod of this node that had the address last, or has it.
    #[serde(default)]
    pub last_owner: Option<String>,
    /// Since when that pod is gone, RFC 3339, UTC. `None`: it is not gone, or no such pod is known.
    #[serde(default)]
    pub owner_gone_since: Option<Time>,
    /// The first failed attempt since it answered last, RFC 3339, UTC; empty for `(other)`.
    #[serde(default)]
    pub since: Time,
}

/// Failures towards one peer.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Peer {
    /// A node's name where nodes are known, else the address; `(other)` for the rest.
    pub peer: String,
    /// Failures by kind: `dns`, `connect`, `retransmit`; only kinds that occurred.
    pub failures: SmallMap<u64>,
}

/// Neighbour creations of one family.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Neighbour {
    /// Entries that were created.
    pub created: u64,
    /// Refused: the table is full.
    pub table_full: u64,
    /// Refused because memory was short.
    pub no_memory: u64,
    /// Of `table_full`: what the kernel wanted for itself. The node is then unreachable for new
    /// peers.
    pub kernel_full: u64,
    /// Entries removed, by what removed them: `forced` and `periodic` garbage collection, `other`.
    pub evictions: BTreeMap<String, u64>,
    /// Entries, of any pod, that were removed to make space for a new entry of this one.
    pub forced_gc: u64,
    /// Of `created`: entries that a forced collection had thrown out within 10 s. Many mean that the
    /// table thrashes.
    pub recreated: u64,
    /// Entries in the table now; 0 for the node's total.
    pub entries: u64,
}

/// Lookups.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Dns {
    /// Query packets.
    pub queries: u64,
    /// Lookups begun.
    pub started: u64,
    /// Lookups that wait for an answer.
    pub pending: u64,
    /// Lookups ended, by outcome; all outcomes present.
    pub outcomes: SmallMap<u64>,
    /// Failed lookups, by cause; all causes present.
    pub causes: SmallMap<u64>,
    /// Slow lookups, by cause; all causes present.
    #[serde(default)]
    pub slow: SmallMap<u64>,
    /// Truncated answers, after which the client has to ask over TCP.
    #[serde(default)]
    pub truncated: u64,
    /// Truncated answers in the window.
    #[serde(default)]
    pub recent_truncated: u64,
    /// Answers after the deadline.
    pub late: u64,
    /// Answers that match no query.
    pub unmatched: u64,
    /// Queries not followed, because an eBPF map was full.
    pub untracked: u64,
    /// The server's side: query packets that reached a socket of this pod on a DNS port.
    pub received: u64,
    /// The `received` queries, by what became of them: answered with an outcome as above, `unanswered` within the
    /// timeout, or `untracked` because an eBPF map was full.
    pub served: SmallMap<u64>,
    /// The `received` queries that still wait for the server's answer.
    pub serving: u64,
    /// Answered lookups.
    pub answered: u64,
    /// Sum of the durations of answered lookups, seconds.
    pub duration_sum_seconds: f64,
    /// Median duration since counting began, seconds, from the buckets; `None` without answers.
    pub p50_seconds: Option<f64>,
    /// 99th percentile, likewise.
    pub p99_seconds: Option<f64>,
    /// Answered lookups by duration: up to 0.5 ms, 1, 2.5, 5, 10, 25, 50, 100, 250, 500 ms, 1 s,
    /// 2.5, 5 s, and longer; empty without answers.
    #[serde(default)]
    pub buckets: Vec<u64>,
}

#[cfg(test)]
mod tests;
