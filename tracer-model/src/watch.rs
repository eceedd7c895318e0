//! What `kubectl tracer top` and `tracer watch` send each other. The command runs as long as the view is open, and answers
//! each line of its input.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    ops::Not,
};

use serde::{Deserialize, Serialize};

use crate::{
    event::Signal,
    flow::Side,
    question::Scope,
    snapshot::{Figures, Snapshot},
};

/// A pod with so many neighbour entries is listed before the pods that are merely busy.
const MANY_NEIGHBOURS: u32 = 10;

/// A line of input. An empty line only keeps the command running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub enum Request {
    /// The answer is one line with the snapshot.
    Snapshot,
    /// The answer is one line with an observation, and one with [`NodeCalls`].
    Report {
        /// The words of `tracer report`.
        subjects: Vec<String>,
        /// Most bytes of the observation.
        limit: usize,
        /// Most pods of the second line.
        pods: usize,
    },
}

/// The calls that a client has made in the window. The numbers are small, so that sums over a cluster cannot overflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Calls {
    /// DNS lookups, without those that show neither that DNS works nor that it fails.
    pub lookups: u32,
    /// Those that failed.
    pub lookups_failed: u32,
    /// Lookups that got records, and those in `names_unresolved`.
    pub names: u32,
    /// Lookups of applications for which no name of the search list had an address.
    pub names_unresolved: u32,
    /// TCP connects.
    pub connects: u32,
    /// Those that failed.
    pub connects_failed: u32,
    /// An estimate of the requests on established connections. Only the judge can decide which of them failed.
    pub requests: u32,
}

impl Calls {
    /// Without the requests. `unresolved`: the client's lookups that got no address.
    pub fn of(figures: &Figures, unresolved: u64) -> Self {
        let count = |signal: Signal| {
            let episodes = || figures.episodes.iter().filter(|of| of.signal == signal);
            // An older agent reports the attempts only with failures.
            let of_episodes = episodes().map(|of| of.recent_attempts).max();
            let all = figures.recent_attempts.get(signal.name()).copied();
            let failed = episodes().fold(0, |sum: u64, of| sum.saturating_add(of.recent_failed));
            let all = all.or(of_episodes).unwrap_or(0).max(failed);
            (narrow(all), narrow(failed))
        };
        let (lookups, lookups_failed) = count(Signal::Dns);
        let (connects, connects_failed) = count(Signal::Connect);
        let found = figures
            .recent_found
            .map_or(lookups - lookups_failed, narrow);
        Self {
            lookups,
            lookups_failed,
            names: found.saturating_add(narrow(unresolved)),
            names_unresolved: narrow(unresolved),
            connects,
            connects_failed,
            requests: 0,
        }
    }

    fn add(&mut self, more: Self) {
        for (sum, more) in [
            (&mut self.lookups, more.lookups),
            (&mut self.lookups_failed, more.lookups_failed),
            (&mut self.names, more.names),
            (&mut self.names_unresolved, more.names_unresolved),
            (&mut self.connects, more.connects),
            (&mut self.connects_failed, more.connects_failed),
            (&mut self.requests, more.requests),
        ] {
            *sum = sum.saturating_add(more);
        }
    }
}

fn narrow(count: u64) -> u32 {
    count.try_into().unwrap_or(u32::MAX)
}

/// The calls of one pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodCalls {
    /// `NS/NAME`.
    pub pod: String,
    /// True if it no longer exists.
    #[serde(skip_serializing_if = "Not::not")]
    pub deleted: bool,
    /// Its entries in the neighbour tables.
    pub neighbours: u32,
    /// What it has called.
    #[serde(flatten)]
    pub calls: Calls,
}

/// The calls of those pods of a node that a question is about. An observation lacks the pods that work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeCalls {
    /// Those with most failures first, then those with many neighbour entries, then the busiest.
    pub pods: Vec<PodCalls>,
    /// The number of pods beyond the limit.
    pub pods_omitted: u32,
    /// The sum of their calls.
    pub omitted: Calls,
    /// How long the viewer should wait before it asks again, so that the answers cost the agent little CPU time.
    pub pause_ms: u32,
}

