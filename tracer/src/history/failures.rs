//! The failures that the diagnosis looks at. They are converted from the agent's events for each look, so that no second copy
//! stays in memory.

use std::{
    collections::HashMap,
    mem::{Discriminant, discriminant},
    sync::Arc,
    time::{Duration, Instant},
};

use tracer_collector::export::events::Follower;
use tracer_diagnosis::evidence::{Failure, pool::Pool};
use tracer_model::{event::Details, owner::Owner};

use super::lineage::Uids;

/// A connection attempt may go on for this long after its first packets were dropped.
const BEFORE: Duration = Duration::from_secs(160);

/// A pod's failures of one kind are news for this long. Most rules need a few failures, so the first ones may not be enough.
const NEWS: Duration = Duration::from_secs(5);

/// The failures of the last window, and of the time before that may explain them.
pub struct Failures {
    events: Follower,
    /// When a new one was last noticed.
    noticed: Option<Instant>,
    window: Duration,
    /// When each pod's first and last failure of each kind were noticed, as long as the last one is in the window.
    known: HashMap<(Arc<Owner>, Discriminant<Details>), (Instant, Instant)>,
}

impl Failures {
    /// Follows the events. `window`: the time range of the rules.
    pub fn new(events: Follower, window: Duration) -> Self {
        Self {
            events: events.without_protocol_errors(),
            noticed: None,
            window,
            known: HashMap::new(),
        }
    }

    /// True if there are new ones since the last call, and they do not only repeat earlier ones.
    pub fn update(&mut self, now: Instant) -> bool {
        self.known.retain(|_, (_, last)| now < *last + self.window);
        let (mut has_new, mut has_news) = (false, false);
        let missed = self.events.read(|event| {
            let key = (event.pod.clone(), discriminant(&event.details));
            let (first, last) = self.known.entry(key).or_insert((now, now));
            *last = now;
            has_new = true;
            has_news |= now < *first + NEWS;
        });
        // In a flood, most are not read, and any of those may be news.
        let unread = missed + self.events.skip_all();
        if has_new || unread > 0 {
            self.noticed = Some(now);
        }
        has_news || unread > 0
    }

    /// Oldest first. In a flood, some are missed, as by every reader. Notes the uids of their pods.
    pub fn all(&self, uids: &mut Uids) -> Vec<Failure> {
        let mut events = self.events.again(self.window + BEFORE);
        let (mut failures, mut pool) = (Vec::new(), Pool::default());
        while !events.is_through() {
            events.read(|event| {
                let failure = pool.failure(event);
                if let Some(uid) = event.pod.uid().filter(|_| !event.pod_replaced) {
                    uids.note(&failure.pod, uid, failure.time);
                }
                failures.push(failure);
            });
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
        assert!(!failures.update(Instant::now()) && !failures.are_recent());
        let start = Instant::now();
        for held in [6_000, 10_000] {
            for _ in 0..6_000 {
                hub.publish(Instant::now(), serde_json::from_str(EVENT).unwrap());
            }
            assert_eq!([start, start].map(|at| failures.update(at)), [true, false]);
            assert!(failures.are_recent());
            assert_eq!(failures.all(&mut Uids::default()).len(), held);
        }
    }

    #[test]
    fn repeated_failures_are_no_news_but_those_of_another_pod_or_after_a_pause_are() {
        let hub = Arc::<Hub>::default();
        let mut failures = Failures::new(hub.follow(None), Duration::from_mins(1));
        let start = Instant::now();
        for (second, pod, is_news) in [
            (0, "cart", true),
            (4, "cart", true),
            (5, "cart", false),
            (6, "web", true),
            (50, "cart", false),
            (100, "cart", false),
            (101, "web", true),
        ] {
            let event = serde_json::from_str(&EVENT.replace("cart", pod)).unwrap();
            hub.publish(Instant::now(), event);
            let now = start + Duration::from_secs(second);
            assert_eq!(failures.update(now), is_news, "{pod} after {second} s");
        }
    }
}
