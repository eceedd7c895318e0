//! All calls that a complaint can select: those of one pair with one ending, with what the judge has made of them.
//!
//! Besides the endings of `calls`, they have the errors of headers and of UDP sockets, and some that look normal.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ptr;

use tracer_common::{
    ending::Ending,
    protocol::{Protocol, error::Kind},
    tcp::Outcome,
};
use tracer_model::{
    event::DropReason,
    event::{NoAddress, question::REDACTED},
    flow::{Side, Traffic},
    protocol::ProtocolError,
};

use crate::calls::{
    endings::{self, Calls},
    groups::{Group, Pair},
    rows::socket_error,
};
use crate::evidence::{Failure, failure::DNS_PORT};
use crate::judge::Judgement;
use crate::link::fault::Weight;
use crate::symptoms::{Symptom, What, count::sum};

/// What may happen to a connection beside the ending of its last request.
const LATE: [&str; 2] = ["peer_reset", "peer_silent"];

const CLOSED_FIRST: &str = "closed by the server while no request seemed open";

/// The calls of one pair that have ended alike.
pub(super) struct Candidate<'a> {
    /// The place of its row.
    pub row: usize,
    pub pair: &'a Pair<'a>,
    pub ending: &'a str,
    /// Its words, unless `calls` has them.
    pub words: Option<String>,
    /// The name that was looked up, if it is known.
    pub name: Option<&'a str>,
    pub error: Option<ProtocolError>,
    pub is_normal: bool,
    pub calls: Calls<'a>,
    /// The places of the findings that have these calls.
    pub findings: BTreeSet<usize>,
    /// True if they count as failed, with or without a finding.
    pub has_failed: bool,
    /// True if their findings show no outage.
    pub is_noted: bool,
}

impl Candidate<'_> {
    /// True if these are only packets or delays, or if they followed a normal ending and did no known harm.
    pub fn is_secondary(&self) -> bool {
        ["unread", "slow_connect", "dropped"].contains(&self.ending)
            || LATE.contains(&self.ending) && !self.has_failed
    }

    /// True for connects to a DNS server that fail, or still wait. A resolver makes them for a large answer.
    pub fn is_dns_connect(&self) -> bool {
        self.pair.port == Some(DNS_PORT)
            && ["refused", "timeout", "unreachable", "connecting"].contains(&self.ending)
    }

    /// True if it has this ending, or one of those that only a kind of error names.
    pub fn has_ending(&self, name: &str) -> bool {
        let is_reset = |(_, event): &(_, &Failure)| event.result == Some(Outcome::Reset);
        match name {
            // A server gets a reset or a broken pipe if its client leaves.
            "client_left" => {
                self.pair.client.is_some() && ["given_up", "cancelled"].contains(&self.ending)
            }
            "dns_connect" => self.is_dns_connect(),
            "cut_by_reset" => self.ending == "cut_off" && self.calls.events.iter().any(is_reset),
            _ => self.ending == name,
        }
    }

    /// True if a symptom of its row may be about these calls.
    fn is_like(&self, symptom: &Symptom) -> bool {
        match (self.error, &symptom.errors) {
            (Some(error), Some(errors)) => errors.counts.iter().any(|of| of.error == error),
            (Some(_), None) | (None, Some(_)) => false,
            _ if symptom.what == What::Unresolved => {
                let name = symptom.missing_name.map(|of| &*of.qname);
                self.ending == "no_address" && (self.name.is_none() || self.name == name)
            }
            // The events of both show that they are other calls.
            _ if !self.calls.events.is_empty() && !symptom.events.is_empty() => false,
            _ if symptom.lookup_cause().is_some() => {
                self.ending
                    == if symptom.is_slow() {
                        "slow_lookup"
                    } else {
                        "failed_lookup"
                    }
            }
            _ if symptom.is_connecting() => self.ending == "connecting",
            _ => match symptom.connect_result() {
                Some(result) => self.ending == result.name(),
                None => {
                    matches!(symptom.what, What::Established(_))
                        && Ending::parse(self.ending).is_some_and(Ending::is_failure)
                }
            },
        }
    }
}

