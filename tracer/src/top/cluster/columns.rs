//! Sorts the nodes by a column, and formats the cells.

use std::cmp::Ordering;

use tracer_model::text::printable;

use super::node::{Node, NodeState};
use super::reason::percent;
use crate::config::NodeColumn;

impl NodeColumn {
    /// Names in ascending, figures in descending order. The nodes start in the order "oddest first", and a stable sort
    /// keeps that order among equals.
    pub(super) fn compare(self, a: &Node, b: &Node) -> Ordering {
        let falling = |figure: fn(&Node) -> Option<f64>| {
            // Nodes without a value are at the bottom.
            let value = |node| figure(node).unwrap_or(f64::NEG_INFINITY);
            value(b).total_cmp(&value(a))
        };
        match self {
            Self::Oddness => Ordering::Equal,
            Self::Node => a.name.cmp(&b.name),
            Self::Dns => falling(|n| n.dns.percent()),
            Self::Names => falling(|n| n.dns_unresolved_percent),
            Self::Connect => falling(|n| n.connects.percent()),
            Self::Refused => falling(|n| n.refused),
            Self::Retransmits => falling(|n| n.retransmits),
            Self::Towards => falling(|n| Some(n.towards.failures)),
            Self::Table => falling(|n| n.table_used),
        }
    }

    /// The text of a cell, in printable ASCII without spaces.
    pub(super) fn cell(self, node: &Node) -> String {
        match self {
            Self::Node => printable(&node.name).replace(' ', "_"),
            Self::Oddness => match node.state {
                NodeState::Up if node.score >= 100.0 => format!("{:.0}", node.score),
                NodeState::Up => format!("{:.1}", node.score),
                NodeState::Down => "down".into(),
                NodeState::NoTarget => "gone".into(),
                NodeState::NoAgent => "no-agent".into(),
            },
            Self::Dns => share(node.dns.percent()),
            Self::Names => share(node.dns_unresolved_percent),
            Self::Connect => share(node.connects.percent()),
            Self::Refused => whole(node.refused),
            Self::Retransmits => whole(node.retransmits),
            Self::Towards => whole(Some(node.towards.failures)),
            Self::Table => share(node.table_used.map(|used| 100.0 * used)),
        }
    }
}

/// The cell for a percentage.
pub(super) fn share(share: Option<f64>) -> String {
    share.map_or_else(|| "-".into(), |share| percent(share).replace('%', ""))
}

/// The cell for a count.
pub(super) fn whole(count: Option<f64>) -> String {
    count.map_or_else(|| "-".into(), |count| format!("{:.0}", count + 0.0)) // no "-0"
}
