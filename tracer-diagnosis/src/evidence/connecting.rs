//! Connects that still wait are reported again and again, and once more when they end.

use foldhash::HashMap;
use tracer_common::connects::AGAIN_MS;

use super::{counters::Counters, failure::Failure};
use crate::thresholds::SKEW;

/// Keeps only the latest event of each connect that waits, and none of one that has ended. Takes the events oldest first.
pub(super) fn remove_repeats(counters: &Counters, events: &mut Vec<&Failure>) {
    let socket = |event: &Failure| (event.netns, event.source, event.destination);
    let mut latest = HashMap::default();
    for &event in events.iter() {
        let is_end = || event.is_failed_connect() || event.is_slow();
        if event.is_connecting() || is_end() && latest.contains_key(&socket(event)) {
            latest.insert(socket(event), std::ptr::from_ref(event));
        }
    }
    // The event of its end may be lost.
    let longest_pause = f64::from(AGAIN_MS) / 1e3 + SKEW;
    events.retain(|&event| {
        !event.is_connecting()
            || std::ptr::eq(event, latest[&socket(event)])
                && counters.age(event.time) <= longest_pause
    });
}
