//! One node's part of a timeline: what `tracer history` is asked for, what it prints, and how the plugin reads that.
//!
//! A part has a size limit, so that the parts of all nodes fit into the plugin's memory. It counts what it leaves out.

use std::{cmp::Reverse, net::IpAddr, time::Duration};

use serde::{Deserialize, Serialize};
use tracer_model::{
    history::{FindingHistory, PastObservation},
    question::{Scope, Span, Subject},
};

use super::{
    history::{History, PastFinding},
    join::Member,
    story::is_asked,
};
use crate::calls::at::At;

/// An entry counts for its JSON and for so many bytes more, because even a short one has many allocations.
const ENTRY_OVERHEAD: usize = 1 << 10;

/// What an agent is asked for.
#[derive(Debug)]
pub struct Question {
    since: Duration,
    /// Replaces `since`.
    at: Option<At>,
    /// The largest size of the findings.
    limit: usize,
    /// Most bytes of the observations.
    observations: usize,
    scope: Scope,
}

/// The answer of an agent.
#[derive(Serialize)]
pub struct Answer {
    #[serde(flatten)]
    history: FindingHistory,
    #[serde(flatten)]
    extras: Extras,
}

/// What an answer has beside the history.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Extras {
    observations: Vec<PastObservation>,
    omitted: Omitted,
}

/// The findings that did not fit.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Omitted {
    /// The number of those about the subject.
    pub asked: u32,
    /// The number of the others. They may have the cause of the subject's failures.
    pub others: u32,
    /// The size of both.
    size: usize,
}

/// A node, and the evidence that it has kept.
pub(super) struct Observed {
    pub node: String,
    pub addresses: Vec<IpAddr>,
    pub observations: Vec<PastObservation>,
}

/// An answer that has been read.
pub struct Part {
    pub(super) history: History,
    pub(super) observed: Observed,
    pub(super) omitted: Omitted,
}

impl Question {
    /// Reads `since=DURATION` or `at=TIME`, `limit=BYTES`, `observations=BYTES`, and the words of [`Subject`]s.
    pub fn of(words: &[String]) -> Result<Self, String> {
        let (mut since, mut at, mut limit, mut observations) =
            (Duration::ZERO, None, usize::MAX, 0);
        let mut subjects = Vec::<Subject>::new();
        for word in words {
            let bytes = |text: &str| text.parse().map_err(|why| format!("{word}: {why}"));
            match word.split_once('=') {
                Some(("since", time)) => {
                    since = (time.parse::<Span>())
                        .map_err(|why| format!("since: {why}"))?
                        .0;
                }
                Some(("at", time)) => at = Some(time.parse().map_err(|why| format!("at: {why}"))?),
                Some(("limit", text)) => limit = bytes(text)?,
                Some(("observations", text)) => observations = bytes(text)?,
                _ => subjects.push(word.parse()?),
            }
        }
        if since.is_zero() && at.is_none() {
            return Err("since: it is missing".into());
        }
        Ok(Self {
            since,
            at,
            limit,
            observations,
            scope: subjects.into_iter().collect(),
        })
    }

    /// How far back the observations go, and their most bytes. `None` for a moment, which is shown without them.
    pub fn observations(&self) -> Option<(Duration, usize)> {
        self.at.is_none().then_some((self.since, self.observations))
    }

    /// The answer of a node with this history.
    pub fn answer(
        &self,
        mut history: History,
        observations: Vec<PastObservation>,
    ) -> Result<Answer, String> {
        let range = match self.at {
            Some(at) => at.range(history.now)?,
            None => [history.now - self.since, history.now],
        };
        history.findings.retain(|finding| finding.is_within(range));
        let mut omitted = Omitted::default();
        cut(&mut history, &self.scope, self.limit, &mut omitted);
        Ok(Answer {
            history: history.between(range),
            extras: Extras {
                observations,
                omitted,
            },
        })
    }
}

impl Part {
    /// A history without observations.
    pub fn new(node: String, history: History) -> Self {
        Self {
            history,
            observed: Observed {
                node,
                addresses: Vec::new(),
                observations: Vec::new(),
            },
            omitted: Omitted::default(),
        }
    }

    /// Reads the JSON of an [`Answer`]. `None` if it is malformed.
    pub fn read(node: String, addresses: Vec<IpAddr>, text: &str) -> Option<Self> {
        // Two passes take less memory than the copy that serde makes for flattened fields.
        let history = History::new(serde_json::from_str(text).ok()?, None).ok()?;
        let extras: Extras = serde_json::from_str(text).ok()?;
        Some(Self {
            history,
            observed: Observed {
                node,
                addresses,
                observations: extras.observations,
            },
            omitted: extras.omitted,
        })
    }

