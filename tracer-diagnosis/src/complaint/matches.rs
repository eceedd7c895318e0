//! Describes the selected calls: one match for each row and ending.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{candidates::Candidate, select::Fit};
use crate::calls::{
    endings::{self, Calls},
    ends::Book,
    groups::{Client, Group},
    rows,
    view::{Direction, End, Row, Transport},
};
use crate::symptoms::count;
use crate::verdict::{
    complaint::{Match, Unit},
    finding::{Finding, Weight},
};
use crate::words::{count, list};

/// Most matches of an answer, and most addresses of each.
const MOST: usize = 50;

/// Why calls that are in no finding, may be harmless.
const REASONS: [(&[&str], &str); 9] = [
    (
        &["closed_first", "peer_reset"],
        "idle connections also end this way. tracer cannot see whether a stream, or a chunked or encrypted answer, was complete",
    ),
    (
        &["cancelled"],
        "a client may need only the start of an answer",
    ),
    (
        &["one_way"],
        "nothing shows that the client waited for an answer",
    ),
    (
        &["unread_answer"],
        "tracer does not read these answers, so they may all be good",
    ),
    (
        &["answered_lookup"],
        "the server answered in time. tracer does not check whether the client can read the answer",
    ),
    (&["waiting"], "a long poll or a stream looks the same"),
    (&["peer_silent", "unread"], "tracer saw no lost request"),
    (
        &["slow_connect", "slow_lookup", "connecting", "dropped"],
        "a second try may succeed in time",
    ),
    (
        &["no_address"],
        "programs also look up names that they do not need",
    ),
];

/// The first matches, failed calls first, and the number of the others.
pub(super) fn of(
    places: &BTreeMap<usize, Fit>,
    all: &[Candidate],
    groups: &[Group],
    book: &Book,
    findings: &[Finding],
) -> (Vec<Match>, usize) {
    let mut alike: BTreeMap<_, (Fit, Vec<&Candidate>)> = BTreeMap::new();
    for (place, fit) in places {
        let of = &all[*place];
        let key = (of.row, of.ending, of.name, of.error, of.has_failed);
        alike.entry(key).or_insert((*fit, Vec::new())).1.push(of);
    }
    let mut alike: Vec<_> = alike.into_values().collect();
    alike.sort_by_cached_key(|(fit, all)| (!all[0].has_failed, *fit, Reverse(sum(all).count)));
    let omitted = alike.len().saturating_sub(MOST);
    let first = alike.iter().take(MOST);
    let matches = first.map(|(fit, all)| describe(all, *fit, &groups[all[0].row], book, findings));
    (matches.collect(), omitted)
}

fn sum<'a>(all: &[&Candidate<'a>]) -> Calls<'a> {
    let mut sum = Calls::default();
    for of in all {
        sum.add(&of.calls);
    }
    sum
}

/// The number of these calls. A call has several packets, so those count only by themselves.
pub(super) fn total(places: &BTreeMap<usize, Fit>, all: &[Candidate]) -> (u64, Unit) {
    let mut counts: BTreeMap<Unit, u64> = BTreeMap::new();
    for candidate in places.keys().map(|place| &all[*place]) {
        let count = counts.entry(unit(candidate)).or_default();
        *count = count.saturating_add(candidate.calls.count);
    }
    if counts.len() > 1 {
        counts.remove(&Unit::Packets);
    }
    let only = counts.keys().next().filter(|_| counts.len() == 1);
    (
        count::sum(counts.values().copied()),
        only.copied().unwrap_or_default(),
    )
}

fn unit(candidate: &Candidate) -> Unit {
    match candidate.pair.transport {
        Transport::Udp => Unit::Datagrams,
        _ if candidate.ending == "dropped" => Unit::Packets,
        Transport::Dns => Unit::Lookups,
        Transport::Tcp => Unit::Calls,
    }
}

