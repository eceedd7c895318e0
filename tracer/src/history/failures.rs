//! The failures that the diagnosis looks at. They are converted from the agent's events for each look, so that no second copy
//! stays in memory.

use std::time::{Duration, Instant};

use tracer_collector::export::events::Follower;
use tracer_diagnosis::evidence::{Failure, pool::Pool};

/// A connection attempt may go on for this long after its first packets were dropped.
const BEFORE: Duration = Duration::from_secs(160);

/// The failures of the last window, and of the time before that may explain them.
pub struct Failures {
    events: Follower,
    /// When a new one was last noticed.
    noticed: Option<Instant>,
    window: Duration,
}

impl Failures {
    /// Follows the events. `window`: the time range of the rules.
    pub fn new(events: Follower, window: Duration) -> Self {
        Self {
            events,
            noticed: None,
            window,
        }
    }

    /// The number of new ones since the last call.
    pub fn update(&mut self, now: Instant) -> u64 {
        let mut read = 0;
        let new = self.events.read(|_| read += 1) + self.events.skip_all() + read;
        if new > 0 {
            self.noticed = Some(now);
        }
        new
    }

    /// Oldest first. In a flood, some are missed, as by every reader.
    pub fn all(&self) -> Vec<Failure> {
        let mut events = self.events.again(self.window + BEFORE);
        let (mut failures, mut pool) = (Vec::new(), Pool::default());
        while !events.is_through() {
            events.read(|event| failures.push(pool.failure(event)));
        }
        failures
    }

    /// True if there is one in the window.
    pub fn are_recent(&self) -> bool {
        self.noticed.is_some_and(|at| at.elapsed() <= self.window)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tracer_collector::export::events::Hub;

    use super::*;

    const EVENT: &str = r#"{"time":"1970-01-01T00:00:00.000000Z","pod":{"namespace":"shop","name":"cart"},"kind":"neighbour_overflow"}"#;

    #[test]
    fn each_look_gets_all_held_events_but_they_are_new_only_once() {
        let hub = Arc::<Hub>::default();
        let mut failures = Failures::new(hub.follow(None), Duration::from_mins(1));
        assert!(failures.update(Instant::now()) == 0 && !failures.are_recent());
        let start = Instant::now();
        for held in [6_000, 10_000] {
            for _ in 0..6_000 {
                hub.publish(Instant::now(), serde_json::from_str(EVENT).unwrap());
            }
            assert_eq!([start, start].map(|at| failures.update(at)), [6_000, 0]);
            assert!(failures.are_recent());
            assert_eq!(failures.all().len(), held);
        }
    }
}
