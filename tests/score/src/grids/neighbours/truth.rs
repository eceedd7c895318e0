//! The right answer for a cell. It is saved as JSON, so that a recording can be graded again.

use cluster::{
    grade::label,
    layout::{Family, node_name},
    places::{cell::Hop, pair, path::Host},
};
use serde::{Deserialize, Serialize};

use super::{
    cell::{Cell, Kind, Site},
    entry::Entry,
    fault,
    script::Script,
};

#[derive(Serialize, Deserialize)]
pub struct Truth {
    pub kind: Kind,
    /// True for an entry of a forwarding table.
    pub is_fdb: bool,
    /// The name of the node, or of the pod's Deployment, that has the entry.
    pub holder: String,
    /// The addresses and names that identify the entry. A finding needs one of them.
    pub keys: Vec<String>,
    /// The table and the chain that drop the packets.
    pub rule: Vec<String>,
    /// Where the packets may get lost.
    pub hops: Vec<String>,
    pub commands: Vec<String>,
}

impl Truth {
    pub fn of(cell: &Cell, entry: &Entry, script: &Script) -> Self {
        let (flow, receiver) = (cell.flow, cell.flow.node(cell.ends()[1]));
        let (holder, node) = match entry.holder.host {
            Host::Pod(end) => (pair::deployment(&cell.calls(), end), flow.node(end)),
            Host::Node(node) => (node_name(node), node),
            Host::Underlay => unreachable!("the underlay holds no entry"),
        };
        let mac = entry.owner.mac.clone();
        let keys = match cell.site {
            Site::BridgeFdb => vec![mac],
            Site::TunnelFdb => vec![
                mac,
                node_name(receiver),
                Family::V4.machine(receiver).to_string(),
            ],
            _ => vec![entry.address.to_string()],
        };
        let mut hops = vec![flow.hop(entry.holder.host), flow.hop(entry.owner.host)];
        if cell.site.is_between_nodes() {
            hops.push(Hop::Network);
        } else {
            hops.push(flow.hop(Host::Node(node)));
        }
        Self {
            kind: cell.kind,
            is_fdb: cell.site.is_fdb(),
            holder,
            keys,
            rule: cell
                .rule
                .iter()
                .flat_map(|_| fault::rule_names(cell))
                .collect(),
            hops: hops.iter().map(label).collect(),
            commands: script.lines(),
        }
    }

    pub fn summary(&self) -> String {
        let (kind, holder) = (label(&self.kind), &self.holder);
        let table = if self.is_fdb {
            "forwarding"
        } else {
            "neighbour"
        };
        let line = format!(
            "{kind}: the {table} entry of {holder} for {}",
            self.keys.join(" or ")
        );
        [&[line], &self.rule[..]].concat().join(", ")
    }
}
