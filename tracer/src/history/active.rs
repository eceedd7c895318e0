//! A finding that lasts: what is known of it.

mod records;
pub mod shown;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::LazyLock,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tracer_collector::bpf::test_settings;
use tracer_diagnosis::{causes::explanation::UNKNOWN, thresholds::LONGEST_FLAP};
use tracer_model::{
    event::Field,
    facts::FailingCalls,
    history::{PathChange, Severity, Ties, TracedLoss},
    rule::Rule,
};

use super::{
    clock::{Clock, Moment},
    observed::Observed,
    overlap::{self, PreviousFinding},
    record::Record,
    totals::Totals,
};

/// A finding is recorded this long after its first failure, with the figures of then. One second after the first failure
/// they would mean little, and the cause may not be known yet.
const SETTLE: Duration = Duration::from_secs(5);
/// Time without a failure that ends a finding. The same as for the episodes of `tracer why`.
pub static CALM: LazyLock<Duration> =
    LazyLock::new(|| test_settings::calm().unwrap_or(Duration::from_mins(5)));
/// A finding that was there so long ago may have turned into another one.
pub const JUST_NOW: Duration = Duration::from_secs(10);
/// A pod that still fails so long after its first failure gets a Kubernetes Event. A rollout makes shorter problems.
pub const LONG: Duration = Duration::from_secs(30);
/// The least time between two changes. It grows with the age of the finding, so that one that lasts a day has about 50.
const PAUSE: Duration = Duration::from_mins(1);
/// Pods by which an entry can be found.
const PODS: usize = 1000;
/// Most symptoms that are remembered after they have left the window.
const EARLIER_CALLS: usize = 8;
/// Most changes on its path that are kept.
const CHANGES: usize = 5;
/// The subject of a finding that stands for more than are recorded one by one.
pub const OTHER: &str = "(other)";

/// A finding that lasts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ActiveFinding {
    /// Its number in the history.
    pub id: u64,
    /// The rule that reports it now.
    pub rule: Field<Rule>,
    /// What it is about.
    pub subject: String,
    /// The id of its cause. Empty if an agent that knew no ids has saved it.
    cause: String,
    /// See [`Observed::objects`].
    objects: Vec<String>,
    /// For a finding that stands for several of one pod: that pod.
    pub pod: Option<String>,
    /// The address that all its calls went to.
    pub destination: Option<String>,
    /// The first failure.
    pub started: Moment,
    /// The start for verdicts, if it is another: a warning begins before the first failure.
    onset: Option<Moment>,
    /// Its latest symptoms.
    pub calls: Vec<FailingCalls>,
    ties: Ties,
    /// The last [`Observed::backends`] that were known.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    backends: BTreeSet<String>,
    /// How many looks have found each cause. Each counts as much as its rank.
    looks: BTreeMap<String, u64>,
    changed: Vec<PathChange>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<TracedLoss>,
    /// When the rule found it first.
    noticed: Moment,
    /// When the rule found it last.
    pub seen: Moment,
    /// The last failure.
    pub failed: Moment,
    /// All pods that were affected.
    pub pods: Vec<String>,
    #[serde(rename = "counted")]
    pub totals: Totals,
    #[serde(rename = "told")]
    recorded: Option<Recorded>,
    /// When it was last found as a dead endpoint. That ends as soon as the endpoint answers.
    #[serde(skip)]
    was_dead: Option<Moment>,
    /// For how long after that its calls may have failed unseen, because the next look came no sooner.
    #[serde(skip)]
    pub unseen: Duration,
    /// The first failure that the present rule reports, if it was another rule before.
    #[serde(skip)]
    rule_changed: Option<Moment>,
    /// When an agent found it in what an earlier one had saved.
    #[serde(skip)]
    resumed: Option<Moment>,
    /// The number and the headline of the other finding that explains the same failures.
    #[serde(skip)]
    pub merged_into: Option<(u64, String)>,
    /// What the rule found last; `None` if this agent has not seen it yet.
    #[serde(skip)]
    pub observed: Option<Observed>,
    /// How bad it was at worst in the last minutes, and when.
    #[serde(skip)]
    worst: (Severity, Moment),
    /// The last look at which it gave only the state `warning`.
    #[serde(skip)]
    only_warned: Option<Moment>,
}

/// What the history says of a finding so far.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Recorded {
    at: Moment,
    /// The last record.
    record: Record,
    share: f64,
    /// How bad it was at worst, and what it was called then.
    worst: Severity,
    title: String,
    /// The known causes that its records have had.
    causes: Vec<String>,
}

impl Recorded {
    /// True if this is a known cause that no record has had yet.
    fn is_news(&self, cause: &str) -> bool {
        !cause.is_empty()
            && cause != UNKNOWN.name
            && !self.causes.iter().any(|known| known == cause)
    }
}