    /// Enforces the limit that the agent was given. Returns the limit with which nothing would be left out.
    pub fn fit(&mut self, scope: &Scope, limit: usize) -> usize {
        let kept = cut(&mut self.history, scope, limit, &mut self.omitted);
        kept.saturating_add(self.omitted.size)
    }
}

fn size(finding: &PastFinding) -> usize {
    let entries = finding.entries.iter().chain(&finding.so_far);
    let json = entries.map(|(_, entry)| serde_json::to_vec(entry).unwrap_or_default());
    json.map(|json| json.len() + ENTRY_OVERHEAD).sum()
}

/// Keeps the findings that matter most: those of the subject, then those that go on, then the worst, then the latest.
/// Adds the others to `omitted`, and returns the size of what is kept.
fn cut(history: &mut History, scope: &Scope, limit: usize, omitted: &mut Omitted) -> usize {
    let ranked = history.findings.iter().enumerate().map(|(place, finding)| {
        let member = Member::of(history.node(), finding, history.now);
        let is_asked = is_asked(&member, scope);
        let rank = (finding.end().is_none(), member.severity, member.last);
        (is_asked, rank, place, size(finding))
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|item| Reverse(*item));
    let (mut kept, mut is_full, mut is_kept) = (0, false, vec![false; ranked.len()]);
    for (is_asked, _, place, size) in ranked {
        is_full |= kept + size > limit;
        if is_full {
            omitted.asked = omitted.asked.saturating_add(is_asked.into());
            omitted.others = omitted.others.saturating_add((!is_asked).into());
            omitted.size = omitted.size.saturating_add(size);
        } else {
            kept += size;
            is_kept[place] = true;
        }
    }
    let mut is_kept = is_kept.into_iter();
    history.findings.retain(|_| is_kept.next() == Some(true));
    history.findings.shrink_to_fit();
    kept
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Finding 1 is the only one of `shop`, 2 goes on, 3 is critical, and 5 is later than 4. Finding 0 is too old.
    fn history() -> History {
        let entry = |finding: u64, change: &str| {
            let pod = if finding == 1 { "shop/a" } else { "bank/a" };
            let severity = if finding == 3 { "critical" } else { "warning" };
            let time = format!("2026-01-01T{:02}:00:00Z", 10 + 2 * finding);
            json!({"time": time, "finding": finding, "change": change, "pods": [pod], "severity": severity})
        };
        let starts = (0..6).map(|finding| entry(finding, "started"));
        let ends = [0, 1, 3, 4, 5].map(|finding| entry(finding, "ended"));
        let entries: Vec<Value> = starts.chain(ends).collect();
        let all = json!({"time": "2026-01-01T23:00:00Z", "since": "2026-01-01T00:00:00Z", "entries": entries});
        History::new(serde_json::from_value(all).unwrap(), None).unwrap()
    }

    fn part(words: &str) -> Part {
        let words: Vec<String> = words.split(' ').map(str::to_owned).collect();
        let answer = Question::of(&words).unwrap().answer(history(), Vec::new());
        let text = serde_json::to_string(&answer.unwrap()).unwrap();
        Part::read("n1".into(), Vec::new(), &text).unwrap()
    }

    fn numbers(part: &Part) -> Vec<u64> {
        let findings = part.history.findings.iter();
        findings.map(|of| of.entries[0].1.finding).collect()
    }

    #[test]
    fn a_limit_keeps_what_matters_most_and_counts_the_rest() {
        let (mut limit, findings) = (0, history().findings);
        for (next, kept) in [
            (1, &[1][..]),
            (2, &[1, 2]),
            (3, &[1, 2, 3]),
            (5, &[1, 2, 3, 5]),
        ] {
            limit += size(&findings[next]);
            let mut part = part(&format!("since=12h namespace=shop limit={limit}"));
            assert_eq!(numbers(&part), kept);
            let Omitted { asked, others, .. } = part.omitted;
            assert_eq!((asked, others as usize), (0, 5 - kept.len()));
            let needed = part.fit(&Scope::default(), limit);
            assert_eq!(needed, findings[1..].iter().map(size).sum::<usize>());
        }
    }

    #[test]
    fn an_answer_above_its_limit_is_cut_when_it_is_read() {
        let mut part = part("since=12h all");
        part.fit(&Scope::from_iter([Subject::All]), 2 * ENTRY_OVERHEAD);
        assert_eq!((numbers(&part), part.omitted.asked), (vec![2], 4));
    }

    #[test]
    fn a_moment_has_the_findings_of_its_minute() {
        assert_eq!(numbers(&part("at=16:00 all")), [2, 3]);
    }
}
