//! The agent's history of findings, one finding after the other.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use tracer_model::time::Time;

use tracer_model::history::{Change, Entry, FindingHistory};

use super::upgrade;

/// What an agent knows about the past.
#[derive(Debug)]
pub struct History {
    /// `node lab` or `pod shop/cart on node lab`.
    pub subject: String,
    /// The agent's time when it answered.
    pub now: SystemTime,
    /// Complete from here on.
    pub since: SystemTime,
    /// Times in which no agent watched: start and end.
    pub gaps: Vec<[SystemTime; 2]>,
    /// In the order of their first entries.
    pub findings: Vec<PastFinding>,
    /// The pod that was asked for.
    pub pod: Option<String>,
    /// The answer, without its entries.
    answer: FindingHistory,
}

/// A finding from its start to its end: one entry or more.
#[derive(Debug)]
pub struct PastFinding {
    /// When it began; `None` if that is older than the history.
    pub start: Option<SystemTime>,
    /// Oldest first, each with its time.
    pub entries: Vec<(SystemTime, Entry)>,
    /// How it stands now, if it has no entry for its end yet.
    pub so_far: Option<(SystemTime, Entry)>,
    /// Where it stands in each verdict on past observations that has it, by the number of the verdict.
    pub chains: BTreeMap<usize, InChain>,
}

/// The number of the verdict on the present, which has the question of the timeline.
pub const PRESENT: usize = usize::MAX;

/// The place of a finding in a verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InChain {
    /// The number of its chain.
    pub chain: usize,
    /// 0 if it is part of the root. An effect has a higher number than its cause.
    pub incident: usize,
}

impl PastFinding {
    /// Its end, or else how it stands now.
    pub fn summary(&self) -> Option<&(SystemTime, Entry)> {
        let end = self
            .entries
            .last()
            .filter(|(_, of)| of.change == Change::Ended);
        end.or(self.so_far.as_ref())
    }

    /// Its last failure; `None` if it goes on.
    pub fn end(&self) -> Option<SystemTime> {
        let (time, last) = self.summary()?;
        (last.change == Change::Ended).then_some(*time)
    }

    /// True if something was wrong between these times.
    pub fn is_within(&self, [from, to]: [SystemTime; 2]) -> bool {
        self.start.is_none_or(|start| start < to) && self.end().is_none_or(|end| end >= from)
    }
}

impl History {
    /// Reads the times.
    pub fn new(mut answer: FindingHistory, pod: Option<&str>) -> Result<Self> {
        let time = |time: Time| time.known().context("a time in it is not RFC 3339 in UTC");
        let node = &answer.node;
        let subject = match pod {
            Some(pod) => format!("pod {pod} on node {node}"),
            None => format!("node {node}"),
        };
        let mut findings: Vec<PastFinding> = Vec::new();
        let mut places = HashMap::new();
        for entry in std::mem::take(&mut answer.entries) {
            let entry = (time(entry.time)?, entry);
            let (id, next) = (entry.1.finding, findings.len());
            if let Some(finding) = findings.get_mut(*places.entry(id).or_insert(next)) {
                finding.entries.push(entry);
                continue;
            }
            // A pod may be affected later than others. Its history has no earlier entries.
            let is_start = entry.1.change == Change::Started || pod.is_some();
            let so_far = answer.open.iter().find(|of| of.finding == id);
            findings.push(PastFinding {
                so_far: so_far.and_then(|of| Some((of.time.known()?, of.clone()))),
                start: is_start.then_some(entry.0),
                entries: vec![entry],
                chains: BTreeMap::new(),
            });
        }
        for finding in &mut findings {
            finding
                .entries
                .sort_by_key(|(time, entry)| (entry.change == Change::Ended, *time));
            upgrade::finding(&mut finding.entries, finding.so_far.as_mut());
            finding.entries.shrink_to_fit();
        }
        let gaps = answer.gaps.iter();
        let gaps = gaps.map(|(start, end)| Ok([time(*start)?, time(*end)?]));
        // The answer's time may lack its milliseconds. What is later has the time of a clock that was wrong.
        let answered = time(answer.time)?;
        let entries = findings.iter().flat_map(|finding| &finding.entries);
        let times = entries.map(|(time, _)| *time + Duration::from_millis(1));
        let in_this_second = times.filter(|time| *time <= answered + Duration::from_secs(1));
        let now = in_this_second.fold(answered, SystemTime::max);
        Ok(Self {
            subject,
            pod: pod.map(str::to_owned),
            now,
            since: time(answer.since)?,
            gaps: gaps.collect::<Result<_>>()?,
            findings,
            answer: FindingHistory {
                open: Vec::new(),
                ..answer
            },
        })
    }

    /// The node's name.
    pub fn node(&self) -> &str {
        &self.answer.node
    }

    /// The findings between these times.
    pub fn findings_within(&self, range: [SystemTime; 2]) -> impl Iterator<Item = &PastFinding> {
        let all = self.findings.iter();
        all.filter(move |finding| finding.is_within(range))
    }

    /// The gaps between these times.
    pub fn gaps_within(&self, range: [SystemTime; 2]) -> impl Iterator<Item = [SystemTime; 2]> {
        let all = self.gaps.iter().copied();
        all.filter(move |gap| overlaps(gap, range))
    }

    /// The agent's answer with all entries of the findings between these times.
    pub fn between(&self, range: [SystemTime; 2]) -> FindingHistory {
        let findings = self.findings_within(range);
        let mut entries: Vec<&(SystemTime, Entry)> =
            findings.flat_map(|one| &one.entries).collect();
        entries.sort_by_key(|(time, _)| *time);
        let gaps = self.answer.gaps.iter().zip(&self.gaps);
        let open = self
            .findings_within(range)
            .filter_map(|of| of.so_far.as_ref());
        FindingHistory {
            open: open.map(|(_, entry)| entry.clone()).collect(),
            entries: entries
                .into_iter()
                .map(|(_, entry)| entry.clone())
                .collect(),
            gaps: gaps
                .filter(|(_, gap)| overlaps(gap, range))
                .map(|(times, _)| *times)
                .collect(),
            ..self.answer.clone()
        }
    }
}

fn overlaps([start, end]: &[SystemTime; 2], [from, to]: [SystemTime; 2]) -> bool {
    *start < to && *end > from
}