fn describe(
    all: &[&Candidate],
    fit: Fit,
    group: &Group,
    book: &Book,
    findings: &[Finding],
) -> Match {
    let (first, row, calls) = (all[0], rows::row(group, book), sum(all));
    let mut places: BTreeSet<usize> = all.iter().flat_map(|of| &of.findings).copied().collect();
    places.retain(|place| *place < findings.len());
    let (causes, harmless): (Vec<usize>, Vec<usize>) =
        (places.into_iter()).partition(|place| findings[*place].weight > Weight::Harmless);
    let pairs: Vec<_> = all.iter().map(|of| of.pair).collect();
    let ending = endings::describe(
        &pairs,
        first.ending,
        calls,
        &endings::working(group, book),
        book,
    );
    let callers = all.iter().filter_map(|of| match of.pair.client {
        None => of.pair.pod,
        Some(Client::Pod(pod)) => Some(pod),
        Some(Client::Address(at)) => book.pod_at(at),
    });
    let is_in = row.direction == Direction::In;
    let name = first
        .name
        .map(|name| format!(" of {}", name.trim_end_matches('.')));
    let way = match unit(first) {
        _ if is_in || row.peer.contains(" > ") => "from",
        Unit::Lookups => "at",
        _ => "to",
    };
    // The row may have more peers than were selected.
    let own: BTreeSet<_> = pairs
        .iter()
        .flat_map(|pair| pair.called_addresses())
        .collect();
    let called: Vec<End> = (own.iter().take(MOST)).map(|at| book.server(*at)).collect();
    let described = |ends: &[End]| -> Vec<String> {
        let known = ends.iter().filter(|end| !end.address.is_unspecified());
        known.map(End::described).collect()
    };
    Match {
        text: format!(
            "{}{} {way} {}: {}",
            unit(first).counted(ending.count),
            name.unwrap_or_default(),
            row.peer.replace(" > :", " to port ").replace(" > ", " to "),
            first.words.as_ref().unwrap_or(&ending.text)
        ),
        direction: if is_in { "in" } else { "out" },
        ending: first.ending.to_owned(),
        count: ending.count,
        unit: unit(first),
        name: first.name.map(str::to_owned),
        is_direct: fit == Fit::Direct,
        has_failed: first.has_failed,
        callers: callers
            .collect::<BTreeSet<_>>()
            .into_iter()
            .map(str::to_owned)
            .collect(),
        addresses: own.into_iter().take(MOST).collect(),
        clients: described(&row.clients),
        called: described(&called),
        receivers: described(&row.receivers),
        common: ending.facts().collect(),
        with_details: ending.events,
        served: row.served,
        causes: causes.iter().map(|place| findings[*place].cause).collect(),
        findings: causes,
        harmless: (!first.has_failed).then(|| {
            match harmless.first().map(|place| &findings[*place]) {
                Some(Finding {
                    expected: Some(place),
                    ..
                }) => format!("{place} declares them as expected"),
                Some(Finding { harmless: None, .. }) => "they have stopped".to_owned(),
                Some(finding) => format!("{}: {}", finding.headline, finding.why),
                None => reason(first, &row),
            }
        }),
        conntrack: row.conntrack,
    }
}

/// Why calls that are in no finding may be harmless.
fn reason(first: &Candidate, row: &Row) -> String {
    let mut reasons = REASONS
        .iter()
        .filter(|(endings, _)| endings.contains(&first.ending));
    match (reasons.next(), row.corrected.keys().next()) {
        (Some((_, reason)), _) => (*reason).to_owned(),
        (_, Some(name)) => format!("they are corrected as {name}"),
        _ if row.expected > 0 => "they are declared as expected".to_owned(),
        _ => "no rule counts them as failed".to_owned(),
    }
}

/// `svc/prices:80: 940 served, 4 failed, answers after 2ms`.
pub(super) fn figures(group: &Group, book: &Book) -> String {
    let row = rows::row(group, book);
    let corrected = count::sum(row.corrected.values().copied());
    let figures = [
        (row.served, "served"),
        (row.waiting, "waiting"),
        (Some(corrected), "corrected"),
        (Some(row.expected), "expected"),
        (row.datagrams_sent, "UDP datagrams sent"),
        (row.datagrams_received, "received"),
        (Some(row.failed), "failed"),
        (row.open, "open"),
    ];
    let figures = figures
        .into_iter()
        .filter_map(|(number, what)| Some((number.filter(|of| *of > 0)?, what)));
    let time = (row.answer_seconds)
        .map(|time| format!("answers after {}", tracer_model::text::seconds(time)));
    let endings = row.endings.iter().filter(|of| !of.is_normal);
    let endings: Vec<String> = endings
        .map(|of| format!("{} {}", count(of.count), of.text))
        .collect();
    let parts: Vec<String> = (figures.map(|(number, what)| format!("{} {what}", count(number))))
        .chain(time)
        .chain((!endings.is_empty()).then(|| list(endings.iter())))
        .collect();
    let dns = if row.transport == Transport::Dns {
        " (DNS)"
    } else {
        ""
    };
    format!("{}{dns}: {}", row.peer, parts.join("; "))
}
