//! Tracks episodes of failures. An episode begins with the first failure of its kind and ends after five minutes
//! without one. The last episode of each kind is kept, so that it can still be shown when it is over.

use std::time::{Duration, SystemTime};

use tracer_common::ending::{ENDINGS, Ending};
use tracer_model::event::{FailureKind, Signal};

use super::window::{Attempts, Window};

/// Time without a failure that ends an episode. Longer than a minute, so that the failures of a cron job that runs every
/// minute are one episode.
const CALM: Duration = Duration::from_mins(5);

/// The totals for one kind of failure: `failed` counts failures with its cause, `all` counts all attempts of its signal.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// The kind of failure.
    pub kind: FailureKind,
    /// The totals since counting began.
    pub totals: Attempts,
}

/// Failures of one kind without a gap of five minutes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Episode {
    /// What fails, and why.
    pub kind: FailureKind,
    /// First failure, to the second.
    pub since: SystemTime,
    /// Last failure, to the second.
    pub last: SystemTime,
    /// Attempts and failures from the first failure to the last reading.
    pub whole: Attempts,
    /// Attempts and failures in the window that the ratios use.
    pub recent: Attempts,
    /// The attempts from the window's first failure on.
    pub recent_since_failure: u64,
    /// When an attempt of the same signal last succeeded, to the second.
    pub last_success: Option<SystemTime>,
}

#[derive(Clone, Debug)]
struct Track {
    kind: FailureKind,
    /// As of the last reading.
    totals: Attempts,
    window: Window,
    failed: Option<Failed>,
    /// Only for [`Episodes::attempts`]: the number of successful attempts, and the time of the last one.
    succeeded: (u64, Option<SystemTime>),
}

/// An episode so far.
#[derive(Clone, Copy, Debug)]
struct Failed {
    first: SystemTime,
    last: SystemTime,
    /// The last failure on the windows' clock, because the system clock may be set between two failures.
    last_second: u64,
    /// The totals before the first failure.
    base: Attempts,
}

impl Track {
    fn new(kind: FailureKind) -> Self {
        Self {
            kind,
            totals: Attempts::default(),
            window: Window::default(),
            failed: None,
            succeeded: (0, None),
        }
    }

    fn note(&mut self, totals: Attempts, (second, span): (u64, u64), now: SystemTime) {
        if totals.failed > self.totals.failed {
            let lasts =
                |failed: &Failed| second.saturating_sub(failed.last_second) < CALM.as_secs();
            let (first, base) = match self.failed.filter(lasts) {
                Some(failed) => (failed.first, failed.base),
                None => (now, self.totals),
            };
            self.failed = Some(Failed {
                first,
                last: now,
                last_second: second,
                base,
            });
        }
        self.window.note(second, totals, span);
        self.totals = totals;
    }
}

/// True if the failures of both kinds are shares of the same attempts.
fn share_attempts(one: FailureKind, other: FailureKind) -> bool {
    one == other || one.signal() == other.signal() && one.signal() != Signal::Neighbour
}

/// The episodes of one owner, or of the node.
#[derive(Debug, Default)]
pub struct Episodes {
    /// The kinds that have failed, in the order of the observations.
    tracks: Vec<Track>,
    /// Tracks that count only attempts, one for all kinds that share those attempts. At its first failure, a kind starts
    /// from a copy. This saves memory: most kinds never fail, and the window of a busy pod takes 1.5 kB.
    attempts: Vec<Track>,
}

