//! The calls of the window that have no established connection, by pod and peer: connects, datagrams and lookups. Like
//! [flows](crate::flow), they come from counters, so they do not depend on events.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::Not,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{flow::Side, past::Past};

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
pub(crate) const fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// The connects of one pod to one address that have failed, or still wait.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Connects {
    /// `NS/NAME`.
    pub pod: String,
    /// True if a later pod on this node has that name by now.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub pod_replaced: bool,
    /// The address that the pod called, as in a flow. `0.0.0.0:0` stands for all those that were left out for a limit.
    pub called: SocketAddr,
    /// Those that have ended, by result: `refused`, `timeout`, `unreachable` or `other`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failed: BTreeMap<String, u64>,
    /// Those that have had no answer for a second or more, and have not ended.
    #[serde(default)]
    pub waiting: u64,
    /// The part of `waiting` that has had none for 10 s. These have events.
    #[serde(default)]
    pub overdue: u64,
    /// The longest wait of a `waiting` connect.
    #[serde(default)]
    pub longest_wait_seconds: f64,
    /// What such calls did before. As in a flow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub past: Option<Box<Past>>,
}

impl Connects {
    /// The sum of `failed`.
    pub fn all_failed(&self) -> u64 {
        self.failed.values().copied().fold(0, u64::saturating_add)
    }

    /// True if it stands for all addresses that were left out.
    pub const fn is_sum(&self) -> bool {
        self.called.ip().is_unspecified() && self.called.port() == 0
    }

    /// If some must be left out, those with the highest value stay.
    pub fn importance(&self) -> (bool, u64) {
        let all = self.all_failed().saturating_add(self.waiting);
        (self.overdue > 0, all)
    }

    /// Adds the figures of others.
    pub fn add(&mut self, more: &Self) {
        for (result, count) in &more.failed {
            let sum = self.failed.entry(result.clone()).or_default();
            *sum = sum.saturating_add(*count);
        }
        self.waiting = self.waiting.saturating_add(more.waiting);
        self.overdue = self.overdue.saturating_add(more.overdue);
        self.longest_wait_seconds = self.longest_wait_seconds.max(more.longest_wait_seconds);
    }

    /// Replaces all but the first `kept` by one sum for each pod, so that the pods' totals stay right.
    pub fn sum_up_after(all: &mut Vec<Self>, kept: usize) {
        let mut sums = BTreeMap::new();
        for mut own in all.split_off(kept.min(all.len())) {
            (own.called, own.past) = ((Ipv4Addr::UNSPECIFIED, 0).into(), None);
            sums.entry((own.pod.clone(), own.pod_replaced))
                .and_modify(|sum: &mut Self| sum.add(&own))
                .or_insert(own);
        }
        all.extend(sums.into_values());
    }
}

/// The UDP datagrams between one pod and one peer, at one port of the server. DNS is left out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Datagrams {
    /// `NS/NAME`.
    pub pod: String,
    /// True if a later pod on this node has that name by now.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub pod_replaced: bool,
    /// The end that the pod is. The client is the end that sent first.
    pub side: Side,
    /// The other end as the pod's socket sees it.
    pub address: IpAddr,
    /// The server's port.
    pub port: u16,
    /// True for the sum of the peers that got no row of their own. Its address is `0.0.0.0`, and its port may be 0. It may also
    /// have a part of the counts of peers that have a row.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub merged: bool,
    /// The datagrams that the pod has sent.
    #[serde(default)]
    pub sent: u64,
    /// The datagrams that have reached its socket.
    #[serde(default)]
    pub received: u64,
    /// The payload of `sent`.
    #[serde(default)]
    pub bytes_sent: u64,
    /// The payload of `received`.
    #[serde(default)]
    pub bytes_received: u64,
    /// The errors that the socket was given, by name, such as `ECONNREFUSED`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub errors: BTreeMap<String, u64>,
    /// What such calls did before. As in a flow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub past: Option<Box<Past>>,
}

/// The lookups of one pod that have ended, at the server that it asked first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServerLookups {
    /// `NS/NAME`.
    pub pod: String,
    /// True if a later pod on this node has that name by now.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub pod_replaced: bool,
    /// The address that the pod called.
    pub server: SocketAddr,
    /// True for the sum of the servers that got no row of their own, as in [`Datagrams::merged`].
    #[serde(default, skip_serializing_if = "Not::not")]
    pub merged: bool,
    /// All of them.
    #[serde(default)]
    pub lookups: u64,
    /// Those that count as failed in the pod's figures.
    #[serde(default)]
    pub failed: u64,
    /// Those that got an answer, which may be an error.
    #[serde(default)]
    pub answered: u64,
    /// The mean time of those that got an answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_seconds: Option<f64>,
    /// What such calls did before. As in a flow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub past: Option<Box<Past>>,
}

/// What is missing in the lists of [`Datagrams`] and [`ServerLookups`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RowsCut {
    /// Rows of datagrams that were merged or left out to limit the size of the list.
    pub datagrams: u64,
    /// The same for the rows of lookups.
    pub lookups: u64,
    /// Datagrams, errors and lookups of the window that are in no row, because the kernel's map was full.
    pub uncounted: u64,
}

impl RowsCut {
    /// True if nothing is missing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
