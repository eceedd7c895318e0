//! `tracer why --since`: a story for each fault, and a line for each time in which no agent watched.

use std::time::{Duration, SystemTime};

use schemars::JsonSchema;
use serde::Serialize;
use tracer_model::{
    history::{Change, Entry, FindingHistory, PastObservation},
    question::{Scope, Subject},
};

use super::history::{History, PastFinding};
use super::page::{Page, Row, Table};
use super::times::{Times, date, minute, moment};
use super::{
    complaint::{Fitting, PastComplaint},
    join::Member,
    lines,
    story::{self, Story},
};
use crate::words::{seconds_between, span};

/// An entry, and its finding.
pub(super) type Event<'a> = (&'a PastFinding, &'a Entry);

fn stories(history: &History, range: [SystemTime; 2]) -> Vec<Story<'_>> {
    let findings = history.findings_within(range);
    let members = findings.map(|of| Member::of(history.node(), of, history.now));
    story::all(
        members.collect(),
        &Scope::from_iter([Subject::All]),
        history.pod.as_deref(),
    )
}

/// The answer for programs: that of the agent, and its stories.
#[derive(Serialize, JsonSchema)]
pub struct Json<'a> {
    #[serde(flatten)]
    history: FindingHistory,
    /// One for each fault.
    stories: Vec<Story<'a>>,
    /// With `--error` or `--to`: the stories that may fit.
    #[serde(skip_serializing_if = "Option::is_none")]
    complaint: Option<Fitting>,
    /// Only with `--observations`: the evidence during the faults, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    observations: Vec<PastObservation>,
}

/// The same as [`page`] for programs.
pub fn json<'a>(
    history: &'a History,
    from: SystemTime,
    observations: Vec<PastObservation>,
    complaint: &PastComplaint,
) -> Json<'a> {
    let range = [from, history.now];
    let stories = stories(history, range);
    Json {
        history: history.between(range),
        complaint: Fitting::of(complaint, &stories),
        stories,
        observations,
    }
}

/// The first notes of a [`page`] for a question with `--error` or `--to`.
pub fn fitting(history: &History, from: SystemTime, complaint: &PastComplaint) -> Vec<String> {
    let stories = stories(history, [from, history.now]);
    Fitting::of(complaint, &stories).map_or_else(Vec::new, |of| of.notes)
}

/// The timeline from `from` until now.
pub fn page(history: &History, from: SystemTime) -> Page {
    let range = [from, history.now];
    let stories = stories(history, range);
    if stories.is_empty() {
        return Page {
            title: nothing(history, range),
            ..Page::default()
        };
    }
    let mut blocks: Vec<_> = stories
        .iter()
        .map(|of| lines::of(of, history.now, false))
        .collect();
    for [start, end] in history.gaps_within(range) {
        let length = span(seconds_between(start, end).max(0.0));
        blocks.push(vec![(start, format!("no agent watched for {length}"))]);
    }
    if history.since > from {
        let begins = "the history begins: what was wrong before is not known";
        blocks.push(vec![(history.since, begins.into())]);
    }
    Page {
        title: format!(
            "{}, {} {} to {} UTC",
            history.subject,
            date(from),
            minute(from),
            moment(history.now, from)
        ),
        tables: vec![table("", lines::rows(blocks, from))],
        notes: Vec::from_iter(lines::manual(&stories, "tracer")),
    }
}

/// Times and what happened.
pub(super) fn table(heading: &'static str, rows: Vec<Row>) -> Table {
    Table {
        heading,
        columns: ["time (UTC)", "what happened"],
        rows,
    }
}

/// The lines in the order of time. `above`: the time whose date stands above them.
pub(super) fn rows(mut events: Vec<(SystemTime, Event)>, above: SystemTime) -> Vec<Row> {
    events.sort_by_key(|(time, _)| *time);
    let times = Times::new(events.iter().map(|(time, _)| *time));
    let mut last = date(above);
    let row = |(time, event): &(SystemTime, Event)| {
        let today = date(*time);
        let date = (today != last).then(|| today.clone());
        last = today;
        Row {
            date,
            left: times.show(*time),
            right: sentence(*time, *event, &times),
            is_detail: false,
        }
    };
    events.iter().map(row).collect()
}

fn sentence(time: SystemTime, (finding, entry): Event, times: &Times) -> String {
    match (entry.change, finding.start) {
        (Change::Ended, Some(start)) => {
            format!("{} (began {})", entry.sentence, times.beside(start, time))
        }
        (Change::Ended, None) => entry.sentence.clone(),
        _ => entry.summary(),
    }
}

/// One sentence for an empty timeline.
fn nothing(history: &History, range: [SystemTime; 2]) -> String {
    let [from, to] = [range[0].max(history.since), history.now];
    let (begins, since) = if history.since > range[0] {
        (", where its history begins,", String::new())
    } else {
        let since = moment(history.since, to);
        ("", format!("; it has watched since {since}"))
    };
    let gaps = history.gaps_within(range);
    let lengths = gaps.map(|[start, end]| {
        let within = end.min(to).duration_since(start.max(from));
        within.unwrap_or_default()
    });
    let unseen: Duration = lengths.sum();
    let except = if unseen.is_zero() {
        String::new()
    } else {
        format!(", except for {}", span(unseen.as_secs_f64()))
    };
    format!(
        "tracer has no finding for {} from {} {}{begins} to {} UTC{since}{except}",
        history.subject,
        date(from),
        minute(from),
        moment(to, from)
    )
}
