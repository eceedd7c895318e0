//! Converts the entries that earlier releases have stored, so that the rest of the timeline knows only today's.

use std::time::SystemTime;

use tracer_model::history::{Change, Course, Entry, Ties, Total};

use super::totals::{REQUESTS_FAILED, SERVED_FAILED, is_indirect};
use crate::words::seconds_between;

/// The default of the agent's `--window`, in seconds.
const WINDOW: f64 = 60.0;

/// Changes nothing that this release has written.
pub(super) fn finding(
    entries: &mut [(SystemTime, Entry)],
    so_far: Option<&mut (SystemTime, Entry)>,
) {
    let (start, first) = &entries[0];
    let start = *start;
    // Without ties, findings are one fault if they have the same words.
    let words = if first.headline.is_empty() {
        &first.sentence
    } else {
        &first.headline
    };
    let ties = Ties {
        cause: first.cause.clone(),
        faults: [format!("{} {} {words}", first.rule, first.subject)].into(),
        ..Ties::default()
    };
    let ends = entries.iter_mut();
    let ends = ends.filter(|(_, entry)| entry.change == Change::Ended);
    for (
        time,
        Entry {
            course, sentence, ..
        },
    ) in ends.chain(so_far)
    {
        let course = course.get_or_insert_with(|| {
            Box::new(Course {
                totals: sentence.split("; ").filter_map(total).collect(),
                ties: ties.clone(),
                ..Course::default()
            })
        });
        // Before agents counted by pod, a finding that took over another counted the window again.
        let mut totals = course.totals.iter();
        let lacks_pods = totals.any(|total| total.pods.is_empty() && !total.namespaces.is_empty());
        if lacks_pods && course.part_of.is_some() && seconds_between(start, *time) <= WINDOW {
            course.totals.clear();
        }
        for total in &mut course.totals {
            upgrade_total(total);
        }
    }
}

/// Gives a stored total today's words, which identify its kind.
pub fn upgrade_total(total: &mut Total) {
    let (singular, what) = match &*total.what {
        "established connections failed" => REQUESTS_FAILED,
        "incoming connections failed" => SERVED_FAILED,
        what => (&*total.singular, what),
    };
    (total.singular, total.what) = (singular.to_owned(), what.to_owned());
    total.indirect |= is_indirect(&total.what);
}

/// The first agents had their totals only in the sentence of an end: `at least 1,200 lookups failed`.
fn total(text: &str) -> Option<Total> {
    let bound = text.strip_prefix("at least ");
    let (count, what) = bound.unwrap_or(text).split_once(' ')?;
    Some(Total {
        count: count.replace(',', "").parse().ok()?,
        what: what.to_owned(),
        singular: what.to_owned(),
        at_least: bound.is_some(),
        ..Total::default()
    })
}
