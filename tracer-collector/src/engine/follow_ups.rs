//! Holds back failed connections for a moment, and adds what the kernel reports next: a fallback to another address, or the
//! server's reaction to the end of an unanswered connection.

use std::{
    collections::VecDeque,
    net::SocketAddr,
    time::{Duration, Instant},
};

use tracer_common::{
    follow_up::{FALLBACK_NS, FollowUp, Next},
    tcp::Outcome,
};
use tracer_model::event::{Connection, Details, Missing};

use crate::{bpf::address::address, hooks::Record};

/// How long a failure is held back. The client's next attempt begins within [`FALLBACK_NS`], and takes a round trip.
const HOLD: Duration = Duration::from_millis(500);
/// A server on a busy node may close its end late, and would then look hung. So if the client waited at least `LONG_WAIT` seconds,
/// the event is held longer: by half of that wait, up to `LONGEST_EXTRA`.
const LONG_WAIT: f64 = 2.5;
const LONGEST_EXTRA: Duration = Duration::from_secs(2);
/// Most failures that are held back. Above that, the oldest is published as it is.
const MOST: usize = 1_000;
/// A client that waits longer than this many seconds before it tries another address is harmed by the delay.
const PATIENCE: f64 = 1.0;
/// An attempt that begins within this many nanoseconds of a failure is a reaction to it, even in a busy client.
const AT_ONCE_NS: u64 = 1_000_000;
/// Most addresses that a client tries in vain before one works.
const MOST_TRIED: usize = 8;

/// The failures that are held back, in the order in which they are due. Each has the time from which [`HOLD`] counts, and a
/// value that the caller stores with it.
pub struct FollowUps<T>(VecDeque<Held<T>>);

/// A failure that is held back.
pub type Held<T> = (Instant, Record, T);

impl<T> Default for FollowUps<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

/// True if the kernel may report more about this failure.
pub fn may_follow(record: &Record) -> bool {
    let Details::ConnectFailure(connection) = &record.details else {
        return false;
    };
    connection.result == Outcome::Unanswered || may_fall_back(connection) && record.pid != 0
}

fn may_fall_back(connection: &Connection) -> bool {
    use Outcome::{Refused, Timeout, Unreachable};
    matches!(
        connection.result.known(),
        Some(Refused | Timeout | Unreachable)
    ) && connection
        .waited_seconds
        .is_some_and(|waited| waited < PATIENCE)
}

impl<T> FollowUps<T> {
    /// When the first failure is due. `None` if nothing waits.
    pub fn next_due(&self) -> Option<Instant> {
        self.0.front().map(|(since, ..)| *since + HOLD)
    }

    /// Holds a failure back. Returns the oldest one if there are too many.
    pub fn hold(&mut self, record: Record, kept: T) -> Option<Held<T>> {
        let oldest = self.0.len() == MOST;
        let oldest = oldest.then(|| self.0.pop_front()).flatten();
        let mut since = Instant::now();
        if let Details::ConnectFailure(connection) = &record.details
            && let Some(waited) = connection
                .waited_seconds
                .filter(|waited| *waited >= LONG_WAIT)
        {
            since += Duration::from_secs_f64(waited / 2.0).min(LONGEST_EXTRA);
        }
        let earlier = self.0.iter().rposition(|(other, ..)| *other <= since);
        let place = earlier.map_or(0, |place| place + 1);
        self.0.insert(place, (since, record, kept));
        oldest
    }

    /// Removes and returns the oldest failure if it is due at `now`. If `now` is `None`, every failure is due.
    pub fn due(&mut self, now: Option<Instant>) -> Option<Held<T>> {
        let (since, ..) = self.0.front()?;
        let is_due = now.is_none_or(|now| now >= *since + HOLD);
        is_due.then(|| self.0.pop_front())?
    }

