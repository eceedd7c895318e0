//! The past of some calls, in words.

use std::time::SystemTime;

use tracer_model::{
    past::{Counts, Past, Worsening},
    text::seconds,
};

use crate::words::{clock, count};

/// For calls of which the agent has none.
pub const UNKNOWN: &str = "tracer has no past of these calls";

/// What the calls did before their failures rose, or else in all the time that is known.
pub fn failures(past: &Past, now: SystemTime) -> String {
    let Some(Worsening {
        before,
        after,
        replaced,
    }) = past.fails_more
    else {
        let (all, since) = (past.all.counts, clock(*past.all.since, now));
        return format!(
            "{} of {} have failed since {since}",
            count(all.failed),
            count(all.all())
        );
    };
    let Counts {
        answered,
        failed,
        answer_seconds,
    } = before.counts;
    format!(
        "until {}, {} were answered{}{}, and {} failed",
        clock(*after.since, now),
        count(answered),
        answer_seconds.map_or_default(|mean| format!(" in {}", time(mean))),
        if replaced {
            " at the peer's earlier address"
        } else {
            ""
        },
        if failed == 0 {
            "none".to_owned()
        } else {
            count(failed)
        },
    )
}

/// `answers take 250ms since 14:31:00 UTC, and took 10ms before`.
pub fn slowdown(past: &Past, now: SystemTime) -> Option<String> {
    let Worsening { before, after, .. } = past.slower?;
    Some(format!(
        "answers have taken {} since {}, and took {} before",
        time(after.counts.answer_seconds?),
        clock(*after.since, now),
        time(before.counts.answer_seconds?),
    ))
}

/// The kernel's tick is 1 ms or more.
fn time(mean: f64) -> String {
    if mean < 0.001 {
        "under 1ms".to_owned()
    } else {
        seconds(mean)
    }
}
