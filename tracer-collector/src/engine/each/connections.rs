//! Joins the records of a connection into one call. Only its first record has the process, and only its first close has the idle
//! time.

use std::{collections::HashMap, net::SocketAddr, time::Duration};

use tracer_common::each::step;
use tracer_model::each::Call;

/// Most connections that are remembered.
const MOST: usize = 8_192;
/// If there are so many, only those with a record in this time stay.
const RECENT: Duration = Duration::from_secs(2);
/// An event comes within this time of its connection's end.
const EVENT_WITHIN: Duration = Duration::from_secs(15);

/// The pod, whether it is the server, and both ends.
type Key = (String, Option<u8>, Option<SocketAddr>, Option<SocketAddr>);

fn key(call: &Call) -> Key {
    let side = call.side.map(|side| side as u8);
    (call.pod.clone(), side, call.from.socket(), call.to.socket())
}

/// Times are those of `CLOCK_MONOTONIC`.
struct Known {
    opened: Option<Duration>,
    at: Duration,
    step: u32,
    call: Call,
}

impl Known {
    /// Adds what a later record or an event lacks.
    fn complete(&self, call: &mut Call, at: Duration) {
        if self.call.pid.is_some() {
            (call.pid, call.process) = (self.call.pid, self.call.process.clone());
        }
        call.receiver = call.receiver.take().or_else(|| self.call.receiver.clone());
        let open = self.opened.map(|opened| at.saturating_sub(opened));
        call.open_seconds = open.map(|open| open.as_micros() as f64 / 1e6);
    }
}

/// The connections that have no line yet.
#[derive(Default)]
pub struct Connections(HashMap<Key, Known>);

impl Connections {
    /// Takes a record. Returns the call if this record ends it, and it has no event.
    pub fn add(&mut self, mut call: Call, steps: u32, at: Duration) -> Option<Call> {
        let key = key(&call);
        let mut opened = (steps & step::OPENED != 0).then_some(at);
        let known = self.0.remove(&key);
        // The ports may have been used before.
        if let Some(known) = known.filter(|of| opened.is_none() && of.step & step::HAS_EVENT == 0) {
            known.complete(&mut call, at);
            opened = known.opened;
            if known.step & step::HALF != 0 {
                (call.idle_seconds, call.by_reset) = (known.call.idle_seconds, false);
            }
        }
        if steps & step::NO_CALL == 0 {
            return Some(call);
        }
        if self.0.len() < MOST {
            let step = steps;
            let known = Known {
                opened,
                at,
                step,
                call,
            };
            self.0.insert(key, known);
        }
        None
    }

    /// Adds what the records of its connection have shown to the call of an event.
    pub fn complete(&self, call: &mut Call, at: Duration) {
        if let Some(known) = self.0.get(&key(call)) {
            known.complete(call, at);
            if known.step & step::HAS_EVENT != 0 {
                call.idle_seconds = call.idle_seconds.or(known.call.idle_seconds);
            }
        }
    }

    /// Those that were opened or half closed since `from`, and have not ended by `now`.
    pub fn unfinished(&self, from: Duration, now: Duration) -> impl Iterator<Item = Call> {
        let is_wanted = move |of: &&Known| of.step & step::HAS_EVENT == 0 && of.at >= from;
        self.0.values().filter(is_wanted).map(move |known| {
            let mut call = known.call.clone();
            known.complete(&mut call, now);
            if known.step & step::HALF != 0 {
                let ago = tracer_model::text::seconds(now.saturating_sub(known.at).as_secs_f64());
                let note = format!("that was {ago} ago, and the other end has not closed it");
                call.notes.insert(0, note);
            }
            call
        })
    }

    /// Forgets those whose event is overdue.
    pub fn age(&mut self, now: Duration) {
        let is_full = self.0.len() >= MOST;
        self.0.retain(|_, known| {
            let age = now.saturating_sub(known.at);
            !(is_full && age > RECENT || known.step & step::HAS_EVENT != 0 && age > EVENT_WITHIN)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn call(pid: Option<u32>, idle: f64) -> Call {
        Call {
            pid,
            idle_seconds: Some(idle),
            ..Call::default()
        }
    }

    #[test]
    fn a_call_has_the_process_of_its_connect_and_the_idle_time_of_its_first_close() {
        let mut all = Connections::default();
        assert_eq!(all.add(call(Some(7), 0.0), step::OPENED, SECOND), None);
        assert_eq!(all.add(call(None, 6.0), step::HALF, 7 * SECOND), None);
        assert_eq!(all.unfinished(SECOND, 8 * SECOND).count(), 1);
        let whole = all.add(call(None, 9.0), 0, 10 * SECOND).unwrap();
        let found = (whole.pid, whole.idle_seconds, whole.open_seconds);
        assert_eq!(found, (Some(7), Some(6.0), Some(9.0)));
        assert_eq!(all.unfinished(SECOND, 11 * SECOND).count(), 0);
    }

    #[test]
    fn a_connection_with_an_event_gets_no_second_line() {
        let mut all = Connections::default();
        all.add(call(Some(7), 0.0), step::OPENED, SECOND);
        assert_eq!(all.add(call(None, 2.0), step::HAS_EVENT, 3 * SECOND), None);
        assert_eq!(all.unfinished(SECOND, 4 * SECOND).count(), 0);
        let mut event = Call::default();
        all.complete(&mut event, 3 * SECOND);
        assert_eq!((event.pid, event.idle_seconds), (Some(7), Some(2.0)));
    }

    #[test]
    fn the_number_of_connections_is_limited() {
        let mut all = Connections::default();
        for port in 0..MOST as u16 + 10 {
            let mut call = call(None, 0.0);
            call.from = SocketAddr::from(([10, 0, 0, 1], port)).into();
            all.add(call, step::OPENED, SECOND);
        }
        assert_eq!(all.0.len(), MOST);
        all.age(4 * SECOND);
        assert!(all.0.is_empty());
    }
}
