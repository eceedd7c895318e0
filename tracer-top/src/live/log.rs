//! The events that the live view keeps, and the filter for them.

use std::{
    collections::{HashSet, VecDeque},
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use tracer_diagnosis::evidence::Failure;

use crate::overview::Logged;

/// Maximum number of events kept.
const HELD: usize = 5_000;

/// Events, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    held: VecDeque<Logged>,
    /// Events lost because they came too fast for this reader.
    pub missed: u64,
}

impl From<Vec<Logged>> for Log {
    fn from(events: Vec<Logged>) -> Self {
        Self {
            held: events.into(),
            missed: 0,
        }
    }
}

impl Log {
    /// Adds an event.
    pub fn push(&mut self, event: Logged) {
        if self.held.len() == HELD {
            self.held.pop_front();
        }
        self.held.push_back(event);
    }

    /// Marks of all events, to recognise those that a new stream repeats.
    pub fn marks(&self) -> HashSet<u64> {
        self.failures().map(mark).collect()
    }

    /// All events, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Logged> {
        self.held.iter()
    }

    /// The same for the judge.
    pub fn failures(&self) -> impl Iterator<Item = &Failure> {
        self.iter().map(|of| &of.failure)
    }
}

/// A hash that identifies an event. The time alone is not enough, because somebody may set the clock.
pub(super) fn mark(failure: &Failure) -> u64 {
    let mut hasher = DefaultHasher::new();
    let kind = failure.kind.to_string();
    (failure.time, kind, &failure.pod, &failure.sentence).hash(&mut hasher);
    hasher.finish()
}

/// True if the event contains this text. `filter` is in lower case.
pub(super) fn shows(Logged { node, failure, .. }: &Logged, filter: &str) -> bool {
    let text = || {
        format!(
            "{node} {} {} {}",
            failure.pod, failure.kind, failure.sentence
        )
    };
    filter.is_empty() || text().to_lowercase().contains(filter)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tracer_diagnosis::evidence::failure::Common;

    use super::*;

    fn failure(second: usize, pod: &str) -> Failure {
        Failure {
            time: std::time::UNIX_EPOCH + std::time::Duration::from_secs(second as u64),
            common: Arc::new(Common {
                kind: "dns_failure".into(),
                pod: format!("shop/{pod}").into(),
                sentence: format!("A name{second}. failed").into(),
                ..Common::default()
            }),
            ..Failure::default()
        }
    }

    fn logged(second: usize, pod: &str) -> Logged {
        Logged {
            node: "n1".into(),
            failure: failure(second, pod),
            line: String::new(),
        }
    }

    #[test]
    fn log_keeps_the_newest_events_and_filters_on_all_fields() {
        let mut log = Log::default();
        for second in 0..HELD + 10 {
            let pod = if second % 2 == 0 { "even" } else { "odd" };
            log.push(logged(second, pod));
        }
        assert_eq!(log.iter().count(), HELD);
        let matching = |filter| log.iter().filter(|of| shows(of, filter)).count();
        assert_eq!((matching(""), matching("n1 ")), (HELD, HELD));
        assert_eq!(matching("shop/odd"), HELD / 2);
        assert_eq!(matching("name4999."), 1);
    }

    #[test]
    fn events_with_the_same_time_are_distinguished() {
        let mut log = Log::default();
        log.push(logged(5, "a"));
        let marks = log.marks();
        assert!(marks.contains(&mark(&failure(5, "a"))));
        for other in [failure(5, "b"), failure(4, "a")] {
            assert!(!marks.contains(&mark(&other)), "{other:?}");
        }
    }
}