impl Episodes {
    /// Adds a reading. The observations come in the same order each time, and those of one signal together.
    pub fn note(
        &mut self,
        observations: impl IntoIterator<Item = Observation>,
        seconds: (u64, u64),
        now: SystemTime,
    ) {
        let observations: Vec<Observation> = observations.into_iter().collect();
        let mut next = 0;
        for group in observations.chunk_by(|a, b| share_attempts(a.kind, b.kind)) {
            let Observation { kind, totals } = group[0];
            let index = match self.attempts.iter().position(|shared| shared.kind == kind) {
                Some(index) => index,
                None if group
                    .iter()
                    .all(|observation| observation.totals == Attempts::default()) =>
                {
                    continue;
                }
                None => {
                    self.attempts.push(Track::new(kind));
                    self.attempts.len() - 1
                }
            };
            let attempts = &mut self.attempts[index];
            for &Observation { kind, totals } in group {
                if self.tracks.get(next).is_none_or(|track| track.kind != kind) {
                    if totals.failed == 0 {
                        continue;
                    }
                    self.tracks.insert(
                        next,
                        Track {
                            kind,
                            ..attempts.clone()
                        },
                    );
                }
                self.tracks[next].note(totals, seconds, now);
                next += 1;
            }
            let failed: u64 = group
                .iter()
                .map(|observation| observation.totals.failed)
                .sum();
            let succeeded = totals.all.saturating_sub(failed);
            if succeeded > attempts.succeeded.0 {
                attempts.succeeded = (succeeded, Some(now));
            }
            attempts.note(
                Attempts {
                    failed: 0,
                    ..totals
                },
                seconds,
                now,
            );
        }
    }

    /// The last episode of each kind that has failed.
    pub fn all(&self) -> impl Iterator<Item = Episode> {
        self.tracks.iter().filter_map(|track| {
            let failed = track.failed?;
            let base = failed.base;
            let attempts = self
                .attempts
                .iter()
                .find(|shared| share_attempts(shared.kind, track.kind));
            Some(Episode {
                kind: track.kind,
                since: failed.first,
                last: failed.last,
                whole: Attempts {
                    all: track.totals.all.saturating_sub(base.all),
                    failed: track.totals.failed.saturating_sub(base.failed),
                },
                recent: track.window.counts(),
                recent_since_failure: track.window.attempts_since_failure(),
                last_success: attempts.and_then(|shared| shared.succeeded.1),
            })
        })
    }
}

/// Tracks since when a server's accepted connections have been failing. Their clients may be outside the cluster, and then
/// no event shows these failures.
#[derive(Debug, Default)]
pub struct ServerFailures {
    totals: [u64; ENDINGS],
    /// The current series of failures: the ending, the time of the first failure, and the second of the last.
    lasting: Vec<(Ending, SystemTime, u64)>,
}

impl ServerFailures {
    /// Adds a reading. A series ends when its last failure leaves the window.
    pub fn note(&mut self, totals: [u64; ENDINGS], (second, span): (u64, u64), now: SystemTime) {
        self.lasting.retain(|(.., last)| second < last + span);
        for ending in Ending::ALL
            .into_iter()
            .filter(|candidate| candidate.is_failure())
        {
            if totals[ending as usize] > self.totals[ending as usize] {
                match self.lasting.iter_mut().find(|(known, ..)| *known == ending) {
                    Some((.., last)) => *last = second,
                    None => self.lasting.push((ending, now, second)),
                }
            }
        }
        self.totals = totals;
    }

    /// The first failure of each series.
    pub fn since(&self) -> impl Iterator<Item = (Ending, SystemTime)> {
        self.lasting
            .iter()
            .map(|(ending, first, _)| (*ending, *first))
    }
}

#[cfg(test)]
mod tests {
    use tracer_common::dns::Cause;

    use super::*;
    use tracer_model::event::Family;

    const FULL: FailureKind = FailureKind::TableFull(Family::Ipv4);

    fn note(episodes: &mut Episodes, second: u64, all: u64, failed: u64) {
        let totals = Attempts { all, failed };
        let observation = Observation { kind: FULL, totals };
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        episodes.note([observation], (second, 60), now);
    }

    fn only(episodes: &Episodes) -> Option<(u64, u64, Attempts, Attempts)> {
        let seconds = |at: SystemTime| at.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
        let all: Vec<Episode> = episodes.all().collect();
        assert!(all.len() <= 1);
        let one = all.first()?;
        Some((seconds(one.since), seconds(one.last), one.whole, one.recent))
    }

