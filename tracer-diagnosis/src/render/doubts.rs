//! The calls that make a verdict a warning although no finding needs action.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use tracer_common::ending::Ending;
use tracer_model::flow::Traffic;

use super::{past, traffic};
use crate::evidence::traffic::Connections;
use crate::judge::health::{Doubts, doubtful_calls};
use crate::judge::ledger::{Entry, Peer};
use crate::symptoms::{What, count::sum};
use crate::words::{count, counted, list, span};

/// Most rows that get a line.
const ROWS: usize = 3;

/// A line for each of the largest rows, one for the other rows, and one for the datagrams.
pub(super) fn lines(doubts: &Doubts, connections: &Connections) -> Vec<String> {
    let (shown, rest) = doubts.rows.split_at(ROWS.min(doubts.rows.len()));
    let more = (!rest.is_empty()).then(|| {
        let calls = sum(rest.iter().map(doubtful_calls));
        let calls = counted(calls, "more call", "more calls");
        format!("{calls} between other callers and servers did not succeed")
    });
    let rows = shown.iter().enumerate().map(|(place, entry)| {
        let line = row(entry, connections);
        // Several such rows say it once, after the last.
        if lacks_past(entry) && !shown.get(place + 1).is_some_and(lacks_past) {
            format!("{line}; {}", past::UNKNOWN)
        } else {
            line
        }
    });
    let mut lines: Vec<String> = rows.chain(more).chain(datagrams(doubts)).collect();
    // The other lines may have the same packets.
    if lines.is_empty() && doubts.lost > 0 {
        let lost = counted(doubts.lost, "call or packet", "calls or packets");
        lines.push(format!("{lost} did not succeed"));
    }
    lines
}

/// True if calls have failed whose past would be in the snapshot. It has none for calls that only wait, or for a pod's totals.
fn lacks_past(Entry { row, sources, .. }: &Entry) -> bool {
    let has_peer = !sources.flows.is_empty() || sources.symptoms().next().is_some();
    row.failed > 0
        && has_peer
        && sources.past().is_none()
        && sources.symptoms().all(|symptom| symptom.past.is_none())
}

fn row(entry: &Entry, connections: &Connections) -> String {
    let pod = Some(entry.pod).filter(|pod| !pod.is_empty());
    let pod = pod.unwrap_or("an unknown pod");
    let (unit, ends) = match entry.peer {
        Peer::Dns(_) => ("lookup", format!("of {pod}")),
        Peer::Server(None) => ("call", format!("from {pod}")),
        Peer::Server(Some(at)) => ("call", format!("from {pod} to {}", server(at, connections))),
        Peer::Client(at, _) if at.is_unspecified() => ("call", format!("to {pod}")),
        Peer::Client(at, _) => {
            let client = connections.pod_at(at).map_or(at.to_string(), str::to_owned);
            ("call", format!("from {client} to {pod}"))
        }
    };
    let calls = doubtful_calls(entry);
    let with_unit = |number| counted(number, unit, &format!("{unit}s"));
    let some = if entry.row.is_cut {
        format!("at least {}", with_unit(calls))
    } else {
        format!(
            "{} of {}",
            count(calls),
            with_unit(entry.row.seen.max(calls))
        )
    };
    let mut parts = vec![format!("{some} {ends} did not succeed")];
    let endings = endings(entry);
    parts.extend((!endings.is_empty()).then(|| format!(": {}", list(endings.iter()))));
    let now = entry.node.evidence.counters.now;
    parts.extend((entry.sources.past()).map(|known| format!("; {}", past::failures(known, now))));
    parts.concat()
}

pub(super) fn server(at: SocketAddr, connections: &Connections) -> String {
    let service = connections.service(at).filter(|of| of.address == Some(at));
    let name = (service.map(|of| format!("Service {}", of.service)))
        .or_else(|| connections.pod_at(at.ip()).map(str::to_owned));
    name.map_or(at.to_string(), |name| {
        format!("{name} (port {})", at.port())
    })
}

/// How the calls of a row ended that were not served.
fn endings(entry: &Entry) -> BTreeSet<String> {
    let sources = &entry.sources;
    let all: Traffic = sources.flows.iter().map(|flow| &flow.traffic).sum();
    let failures = Ending::ALL
        .into_iter()
        .filter(|of| of.is_failure() && all.count(*of) > 0);
    let mut words: BTreeSet<String> = failures
        .map(
            |ending| match all.gave_up_seconds.filter(|_| ending == Ending::GivenUp) {
                Some(wait) => format!("given up by the client after {}", traffic::duration(wait)),
                None => traffic::words(ending).to_owned(),
            },
        )
        .collect();
    words.extend(all.errors.iter().map(|of| of.error.to_string()));
    let results = sources.connects.iter().flat_map(|of| of.failed.keys());
    words.extend(results.map(|result| format!("connect failed ({result})")));
    words.extend(sources.symptoms().filter_map(|of| {
        match of.what {
            What::Unresolved => Some("no address".to_owned()),
            _ if of.is_connecting() => Some("still connecting".to_owned()),
            _ => (of
                .lookup_cause()
                .map(|cause| cause.name().replace('_', " ")))
            .or_else(|| Some(format!("connect failed ({})", of.connect_result()?.name()))),
        }
    }));
    if words.is_empty() && all.waiting > 0 {
        words.insert(format!(
            "no answer for {} so far",
            span(all.longest_wait_seconds)
        ));
    }
    words
}

fn datagrams(
    Doubts {
        dropped, refused, ..
    }: &Doubts,
) -> Option<String> {
    fn names(all: impl Iterator<Item = impl ToString>) -> String {
        list(all.map(|of| of.to_string()).collect::<BTreeSet<_>>().iter())
    }
    // A datagram may be in both lists.
    if dropped.is_empty() {
        let errors = || refused.iter().flat_map(|of| &of.errors);
        return (!refused.is_empty()).then(|| {
            format!(
                "UDP sockets of {} got {}: {}",
                names(refused.iter().map(|of| &of.pod)),
                counted(sum(errors().map(|(_, count)| *count)), "error", "errors"),
                names(errors().map(|(name, _)| name)),
            )
        });
    }
    let all = sum(dropped.iter().map(|of| of.count));
    Some(format!(
        "{} to {} {} dropped: {}",
        counted(all, "UDP datagram", "UDP datagrams"),
        names(dropped.iter().filter_map(|of| of.destination)),
        if all == 1 { "was" } else { "were" },
        names(dropped.iter().filter_map(|of| of.drop_reason.as_ref())),
    ))
}
