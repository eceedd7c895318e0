//! The calls between one workload and one peer over time, and when they got worse. Times are seconds since 1970.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use tracer_model::{
    fails::{
        FEWEST_ANSWERED, FEWEST_FAILED, POD_LISTENS, ROLLOUT, SHORTEST_HANG, SHORTEST_PAST,
        SMALLEST_SHARE, WORSE,
    },
    past::{Counts, Past, Period, Worsening},
    time::Time,
};

use super::peer::Peer;

const MINUTE: u32 = 60;
const HOUR: u32 = 3600;
const DAY: u32 = 24 * HOUR;
/// Two readings of the kernel's counters are at most so many seconds apart, with a margin for a busy node.
const READING: u32 = 10;
/// For so many seconds, a new row has steps of `FINE` seconds. A minute would be too coarse for so short a past.
const YOUNG: u32 = 120;
const FINE: u32 = 4;
/// Answers are slower only if they take so many seconds longer. That is twice the coarsest tick of the kernel.
const NOTABLY_SLOWER: f64 = 0.02;
/// What the allocator adds to a block.
const OVERHEAD: usize = 16;

/// The open calls of a pod that have no answer yet.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wait {
    /// How many.
    pub calls: u64,
    /// The longest wait.
    pub seconds: f64,
}

/// The calls of one row in some period.
pub struct Sum<'a> {
    /// `NS/NAME` of the workload, or of a pod or another owner that has none.
    pub workload: &'a str,
    /// The other end.
    pub peer: Peer,
    /// The calls of all steps that overlap the period.
    pub calls: Period,
    /// The end of the last of those steps, or the last call.
    pub until: SystemTime,
    /// Set if the row's failures rose before the end of the period, and had not fallen again at its start.
    pub fails_more: Option<Worsening>,
}

/// The calls from one reading on, to the end of its minute or hour: the time of that reading, the answered calls, the failed ones,
/// and the mean seconds of an answer. Those are negative if they are not known.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Step(u32, u32, u32, f32);

impl Step {
    fn new(start: u32, calls: Counts) -> Self {
        let [answered, failed] =
            [calls.answered, calls.failed].map(|count| count.try_into().unwrap_or(u32::MAX));
        let seconds = calls.answer_seconds.map_or(-1.0, |mean| mean as f32);
        Self(start, answered, failed, seconds)
    }

    const fn start(&self) -> u32 {
        self.0
    }

    fn calls(&self) -> Counts {
        Counts {
            answered: self.1.into(),
            failed: self.2.into(),
            answer_seconds: (self.3 >= 0.0).then_some(self.3.into()),
        }
    }

    fn add(&mut self, calls: Counts) {
        *self = Self::new(self.0, self.calls().plus(calls));
    }
}

/// A time in which more calls failed than before it. Its `before` stays as it is, however long that lasts.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Outage {
    #[serde(flatten)]
    change: Worsening,
    /// The start of the first step without it.
    end: Option<u32>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Row {
    pub peer: Peer,
    /// Its first call, its last, and its last answered one.
    first: u32,
    pub last: u32,
    answered: u32,
    /// The longest time without a call.
    pause: u32,
    /// The longest wait that was no part of an outage.
    longest_wait: f32,
    /// The latest.
    outage: Option<Box<Outage>>,
    /// Oldest first. The first failure of a minute begins a new one, so that the start of an outage is known to a reading.
    steps: Vec<Step>,
}

fn time(seconds: u32) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.into())
}

fn period(steps: &[Step]) -> Period {
    Period {
        since: (steps.first()).map_or_default(|step| Time::seconds(time(step.start()))),
        counts: round(steps.iter().map(Step::calls).sum()),
    }
}

fn round(mut calls: Counts) -> Counts {
    calls.answer_seconds = calls.answer_seconds.map(|mean| (mean * 1e6).round() / 1e6);
    calls
}

/// The earlier calls and those of the steps.
fn extended(earlier: Option<Period>, steps: &[Step]) -> Period {
    let own = period(steps);
    earlier.map_or(own, |earlier| Period {
        counts: round(earlier.counts.plus(own.counts)),
        ..earlier
    })
}

/// Answers that came while the first failed call waited do not show that it was better before.
fn before_wait(mut before: Counts, steps: &[Step], [began, ended]: [u32; 2]) -> Counts {
    let later = steps[steps.partition_point(|step| step.start() <= began)..].iter();
    for step in later.take_while(|step| before.failed == 0 && step.start() < ended) {
        before.answered = before.answered.saturating_sub(step.1.into());
    }
    before
}

