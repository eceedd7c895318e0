//! How the calls of a row ended. The counters give the numbers, and the events what each kind has in common.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::iter::repeat_n;

use tracer_common::{ending::Ending as Outcome, tcp};
use tracer_model::{event::Kind, flow::Traffic, snapshot::Part};

use super::{
    common::common,
    ends::Book,
    fields::{self, Record},
    groups::{Group, Pair},
    view::Ending,
};
use crate::evidence::{Failure, cluster::Node};
use crate::symptoms::{What, count::sum};

/// Most events of one ending that are compared: the latest.
const MOST_EVENTS: usize = 200;

/// Each ending with its words. Those of established connections have the names of their outcomes.
const ENDINGS: [(&str, &str); 25] = [
    ("answered", "closed after an answer"),
    ("unused", "closed without a request"),
    ("one_way", "closed after data that got no answer"),
    ("cancelled", "closed by the client during the answer"),
    ("unaccepted", "given up before the server had accepted them"),
    ("closed", "closed by the server before an answer"),
    ("reset", "reset by the server before an answer"),
    (
        "cut_off",
        "closed by the server while the client waited for more",
    ),
    ("given_up", "given up by the client while it waited"),
    ("stalled", "stalled until they ended"),
    ("connecting", "still connecting, with no answer to the SYN"),
    ("refused", "refused at connect"),
    ("timeout", "timed out at connect"),
    ("unreachable", "unreachable at connect"),
    ("other", "failed at connect with another error"),
    (
        "slow_connect",
        "connected only after the SYN was sent again",
    ),
    ("waiting", "open and waiting for an answer"),
    ("peer_reset", "reset by the other end"),
    ("peer_silent", "not acknowledged by the other end"),
    ("unread", "left unread by the server"),
    ("no_answer", "ended without an answer"),
    ("failed_lookup", "failed"),
    ("slow_lookup", "answered slowly"),
    ("no_address", "got no address"),
    ("dropped", "dropped"),
];

/// The ending that an event shows.
fn name(event: &Failure) -> Option<&'static str> {
    use tcp::Outcome::{Reset, Silent, Stalled, Unread};
    let dialogue = &event.dialogue;
    Some(
        match (event.result, dialogue.ending.filter(|of| of.is_failure())) {
            _ if event.kind == Kind::Drop => "dropped",
            _ if event.kind == Kind::DnsFailure => "failed_lookup",
            _ if event.kind == Kind::DnsSlow => "slow_lookup",
            _ if event.kind == Kind::ConnectSlow => "slow_connect",
            _ if event.is_connecting() => "connecting",
            (Some(result), _) if event.is_failed_connect() => result.name(),
            (_, Some(ending)) => ending.name(),
            (Some(Stalled), _) => "waiting",
            (Some(Reset), _) => "peer_reset",
            (Some(Silent), _) => "peer_silent",
            (Some(Unread), _) => "unread",
            (result, _) => result.map(|_| "no_answer")?,
        },
    )
}

/// The calls of a row with one ending.
#[derive(Default)]
pub(crate) struct Calls<'a> {
    pub count: u64,
    /// The longest wait of those that have not ended.
    pub longest_wait: f64,
    pub events: Vec<(Node<'a>, &'a Failure)>,
}

impl Calls<'_> {
    pub fn add(&mut self, more: &Self) {
        self.count = self.count.saturating_add(more.count);
        self.longest_wait = self.longest_wait.max(more.longest_wait);
        self.events.extend(&more.events);
    }
}

