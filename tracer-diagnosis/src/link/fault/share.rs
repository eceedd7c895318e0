//! The calls that a pod has made since a fault began. The window also has earlier ones, which make an outage look partial.

use std::time::SystemTime;

use tracer_model::{event::Signal, snapshot::Episode, time::Time};

use crate::evidence::counters::Counters;
use crate::symptoms::Symptom;
use crate::thresholds::{BURST_PAUSE, SKEW};
use crate::words::seconds_between;

/// The attempts in the window since the first failure of these symptoms, which are all that one pod and signal have in a fault.
/// `start`: that of the fault. `None` if the counters do not show them.
pub fn attempts_since_first_failure(
    counters: &Counters,
    symptoms: &[&Symptom],
    start: SystemTime,
) -> Option<u64> {
    let main = symptoms.first()?;
    let (episode, signal) = (main.episode?, main.counted()?.signal());
    let first = symptoms
        .iter()
        .filter_map(|of| of.first())
        .min()?
        .max(start);
    if counters.age(first) >= counters.snapshot.window_seconds {
        return Some(episode.recent_attempts);
    }
    // These kinds do not share their attempts, or count them long before they fail.
    if matches!(signal, Signal::Neighbour | Signal::Receive | Signal::Served) {
        return None;
    }
    let is_after = |time: Time, seconds: f64| seconds_between(first, time) >= seconds;
    let episodes = counters.figures(main.pod)?.episodes.iter();
    let episodes = episodes.filter(|of| of.signal == signal && is_after(of.last, -1.0));
    let own = |episode: &Episode| {
        let own = symptoms.iter().filter(|of| of.episode == Some(episode));
        own.map(|of| of.failed).fold(0, u64::saturating_add)
    };
    // Calls are counted when they end. Of one burst, those that fail may all end after the others.
    if !episodes
        .clone()
        .any(|of| own(of) > 0 && is_after(of.last, BURST_PAUSE))
    {
        return None;
    }
    // A counter may have begun with another fault.
    let since = |of: &Episode| {
        let began_with = is_after(of.since, -SKEW).then_some(of.attempts);
        let of_window = of.recent_attempts_since_failure;
        of_window
            .filter(|_| own(of) >= of.recent_failed)
            .or(began_with)
            .filter(|attempts| *attempts >= own(of))
    };
    let is_later_reading =
        |at: Time| is_after(at, 1.0) && episodes.clone().any(|of| own(of) > 0 && of.since < at);
    let has_only_failed = !episode.last_success.is_some_and(is_later_reading)
        && episodes
            .clone()
            .all(|of| own(of) >= of.recent_failed || is_after(of.since, -1.0))
        && symptoms.iter().all(|of| of.events.are_one_run());
    // The successes in the reading of the first failure then came before it.
    if has_only_failed && episode.last_success.is_some() {
        return Some(
            episodes
                .map(|of| of.recent_failed)
                .fold(0, u64::saturating_add),
        );
    }
    let counts: Option<Vec<u64>> = episodes.filter(|of| own(of) > 0).map(since).collect();
    counts?.into_iter().max()
}