    fn counts(all: u64, failed: u64) -> Attempts {
        Attempts { all, failed }
    }

    #[test]
    fn later_cause_includes_earlier_attempts_in_its_window() {
        let kinds = [Cause::NoAnswer, Cause::Server, Cause::Netfilter].map(FailureKind::Dns);
        let mut episodes = Episodes::default();
        for (second, all, failed) in [(1, 10, [0, 0, 0]), (30, 50, [0, 0, 4]), (70, 60, [2, 0, 4])]
        {
            let observations = kinds
                .into_iter()
                .zip(failed)
                .map(|(kind, failed)| Observation {
                    kind,
                    totals: counts(all, failed),
                });
            episodes.note(observations, (second, 60), SystemTime::UNIX_EPOCH);
        }
        let found: Vec<_> = episodes
            .all()
            .map(|e| (e.kind, e.whole, e.recent))
            .collect();
        let expected = [
            (kinds[0], counts(10, 2), counts(50, 2)),
            (kinds[2], counts(50, 4), counts(50, 4)),
        ];
        assert_eq!(found, expected);
        assert_eq!((episodes.tracks.len(), episodes.attempts.len()), (2, 1));
    }

    #[test]
    fn episode_records_its_start_and_failures_since_then() {
        let mut episodes = Episodes::default();
        note(&mut episodes, 10, 50, 0);
        assert_eq!(only(&episodes), None);
        note(&mut episodes, 20, 60, 3);
        note(&mut episodes, 50, 70, 5);
        assert_eq!(
            only(&episodes),
            Some((20, 50, counts(20, 5), counts(70, 5)))
        );
        // The failures drop out of the window, but stay in the episode.
        note(&mut episodes, 200, 70, 5);
        assert_eq!(only(&episodes), Some((20, 50, counts(20, 5), counts(0, 0))));
    }

    #[test]
    fn server_failures_keep_their_start_until_they_leave_the_window() {
        let at = |second| SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        let mut failures = ServerFailures::default();
        for (second, closed, since) in [
            (1, 0, None),
            (5, 1, Some(5)),
            (60, 2, Some(5)),
            (119, 2, Some(5)),
            (120, 2, None),
            (130, 3, Some(130)),
        ] {
            let mut totals = [0; ENDINGS];
            totals[Ending::Answered as usize] = second;
            totals[Ending::Closed as usize] = closed;
            failures.note(totals, (second, 60), at(second));
            assert_eq!(
                failures.since().next(),
                since.map(|since| (Ending::Closed, at(since)))
            );
        }
    }

    #[test]
    fn clock_change_does_not_end_an_episode() {
        let mut episodes = Episodes::default();
        let observe = |episodes: &mut Episodes, second, clock, failed| {
            let totals = counts(10 * failed, failed);
            let now = SystemTime::UNIX_EPOCH + Duration::from_secs(clock);
            episodes.note([Observation { kind: FULL, totals }], (second, 60), now);
        };
        observe(&mut episodes, 1, 10_000, 1);
        observe(&mut episodes, 2, 5_000, 2);
        observe(&mut episodes, 3, 90_000, 3);
        let (since, last, whole, _) = only(&episodes).unwrap();
        assert_eq!((since, last, whole), (10_000, 90_000, counts(30, 3)));
        // A clock change does not merge two episodes either.
        observe(&mut episodes, 303, 90_001, 4);
        assert_eq!(only(&episodes).map(|e| e.0), Some(90_001));
    }

    #[test]
    fn episode_ends_after_five_minutes_without_failures() {
        let mut episodes = Episodes::default();
        note(&mut episodes, 1, 10, 1);
        note(&mut episodes, 300, 20, 2);
        assert_eq!(only(&episodes).map(|e| (e.0, e.1)), Some((1, 300)));
        note(&mut episodes, 600, 30, 3);
        assert_eq!(
            only(&episodes),
            Some((600, 600, counts(10, 1), counts(10, 1)))
        );
    }
}