/// Those of one pair, by ending.
pub(crate) fn of_pair<'a>(pair: &Pair<'a>) -> BTreeMap<&'static str, Calls<'a>> {
    let (mut all, mut known) = (BTreeMap::<_, Calls>::new(), HashSet::new());
    let recent: Vec<_> = pair.recent().collect();
    for (node, event) in recent.into_iter().rev() {
        let Some(name) = name(event) else { continue };
        // A call that has not ended is reported again and again, and a reset may follow a close.
        let may_repeat = event.is_connecting()
            || event.kind == Kind::ConnectFailure && !event.is_failed_connect();
        if !may_repeat || known.insert((name, event.source, event.destination)) {
            let calls = all.entry(name).or_default();
            calls.count = calls.count.saturating_add(event.count);
            calls.events.push((node, event));
        }
    }
    let Some(sources) = pair.entry.as_ref().map(|entry| &entry.sources) else {
        return all;
    };
    let unresolved = sources
        .symptoms()
        .filter(|symptom| symptom.what == What::Unresolved);
    let missing = sum(pair.missing_names().map(|name| name.failed));
    all.entry("no_address").or_default().count =
        sum(unresolved.map(|symptom| symptom.failed)).max(missing);
    let traffic: Traffic = sources.flows.iter().map(|flow| &flow.traffic).sum();
    let counters = &pair.node.evidence.counters;
    let mut counted: BTreeMap<&str, u64> =
        Outcome::ALL.map(|of| (of.name(), traffic.count(of))).into();
    // The counters reach back a few seconds further than the window.
    for (_, event) in pair
        .events
        .iter()
        .filter(|(_, of)| counters.age(of.time) > counters.snapshot.window_seconds)
    {
        if let Some(count) = name(event).and_then(|name| counted.get_mut(name)) {
            *count = count.saturating_sub(event.count);
        }
    }
    for (name, count) in counted {
        let calls = all.entry(name).or_default();
        calls.count = calls.count.max(count);
    }
    for result in tcp::Outcome::RESULTS {
        let counted = sources.failed_connects_with(result);
        if sources.is_exact() || counted > 0 && pair.called.is_none() {
            all.entry(result.name()).or_default().count = counted;
        }
    }
    if sources.is_exact() {
        all.entry("failed_lookup").or_default().count = sources.lookups.map_or(0, |of| of.failed);
    }
    // An event may be from before the wait ended.
    if !sources.flows.is_empty() {
        let calls = all.entry("waiting").or_default();
        let stopped = calls
            .events
            .iter()
            .filter(|(_, event)| event.dialogue.halfway);
        calls.count = traffic
            .waiting
            .max((stopped.count() as u64).min(traffic.open));
        calls.longest_wait = traffic.longest_wait_seconds;
    }
    if !counters.snapshot.lacks(Part::Connects) {
        let (calls, connects) = (
            all.entry("connecting").or_default(),
            sources.connects.iter(),
        );
        calls.count = sum(connects.clone().map(|of| of.waiting));
        calls.longest_wait = connects
            .map(|of| of.longest_wait_seconds)
            .fold(0.0, f64::max);
    }
    all
}

/// A record for each connection that the flows count as failed with this ending.
fn of_flows(pairs: &[&Pair], name: &str, book: &Book) -> Vec<Record> {
    let Some(outcome) = Outcome::parse(name).filter(|outcome| outcome.is_failure()) else {
        return Vec::new();
    };
    let entries = pairs.iter().filter_map(|pair| pair.entry.as_ref());
    let flows =
        entries.flat_map(|entry| entry.sources.flows.iter().map(|flow| (entry.node, *flow)));
    let failing = flows.filter(|(_, flow)| flow.traffic.count(outcome) > 0);
    let records = failing.flat_map(|(node, flow)| {
        let count = flow.traffic.count(outcome).min(MOST_EVENTS as u64);
        repeat_n(fields::of_flow(node, flow, book), count as usize)
    });
    records.take(MOST_EVENTS).collect()
}

/// The endings of a row: first those that are not normal, and of those the most frequent.
pub(crate) fn of(group: &Group, traffic: Option<&Traffic>, book: &Book) -> Vec<Ending> {
    let mut all: BTreeMap<&str, Calls> = BTreeMap::new();
    for (name, more) in group
        .pairs
        .iter()
        .flat_map(of_pair)
        .filter(|(_, of)| of.count > 0)
    {
        all.entry(name).or_default().add(&more);
    }
    let (pairs, working) = (Vec::from_iter(&group.pairs), working(group, book));
    let ending = |(name, _): (&str, &str)| {
        let idle = traffic
            .and_then(|all| all.idle_close_seconds)
            .filter(|_| name == "answered");
        let mut ending = describe(&pairs, name, all.remove(name)?, &working, book);
        if let Some(idle) = idle {
            ending.text = format!(
                "{} (the server last closed one after {idle:.1} s idle)",
                ending.text
            );
        }
        Some(ending)
    };
    let mut endings: Vec<Ending> = ENDINGS.into_iter().filter_map(ending).collect();
    endings.sort_by_key(|of| (of.is_normal, of.ending == "dropped", Reverse(of.count)));
    endings
}

/// What is known of the calls of a row that were served.
pub(crate) fn working(group: &Group, book: &Book) -> Vec<Record> {
    let pairs = group.pairs.iter();
    pairs
        .flat_map(|pair| fields::of_working_calls(pair, book))
        .collect()
}

/// Calls of a row with this ending, and what they have in common. Another name than those of [`ENDINGS`] gets no words.
pub(crate) fn describe(
    pairs: &[&Pair],
    name: &str,
    mut calls: Calls,
    working: &[Record],
    book: &Book,
) -> Ending {
    let (name, words) = ENDINGS
        .into_iter()
        .find(|(own, _)| *own == name)
        .unwrap_or_default();
    calls.events.sort_by_key(|(_, event)| Reverse(event.time));
    let latest = calls.events.iter().take(MOST_EVENTS);
    let mut records: Vec<Record> = latest
        .map(|(node, event)| fields::of_event(*node, event, book))
        .collect();
    if records.is_empty() {
        records = of_flows(pairs, name, book);
    }
    Ending {
        ending: name,
        count: calls.count,
        text: match calls.longest_wait {
            seconds @ 1.0.. => format!("{words}, for up to {seconds:.0} s"),
            _ => words.to_owned(),
        },
        is_normal: Outcome::parse(name).is_some_and(|of| !of.is_failure()),
        events: records.len(),
        common: common(&records, working),
    }
}
