//! Compares what is wrong now with what was wrong before: findings start, change and end.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    mem,
    time::Duration,
};

use tracer_diagnosis::notice::PodNotice;
use tracer_model::{facts::Onset, rule::Rule};

use super::{
    active::{ActiveFinding, JUST_NOW, OTHER, shown::Shown},
    clock::{Clock, Moment},
    failed::Failed,
    ledger::Ledger,
    observed::Observed,
    overlap, pace,
    record::Record,
    rows::Claim,
};

/// What is not counted as an episode is noticed within this time.
const NOTICED: Duration = Duration::from_mins(2);
/// New findings that one pod may cause in an hour. What is more shares one finding for each rule.
const HOURLY: f64 = 20.0;
/// Findings that may last at the same time before new ones share one as well.
const OPEN: usize = 500;
/// Most symptoms whose start a snapshot has.
const ONSETS: usize = 256;

/// The findings that last.
#[derive(Debug, Default)]
pub struct Tracker {
    /// The number of the last finding.
    last: u64,
    open: Vec<ActiveFinding>,
    /// When this agent looked first. `None`: not yet, or an earlier one had looked before.
    began: Option<Moment>,
    /// When it looked last.
    looked: Option<Moment>,
    /// [`JUST_NOW`], plus the extra time since the last look.
    lately: Duration,
    /// By pod, or by rule for findings about several pods.
    quotas: HashMap<String, Quota>,
    ledger: Ledger,
}

/// What a pod may still add.
#[derive(Clone, Copy, Debug)]
struct Quota {
    left: f64,
    at: Moment,
}

/// The key of the quota. What several pods or the whole node have is charged to none of them, but to the rule.
fn charged(of: &Observed) -> String {
    match (&of.pod, &*of.pods) {
        (Some(pod), _) | (None, [pod]) => pod.clone(),
        _ => of.rule.to_string(),
    }
}

impl Tracker {
    /// Of the first agent, which looks from now on.
    pub fn new(now: Moment) -> Self {
        Self {
            began: Some(now),
            ..Self::default()
        }
    }

    /// Continues with the findings that an earlier agent left open.
    pub fn restore(last: u64, mut open: Vec<ActiveFinding>, now: Moment) -> Self {
        for open in &mut open {
            open.resume(now);
        }
        Self {
            last,
            open,
            ..Self::default()
        }
    }

    /// The number of the last finding, and the recorded findings that last.
    pub fn saved(&self) -> (u64, Vec<ActiveFinding>) {
        let open = self.open.iter();
        let recorded = open.filter(|open| open.last_record().is_some());
        (self.last, recorded.cloned().collect())
    }

    /// What was last recorded of each finding that lasts.
    pub fn open(&self) -> impl Iterator<Item = &Record> {
        self.open.iter().filter_map(ActiveFinding::last_record)
    }