/// Those of all rows.
pub(super) fn of<'a>(groups: &'a [Group<'a>], judgement: &Judgement) -> Vec<Candidate<'a>> {
    let (mut of_events, mut of_symptoms) = (HashMap::new(), HashMap::new());
    for (place, chain) in judgement.chains.iter().enumerate().rev() {
        for (_, seen) in chain.seen() {
            of_symptoms.insert(ptr::from_ref(seen.symptom).addr(), place);
            of_events.extend(
                seen.symptom
                    .events
                    .iter()
                    .map(|event| (ptr::from_ref(*event), place)),
            );
        }
    }
    let mut all = Vec::new();
    for (row, group) in groups.iter().enumerate() {
        for pair in &group.pairs {
            all.extend(of_pair(row, pair));
        }
    }
    for candidate in all.iter_mut().filter(|of| !of.is_normal) {
        let entry = candidate.pair.entry.as_ref();
        let symptoms = entry.iter().flat_map(|entry| entry.sources.symptoms());
        let symptoms = symptoms.filter(|symptom| candidate.is_like(symptom));
        let symptoms =
            symptoms.filter_map(|symptom| of_symptoms.get(&ptr::from_ref(symptom).addr()));
        let events = (candidate.calls.events.iter())
            .filter_map(|(_, event)| of_events.get(&ptr::from_ref(*event)));
        candidate.findings = symptoms.chain(events).copied().collect();
        candidate
            .findings
            .extend(retries_over_tcp(candidate, judgement));
        let weights = (candidate.findings.iter()).map(|place| judgement.chains[*place].weight());
        candidate.is_noted = weights.max() == Some(Weight::Noted);
        candidate.has_failed = if candidate.findings.is_empty() {
            !candidate.is_secondary() && entry.is_some_and(|entry| entry.row.unexplained > 0)
                || entry.is_none()
        } else {
            (candidate.findings.iter())
                .any(|place| judgement.chains[*place].weight() > Weight::Harmless)
        };
    }
    all
}

/// A truncated answer fails by the connects that ask for the whole one. Returns the place of their finding.
fn retries_over_tcp(candidate: &Candidate, judgement: &Judgement) -> Option<usize> {
    let mut names = (candidate.pair.missing_names()).filter(|_| candidate.ending == "no_address");
    let name =
        names.find(|of| Some(&*of.qname) == candidate.name && of.answer == NoAddress::Truncated)?;
    judgement.chains.iter().position(|chain| {
        let mut symptoms = chain.seen().map(|(_, seen)| seen.symptom);
        symptoms.any(|of| {
            of.pod == Some(&name.pod) && of.called == name.server && of.connect_result().is_some()
        })
    })
}

fn of_pair<'a>(row: usize, pair: &'a Pair<'a>) -> Vec<Candidate<'a>> {
    let new = |ending: &'a str, calls: Calls<'a>| Candidate {
        row,
        pair,
        ending,
        words: None,
        name: None,
        error: None,
        is_normal: Ending::parse(ending).is_some_and(|of| !of.is_failure()),
        calls,
        findings: BTreeSet::new(),
        has_failed: false,
        is_noted: false,
    };
    let counted = |ending, count, words: String| Candidate {
        words: Some(words),
        ..new(
            ending,
            Calls {
                count,
                ..Calls::default()
            },
        )
    };
    let mut all = Vec::new();
    let mut endings = endings::of_pair(pair);
    // Each call is a candidate once.
    let ended = endings
        .iter()
        .filter(|(ending, _)| Ending::parse(ending).is_some());
    let ended: HashSet<_> = (ended.flat_map(|(_, calls)| &calls.events))
        .map(|(_, event)| event.connection())
        .collect();
    for (_, calls) in endings
        .iter_mut()
        .filter(|(ending, _)| LATE.contains(ending))
    {
        calls
            .events
            .retain(|(_, event)| !ended.contains(&event.connection()));
        calls.count = sum(calls.events.iter().map(|(_, event)| event.count));
    }
    if pair
        .entry
        .as_ref()
        .is_some_and(|entry| entry.row.failed > 0)
    {
        endings.remove("dropped");
    }
    for (ending, calls) in endings {
        // The reset only answers the client's last packets then.
        let was_closed = |(_, event): &(_, &Failure)| {
            event.dialogue.ended_by == Some(Side::Server)
                && event.circumstances.closed_seconds.is_some()
        };
        let words =
            (ending == "peer_reset" && calls.events.iter().all(was_closed)).then_some(CLOSED_FIRST);
        // A load balancer at the socket returns EPERM for a Service without endpoints.
        let is_denied =
            |(_, event): &(_, &Failure)| event.drop_reason == Some(DropReason::RefusedAtSocket);
        let (ending, words) = if ending == "other"
            && !calls.events.is_empty()
            && calls.events.iter().all(is_denied)
        {
            ("EPERM", Some("refused by a BPF program at the socket"))
        } else {
            (ending, words)
        };
        let named = by_name(pair, ending, calls).into_iter();
        all.extend(named.map(|(name, calls)| Candidate {
            name,
            words: words.map(str::to_owned),
            ..new(ending, calls)
        }));
    }
    for (error, count) in pair.datagrams.iter().flat_map(|of| &of.errors) {
        all.push(counted(error, *count, socket_error(error)));
    }
    if let Some(entry) = &pair.entry {
        let traffic: Traffic = entry.sources.flows.iter().map(|flow| &flow.traffic).sum();
        all.extend(traffic.errors.iter().map(|of| Candidate {
            error: Some(of.error),
            ..counted(ending_of(of.error.kind), of.count, of.error.to_string())
        }));
        let is_unread = [Protocol::Tls, Protocol::Http2]
            .into_iter()
            .any(|of| traffic.protocols.has(of));
        let cut = sum(Ending::ALL
            .into_iter()
            .filter(|of| of.is_ended_by_server())
            .map(|of| traffic.count(of)));
        let idle = (traffic.idle_close_seconds)
            .map(|idle| format!(", the last one after {idle:.1} s idle"));
        let normal = [
            (
                "closed_first",
                traffic.ended_by_server.saturating_sub(cut),
                format!("{CLOSED_FIRST}{}", idle.unwrap_or_default()),
            ),
            (
                "unread_answer",
                traffic.answers * u64::from(is_unread),
                "answered inside TLS or HTTP/2".to_owned(),
            ),
        ];
        all.extend(normal.map(|(ending, count, words)| Candidate {
            is_normal: true,
            ..counted(ending, count, words)
        }));
    }
    all.extend(
        answered_names(pair)
            .into_iter()
            .map(|(name, count)| Candidate {
                name,
                is_normal: true,
                ..counted("answered_lookup", count, "answered".to_owned())
            }),
    );
    all.retain(|of| of.calls.count > 0);
    all
}

/// The lookups of a pair that got an address. If the agent has not reported the names, there is only their number.
fn answered_names<'a>(pair: &Pair<'a>) -> Vec<(Option<&'a str>, u64)> {
    let Some((pod, counted)) = pair
        .entry
        .as_ref()
        .and_then(|entry| Some((entry.pod, entry.sources.lookups?)))
    else {
        return Vec::new();
    };
    let lookups = pair.node.evidence.lookups.of_pod(pod);
    if lookups.is_empty() {
        return vec![(None, counted.answered)];
    }
    let named = lookups.iter().filter_map(|lookup| {
        let own = lookup.found().filter(|step| step.server == counted.server);
        Some((Some(lookup.name), own.map(|step| step.count).max()?))
    });
    named.collect()
}

