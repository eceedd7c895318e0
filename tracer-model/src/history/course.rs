//! All that is known of a finding from its start to its end, or until now.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    ops::Not,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Time;

/// Most pods in [`Ties`].
const PODS: usize = 64;
/// Most items in each of its other sets.
const ITEMS: usize = 20;

/// The totals of a finding, and its links to other findings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Course {
    /// What has failed. Calls are those of the finding's rows in the table of calls.
    pub totals: Vec<Total>,
    /// What changed on its path shortly before it began.
    pub changed: Vec<PathChange>,
    /// Where the latest trace saw its packets end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<TracedLoss>,
    /// The finding of the same node that took over its failures.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part_of: Option<u64>,
    /// What it may have in common with other findings.
    pub ties: Ties,
    /// Up to 256 affected pods, by `NS/NAME`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pods: BTreeMap<String, PodCourse>,
}

/// The latest pod with a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PodCourse {
    /// The time from its first failure to this entry.
    pub milliseconds: u64,
}

/// How often one kind of thing has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Total {
    /// The number.
    pub count: u64,
    /// What is counted, such as `lookups failed`.
    pub what: String,
    /// The singular of `what`.
    pub singular: String,
    /// True if not all could be counted.
    pub at_least: bool,
    /// True for packets, and for what a server counts. The clients count the same failures as calls.
    #[serde(skip_serializing_if = "Not::not")]
    pub indirect: bool,
    /// The failures by the namespace of their pod, for up to 32 namespaces.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub namespaces: BTreeMap<String, u64>,
    /// The same by `NS/NAME`, for up to 256 pods. A story does not have it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pods: BTreeMap<String, u64>,
    /// Of `pods`, the failures of earlier pods with the same name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier_pods: BTreeMap<String, u64>,
}

/// What a trace on the client's node showed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TracedLoss {
    /// When it ended, RFC 3339, UTC.
    pub time: Time,
    /// How many packets ended where.
    pub text: String,
}

/// A change on the path of the failing calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PathChange {
    /// When it happened, RFC 3339, UTC.
    pub time: Time,
    /// What has changed, such as `route` or `network_policy`. Older agents did not write it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub kind: String,
    /// The change alone.
    pub what: String,
    /// The whole line: `4 s before the first failure, …`.
    pub text: String,
}

/// By these a timeline recognises the findings of one fault, on one node or on several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Ties {
    /// The best cause that it has had.
    pub cause: String,
    /// How much `cause` explains: 0 if it is unknown, 1 if it is inferred or partial, else 2.
    pub rank: u8,
    /// The cause's family with each object at fault.
    pub faults: BTreeSet<String>,
    /// The pods whose own calls fail. Empty if the clients are elsewhere.
    pub pods: BTreeSet<String>,
    /// The addresses of the clients.
    pub clients: BTreeSet<IpAddr>,
    /// Where the packets were sent.
    pub endpoints: BTreeSet<SocketAddr>,
    /// The `endpoints` with clients on other nodes.
    pub witnessed: BTreeSet<SocketAddr>,
    /// The Services that were called.
    pub services: BTreeSet<String>,
    /// The pods that were called.
    pub servers: BTreeSet<String>,
    /// The nodes of `servers`.
    pub server_nodes: BTreeSet<String>,
    /// The servers that may fail only because their own calls do.
    pub waits_for: BTreeSet<String>,
}

impl Ties {
    /// The rank of an observed cause that needs no other node.
    pub const EXPLAINED: u8 = 2;

    /// Adds those of a later look. A better cause starts anew, because it may have separated two faults. Of two known
    /// causes, that one is better which has held longer: a Service without pods is a firewall rule until it has a name.
    pub fn add(&mut self, later: &Self, has_held_longer: bool) {
        if later.cause != self.cause && (self.rank == 0 || later.rank > 0 && has_held_longer) {
            *self = Self {
                cause: later.cause.clone(),
                ..Self::default()
            };
        }
        if later.cause == self.cause {
            self.rank = self.rank.max(later.rank);
            fill(&mut self.faults, &later.faults, ITEMS);
            fill(&mut self.waits_for, &later.waits_for, ITEMS);
        }
        fill(&mut self.pods, &later.pods, PODS);
        fill(&mut self.clients, &later.clients, ITEMS);
        fill(&mut self.endpoints, &later.endpoints, ITEMS);
        fill(&mut self.witnessed, &later.witnessed, ITEMS);
        fill(&mut self.services, &later.services, ITEMS);
        fill(&mut self.servers, &later.servers, ITEMS);
        fill(&mut self.server_nodes, &later.server_nodes, ITEMS);
    }

    /// True if its cause is this one, or a more exact kind of it.
    pub fn is_of_family(&self, family: &str) -> bool {
        (self.faults.iter()).any(|key| key.split(' ').next() == Some(family))
    }
}

fn fill<T: Clone + Ord>(set: &mut BTreeSet<T>, more: &BTreeSet<T>, most: usize) {
    let new = more.difference(set).take(most.saturating_sub(set.len()));
    let new: Vec<T> = new.cloned().collect();
    set.extend(new);
}
