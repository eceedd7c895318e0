//! What the history keeps of an entry.

use serde::{Deserialize, Serialize};
use tracer_model::{
    history::{Entry, NAMED_PODS},
    text::printable,
};

use super::{clock::Moment, observed::Observed};

/// An entry with what the answer leaves out.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// When it happened.
    pub at: Moment,
    /// The entry; its time is written when somebody asks.
    pub entry: Entry,
    /// The pods that the entry does not name.
    pub more_pods: Vec<String>,
}

impl Record {
    /// A start without a number.
    pub fn of(at: Moment, of: &Observed) -> Self {
        let (pods, more_pods) = named(&of.pods);
        let entry = Entry {
            rule: of.rule.into(),
            subject: of.subject.clone(),
            cause: of.cause.to_owned(),
            hop: of.hop.to_owned(),
            headline: printable(&of.headline).into_owned(),
            hit: printable(&of.hit).into_owned(),
            severity: of.severity,
            pod_count: of.pods.len() as u64,
            pods,
            blamed_pod: of.blamed_pod.clone(),
            sentence: printable(&of.sentence).into_owned(),
            next: printable(&of.next).into_owned(),
            figures: of.figures.clone(),
            ..Entry::default()
        };
        Self {
            at,
            entry,
            more_pods,
        }
    }

    /// True if it is about this pod, `NS/NAME`: affected, or named as the cause.
    pub fn names(&self, pod: &str) -> bool {
        let Entry { pods, figures, .. } = &self.entry;
        pods.iter().chain(&self.more_pods).any(|of| of == pod)
            || figures.values().any(|value| value == pod)
    }
}

/// The pods that an entry names, and the others: sorted, because then they take a quarter of the space when compressed.
pub fn named(pods: &[String]) -> (Vec<String>, Vec<String>) {
    let (named, more) = pods.split_at(pods.len().min(NAMED_PODS));
    let mut more = more.to_vec();
    more.sort_unstable();
    (named.to_vec(), more)
}