const fn ending_of(error: Kind) -> &'static str {
    match error {
        Kind::HttpStatus | Kind::StreamReset | Kind::GoAway => "http_error",
        Kind::StreamCancelled => "given_up",
        Kind::PostgresLogin
        | Kind::MysqlLogin
        | Kind::RedisLogin
        | Kind::LoginLeft
        | Kind::MysqlLeft => "login_error",
        Kind::ClientAlert
        | Kind::ServerAlert
        | Kind::TlsToPlain
        | Kind::PlainToTls
        | Kind::HandshakeLeft => "tls_error",
    }
}

/// Divides lookups by their names. Other calls, and lookups that only a counter has, get no name.
fn by_name<'a>(
    pair: &Pair<'a>,
    ending: &str,
    mut calls: Calls<'a>,
) -> BTreeMap<Option<&'a str>, Calls<'a>> {
    let known = |name: &'a str| Some(name).filter(|name| !name.is_empty() && *name != REDACTED);
    let mut all: BTreeMap<_, Calls> = BTreeMap::new();
    match ending {
        "failed_lookup" | "slow_lookup" => {
            for (node, event) in calls.events.drain(..) {
                let named = all
                    .entry(event.name.as_deref().and_then(known))
                    .or_default();
                named.count = named.count.saturating_add(event.count);
                named.events.push((node, event));
            }
        }
        "no_address" => {
            for missing in pair.missing_names() {
                let named = all.entry(known(&missing.qname)).or_default();
                named.count = named.count.saturating_add(missing.failed);
            }
        }
        _ => return [(None, calls)].into(),
    }
    // If all that have events are for one name, so are the others.
    let rest = calls
        .count
        .saturating_sub(sum(all.values().map(|of| of.count)));
    let name = all
        .keys()
        .next()
        .copied()
        .filter(|_| all.len() == 1)
        .flatten();
    all.entry(name).or_default().count += rest;
    all
}
