//! What a finding has counted from its start on, in all and for each pod.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tracer_diagnosis::timeline::totals::{Words, is_indirect};
use tracer_model::history::{PodCourse, Total};

use super::{clock::Moment, failed::Failed};

/// Most namespaces that are counted apart.
const NAMESPACES: usize = 32;
/// The same for pods.
const PODS: usize = 256;
/// Most uids that are remembered for one name.
const UIDS: usize = 4;

/// See the module.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    /// One for each kind of failure.
    pub all: Vec<Total>,
    /// By `NS/NAME`.
    pub pods: BTreeMap<String, Pod>,
}

/// The pods that have had one name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Pod {
    /// The latest comes last.
    pub uids: Vec<String>,
    /// The first failure of the latest.
    pub first: Option<Moment>,
}

impl Totals {
    fn total(&mut self, (singular, what): Words) -> &mut Total {
        let place = self.all.iter().position(|total| total.what == what);
        let place = place.unwrap_or_else(|| {
            self.all.push(Total {
                what: what.to_owned(),
                singular: singular.to_owned(),
                indirect: is_indirect(what),
                ..Total::default()
            });
            self.all.len() - 1
        });
        &mut self.all[place]
    }

    fn pod(&mut self, name: &str) -> Option<&mut Pod> {
        let fits = self.pods.len() < PODS || self.pods.contains_key(name);
        (fits && !name.is_empty()).then(|| self.pods.entry(name.to_owned()).or_default())
    }

    pub fn add(&mut self, failed: &Failed) {
        let name = &failed.row.pod;
        if let Some((uid, pod)) = failed.uid.as_ref().zip(self.pod(name))
            && !pod.uids.contains(uid)
        {
            pod.uids.push(uid.clone());
            pod.uids.drain(..pod.uids.len().saturating_sub(UIDS));
            if pod.uids.len() > 1 {
                pod.first = None;
                for total in &mut self.all {
                    let so_far = total.pods.get(name).map(|count| (name.clone(), *count));
                    total.earlier_pods.extend(so_far);
                }
            }
        }
        self.change(failed, u64::saturating_add);
    }

    /// Takes back what was added.
    pub fn remove(&mut self, failed: &Failed) {
        self.change(failed, u64::saturating_sub);
    }

    fn change(&mut self, Failed { row, uid, count }: &Failed, apply: fn(u64, u64) -> u64) {
        let latest = self.pods.get(&row.pod).and_then(|pod| pod.uids.last());
        let is_of_earlier_pod = uid
            .as_ref()
            .zip(latest)
            .is_some_and(|(own, latest)| own != latest);
        let total = self.total(row.words);
        total.count = apply(total.count, *count);
        let Some((namespace, _)) = row.pod.split_once('/') else {
            return;
        };
        let change = |counts: &mut BTreeMap<String, u64>, name: &str, most| {
            let count = apply(counts.remove(name).unwrap_or_default(), *count);
            if count > 0 && counts.len() < most {
                counts.insert(name.to_owned(), count);
            }
        };
        change(&mut total.namespaces, namespace, NAMESPACES);
        change(&mut total.pods, &row.pod, PODS);
        if is_of_earlier_pod {
            change(&mut total.earlier_pods, &row.pod, PODS);
        }
    }

    /// Makes this total a lower bound.
    pub fn mark_incomplete(&mut self, words: Words) {
        self.total(words).at_least = true;
    }

    /// Makes all totals lower bounds.
    pub fn mark_all_incomplete(&mut self) {
        for total in &mut self.all {
            total.at_least = true;
        }
    }

    /// Notes a failure of the latest pod with this name.
    pub fn note_failure(&mut self, name: &str, at: Moment) {
        if let Some(pod) = self
            .pod(name)
            .filter(|pod| pod.first.is_none_or(|first| first.is_after(at)))
        {
            pod.first = Some(at);
        }
    }

    /// The first failure of a pod that has replaced another with its name.
    pub fn start_of_recreated(&self, name: &str) -> Option<Moment> {
        self.pods.get(name).filter(|pod| pod.uids.len() > 1)?.first
    }

    /// For how long each pod has failed by this time.
    pub fn courses(&self, last: Moment) -> BTreeMap<String, PodCourse> {
        let course = |(name, pod): (&String, &Pod)| {
            let milliseconds = last.since(pod.first?).as_millis() as u64;
            Some((name.clone(), PodCourse { milliseconds }))
        };
        self.pods.iter().filter_map(course).collect()
    }
}
