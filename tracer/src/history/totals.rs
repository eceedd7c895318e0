//! How often a finding has failed from its start to its end.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tracer_diagnosis::timeline::totals::Words;
use tracer_model::{event::FailureKind, history};

use super::{
    batches::{Batch, INDIRECT, words},
    observed::Total,
};

/// Most namespaces that are counted apart.
const NAMESPACES: usize = 32;
/// The same for pods.
pub const PODS: usize = 256;

/// How often one kind of thing failed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Count {
    /// `lookup failed`, `lookups failed`.
    pub words: (String, String),
    /// In earlier episodes, or according to events.
    pub before: u64,
    /// In the present episode.
    pub now: u64,
    /// Of these, those before the finding began, and those that another finding has taken over.
    pub earlier: u64,
    /// True if it rests on events, of which some were missing.
    pub is_lower_bound: bool,
    /// How many events there were. A dead endpoint's counter is gone before its last failures are read.
    pub events: u64,
    /// Those by namespace.
    namespaces: BTreeMap<String, u64>,
    /// Those by pod.
    pods: BTreeMap<String, u64>,
    /// Of these, those of earlier pods with the same name.
    earlier_pods: BTreeMap<String, u64>,
    /// True if some events were missing.
    lacks_events: bool,
    /// The counter that `now` is from.
    #[serde(skip)]
    pub counter: Option<FailureKind>,
}

impl Count {
    /// Replaces its part of a batch.
    pub fn recount(&mut self, batch: &Batch, [had, has]: [u64; 2], is_of_earlier_pod: bool) {
        self.lacks_events |= batch.is_sampled;
        if had == has {
            return;
        }
        self.events = (self.events + has).saturating_sub(had);
        self.earlier += had.saturating_sub(has);
        let change = |counts: &mut BTreeMap<String, u64>, name: &str, most| {
            let count = (counts.remove(name).unwrap_or_default() + has).saturating_sub(had);
            if count > 0 && counts.len() < most {
                counts.insert(name.to_owned(), count);
            }
        };
        let (namespace, _) = batch.pod.split_once('/').unwrap_or_default();
        change(&mut self.namespaces, namespace, NAMESPACES);
        change(&mut self.pods, &batch.pod, PODS);
        if !self.pods.contains_key(&*batch.pod) {
            self.earlier_pods.remove(&*batch.pod);
        } else if is_of_earlier_pod {
            change(&mut self.earlier_pods, &batch.pod, PODS);
        }
    }

    /// Another pod has this name from now on.
    pub fn replace_pod(&mut self, pod: &str) {
        self.earlier_pods
            .extend(self.pods.get(pod).map(|count| (pod.to_owned(), *count)));
    }

    /// The result. `uncounted`: connects that failed after their counter was last read.
    pub fn total(&self, uncounted: u64) -> history::Total {
        let is_connect = matches!(self.counter, Some(FailureKind::Connect(_)));
        let counted = self.before + self.now + if is_connect { uncounted } else { 0 };
        let counted = counted.saturating_sub(self.earlier);
        history::Total {
            count: counted.max(self.events),
            what: self.words.1.clone(),
            singular: self.words.0.clone(),
            at_least: self.is_lower_bound || self.lacks_events && self.events > counted,
            indirect: INDIRECT.iter().any(|words| words.1 == self.words.1),
            namespaces: self.namespaces.clone(),
            pods: self.pods.clone(),
            earlier_pods: self.earlier_pods.clone(),
        }
    }
}

/// The count of this kind. It is added if there is none.
pub fn of_kind(counts: &mut Vec<Count>, kind: FailureKind) -> &mut Count {
    of_words(counts, words(kind))
}

/// The same by its words.
pub fn of_words(counts: &mut Vec<Count>, (one, many): Words) -> &mut Count {
    let place = counts.iter().position(|count| count.words.1 == many);
    let place = place.unwrap_or_else(|| {
        counts.push(Count {
            words: (one.to_owned(), many.to_owned()),
            ..Count::default()
        });
        counts.len() - 1
    });
    &mut counts[place]
}

/// Takes the present value of a counter, which may have begun anew.
pub fn update(counts: &mut Vec<Count>, total: Total) -> &mut Count {
    let count = of_kind(counts, total.kind);
    if total.failed < count.now {
        count.before += count.now;
    }
    (count.now, count.counter) = (total.failed, Some(total.kind));
    count
}
