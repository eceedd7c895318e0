//! How often a finding has failed from its start to its end.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};
use tracer_model::{event::FailureKind, history};

use super::{
    batches::{Batches, INDIRECT, Words, words},
    clock::Moment,
    observed::Total,
};

/// Most namespaces that are counted apart.
const NAMESPACES: usize = 32;
/// A batch that no look has reported for so long does not come again.
const BATCH_RETURNS: Duration = Duration::from_mins(5);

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
    /// Of these, those before the finding began.
    pub earlier: u64,
    /// True if it rests on events, of which some were missing.
    pub is_lower_bound: bool,
    /// How many events there were. A dead endpoint's counter is gone before its last failures are read.
    pub events: u64,
    /// Those by namespace.
    namespaces: BTreeMap<String, u64>,
    /// True if some events were missing.
    lacks_events: bool,
    /// The counter that `now` is from.
    #[serde(skip)]
    pub counter: Option<FailureKind>,
    /// The batches that are in `events`, and when each was last reported.
    #[serde(skip)]
    batches: BTreeMap<String, BTreeMap<u64, (u64, Moment)>>,
}

impl Count {
    /// Counts what is new in these batches.
    pub fn add(&mut self, now: Moment, batches: &Batches) {
        self.lacks_events |= batches.is_sampled;
        for (namespace, seconds) in &batches.counts {
            let known = self.batches.entry(namespace.clone()).or_default();
            let mut new = 0;
            for (second, count) in seconds {
                let batch = known.entry(*second).or_default();
                new += count.saturating_sub(batch.0);
                *batch = (batch.0.max(*count), now);
            }
            self.events += new;
            if self.namespaces.len() < NAMESPACES || self.namespaces.contains_key(namespace) {
                *self.namespaces.entry(namespace.clone()).or_default() += new;
            }
        }
        self.batches.retain(|_, known| {
            known.retain(|_, (_, seen)| now.since(*seen) < BATCH_RETURNS);
            !known.is_empty()
        });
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
