//! What fails, where and why: a verdict, and a row for each finding, node, workload and pod.

pub mod cluster;
pub(crate) mod lists;
pub mod metrics;
pub mod saved;
pub mod text;

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    time::{Duration, SystemTime},
};

use tracer_diagnosis::{
    Answers, Verdict,
    evidence::Failure,
    verdict::finding::{Finding, Total, Weight},
};
use tracer_model::{owner::workload_by_name, snapshot::Table, time::Time};

pub(crate) use crate::rates::{Rates, Share};
use crate::table::Row;

/// A kind of row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum List {
    #[default]
    Findings,
    Nodes,
    Workloads,
    Pods,
}

impl List {
    /// In the order of their keys, 1 to 4.
    pub const ALL: [Self; 4] = [Self::Findings, Self::Nodes, Self::Workloads, Self::Pods];

    /// What one row is.
    pub const fn singular(self) -> &'static str {
        match self {
            Self::Findings => "finding",
            Self::Nodes => "node",
            Self::Workloads => "workload",
            Self::Pods => "pod",
        }
    }
}

/// How full a neighbour table is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub entries: u64,
    /// Above 0.
    pub limit: u64,
}

impl Usage {
    pub fn ratio(self) -> f64 {
        self.entries as f64 / self.limit as f64
    }
}

/// How bad a row is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// Nothing needs attention.
    #[default]
    Healthy,
    /// Calls are slow, few have failed, the fault is over, or the node does not answer.
    Troubled,
    /// Calls fail now.
    Failing,
}

impl State {
    pub(crate) fn of(finding: &Finding) -> Self {
        let is_slow = !finding.totals.is_empty() && finding.totals.iter().all(is_of_slow_calls);
        match finding.weight {
            Weight::Harmless => Self::Healthy,
            Weight::Node | Weight::Elsewhere if !finding.is_over && !is_slow => Self::Failing,
            _ => Self::Troubled,
        }
    }
}

/// A row of any list. Its texts are printable.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    /// Identifies it in its list, also in the next overview.
    pub key: String,
    /// For a finding: the workload with the most failures, or the node.
    pub name: String,
    /// For a finding: how many other workloads it affects.
    pub others: usize,
    /// Where it fails or runs: one node, or their number.
    pub node: String,
    pub state: State,
    pub rates: Rates,
    /// Failed lookups, and the names without an address that a finding has.
    pub dns: Share,
    /// Failed connects, and requests. A connection without a request counts as one.
    pub tcp: Share,
    /// Places in the verdict, the worst first.
    pub findings: Vec<usize>,
    /// The id of the worst finding's cause, else what fails.
    pub cause: String,
    pub since: Option<SystemTime>,
    pub is_deleted: bool,
    /// The age of its figures, if its node no longer answers.
    pub old: Option<Duration>,
    /// Its pods that fail, and all that exist.
    pub pods: Share,
    /// For a node: its fullest neighbour table.
    pub table: Option<Usage>,
    /// For a pod: its entries in the neighbour tables.
    pub neighbours: u32,
    /// Failed calls a second, as the mean of the window.
    pub failure_rate: f64,
    /// For a node: why it has no current figures.
    pub silence: Option<String>,
    /// The failed share while the view is open, oldest first. Empty if nothing has failed.
    pub trend: Vec<f64>,
    /// For a pod, if the view has the snapshots of its node.
    pub figures: Option<Box<Row>>,
    /// From metrics: its figures, as the source has formatted them.
    pub cells: Vec<String>,
    /// From metrics: more lines for its page.
    pub details: Vec<String>,
}

impl Entry {
    /// Calls of all kinds.
    pub const fn calls(&self) -> Share {
        self.dns.plus(self.tcp)
    }

    /// The failed share of the worst kind of call, so that lookups that work do not hide connects that fail.
    pub fn worst_ratio(&self) -> Option<f64> {
        let Rates {
            lookups,
            names,
            connects,
        } = self.rates;
        let in_findings = self.dns.failed.saturating_sub(lookups.failed);
        let names = Share {
            failed: names.failed.min(in_findings),
            ..names
        };
        let kinds = [lookups, names, connects, self.tcp].into_iter();
        kinds.filter_map(Share::ratio).max_by(f64::total_cmp)
    }

    /// For a node: how full its fullest neighbour table is, 0 to 1.
    pub fn table_ratio(&self) -> Option<f64> {
        self.table.map(Usage::ratio)
    }
}

/// An event, and the node that has reported it. The node is empty in the view of one node.
#[derive(Clone, Debug)]
pub(crate) struct Logged {
    pub node: String,
    pub failure: Failure,
    /// As the agent has sent it, for a recording of one node.
    pub line: String,
}

/// See the module.
#[derive(Debug)]
pub struct Overview {
    /// True while the first evidence is still arriving, so that causes may change.
    pub is_loading: bool,
    /// What was asked for.
    pub(crate) subject: String,
    pub(crate) time: Time,
    /// An overview has either a verdict or metrics.
    pub(crate) verdict: Option<Verdict>,
    pub(crate) metrics: Option<metrics::Metrics>,
    /// In the order of [`List::ALL`], each with the worst first.
    pub(crate) lists: [Vec<Entry>; 4],
    /// The number of pods that have no row.
    pub(crate) pods_omitted: u64,
    /// Why the figures are incomplete.
    pub(crate) notes: Vec<String>,
    /// Of several nodes: a sample of their events, oldest first.
    pub(crate) events: Vec<Logged>,
    /// Of a file: all its evidence.
    pub(crate) recorded: Option<Box<Answers>>,
}

impl Overview {
    /// A number that changes when a finding begins or ends, or a node falls silent.
    pub fn signature(&self) -> u64 {
        let findings = self.list(List::Findings).iter().map(|of| &of.key);
        let nodes = self.verdict.iter().flat_map(|of| &of.nodes);
        let silent = nodes.flat_map(|of| &of.unanswered);
        let mut hasher = DefaultHasher::new();
        let names: BTreeSet<&String> = findings.chain(silent.map(|of| &of.node)).collect();
        names.hash(&mut hasher);
        hasher.finish()
    }

    pub(crate) fn list(&self, list: List) -> &[Entry] {
        &self.lists[list as usize]
    }

    /// The row's worst finding.
    pub(crate) fn worst(&self, entry: &Entry) -> Option<&Finding> {
        let verdict = self.verdict.as_ref()?;
        verdict.findings.get(*entry.findings.first()?)
    }
}

fn is_of_slow_calls(total: &Total) -> bool {
    total.kind.ends_with("_slow")
}

/// `NS/NAME` of the workload of a pod. A pod without a controller is its own workload.
pub(crate) fn workload(pod: &str) -> &str {
    workload_by_name(pod).unwrap_or(pod)
}

/// The table that is nearest to its limit.
pub(crate) fn fullest(tables: &[Table]) -> Option<Usage> {
    let limited = tables.iter().filter(|of| of.limits[2] > 0);
    let usages = limited.filter_map(|of| {
        Some(Usage {
            entries: of.entries?,
            limit: of.limits[2],
        })
    });
    usages.max_by(|a, b| a.ratio().total_cmp(&b.ratio()))
}
