//! The columns of the lists, and the orders that they give.

use std::cmp::Ordering;

use crate::column::Column;
use crate::overview::{Entry, List, Share};

/// A column, or the order that puts the worst row first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Field {
    #[default]
    Worst,
    Name,
    /// The failed share of the worst kind of call.
    Share,
    Trend,
    Cause,
    Node,
    /// The failed share of the lookups.
    Lookups,
    /// The share of names without an address.
    Names,
    /// The failed share of the connects.
    Connects,
    /// The failed share of the TCP calls.
    Tcp,
    /// The number of calls.
    Calls,
    /// Failed calls a second.
    Rate,
    /// A pod's neighbour entries.
    Entries,
    /// A node's part of all failed calls.
    Gathered,
    /// How full a node's neighbour table is.
    Table,
    Pods,
    Since,
    /// A figure that only the view of one node has.
    Figure(Column),
    /// A figure from metrics, by its place in the row's cells.
    Metric(usize),
}

impl Field {
    /// The order of `--sort`.
    pub const fn of(column: Column) -> Self {
        match column {
            Column::Worst => Self::Worst,
            Column::Cause => Self::Cause,
            Column::Since => Self::Since,
            column => Self::Figure(column),
        }
    }

    /// The orders of a list, each with its name.
    pub fn orders(list: List, has_figures: bool) -> Vec<(Self, &'static str)> {
        let share = (Self::Share, "fail%");
        if list == List::Pods && has_figures {
            let figures = Column::ALL.map(|(column, name)| (Self::of(column), name));
            return [&figures[..], &[share]].concat();
        }
        let own: &[(Self, &str)] = match list {
            List::Nodes => &[(Self::Table, "neighbours"), (Self::Gathered, "failures")],
            List::Findings | List::Workloads => &[(Self::Node, "node"), (Self::Pods, "pods")],
            List::Pods => &[(Self::Node, "node"), (Self::Entries, "neighbours")],
        };
        let common = [
            (Self::Worst, "worst"),
            (Self::Name, "name"),
            share,
            (Self::Lookups, "dns%"),
            (Self::Names, "name%"),
            (Self::Connects, "conn%"),
        ];
        let rest = [
            (Self::Cause, "cause"),
            (Self::Tcp, "tcp%"),
            (Self::Calls, "calls"),
            (Self::Since, "since"),
            (Self::Rate, "fail/s"),
        ];
        [&common[..], own, &rest].concat()
    }

    /// Names in ascending, figures in descending order. The lists come with the worst first, which decides between equal rows.
    pub fn compare(self, a: &Entry, b: &Entry) -> Ordering {
        let falling = |a: Option<f64>, b: Option<f64>| {
            let value = |of: Option<f64>| of.unwrap_or(f64::NEG_INFINITY);
            value(b).total_cmp(&value(a))
        };
        let by_share = |of: fn(&Entry) -> Share| falling(of(a).ratio(), of(b).ratio());
        match self {
            Self::Worst => Ordering::Equal,
            Self::Name => a.name.cmp(&b.name),
            Self::Share | Self::Trend => falling(a.worst_ratio(), b.worst_ratio()),
            Self::Cause => (a.cause.is_empty(), &a.cause).cmp(&(b.cause.is_empty(), &b.cause)),
            Self::Node => a.node.cmp(&b.node),
            Self::Lookups => by_share(|of| of.rates.lookups),
            Self::Names => by_share(|of| of.rates.names),
            Self::Connects => by_share(|of| of.rates.connects),
            Self::Tcp => by_share(|of| of.tcp),
            Self::Calls => b.calls().all.cmp(&a.calls().all),
            Self::Entries => b.neighbours.cmp(&a.neighbours),
            Self::Gathered | Self::Rate => b.calls().failed.cmp(&a.calls().failed),
            Self::Table => falling(a.table_ratio(), b.table_ratio()),
            Self::Pods => (b.pods.failed, b.pods.all).cmp(&(a.pods.failed, a.pods.all)),
            // The most recent failures are at the top.
            Self::Since => b.since.cmp(&a.since),
            Self::Metric(at) => {
                let figure = |of: &Entry| -> Option<f64> {
                    of.cells.get(at)?.trim_start_matches('<').parse().ok()
                };
                falling(figure(a), figure(b))
            }
            Self::Figure(column) => match (&a.figures, &b.figures) {
                (Some(a), Some(b)) => column.compare(a, b),
                (a, b) => b.is_some().cmp(&a.is_some()),
            },
        }
    }
}