/// The place at which the steps differ most. `difference` gets the calls before a step, that step, and the calls from it on.
fn best_split(
    earlier: Counts,
    steps: &[Step],
    difference: impl Fn(&Counts, &Step, &Counts) -> Option<f64>,
) -> Option<usize> {
    let mut after = Counts::default();
    let tails = steps.iter().rev().map(|step| {
        after = after.plus(step.calls());
        after
    });
    let tails: Vec<Counts> = tails.collect();
    let mut before = earlier;
    let all = steps.iter().zip(tails.iter().rev()).enumerate();
    let differences = all.filter_map(|(place, (step, after))| {
        let found = difference(&before, step, after);
        before = before.plus(step.calls());
        Some((place, found?))
    });
    let (place, _) = differences.max_by(|one, other| one.1.total_cmp(&other.1))?;
    Some(place)
}

impl Row {
    pub const fn new(peer: Peer, now: u32) -> Self {
        Self {
            peer,
            first: now,
            last: now,
            answered: 0,
            pause: 0,
            longest_wait: 0.0,
            outage: None,
            steps: Vec::new(),
        }
    }

    /// Notes that the calls of its first reading began so many seconds earlier.
    pub fn began(&mut self, age: u32) {
        if let [only] = self.steps[..] {
            self.first = self
                .first
                .min(only.start().saturating_sub(age.min(READING)));
        }
    }

    /// `predecessor`: see [`Self::predecessor`].
    pub fn add(&mut self, calls: Counts, waited: f64, predecessor: Option<Period>, now: u32) {
        // The clock may have been set back.
        let now = now.max(self.last);
        // The kernel reports one answer to a name for each address family, so a name counts only one a second.
        if matches!(self.peer, Peer::Name(_)) && calls.failed == 0 && self.answered == now {
            return;
        }
        (self.pause, self.last) = (self.pause.max(now - self.last), now);
        if calls.answered > 0 {
            self.answered = now;
        }
        let is_open = |step: &&mut Step| {
            let length = if now - self.first < YOUNG {
                FINE
            } else {
                MINUTE
            };
            step.start() / length == now / length && (step.2 > 0 || calls.failed == 0)
        };
        if let Some(step) = self.steps.last_mut().filter(is_open) {
            step.add(calls);
        } else {
            self.steps.reserve_exact(1);
            self.steps.push(Step::new(now, calls));
        }
        // A predecessor may turn out to have only paused.
        let is_new = now - self.first < ROLLOUT;
        self.outage
            .take_if(|outage| outage.change.replaced && is_new && predecessor.is_none());
        if let Some(outage) = self.outage.as_mut().filter(|outage| outage.end.is_none()) {
            let after = &mut outage.change.after.counts;
            *after = round(after.plus(calls));
            outage.end = recovery(&self.steps, &outage.change, now);
            // The first failures of a steady share may have come close together by chance.
            self.outage.take_if(|outage| {
                let Worsening { before, after, .. } = outage.change;
                outage.end.is_none() && !after.counts.is_clearly_above(&before.counts)
            });
        } else if let Some(change) = self.rise(predecessor, waited).filter(|_| calls.failed > 0) {
            self.outage = Some(Outage { change, end: None }.into());
        }
        let is_usual = || {
            let all = period(&self.steps).counts;
            all.failed >= FEWEST_FAILED && all.share() >= SMALLEST_SHARE
        };
        if waited > 0.0 && self.running().is_none() && (calls.failed == 0 || is_usual()) {
            self.longest_wait = self.longest_wait.max(waited as f32);
        }
    }

    fn running(&self) -> Option<Worsening> {
        let outage = self.outage.as_ref().filter(|outage| outage.end.is_none());
        outage.map(|outage| outage.change)
    }

    /// The calls outside the last outage: those before it, and the steps after it.
    fn healthy(&self) -> (Option<Period>, &[Step]) {
        let Some(outage) = &self.outage else {
            return (None, &self.steps);
        };
        let end = outage.end.unwrap_or(u32::MAX);
        let over = self.steps.partition_point(|step| step.start() < end);
        (Some(outage.change.before), &self.steps[over..])
    }

