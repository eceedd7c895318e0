//! When each workload last got a pod that it did not have before. An agent that starts knows no earlier pods.

use std::collections::{BTreeMap, VecDeque};

use tracer_model::fails::ROLLOUT;

/// Most pods that are remembered of one workload. A node runs at most 250.
const MOST: usize = 256;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Rollouts(BTreeMap<Box<str>, Pods>);

#[derive(Debug, Default, PartialEq)]
struct Pods {
    names: VecDeque<Box<str>>,
    /// The first call of the first pod of the latest rollout, in seconds since 1970.
    began: Option<u32>,
}

impl Rollouts {
    /// Notes a call of the pod. Returns when the latest rollout of its workload began.
    pub fn note(&mut self, workload: &str, pod: &str, now: u32) -> Option<u32> {
        let pods = self.0.entry(workload.into()).or_default();
        if !pods.names.iter().any(|name| **name == *pod) {
            let is_running = pods.began.is_some_and(|at| now.abs_diff(at) < ROLLOUT);
            if !pods.names.is_empty() && !is_running {
                pods.began = Some(now);
            }
            pods.names.truncate(MOST - 1);
            pods.names.push_front(pod.into());
        }
        pods.began
    }

    pub fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.0.retain(|workload, _| is_kept(workload));
    }
}
