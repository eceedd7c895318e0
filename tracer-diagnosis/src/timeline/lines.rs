//! Puts stories into words: a line for the start, and below it the changes, the effects and the end.

use std::time::{Duration, SystemTime};

use super::page::Row;
use super::story::{Step, Story};
use super::times::{date, second};
use super::totals;
use crate::words::{counted, list, seconds_between, span};

/// Most lines between the changes and the end of a story.
const STEPS: usize = 10;

/// A sentence with its time.
pub(super) type Line = (SystemTime, String);

/// The lines of a story. `with_nodes` is false in the timeline of one node.
pub(super) fn of(story: &Story, now: SystemTime, with_nodes: bool) -> Vec<Line> {
    let line = |step: &Step| {
        let effect = if step.is_effect {
            "likely effect: "
        } else {
            ""
        };
        let node = if with_nodes {
            format!("{}: ", step.node)
        } else {
            String::new()
        };
        (step.time, format!("{effect}{node}{}", step.entry.summary()))
    };
    let mut steps = story.steps.iter();
    let mut lines = Vec::from_iter(steps.next().map(line));
    lines.extend(story.changed.iter().map(|of| {
        (
            of.time.known().unwrap_or(story.start),
            format!("changed: {}", of.text),
        )
    }));
    lines.extend(story.trace.iter().map(|of| {
        (
            of.time.known().unwrap_or(story.start),
            format!("trace: {}", of.text),
        )
    }));
    lines.extend(steps.by_ref().take(STEPS).map(line));
    let more = counted(steps.len() as u64, "more entry", "more entries");
    lines.extend(
        steps
            .next()
            .map(|of| (of.time, format!("{more}: --output json has them"))),
    );
    lines.push((story.end.unwrap_or(now), end(story, now)));
    lines
}

/// How to look up the ids in the lines of these stories. `program`: how the user runs tracer.
pub(super) fn manual(stories: &[Story], program: &str) -> Option<String> {
    let first = stories.iter().find(|of| !of.cause.is_empty())?;
    Some(format!(
        "more on a cause in brackets: {program} explain {}",
        first.cause
    ))
}

fn duration(time: Duration) -> String {
    match time.as_secs() {
        0 => "under 1 s".to_owned(),
        seconds @ 1..60 => format!("{seconds} s"),
        seconds @ 60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        seconds => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}

/// The end with the totals, or the totals so far.
pub(super) fn end(story: &Story, now: SystemTime) -> String {
    let own = story.lasted(now);
    let lasted = if story.lasted_before.as_secs() == 0 {
        duration(own)
    } else {
        let all = duration(own + story.lasted_before);
        format!("{all} ({} from this pod's first failure)", duration(own))
    };
    let mut parts = vec![match story.headline {
        _ if !story.over => format!("no end yet, after {lasted}"),
        "" => "resolved".to_owned(),
        headline => format!("resolved: {headline}"),
    }];
    parts.extend(story.totals.iter().map(totals::text));
    if story.over {
        parts.push(format!("it lasted {lasted}"));
    }
    if story.nodes.len() > 1 {
        parts.push(format!("seen on {}", list(story.nodes.iter())));
    }
    if let Some(end) = story.end.filter(|_| story.provisional) {
        parts.push(format!(
            "no failure for {}",
            span(seconds_between(end, now).max(0.0))
        ));
    }
    parts.join("; ")
}

/// The rows of blocks of lines, by their first lines. `above`: the time whose date stands above them.
pub(super) fn rows(mut blocks: Vec<Vec<Line>>, mut above: SystemTime) -> Vec<Row> {
    blocks.sort_by_key(|block| block.first().map(|(time, _)| *time));
    let lines = blocks.into_iter().flat_map(|of| of.into_iter().enumerate());
    let row = |(place, (time, text)): (usize, Line)| {
        let is_detail = place > 0;
        let is_new_day = !is_detail && date(std::mem::replace(&mut above, time)) != date(time);
        Row {
            date: is_new_day.then(|| date(time)),
            left: second(time, above),
            right: text,
            is_detail,
        }
    };
    lines.map(row).collect()
}