impl ActiveFinding {
    /// Of what a rule finds for the first time.
    pub fn new(id: u64, now: Moment, clock: &Clock, of: Observed) -> Self {
        let first = of.first.and_then(|first| clock.moment(now, first));
        let mut open = Self {
            id,
            rule: of.rule.into(),
            subject: of.subject.clone(),
            pod: of.pod.clone(),
            started: first.unwrap_or(now),
            noticed: now,
            ..Self::default()
        };
        open.see(now, clock, of);
        open
    }

    /// Begins with the failures of the window, although the same has failed before.
    pub fn begin_in_window(&mut self, first: Option<Moment>) {
        self.onset = Some(self.started);
        self.started = first.unwrap_or(self.failed);
    }

    /// The start for verdicts.
    pub fn onset(&self) -> Moment {
        self.onset.unwrap_or(self.started)
    }

    /// The same for the calls of one pod. A recreated pod has a start of its own.
    pub fn onset_of(&self, pod: &str) -> Moment {
        self.totals.start_of_recreated(pod).unwrap_or(self.onset())
    }

    /// True if the last look has found the symptom at this place of `calls`.
    pub fn has_now(&self, place: usize) -> bool {
        self.observed
            .as_ref()
            .is_some_and(|of| place < of.calls.len())
    }

    /// Takes the start of an earlier finding in which the same calls of the same pods failed in the same way until just now.
    /// A fault that flaps may get another cause for one of its bursts.
    pub fn continue_from(&mut self, earlier: &Self) {
        let is_shared = |of: &FailingCalls| of.server.is_some() && earlier.calls.contains(of);
        if self.pods == earlier.pods
            && self.started.since(earlier.failed).as_secs_f64() <= LONGEST_FLAP
            && self.onset().is_after(earlier.onset())
            && self.calls.iter().any(is_shared)
        {
            self.onset = Some(earlier.onset());
        }
    }

    /// Takes over the failures of another finding, and its start if both began together.
    pub fn absorb(&mut self, other: &mut Self) {
        let headline = self.observed.as_ref().map(|of| of.headline.clone());
        other.merged_into = headline.map(|headline| (self.id, headline));
        if self.onset().is_after(other.onset()) && self.onset().since(other.onset()) <= JUST_NOW {
            if self.recorded.is_none() {
                self.started = self.started.min(other.started);
            } else if other.recorded.is_some() {
                self.onset = Some(other.onset());
            }
        }
    }

    /// Continues after an earlier agent has left it.
    pub fn resume(&mut self, now: Moment) {
        self.resumed = Some(now);
        // It was still failing when it was saved, and what failed after that was not counted.
        if self.seen.since(self.failed) < JUST_NOW {
            self.totals.mark_all_incomplete();
        }
    }

    /// What was last recorded of it; `None` if nothing was.
    pub fn last_record(&self) -> Option<&Record> {
        Some(&self.recorded.as_ref()?.record)
    }

    /// True if this is the same fault again.
    pub fn is_same(&self, of: &Observed) -> bool {
        if self.subject == OTHER {
            false
        } else if self.cause.is_empty() {
            self.rule == of.rule && self.subject == of.subject
        } else {
            self.cause == of.cause && of.objects.iter().any(|of| self.objects.contains(of))
        }
    }