    /// True if it had calls well before one began that has waited so long by this time.
    fn is_older(&self, waited: f64, time: u32) -> bool {
        f64::from(time.saturating_sub(self.first)) >= waited + SHORTEST_PAST
    }

    /// The rise of the failures that goes on, if there is one. `waited`: how long the latest failed calls have.
    fn rise(&self, predecessor: Option<Period>, waited: f64) -> Option<Worsening> {
        let (earlier, steps) = self.healthy();
        steps.last().filter(|step| step.2 > 0)?;
        let find = |earlier: Option<Period>, replaced| {
            let counts = earlier.unwrap_or_default().counts;
            let place = best_split(counts, steps, |before, step, after| {
                let past = before_wait(
                    *before,
                    steps,
                    [step.start().saturating_sub(waited as u32), step.start()],
                );
                // Calls that were still waiting are missing in the failures before, and must not make those look rare.
                let waited = waited * if before.failed > 0 { WORSE } else { 1.0 };
                let has_past = earlier.is_some() || self.is_older(waited, step.start());
                (step.2 > 0 && has_past && after.is_clearly_above(&past))
                    .then(|| after.difference(before))
            })?;
            Some(Worsening {
                before: extended(earlier, &steps[..place]),
                after: period(&steps[place..]),
                replaced,
            })
        };
        find(earlier, false).or_else(|| find(Some(predecessor?), true))
    }

    /// The calls of the peer whose place this one has taken, while this one is new and has failures. After a `rollout` of
    /// the caller, those of all its earlier peers of this kind.
    pub fn predecessor(&self, rows: &[Self], rollout: Option<u32>, now: u32) -> Option<Period> {
        let has_failed = || self.steps.iter().any(|step| step.2 > 0);
        (now.saturating_sub(self.first) < ROLLOUT && has_failed()).then_some(())?;
        let replaced = self.replaced(rows, now).map(Self::usual);
        replaced.or_else(|| self.before_rollout(rows, rollout?, now))
    }

    /// `None` unless this row began with that rollout, and outlasts the start of a pod.
    fn before_rollout(&self, rows: &[Self], rollout: u32, now: u32) -> Option<Period> {
        let lasts = f64::from(now.saturating_sub(self.first)) >= POD_LISTENS;
        (self.first.checked_sub(rollout)? < ROLLOUT && lasts).then_some(())?;
        let is_earlier =
            |other: &&Self| other.peer.role() == self.peer.role() && other.first < rollout;
        let earlier = rows.iter().filter(is_earlier).map(Self::usual);
        earlier.reduce(|all, more| Period {
            counts: round(all.counts.plus(more.counts)),
            ..all
        })
    }

