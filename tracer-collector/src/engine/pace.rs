//! Lets the threads that handle events work in batches while there are many. Waking a thread for one event costs more than the
//! event does.

use std::time::{Duration, Instant};

/// Up to this many events a second are handled as they come.
const AT_ONCE: u64 = 100;
/// At a higher rate, each event may wait this long.
const PAUSE: Duration = Duration::from_millis(40);
/// With a higher `--event-rate`, the ring could overflow during a pause.
const HIGHEST_RATE: u64 = 1_000;

/// The events of the current second.
#[derive(Clone, Copy)]
pub struct Pace {
    may_pause: bool,
    second: Instant,
    events: u64,
    /// True if the previous second had more than [`AT_ONCE`] events.
    was_flood: bool,
}

impl Pace {
    /// For this `--event-rate`.
    pub fn new(event_rate: u64) -> Self {
        Self {
            may_pause: event_rate <= HIGHEST_RATE,
            second: Instant::now(),
            events: 0,
            was_flood: false,
        }
    }

    /// Counts an event.
    pub fn count(&mut self) {
        self.events += 1;
    }

    /// True while there are many events.
    pub fn is_flood(&self) -> bool {
        self.was_flood || self.events > AT_ONCE
    }

    /// How long to sleep now that no event is left, before waiting for the next one.
    pub fn pause(&mut self, now: Instant) -> Option<Duration> {
        let seconds = now.duration_since(self.second).as_secs();
        if seconds > 0 {
            self.was_flood = seconds == 1 && self.events > AT_ONCE;
            (self.second, self.events) = (now, 0);
        }
        (self.may_pause && self.is_flood()).then_some(PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(event_rate: u64, events: u64) -> Pace {
        let mut pace = Pace::new(event_rate);
        (0..events).for_each(|_| pace.count());
        pace
    }

    #[test]
    fn only_a_flood_is_delayed_and_only_while_it_lasts() {
        assert_eq!(after(1_000, AT_ONCE).pause(Instant::now()), None);
        let mut pace = after(1_000, AT_ONCE + 1);
        let pauses = [0, 1, 0, 1].map(|later| pace.pause(pace.second + Duration::from_secs(later)));
        assert_eq!(pauses, [Some(PAUSE), Some(PAUSE), Some(PAUSE), None]);
    }

    #[test]
    fn a_raised_event_rate_is_never_delayed() {
        assert_eq!(after(100_000, 5_000).pause(Instant::now()), None);
    }
}