    /// The same for the comparison with what is found now.
    pub fn as_previous(&self) -> PreviousFinding<'_> {
        PreviousFinding {
            rule: &self.rule,
            cause: &self.cause,
            subject: &self.subject,
            objects: &self.objects,
            destination: self.destination.as_deref(),
            pods: &self.pods,
        }
    }

    /// True if these failures had a better explanation until they ended: a destination that answers again is no dead
    /// endpoint, but its last failures are in the window for some time.
    pub fn has_explained(&self, now: Moment, clock: &Clock, of: &Observed) -> bool {
        let last = of.last.and_then(|last| clock.moment(now, last));
        last.is_some_and(|last| {
            last.since(self.was_dead.unwrap_or(self.failed)) <= self.unseen.max(JUST_NOW)
        }) && overlap::explains(&self.as_previous(), of)
    }

    /// Takes the last failures of what it [has explained](Self::has_explained).
    pub fn see_last_failures(&mut self, now: Moment, clock: &Clock, of: &Observed) {
        self.seen = now;
        if let Some(observed) = &mut self.observed {
            observed.is_over = of.is_over;
        }
        let last = of.last.and_then(|last| clock.moment(now, last));
        self.failed = self.failed.max(last.unwrap_or(self.failed));
    }

    /// True if it is new, and its first record or its first Kubernetes Event may be due at the next look.
    pub fn is_settling(&self, now: Moment) -> bool {
        now.since(self.noticed) < 3 * LONG && (self.recorded.is_none() || self.fails_for() < LONG)
    }

    /// For how long it has given the state `fails` or `sick`, until its last failure.
    pub fn fails_for(&self) -> Duration {
        self.failed.since(self.only_warned.unwrap_or(self.started))
    }

    /// True if the rule found it until a moment ago.
    pub fn has_just_gone(&self, now: Moment, lately: Duration) -> bool {
        self.seen != now
            && self.seen.boot == now.boot
            && now.since(self.seen) <= lately
            && self.subject != OTHER
    }

    /// The rule finds it again.
    pub fn see(&mut self, now: Moment, clock: &Clock, mut of: Observed) {
        (self.seen, self.unseen) = (now, Duration::ZERO);
        let last = of.last.and_then(|last| clock.moment(now, last));
        self.failed = last.unwrap_or(now);
        let earlier = mem::replace(&mut self.calls, of.calls.clone()).into_iter();
        self.calls.extend(
            earlier
                .filter(|calls| !of.calls.contains(calls))
                .take(EARLIER_CALLS),
        );
        let was_best = self.ties.cause == of.ties.cause;
        // The facts after a repair may give old failures another cause.
        if !of.is_over || self.ties.rank == 0 {
            *self.looks.entry(of.cause.to_owned()).or_default() += u64::from(of.ties.rank);
            let has_held_longer = self.looks.get(of.cause) > self.looks.get(&self.ties.cause);
            self.ties.add(&of.ties, has_held_longer);
        }
        if self.ties.cause == of.ties.cause {
            // A better cause rules changes out, and the closest change may be read a little later than the others.
            let is_settling =
                self.resumed.is_none() && !of.is_over && now.since(self.noticed) < PAUSE;
            if !was_best || is_settling && !of.changed.is_empty() {
                self.changed.clear();
            }
            self.note_changes(&of.changed);
        }
        if !of.backends.is_empty() || self.cause != of.cause {
            self.backends.clone_from(&of.backends);
        }
        self.trace = of.trace.take().or(self.trace.take());
        self.destination = of.destination.map(|at| at.to_string());
        of.cause.clone_into(&mut self.cause);
        self.objects.clone_from(&of.objects);
        for pod in &of.pods {
            if self.pods.len() < PODS && !self.pods.contains(pod) {
                self.pods.push(pod.clone());
            }
        }
        self.was_dead = (of.rule == Rule::DeadEndpoint).then_some(now);
        // What failed while no agent ran was not counted.
        if self.resumed.is_some_and(|at| self.failed.is_after(at)) {
            self.totals.mark_all_incomplete();
        }
        // Alerts wait for a metric that stays, so one better look does not count.
        if of.severity >= self.worst.0 || now.since(self.worst.1) >= *CALM {
            self.worst = (of.severity, now);
        }
        if !of.fails {
            self.only_warned = Some(now);
        }
        self.observed = Some(of);
    }

    /// Keeps the latest words for each change, because they count how often it flaps.
    fn note_changes(&mut self, changes: &[PathChange]) {
        for change in changes {
            if let Some(known) = self.changed.iter_mut().find(|of| of.what == change.what) {
                known.clone_from(change);
            } else if self.changed.len() < CHANGES {
                self.changed.push(change.clone());
            }
        }
    }

    /// Another rule reports the same failures now.
    pub fn change_rule(&mut self, now: Moment, clock: &Clock, of: Observed) {
        if self.rule == Rule::TableFills && self.onset.is_none() {
            self.onset = of.first.and_then(|first| clock.moment(now, first));
        }
        self.rule = of.rule.into();
        self.subject.clone_from(&of.subject);
        self.pod.clone_from(&of.pod);
        self.rule_changed = of
            .first_event
            .or(of.first)
            .and_then(|first| clock.moment(now, first));
        // The earlier rule may have reported only the later failures.
        if let (Some(first), None) = (self.rule_changed, &self.recorded)
            && self.started.since(first) < PAUSE
        {
            self.started = self.started.min(first);
        }
        self.see(now, clock, of);
    }

    /// True if it has not failed for so long that it counts as ended.
    pub fn is_over(&self, now: Moment) -> bool {
        // What failed while no agent ran is not known, so a new agent looks for itself.
        // The time of day may go back when the machine boots, so it cannot show how long ago that was.
        let is_calm = |since: Moment| since.boot != now.boot || now.since(since) >= *CALM;
        self.seen != now && is_calm(self.failed) && self.resumed.is_none_or(is_calm)
    }

    /// True if it is gone before it was recorded, and later evidence has explained it. For failed connects without a known
    /// cause that is always so, because failures stay for the whole window.
    pub fn was_premature(&self, now: Moment) -> bool {
        self.recorded.is_none()
            && self.seen != now
            && self.cause == UNKNOWN.name
            && self.rule == Rule::ConnectsFail
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_in_the_state_directory_stay() {
        let saved = serde_json::to_value(ActiveFinding::default()).unwrap();
        let names: Vec<&str> = saved
            .as_object()
            .unwrap()
            .keys()
            .map(|name| &**name)
            .collect();
        let expected = [
            "calls",
            "cause",
            "changed",
            "counted",
            "destination",
            "failed",
            "id",
            "looks",
            "noticed",
            "objects",
            "onset",
            "pod",
            "pods",
            "rule",
            "seen",
            "started",
            "subject",
            "ties",
            "told",
        ];
        assert_eq!(names, expected);
    }
}