    /// That peer had the same port, and its calls stopped when these began. Of several, the one with the largest share of failures.
    fn replaced<'a>(&self, rows: &'a [Self], now: u32) -> Option<&'a Self> {
        let replaced = rows.iter().filter(|other| {
            other.peer.role() == self.peer.role()
                && other.first < self.first
                && other.last.abs_diff(self.first) < ROLLOUT
                && now.saturating_sub(other.last) > other.pause.saturating_mul(2) + READING
        });
        let share = |row: &Self| row.usual().counts.share();
        replaced.max_by(|one, other| share(one).total_cmp(&share(other)))
    }

    fn usual(&self) -> Period {
        let (earlier, steps) = self.healthy();
        extended(earlier, steps)
    }

    /// `rows`: all of its workload.
    pub fn past(&self, rows: &[Self], wait: Wait, now: u32) -> Past {
        let is_long =
            |row: &Self| wait.seconds >= SHORTEST_HANG.max(WORSE * f64::from(row.longest_wait));
        let has_past = |row: &&Self| {
            row.is_older(wait.seconds, now) && row.usual().counts.answered >= FEWEST_ANSWERED
        };
        let own = is_long(self).then_some(self);
        let before = own.and_then(|own| {
            [own]
                .into_iter()
                .chain(own.replaced(rows, now))
                .find(has_past)
        });
        let before = before.filter(|row| is_long(row));
        let began = now.saturating_sub(wait.seconds as u32);
        // A client without a timeout makes no more calls, so one may be all of them.
        let is_outage = wait.calls >= FEWEST_FAILED || self.answered <= began + READING / 2;
        let hang = before.filter(|_| is_outage).map(|row| Worsening {
            before: row.usual(),
            after: Period {
                since: Time::seconds(time(began)),
                counts: Counts::failed(wait.calls),
            },
            replaced: row.peer != self.peer,
        });
        Past {
            all: period(&self.steps),
            fails_more: self.running().or(hang),
            slower: self.slowdown(now),
            hangs: before.is_some(),
        }
    }

    fn slowdown(&self, now: u32) -> Option<Worsening> {
        let old = (self.steps).partition_point(|step| step.start().saturating_add(HOUR) < now);
        let steps = &self.steps[old..];
        let latest = steps.last()?.calls().answer_seconds?;
        (latest >= NOTABLY_SLOWER).then_some(())?;
        let place = best_split(Counts::default(), steps, |before, _, after| {
            let (was, is) = before.answer_seconds.zip(after.answer_seconds)?;
            let [few, many] = [before.answered, after.answered].map(|count| count as f64);
            (before.answered.min(after.answered) >= FEWEST_ANSWERED
                && is.min(latest) >= (WORSE * was).max(was + NOTABLY_SLOWER))
            .then(|| (is - was).powi(2) * few * many / (few + many))
        })?;
        Some(Worsening {
            before: period(&steps[..place]),
            after: period(&steps[place..]),
            replaced: false,
        })
    }

    pub fn sum<'a>(&self, workload: &'a str, [from, until]: [u32; 2]) -> Option<Sum<'a>> {
        let end = |place: usize| {
            let start = self.steps[place].start();
            let length = length(start, self.last);
            let next = self.steps.get(place + 1).map_or(self.last, Step::start);
            (start - start % length).saturating_add(length).min(next)
        };
        let is_inside = |place: &usize| {
            let start = self.steps[*place].start();
            start <= until && (end(*place) > from || start >= from)
        };
        let first = (0..self.steps.len()).find(is_inside)?;
        let last = (first..self.steps.len()).rfind(is_inside)?;
        let outage = self.outage.as_ref().filter(|outage| {
            *outage.change.after.since <= time(until) && outage.end.is_none_or(|end| end > from)
        });
        Some(Sum {
            workload,
            peer: self.peer,
            calls: period(&self.steps[first..=last]),
            until: time(end(last)),
            fails_more: outage.map(|outage| outage.change),
        })
    }

    /// Joins the steps of each hour before the last, and removes those before the last day. False if none is left.
    pub fn age(&mut self, now: u32) -> bool {
        self.steps.retain(|step| step.start().abs_diff(now) < DAY);
        self.steps.dedup_by(|step, earlier| {
            let is_joined =
                length(step.start(), now) == HOUR && step.start() / HOUR == earlier.start() / HOUR;
            if is_joined {
                earlier.add(step.calls());
            }
            is_joined
        });
        self.steps.shrink_to_fit();
        !self.steps.is_empty()
    }

    /// False for times that no agent writes.
    pub fn is_in_order(&self) -> bool {
        let times = self.steps.iter().map(Step::start);
        std::iter::once(self.first)
            .chain(times)
            .chain([self.last])
            .is_sorted()
    }

    /// If some rows must be removed, those with the lowest value are.
    pub fn rank(&self) -> (bool, u32) {
        (self.running().is_some(), self.last)
    }

    pub fn bytes(&self) -> usize {
        let outage = (self.outage.as_ref()).map_or(0, |_| size_of::<Outage>() + OVERHEAD);
        size_of::<Self>() + self.steps.capacity() * size_of::<Step>() + OVERHEAD + outage
    }
}

/// The seconds that a step may cover.
const fn length(start: u32, now: u32) -> u32 {
    if start.saturating_add(HOUR) < now {
        HOUR
    } else {
        MINUTE
    }
}

/// The start of the latest steps, if they show that an outage has ended: they cover a minute, have enough calls for twice the
/// fewest failures, and are no worse than before.
fn recovery(steps: &[Step], change: &Worsening, now: u32) -> Option<u32> {
    let mut latest = Counts::default();
    let start = steps.iter().rev().find_map(|step| {
        latest = latest.plus(step.calls());
        let expected = latest.all() as f64 * change.after.counts.share();
        let is_enough = expected >= 2.0 * FEWEST_FAILED as f64 && now - step.start() >= MINUTE;
        is_enough.then_some(step.start())
    })?;
    (time(start) > *change.after.since && !latest.is_above(&change.before.counts)).then_some(start)
}