    /// Adds a follow-up to the failures that it refers to, and calls `complete` with each failure that is now complete.
    pub fn add(&mut self, follow_up: &FollowUp, mut complete: impl FnMut(Held<T>)) {
        let ends = &follow_up.ends;
        let own = SocketAddr::new(address(ends.family, ends.source), ends.source_port);
        let other = SocketAddr::new(
            address(ends.family, ends.destination),
            ends.destination_port,
        );
        match Next::ALL.get(usize::from(follow_up.next)) {
            Some(Next::Connected | Next::ConnectedAnyway) => {
                // One failure for each address of the client's list.
                let mut tried = [None; MOST_TRIED];
                for turn in 0..MOST_TRIED {
                    let found = self.find(|record, connection| {
                        let to = connection.destination.known().copied();
                        !tried.contains(&to) && is_fallback(record, connection, follow_up, other)
                    });
                    let Some((place, connection)) = found else {
                        break;
                    };
                    connection.circumstances.fallback = Some(other);
                    tried[turn] = connection.destination.known().copied();
                    self.0.remove(place).map(&mut complete);
                }
            }
            Some(next @ (Next::ServerClosed | Next::ServerClosedLate)) => {
                if let Some((place, connection)) = self.find(|_, held| is_given_up(held, own)) {
                    connection.circumstances.server_closed = *next == Next::ServerClosed;
                    connection.circumstances.server_closed_late = *next == Next::ServerClosedLate;
                    self.0.remove(place).map(complete);
                }
            }
            Some(Next::AnswerLost) => {
                if let Some((place, connection)) = self.find(|_, held| is_given_up(held, own)) {
                    connection.missing = Some(Missing::Received.into());
                    self.0.remove(place).map(complete);
                }
            }
            Some(next @ (Next::RequestRead | Next::RequestUnread)) => {
                if let Some((_, connection)) = self.find(|_, held| is_given_up(held, other)) {
                    connection.circumstances.request_read = Some(*next == Next::RequestRead);
                }
            }
            None => {}
        }
    }

    /// The oldest failure that `fits` accepts, and its index.
    fn find(
        &mut self,
        fits: impl Fn(&Record, &Connection) -> bool,
    ) -> Option<(usize, &mut Connection)> {
        let place = self.0.iter().position(|(_, record, _)| {
            matches!(&record.details, Details::ConnectFailure(connection) if fits(record, connection))
        })?;
        match &mut self.0[place].1.details {
            Details::ConnectFailure(connection) => Some((place, connection)),
            _ => None,
        }
    }
}

fn is_given_up(connection: &Connection, client: SocketAddr) -> bool {
    connection.result == Outcome::Unanswered && connection.source.known() == Some(&client)
}

/// True if the process connected to `next` because this attempt had failed, or took too long.
fn is_fallback(
    record: &Record,
    failed: &Connection,
    follow_up: &FollowUp,
    next: SocketAddr,
) -> bool {
    let header = &follow_up.header;
    let Some(tried) = failed.destination.known() else {
        return false;
    };
    if (record.pid, record.identity.net_cookie) != (header.pid, header.net_cookie)
        || tried.port() != next.port()
        || *tried == next
        || !may_fall_back(failed)
    {
        return false;
    }
    let waited_ns = (failed.waited_seconds.unwrap_or_default() * 1e9) as u64;
    let began_ns = record.ktime_ns.saturating_sub(waited_ns);
    let pause_ns = follow_up.started_ns.checked_sub(record.ktime_ns);
    if tried.is_ipv4() != next.is_ipv4() {
        return follow_up.started_ns > began_ns && pause_ns.is_none_or(|pause| pause < FALLBACK_NS);
    }
    // A process may call many servers on one port. Its next call can then follow a failure by chance, after a pause about as
    // long as the one before the failed call.
    let idle_ns = began_ns.saturating_sub(follow_up.previous_ns);
    follow_up.next == Next::Connected as u8
        && pause_ns.is_some_and(|pause| pause < (idle_ns / 4).clamp(AT_ONCE_NS, FALLBACK_NS))
}

#[cfg(test)]
mod tests {
    use tracer_common::{AF_INET, AF_INET6, event, tcp};
    use zerocopy::{FromZeros as _, IntoBytes as _};

    use super::*;
    use crate::{
        bpf::{address::words, reasons::Reasons},
        hooks,
    };