impl NodeCalls {
    /// With at most `most` pods. The callers of a Service may be any pod.
    pub fn of(snapshot: &Snapshot, scope: &Scope, most: usize) -> Self {
        let figures = snapshot.pods.iter().map(|of| {
            let name = format!("{}/{}", of.namespace, of.pod);
            let unresolved = snapshot.node_facts.names.unresolved(Some(&name));
            let tables = of.figures.neighbour.values();
            let entries = tables.fold(0, |sum: u64, of| sum.saturating_add(of.entries));
            (name, (Calls::of(&of.figures, unresolved), narrow(entries)))
        });
        let mut by_name: BTreeMap<String, (Calls, u32)> = figures.collect();
        for flow in snapshot.flows.iter() {
            // A proxy in the pod sends each request again.
            let is_call = flow.side == Side::Client && !flow.via_proxy && !flow.is_inside_pod();
            if let Some((calls, _)) = by_name.get_mut(&flow.pod).filter(|_| is_call) {
                calls.requests = calls.requests.saturating_add(narrow(flow.traffic.calls()));
            }
        }
        let deleted: HashSet<&String> = snapshot.deleted_pods.iter().collect();
        let has_all = scope.has_node(&snapshot.node) || scope.asks_all_nodes();
        let mut pods: Vec<PodCalls> = by_name
            .into_iter()
            .filter(|(pod, _)| has_all || scope.has_pod(pod))
            .map(|(pod, (calls, neighbours))| PodCalls {
                deleted: deleted.contains(&pod),
                pod,
                neighbours,
                calls,
            })
            .collect();
        pods.sort_by_key(
            |PodCalls {
                 calls,
                 deleted,
                 neighbours,
                 ..
             }| {
                let failed = calls.lookups_failed.saturating_add(calls.connects_failed);
                let all = calls.lookups.saturating_add(calls.connects);
                Reverse((
                    failed,
                    calls.names_unresolved,
                    neighbours / MANY_NEIGHBOURS,
                    !deleted,
                    all.max(calls.requests),
                ))
            },
        );
        let mut all = Self {
            pods,
            ..Self::default()
        };
        all.truncate(most);
        all
    }

    /// Keeps at most so many pods, and the sum of the others.
    pub fn truncate(&mut self, most: usize) {
        for pod in self.pods.drain(most.min(self.pods.len())..) {
            self.pods_omitted = self.pods_omitted.saturating_add(1);
            self.omitted.add(pod.calls);
        }
        self.pods.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        question::Subject,
        snapshot::{Episode, Pod},
    };

    fn pod(namespace: &str, name: &str, connects: u64, refused: u64) -> Pod {
        let episode = Episode {
            signal: Signal::Connect.name().into(),
            recent_failed: refused,
            ..Episode::default()
        };
        Pod {
            namespace: namespace.into(),
            pod: name.into(),
            figures: Figures {
                recent_attempts: [("connect".to_owned(), connects)].into(),
                episodes: vec![episode],
                ..Figures::default()
            },
        }
    }

    #[test]
    fn limit_keeps_the_failing_pods_of_the_scope_and_the_sum_of_the_others() {
        let snapshot = Snapshot {
            pods: vec![
                pod("shop", "busy", u64::MAX, 0),
                pod("shop", "failing", 9, 4),
                pod("shop", "quiet", 1, 0),
                pod("other", "failing", 50, 50),
            ],
            deleted_pods: vec!["shop/failing".into()],
            ..Snapshot::default()
        };
        let scope = Scope::from_iter([Subject::Namespace("shop".into())]);
        let node = NodeCalls::of(&snapshot, &scope, 1);
        let [only] = &node.pods[..] else {
            panic!("{node:?}");
        };
        assert_eq!((&*only.pod, only.deleted), ("shop/failing", true));
        assert_eq!((only.calls.connects_failed, only.calls.connects), (4, 9));
        assert_eq!((node.pods_omitted, node.omitted.connects), (2, u32::MAX));
    }
}
