//! An overview from metrics. They have figures and a comparison of nodes, but no evidence for a verdict, no events and no calls.

use serde_json::Value;
use tracer_model::{text::printable, time::Time};

use super::{Entry, List, Overview, State};

/// A node or a pod.
#[derive(Debug)]
pub struct Row {
    /// A node's name, or `NS/NAME`.
    pub name: String,
    /// The node that it is, or runs on.
    pub node: String,
    /// How bad it is.
    pub state: State,
    /// What fails; empty if nothing does.
    pub reason: String,
    /// One figure for each column of its list.
    pub cells: Vec<String>,
    /// More lines for its page.
    pub details: Vec<String>,
}

/// What an overview from metrics has instead of a verdict.
#[derive(Debug)]
pub struct Metrics {
    /// The server, without secrets.
    pub source: String,
    /// When the figures were read.
    pub time: Time,
    /// The result of the comparison.
    pub summary: String,
    /// The titles of the nodes' figures.
    pub node_columns: &'static [&'static str],
    /// The titles of the pods' figures.
    pub pod_columns: &'static [&'static str],
    /// The only node of which the pods were read.
    pub pods_of: Option<String>,
    /// The number of its pods that have no row.
    pub pods_omitted: u64,
    /// What the key `x` saves.
    pub json: Value,
}

impl Metrics {
    /// The rows come with the worst first. `warnings` are problems with the figures.
    pub fn overview(self, nodes: Vec<Row>, pods: Vec<Row>, warnings: Vec<String>) -> Overview {
        let plain = |text: &str| printable(text).into_owned();
        let entry = |row: Row| Entry {
            key: plain(&row.name),
            name: plain(&row.name),
            node: plain(&row.node),
            state: row.state,
            cause: plain(&row.reason),
            cells: row.cells.iter().map(|cell| plain(cell)).collect(),
            details: row.details.iter().map(|line| plain(line)).collect(),
            ..Entry::default()
        };
        let entries = |rows: Vec<Row>| -> Vec<Entry> { rows.into_iter().map(entry).collect() };
        Overview {
            is_loading: false,
            subject: self.source.clone(),
            time: self.time,
            verdict: None,
            lists: [Vec::new(), entries(nodes), Vec::new(), entries(pods)],
            pods_omitted: self.pods_omitted,
            notes: warnings,
            events: Vec::new(),
            recorded: None,
            metrics: Some(self),
        }
    }

    pub(crate) const fn columns(&self, list: List) -> &'static [&'static str] {
        match list {
            List::Nodes => self.node_columns,
            List::Findings | List::Workloads | List::Pods => self.pod_columns,
        }
    }
}
