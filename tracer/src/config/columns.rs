//! `--sort`: the columns of the tables that `tracer top` shows.

use std::str::FromStr;

pub use tracer_top::column::Column;

/// `--sort`: a column of the table of pods or of the table of nodes. Which table is shown is not yet known when the
/// flag is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sort {
    pods: Option<Column>,
    nodes: Option<NodeColumn>,
}

impl Default for Sort {
    fn default() -> Self {
        Self {
            pods: Some(Column::default()),
            nodes: Some(NodeColumn::default()),
        }
    }
}

impl Sort {
    /// The column of the table of pods.
    pub fn pods(self) -> Result<Column, String> {
        let own = self.pods;
        own.ok_or_else(|| "such a column has only the table of --prometheus".into())
    }

    /// The column of the table of nodes.
    pub fn nodes(self) -> Result<NodeColumn, String> {
        let names = NodeColumn::ALL.map(|(_, name)| name).join(", ");
        let own = self.nodes;
        own.ok_or_else(|| format!("with --prometheus the columns are {names}"))
    }
}

impl FromStr for Sort {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        let (pods, nodes) = (s.parse::<Column>(), s.parse::<NodeColumn>());
        match (pods, nodes) {
            (Err(error), Err(other)) => Err(format!("{error}; {other}")),
            (pods, nodes) => Ok(Self {
                pods: pods.ok(),
                nodes: nodes.ok(),
            }),
        }
    }
}

/// A column of the table of nodes, and the order that it gives them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeColumn {
    /// By name.
    Node,
    /// Nodes that cannot be scraped first, then the oddest.
    #[default]
    Oddness,
    /// Share of the lookups that failed.
    Dns,
    /// Share of the TCP connects that failed.
    Connect,
    /// Refused neighbour entries.
    Refused,
    /// Retransmitted TCP segments.
    Retransmits,
    /// Failures of other nodes when they connect to this one.
    Towards,
    /// Used share of the neighbour table, of the fuller one of the two.
    Table,
    /// Share of the names that got no address.
    Names,
}

impl NodeColumn {
    /// In the order of the table. The reason is the last column.
    pub const ALL: [(Self, &'static str); 9] = [
        (Self::Node, "node"),
        (Self::Oddness, "oddness"),
        (Self::Dns, "dns-failed%"),
        (Self::Connect, "connect-failed%"),
        (Self::Refused, "refused"),
        (Self::Retransmits, "resent"),
        (Self::Towards, "failed-towards"),
        (Self::Table, "table%"),
        (Self::Names, "name%"),
    ];
}

impl FromStr for NodeColumn {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        let matches = |(_, name): &&(Self, &str)| name.eq_ignore_ascii_case(s);
        Self::ALL.iter().find(matches).map(|c| c.0).ok_or_else(|| {
            let names = Self::ALL.map(|(_, name)| name).join(", ");
            format!("with --prometheus the columns are {names}")
        })
    }
}
