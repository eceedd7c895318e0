//! Connects that still wait are reported again and again, and once more when they end.

use std::time::SystemTime;

use foldhash::HashMap;
use tracer_common::connects::AGAIN_MS;

use super::{counters::Counters, failure::Failure};
use crate::thresholds::SKEW;

/// Keeps one event of each connect that waits, and none of one that has ended. Takes the events oldest first.
///
/// That is the latest of those which say most about the server. While the agent reads an object again, its events lack it.
pub(super) fn remove_repeats(counters: &Counters, events: &mut Vec<&Failure>) {
    let socket = |event: &Failure| (event.netns, event.source, event.destination);
    let mut waiting: HashMap<_, (&Failure, SystemTime)> = HashMap::default();
    for &event in events.iter() {
        if event.is_connecting() {
            let (best, latest) = waiting.entry(socket(event)).or_insert((event, event.time));
            *latest = event.time;
            if known(event) >= known(best) {
                *best = event;
            }
        } else if event.is_failed_connect() || event.is_slow() {
            waiting.remove(&socket(event));
        }
    }
    // The event of its end may be lost.
    let longest_pause = f64::from(AGAIN_MS) / 1e3 + SKEW;
    events.retain(|&event| {
        !event.is_connecting()
            || waiting.get(&socket(event)).is_some_and(|(best, latest)| {
                std::ptr::eq(event, *best) && counters.age(*latest) <= longest_pause
            })
    });
}

/// How much the event says about the server.
fn known(event: &Failure) -> Option<usize> {
    let peer = event.peer.as_deref()?;
    let facts = [
        peer.pod.is_some(),
        peer.service.is_some(),
        peer.no_ready_endpoints,
        peer.service_state.is_some(),
    ];
    Some(facts.into_iter().filter(|is_known| *is_known).count())
}
