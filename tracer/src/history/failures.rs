//! The failures that rules look at: the agent's events, each converted once.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use crate::{diagnosis::evidence::Failure, export::events::Follower};

/// As many as the agent holds for `tracer why`, so that both see the same.
const MOST: usize = 10_000;
/// A connection attempt may go on for this long after its first packets were dropped.
const BEFORE: Duration = Duration::from_secs(160);

/// The failures of the last window, and of the time before that may explain them.
pub struct Failures {
    events: Follower,
    held: VecDeque<(Instant, Failure)>,
    window: Duration,
}

impl Failures {
    /// Follows the events. `window`: the time range of the rules.
    pub fn new(events: Follower, window: Duration) -> Self {
        Self {
            events,
            held: VecDeque::new(),
            window,
        }
    }

    /// Takes the new events, and drops those that are too old. True if there are new ones. In a flood, some events are missed,
    /// as by every reader.
    pub fn update(&mut self) -> bool {
        let now = Instant::now();
        let mut taken = 0;
        while taken < MOST {
            let events = self.events.ready().events;
            if events.is_empty() {
                break;
            }
            taken += events.len();
            let excess = (self.held.len() + events.len()).saturating_sub(MOST);
            self.held.drain(..excess);
            // Doubling would go beyond the limit, and a ring touches all of its memory in the end.
            let needed = self.held.len() + events.len();
            if needed > self.held.capacity() {
                self.held
                    .reserve_exact((needed + needed / 4).min(MOST) - self.held.len());
            }
            let failures = events.iter().map(Failure::of);
            self.held.extend(failures.map(|failure| (now, failure)));
        }
        while (self.held.front())
            .is_some_and(|(at, _)| now.duration_since(*at) > self.window + BEFORE)
        {
            self.held.pop_front();
        }
        if self.held.len() <= self.held.capacity() / 4 {
            self.held.shrink_to_fit();
        }
        taken > 0
    }

    /// Oldest first.
    pub fn all(&self) -> impl Iterator<Item = &Failure> {
        self.held.iter().map(|(_, failure)| failure)
    }

    /// True if there is one in the window.
    pub fn are_recent(&self) -> bool {
        let last = self.held.back();
        last.is_some_and(|(at, _)| at.elapsed() <= self.window)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{event::tests::event, export::events::Hub};

    #[test]
    fn a_flood_takes_no_more_memory_than_the_limit() {
        let hub = Arc::<Hub>::default();
        let mut failures = Failures::new(hub.follow(None), Duration::from_mins(1));
        for _ in 0..2 {
            for _ in 0..MOST {
                hub.publish(Instant::now(), event());
            }
            assert!(failures.update());
        }
        assert_eq!(
            (failures.held.len(), failures.held.capacity()),
            (MOST, MOST)
        );
    }
}