    /// Each recorded finding that lasts, for the metrics.
    pub fn shown(&self) -> impl Iterator<Item = Shown<'_>> {
        let looked = self.looked.unwrap_or_default();
        self.open.iter().filter_map(move |open| open.shown(looked))
    }

    /// The notices of all findings. Each with true if its finding has failed for so long, and still does.
    pub fn notices(&self, now: Moment, long: Duration) -> Vec<(PodNotice, bool)> {
        let mut all = Vec::new();
        // Failures since the last look are not known yet.
        let unseen = now.since(self.looked.unwrap_or(now)).min(pace::LONGEST);
        for open in &self.open {
            let lasts = open.fails_for() >= long;
            let lasts =
                open.last_record().is_some() && lasts && now.since(open.failed) < long + unseen;
            // A finding stays open for minutes after its last failure, with what was seen then.
            if !lasts && self.looked != Some(open.seen) {
                continue;
            }
            let notices = open.observed.iter().flat_map(|of| &of.notices);
            all.extend(notices.map(|of| (of.clone(), lasts)));
        }
        all
    }

    /// True if a finding with the state `fails` or `sick` had this pod at the last look.
    pub fn affects(&self, pod: &str) -> bool {
        let seen = self.open.iter().filter(|of| self.looked == Some(of.seen));
        let observed = seen.filter_map(|open| open.observed.as_ref());
        let failing = observed.filter(|of| of.fails);
        failing.flat_map(|of| &of.pods).any(|of| of == pod)
    }

    /// The findings that last and affect this pod.
    pub fn affecting(&self, pod: &str) -> Vec<u64> {
        let open = self.open.iter();
        let affecting = open.filter(|open| open.pods.iter().any(|of| of == pod));
        affecting.map(|open| open.id).collect()
    }

    /// For each recorded finding that lasts: what has failed so far, and whether that has stopped.
    pub fn so_far(&self) -> impl Iterator<Item = Record> {
        let looked = self.looked.unwrap_or_default();
        self.open.iter().filter_map(move |open| open.so_far(looked))
    }

    /// The start of the findings that last, for each of their symptoms.
    pub fn onsets(&self, clock: &Clock) -> Vec<Onset> {
        let open = self.open.iter().filter(|open| open.subject != OTHER);
        let mut all: Vec<_> = open
            .flat_map(|open| {
                open.calls
                    .iter()
                    .enumerate()
                    .map(move |(place, calls)| (open, place, calls))
            })
            .collect();
        // A large fault does not crowd out the others, and calls belong to the finding that had them last.
        let age = |open: &ActiveFinding, place| {
            Reverse((open.has_now(place), clock.time_of_day(open.seen)))
        };
        all.sort_by_key(|(open, place, _)| (age(open, *place), *place));
        let mut latest = BTreeMap::new();
        all.into_iter()
            .filter(|(open, place, calls)| {
                *latest.entry(*calls).or_insert(age(open, *place)) == age(open, *place)
            })
            .take(ONSETS)
            .map(|(open, _, calls)| Onset {
                calls: calls.clone(),
                since: clock.time(open.onset_of(&calls.pod)),
                finding: Some(open.id),
            })
            .collect()
    }

    /// True if the last look had a finding that [is settling](ActiveFinding::is_settling).
    pub fn is_settling(&self) -> bool {
        (self.open.iter()).any(|open| self.looked == Some(open.seen) && open.is_settling(open.seen))
    }

    /// True if nothing lasts.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Takes new failures. The next update gives them to their findings.
    pub fn add_failed(&mut self, now: Moment, failed: Vec<Failed>) {
        self.ledger.add(now, failed);
    }

    /// Takes what is wrong now. Returns what the history has to record.
    pub fn update(&mut self, now: Moment, clock: &Clock, observed: Vec<Observed>) -> Vec<Record> {
        let pause = self
            .looked
            .replace(now)
            .map_or_default(|last| now.since(last));
        self.lately = JUST_NOW + pause.min(pace::LONGEST).saturating_sub(pace::INTERVAL);
        for open in &mut self.open {
            open.unseen = open.unseen.max(self.lately);
        }
        let (mut new, mut claims) = (Vec::new(), Vec::new());
        for mut of in observed {
            let place = (self.open.iter()).position(|open| open.seen != now && open.is_same(&of));
            let Some(place) = place.filter(|at| !self.open[*at].has_explained(now, clock, &of))
            else {
                new.push(of);
                continue;
            };
            claims.extend(
                mem::take(&mut of.claims)
                    .into_iter()
                    .map(|claim| (place, claim)),
            );
            let open = &mut self.open[place];
            if open.rule == of.rule {
                open.subject.clone_from(&of.subject);
                open.see(now, clock, of);
            } else {
                open.change_rule(now, clock, of);
            }
        }
        let mut records = Vec::new();
        for mut of in new {
            let own = mem::take(&mut of.claims);
            let place = self.add(now, clock, of, &mut records);
            claims.extend(own.into_iter().map(|claim| (place, claim)));
        }
        self.ledger.count(&claims, &mut self.open);
        for (place, Claim { row, first, .. }) in claims {
            if let Some(first) = first.and_then(|first| clock.moment(now, first)) {
                self.open[place].totals.note_failure(&row.pod, first);
            }
        }
        self.merge(now);
        for premature in self.open.extract_if(.., |open| open.was_premature(now)) {
            if let Some(quota) = premature
                .observed
                .and_then(|of| self.quotas.get_mut(&charged(&of)))
            {
                quota.left += 1.0;
            }
        }
        records.extend(
            self.open
                .iter_mut()
                .filter_map(|open| open.next_record(now)),
        );
        let has_ended = |open: &mut ActiveFinding| open.merged_into.is_some() || open.is_over(now);
        for ended in self.open.extract_if(.., has_ended) {
            if ended.last_record().is_some() {
                self.ledger.settle(ended.id);
            }
        }
        self.quotas.retain(|_, quota| quota.renewed(now) < HOURLY);
        records
    }

    /// Finds those whose failures another finding explains now, although both were there before.
    fn merge(&mut self, now: Moment) {
        let (mut seen, gone): (Vec<&mut ActiveFinding>, Vec<&mut ActiveFinding>) =
            self.open.iter_mut().partition(|open| open.seen == now);
        for open in gone {
            // What is really over has not failed for the whole window.
            if open.has_just_gone(now, self.lately) && now.since(open.failed) <= self.lately {
                let absorbs = |now: &Observed| overlap::absorbs(now, &open.as_previous());
                let mut seen = seen.iter_mut();
                if let Some(other) = seen.find(|other| other.observed.as_ref().is_some_and(absorbs))
                {
                    other.absorb(open);
                }
            }
        }
    }

    /// Returns the place of the finding that has these failures from now on.
    fn add(
        &mut self,
        now: Moment,
        clock: &Clock,
        mut of: Observed,
        records: &mut Vec<Record>,
    ) -> usize {
        if let Some(place) = (self.open.iter()).position(|open| open.has_explained(now, clock, &of))
        {
            self.open[place].see_last_failures(now, clock, &of);
            return place;
        }
        // The same failures may have had other findings until now. They did not begin after those of the others had ended. A
        // rule finds those for a whole window after the last one.
        let first = of.first.and_then(|first| clock.moment(now, first));
        let first = first.unwrap_or(now);
        let earlier = self.open.iter_mut().enumerate().filter(|(_, open)| {
            open.has_just_gone(now, self.lately)
                && first.since(open.failed) <= self.lately
                && overlap::goes_on_as(&open.as_previous(), &of)
        });
        if let Some((place, open)) = earlier.min_by_key(|(_, open)| open.started) {
            records.extend(open.record_warning(now));
            open.change_rule(now, clock, of);
            return place;
        }
        let whose = charged(&of);
        let is_other = |open: &ActiveFinding| {
            open.rule == of.rule && open.subject == OTHER && open.pod.as_deref() == Some(&*whose)
        };
        if let Some(place) = self.open.iter().position(is_other) {
            if self.open[place].seen != now {
                OTHER.clone_into(&mut of.subject);
                self.open[place].see(now, clock, of);
            }
            return place;
        }
        let quota = self.quotas.entry(whose.clone()).or_insert(Quota {
            left: HOURLY,
            at: now,
        });
        *quota = Quota {
            left: quota.renewed(now),
            at: now,
        };
        if quota.left < 1.0 || self.open.len() >= OPEN {
            OTHER.clone_into(&mut of.subject);
            of.pod = Some(whose);
        } else {
            quota.left -= 1.0;
        }
        self.begin(now, clock, of);
        self.open.len() - 1
    }

    /// Opens a finding.
    fn begin(&mut self, now: Moment, clock: &Clock, mut of: Observed) {
        let destination = of
            .destination
            .filter(|_| of.rule == Rule::DeadEndpoint)
            .map(|at| at.to_string());
        // The counter of the dead endpoint has the start of another finding.
        if destination.is_some() && self.open.iter().any(|open| open.destination == destination) {
            (of.first, of.first_event) = (of.first_in_window.or(of.last), None);
            of.changed.clear();
        }
        self.last += 1;
        let [in_window, first_event] =
            [of.first_in_window, of.first_event].map(|at| at.and_then(|at| clock.moment(now, at)));
        let is_episode = of.is_episode;
        let mut open = ActiveFinding::new(self.last, now, clock, of);
        // An address may have been dead for days, and be called once an hour. Each time is a finding.
        let is_first_look = self.began.is_some_and(|began| now.since(began) < NOTICED);
        if let Some(first) = first_event {
            open.started = first;
        } else if !is_episode && !is_first_look && now.since(open.started) > NOTICED {
            open.begin_in_window(in_window);
        }
        for earlier in &self.open {
            open.continue_from(earlier);
        }
        self.open.push(open);
    }
}

impl Quota {
    fn renewed(self, now: Moment) -> f64 {
        let hours = now.since(self.at).as_secs_f64() / 3600.0;
        (self.left + hours * HOURLY).min(HOURLY)
    }
}
