//! A client closes connections without an answer, and nothing shows that it needed one.
//!
//! TCP does not show whether data is a request. Three things tell such clients from those of a server that hangs: the server
//! closes its end at once, it answers the client's other connections, or the client's process has ended.

use crate::diagnosis::causes::prelude::*;
use crate::diagnosis::evidence::failure::median_wait;
use crate::diagnosis::words::seconds_between;

const ONE_WAY: &str = "one-way-client";
const CANCELLED: &str = "cancelled-requests";
const EXITED: &str = "client-exit";
pub const CAUSE: Cause = Cause {
    ids: &[ONE_WAY, CANCELLED, EXITED],
    explain,
};

/// A client that waits at least so many seconds may be polling. Most timeouts of other requests are shorter.
const LONG_POLL: f64 = 8.0;
/// Connections that end within so many seconds end together.
const TOGETHER: f64 = 1.0;
/// A server that has answered so many connections in a row is expected to go on.
const RELIABLE: u64 = 20;
/// So many answered connections for each unanswered one are a small share: of long waits, and of short ones.
const OTHERS: [u64; 2] = [3, 9];

fn explain<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let events = &symptom.events[..];
    let (pod, first, last) = (symptom.pod?, *events.first()?, *events.last()?);
    if symptom.rule != Rule::ConnectionsUnanswered
        || symptom.dropped.is_some()
        || symptom.mostly(|of| of.circumstances.request_read == Some(false))
        || has_stopped_answering(events)
    {
        return None;
    }
    let is_alive = symptom.mostly(|of| of.circumstances.server_closed);
    let has_exited = symptom.mostly(|of| of.circumstances.exited);
    let is_long = median_wait(events.iter().copied()).is_some_and(|wait| wait >= LONG_POLL);
    let is_once = seconds_between(first.time, last.time) < TOGETHER;
    let answers_others = if is_once {
        answered_before(last) > 0
    } else {
        is_small_share(events, OTHERS[usize::from(!is_long && !has_exited)])
    };
    let (id, headline, why) = if has_exited && is_once {
        (
            EXITED,
            "ended while it waited for",
            "its process closed the connections by exiting",
        )
    } else if is_alive && answered_before(last) == 0 {
        (
            ONE_WAY,
            "only sends to, or polls,",
            "the server never answers it, and closes its end as soon as the client does",
        )
    } else if is_alive && is_long {
        (
            CANCELLED,
            "ends long polls at",
            "it waits long, and the server closes its end as soon as the client does",
        )
    } else if answers_others && (is_alive || is_long || has_exited) {
        (
            CANCELLED,
            "cancels some requests to",
            "the server answers its other requests",
        )
    } else {
        return None;
    };
    let describe = move |case: &Case| Description {
        headline: format!("{pod} {headline} {}", case.servers()),
        why: why.to_owned(),
        ..Description::default()
    };
    let explanation = Explanation {
        scope: pod,
        ..Explanation::new(id, Hop::ClientPod, Blame::Harmless, describe)
    };
    Some(explanation.of(symptom.called.map(Object::Socket)))
}

fn answered_before(event: &Failure) -> u64 {
    event
        .circumstances
        .answered_before
        .map_or(0, |count| count.get().into())
}

fn in_a_row(event: &Failure) -> usize {
    event
        .circumstances
        .in_a_row
        .map_or(0, |count| count.get().into())
}

/// True if the server used to answer this client, and has left it without any answer for longer than one batch of calls.
fn has_stopped_answering(events: &[&Failure]) -> bool {
    let Some(last) = events.last() else {
        return false;
    };
    let run = &events[events.len().saturating_sub(in_a_row(last))..];
    answered_before(last) >= RELIABLE
        && run
            .first()
            .is_some_and(|first| seconds_between(first.time, last.time) >= TOGETHER)
}

/// True if so many connections were answered for each of these. The answers before the first do not count, because they may
/// be those of hours. Nor does the last batch, because the answers after it are not known.
fn is_small_share(events: &[&Failure], others: u64) -> bool {
    let batches = events.iter().enumerate().skip(1);
    let batches = batches.filter(|(_, event)| in_a_row(event) == 1);
    let (unanswered, answered) = batches.fold((0, 0), |(_, answered), (before, event)| {
        (before as u64, answered + answered_before(event))
    });
    answered > 0 && answered >= others * unanswered.max(events.len() as u64 / 2)
}