    const MS: u64 = 1_000_000;
    /// When the attempts fail.
    const FAILED: u64 = 100_000 * MS;

    fn ends(to: &str) -> tcp::Ends {
        let to: SocketAddr = to.parse().unwrap();
        tcp::Ends {
            destination: words(to.ip()),
            destination_port: to.port(),
            family: if to.is_ipv4() { AF_INET } else { AF_INET6 },
            ..tcp::Ends::default()
        }
    }

    fn refused(to: &str) -> Record {
        let mut failure = tcp::Failure::new_zeroed();
        let header = &mut failure.header;
        (header.kind, header.version) = (event::KIND_CONNECT_FAILURE, event::VERSION);
        (header.pid, header.ktime_ns) = (7, FAILED);
        (failure.ends, failure.waited_ns) = (ends(to), MS);
        failure.outcome = Outcome::Refused as u8;
        hooks::decode(failure.as_bytes(), &Reasons::default()).unwrap()
    }

    /// How many of these failures get a fallback if the process connects 20 ms later.
    fn fallbacks(failed: &[&str], to: &str, change: impl FnOnce(&mut FollowUp)) -> usize {
        let mut held = FollowUps::default();
        for to in failed {
            assert!(may_follow(&refused(to)) && held.hold(refused(to), ()).is_none());
        }
        let mut follow_up = FollowUp::new_zeroed();
        (follow_up.header.pid, follow_up.ends) = (7, ends(to));
        follow_up.started_ns = FAILED + 20 * MS;
        change(&mut follow_up);
        let mut complete = 0;
        held.add(&follow_up, |_| complete += 1);
        complete
    }

    #[test]
    fn fallback_covers_one_failure_per_address() {
        let tried = ["[::1]:80", "[::1]:80", "10.0.0.1:80", "10.0.0.2:80"];
        assert_eq!(fallbacks(&tried, "10.0.0.3:80", |_| {}), 3);
    }

    #[test]
    fn other_connections_are_no_fallback() {
        let tried = ["10.0.0.1:80"];
        assert_eq!(fallbacks(&tried, "10.0.0.1:80", |_| {}), 0, "a retry");
        assert_eq!(fallbacks(&tried, "10.0.0.2:81", |_| {}), 0, "another port");
        let changes: [fn(&mut FollowUp); 6] = [
            |next| next.header.pid = 8,
            |next| next.header.net_cookie = 8,
            |next| next.next = Next::ConnectedAnyway as u8,
            |next| next.started_ns = FAILED - 1,
            |next| next.started_ns = FAILED + FALLBACK_NS,
            // The process connects every 30 ms anyway.
            |next| next.previous_ns = FAILED - 10 * MS,
        ];
        for (number, change) in changes.into_iter().enumerate() {
            assert_eq!(fallbacks(&tried, "10.0.0.2:80", change), 0, "{number}");
        }
    }

    #[test]
    fn a_long_poll_waits_longer_and_delays_no_other_failure() {
        let mut poll = refused("10.0.0.1:80");
        if let Details::ConnectFailure(connection) = &mut poll.details {
            (connection.result, connection.waited_seconds) =
                (Outcome::Unanswered.into(), Some(9.9));
        }
        let (mut held, start) = (FollowUps::default(), Instant::now());
        held.hold(poll, "poll");
        held.hold(refused("10.0.0.2:80"), "connect");
        let moments = [
            Instant::now() + HOLD,
            start + LONGEST_EXTRA,
            Instant::now() + LONGEST_EXTRA + HOLD,
        ];
        let due = moments.map(|at| held.due(Some(at)).map(|(.., name)| name));
        assert_eq!(due, [Some("connect"), None, Some("poll")]);
    }

    #[test]
    fn a_flood_does_not_pile_up() {
        let mut held = FollowUps::default();
        let early = (0..3 * MOST).filter_map(|_| held.hold(refused("[::1]:80"), ()));
        assert_eq!(early.count(), 2 * MOST);
        assert!(held.due(Some(Instant::now() + HOLD)).is_some());
    }
}
