//! `tracer why --at`: what was wrong at a moment, with the figures of that time, and what began and ended next to it.

use std::time::{Duration, SystemTime};

use tracer_model::history::{Change, Entry};

use super::history::{History, PastFinding};
use super::page::{Page, Row, Table};
use super::times::{date, minute, moment, second};
use crate::render::text::figures;
use crate::timeline::since::{Event, rows, table};

const SECOND: Duration = Duration::from_secs(1);
/// Neighbours are shown from this far before and after.
const NEAR: Duration = Duration::from_hours(1);
/// At most this many before and after.
const NEIGHBOURS: usize = 3;

/// Everything about the minute or second from `range[0]` to `range[1]`.
pub fn page(history: &History, range: [SystemTime; 2]) -> Page {
    let [from, to] = range;
    let is_minute = to.duration_since(from).is_ok_and(|length| length > SECOND);
    let clock = if is_minute {
        minute(from)
    } else {
        second(from, from)
    };
    let found: Vec<&PastFinding> = history.findings_within(range).collect();
    let mut notes = Vec::new();
    if let Some([start, end]) = history.gaps_within(range).next() {
        notes.push(format!(
            "no agent watched from {} to {}",
            second(start, from),
            second(end, from)
        ));
    } else if from < history.since {
        notes.push(format!(
            "not known: the history begins at {}",
            moment(history.since, from)
        ));
    } else if found.is_empty() {
        notes.push("tracer has no finding".into());
    }
    let states = found
        .iter()
        .filter_map(|finding| Some((*finding, state(finding, range)?)));
    let states: Vec<(&PastFinding, &Entry)> = states.collect();
    let wrong = states.iter().map(|(finding, entry)| Row {
        left: span(finding, from),
        right: entry.with_cause(&entry.sentence),
        ..Row::default()
    });
    let evidence = states.iter().map(|(_, entry)| Row {
        left: entry.rule.to_string(),
        right: figures(&entry.figures),
        ..Row::default()
    });
    Page {
        title: format!("{}, {} {clock} UTC", history.subject, date(from)),
        notes,
        tables: vec![
            Table {
                heading: "",
                columns: ["time (UTC)", "what was wrong"],
                rows: wrong.collect(),
            },
            Table {
                heading: "rests on",
                columns: ["rule", "figures"],
                rows: evidence.collect(),
            },
            table("before and after", rows(neighbours(history, range), from)),
        ],
    }
}

/// The last entry before the end of `range`.
fn state(finding: &PastFinding, [_, to]: [SystemTime; 2]) -> Option<&Entry> {
    let mut entries = finding.entries.iter().rev();
    let known = entries.find(|(time, entry)| *time < to && entry.change != Change::Ended);
    let (_, entry) = known.or(finding.entries.first())?;
    Some(entry)
}

/// `13:29:07 to 14:41:30`.
fn span(finding: &PastFinding, beside: SystemTime) -> String {
    let [start, end] =
        [finding.start, finding.end()].map(|time| time.map(|time| second(time, beside)));
    match (start, end) {
        (Some(start), Some(end)) => format!("{start} to {end}"),
        (Some(start), None) => format!("since {start}"),
        (None, Some(end)) => format!("until {end}"),
        (None, None) => "throughout".into(),
    }
}

/// Starts and ends of other findings, the nearest.
fn neighbours(history: &History, [from, to]: [SystemTime; 2]) -> Vec<(SystemTime, Event<'_>)> {
    let others = history
        .findings
        .iter()
        .filter(|finding| !finding.is_within([from, to]));
    let entries = others.flat_map(|finding| {
        let entries = finding.entries.iter();
        let entries = entries.filter(|(_, entry)| entry.change != Change::Changed);
        entries.map(move |(time, entry)| (*time, (finding, entry)))
    });
    let near = |(time, _): &(SystemTime, Event)| *time + NEAR >= from && *time < to + NEAR;
    let mut near: Vec<(SystemTime, Event)> = entries.filter(near).collect();
    near.sort_by_key(|(time, _)| *time);
    let after = near.partition_point(|(time, _)| *time < from);
    near.truncate(after + NEIGHBOURS);
    near.drain(..after.saturating_sub(NEIGHBOURS));
    near
}
