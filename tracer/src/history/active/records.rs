//! When the history has to record something of a finding, and what.

use tracer_diagnosis::timeline::totals;
use tracer_model::{
    history::{Change, Course, Entry, Severity},
    rule::Rule,
    text::printable,
};

use super::{ActiveFinding, OTHER, PAUSE, Recorded, SETTLE};
use crate::history::{
    clock::Moment,
    overlap,
    record::{Record, named},
};

impl ActiveFinding {
    /// What the history has to record now.
    pub fn next_record(&mut self, now: Moment) -> Option<Record> {
        let change = match &self.recorded {
            None if self.merged_into.is_some() => return None,
            Some(_) if self.merged_into.is_some() => Change::Ended,
            None if now.since(self.noticed) >= SETTLE => Change::Started,
            Some(_) if self.is_over(now) => Change::Ended,
            Some(recorded) if self.seen == now && self.has_changed(recorded, now) => {
                Change::Changed
            }
            _ => return None,
        };
        self.note(now, change)
    }

    /// Records a warning that another rule is about to replace, however short it was. Otherwise the failures would seem to
    /// have begun with the warning.
    pub fn record_warning(&mut self, now: Moment) -> Option<Record> {
        let is_due = self.rule == Rule::TableFills && self.recorded.is_none();
        is_due.then(|| self.note(now, Change::Started))?
    }

    /// Makes the record of a change, and remembers it.
    fn note(&mut self, now: Moment, change: Change) -> Option<Record> {
        let record = match change {
            Change::Started => self.record(self.started, change)?,
            Change::Changed => {
                let last = self.recorded.as_ref()?.record.at;
                let rule_changed = self.rule_changed.take();
                let rule_changed = rule_changed.filter(|at| !at.since(last).is_zero());
                // The end has the time of the last failure, and no change is later.
                self.record(rule_changed.unwrap_or(self.failed), change)?
            }
            Change::Ended => self.sum_up(change)?,
        };
        let recorded = self.recorded.get_or_insert_default();
        let is_news = recorded.is_news(&self.cause);
        recorded.causes.extend(is_news.then(|| self.cause.clone()));
        let says_more = is_news || overlap::says_more(&recorded.record.entry.rule, &self.rule);
        if recorded.title.is_empty() || record.entry.severity > recorded.worst || says_more {
            recorded.worst = recorded.worst.max(record.entry.severity);
            recorded.title.clone_from(&record.entry.headline);
        }
        recorded.at = now;
        recorded.share = self.observed.as_ref().map_or(0.0, |now| now.share);
        recorded.record = record.clone();
        Some(record)
    }

    /// True if somebody who reads the history has to know. Not more often than [`PAUSE`] allows, unless it is worse than
    /// ever, or the cause is known now.
    fn has_changed(&self, recorded: &Recorded, now: Moment) -> bool {
        let Some(of) = &self.observed else {
            return false;
        };
        if of.severity > recorded.worst
            || recorded.is_news(of.cause)
            || overlap::says_more(&recorded.record.entry.rule, &self.rule)
        {
            return true;
        }
        let pause = PAUSE.max(now.since(self.started) / 8);
        // After the last failure, the figures change only because the window moves on.
        if now.since(recorded.at) < pause || of.is_over {
            return false;
        }
        let has_doubled = |before: f64, now: f64| now >= 2.0 * before || before >= 2.0 * now;
        let share = (of.share - recorded.share).abs();
        let before = &recorded.record.entry;
        let pods = [before.pod_count, of.pods.len() as u64];
        let is_named = |pod| before.pods.contains(pod) || recorded.record.more_pods.contains(pod);
        let are_others = !pods.contains(&0) && !of.pods.iter().any(is_named);
        of.severity != before.severity
            || self.rule != before.rule
            || self.cause != before.cause
            || of.blamed_pod.is_some() && of.blamed_pod != before.blamed_pod
            || of.severity > Severity::Info
                && (share >= 0.2
                    || share >= 0.01 && has_doubled(recorded.share, of.share)
                    || are_others
                    || pods[0].abs_diff(pods[1]) >= 2
                        && has_doubled(pods[0] as f64, pods[1] as f64))
    }

    /// What is wrong now. `None` if this agent has not seen it yet.
    pub fn record(&self, at: Moment, change: Change) -> Option<Record> {
        let mut record = Record::of(at, self.observed.as_ref()?);
        (record.entry.change, record.entry.finding) = (change, self.id);
        Some(record)
    }

    /// What has failed so far. It is an end if the failures had stopped at the last look.
    pub fn so_far(&self, looked: Moment) -> Option<Record> {
        self.sum_up(if self.has_stopped(looked) {
            Change::Ended
        } else {
            Change::Changed
        })
    }

    /// True if the last look has not found its failures going on.
    pub(super) fn has_stopped(&self, looked: Moment) -> bool {
        match &self.observed {
            Some(of) => of.is_over || self.seen != looked,
            None => self.resumed.is_some_and(|at| looked.since(at) >= PAUSE),
        }
    }

    /// An entry with the time of the last failure, and with all that failed until then.
    fn sum_up(&self, change: Change) -> Option<Record> {
        let Recorded {
            title,
            record,
            worst,
            ..
        } = self.recorded.as_ref()?;
        let mut all = totals::sum(self.totals.all.iter().cloned());
        // It stands for findings above a limit, and a look has only the worst of them.
        for total in all.iter_mut().filter(|_| self.subject == OTHER) {
            total.at_least = true;
        }
        let mut parts = vec![match (&self.merged_into, change) {
            (Some((_, other)), _) => format!("{title}: now part of: {other}"),
            (None, Change::Ended) => format!("resolved: {title}"),
            (None, _) => format!("goes on: {title}"),
        }];
        parts.extend(all.iter().map(totals::text));
        let (pods, more_pods) = named(&self.pods);
        Some(Record {
            at: self.failed,
            entry: Entry {
                change,
                finding: self.id,
                rule: self.rule.clone(),
                subject: self.subject.clone(),
                cause: record.entry.cause.clone(),
                hop: record.entry.hop.clone(),
                headline: record.entry.headline.clone(),
                severity: *worst,
                blamed_pod: record.entry.blamed_pod.clone(),
                pod_count: self.pods.len() as u64,
                pods,
                sentence: printable(&parts.join("; ")).into_owned(),
                figures: totals::figures(&all, self.failed.since(self.started)),
                course: Some(Box::new(Course {
                    totals: all,
                    changed: self.changed.clone(),
                    trace: self.trace.clone(),
                    part_of: self.merged_into.as_ref().map(|(id, _)| *id),
                    ties: self.ties.clone(),
                    pods: self.totals.courses(self.failed),
                })),
                ..Entry::default()
            },
            more_pods,
        })
    }
}
