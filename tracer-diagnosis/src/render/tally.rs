//! The symptoms of one fault that are counted together: all failed lookups, or all refused connects.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use tracer_common::{dns, tcp::Outcome};
use tracer_model::{event::FailureKind, rule::Rule};

use super::share::{self, Base};
use crate::causes::diagnoses::Seen;
use crate::evidence::{Events, Evidence};
use crate::link::fault::attempts_since_first_failure;
use crate::symptoms::{Symptom, What};
use crate::thresholds::{NEARLY_ALL, ratio};
use crate::verdict::finding::Total;

/// What is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    FailedLookups,
    /// Lookups that were answered with an error.
    DnsErrors,
    /// The same in the sample of their server.
    ServedErrors,
    /// Lookups of applications that got no address.
    Unresolved,
    SlowLookups,
    Connects(Outcome),
    /// Connects that still wait.
    WaitingConnects,
    SlowConnects,
    /// Established connections, and whether only their server's end is seen.
    Connections(Outcome, bool),
    /// Requests that got an error answer.
    ErrorAnswers,
    /// Connections whose handshake or login failed.
    Handshakes,
    Queries,
    Datagrams,
    RefusedEntries,
    RecreatedEntries,
    Packets,
    /// A state, which has no failures.
    Nothing,
}

impl Unit {
    /// Its `kind` in a [`Total`].
    fn name(self) -> Option<String> {
        Some(match self {
            Self::FailedLookups => "lookups_failed".into(),
            Self::DnsErrors => "lookups_with_error".into(),
            Self::ServedErrors => "queries_with_error".into(),
            Self::Unresolved => "lookups_without_address".into(),
            Self::SlowLookups => "lookups_slow".into(),
            Self::Connects(result) => format!("connects_{}", result.name()),
            Self::WaitingConnects => "connects_waiting".into(),
            Self::SlowConnects => "connects_slow".into(),
            Self::Connections(result, false) => format!("connections_{}", result.name()),
            Self::Connections(result, true) => format!("served_connections_{}", result.name()),
            Self::ErrorAnswers => "requests_with_error".into(),
            Self::Handshakes => "handshakes_failed".into(),
            Self::Queries => "queries_unanswered".into(),
            Self::Datagrams => "datagrams_lost".into(),
            Self::RefusedEntries => "neighbour_entries_refused".into(),
            Self::RecreatedEntries => "neighbour_entries_recreated".into(),
            Self::Packets => "packets_dropped".into(),
            Self::Nothing => return None,
        })
    }

    fn of(symptom: &Symptom) -> Self {
        if let Some(errors) = &symptom.errors {
            return if errors.problem.is_of_requests() {
                Self::ErrorAnswers
            } else {
                Self::Handshakes
            };
        }
        match symptom.what {
            What::Counted(FailureKind::Dns(_)) if symptom.is_server_end => Self::ServedErrors,
            What::Counted(FailureKind::Dns(dns::Cause::Server)) => Self::DnsErrors,
            What::Counted(FailureKind::Dns(_)) => Self::FailedLookups,
            What::Counted(FailureKind::Slow(_)) => Self::SlowLookups,
            _ if symptom.is_connecting() => Self::WaitingConnects,
            What::Counted(FailureKind::Connect(result)) => Self::Connects(result),
            What::Counted(FailureKind::SynLost) => Self::SlowConnects,
            What::Counted(FailureKind::Unanswered) => Self::Queries,
            What::Counted(FailureKind::ReceiveBufferFull) => Self::Datagrams,
            What::Counted(FailureKind::TableFull(_)) => Self::RefusedEntries,
            What::Counted(FailureKind::Recreated(_)) => Self::RecreatedEntries,
            // A client gives up on a stalled connection before or after it falls silent.
            What::Established(_) if symptom.rule == Rule::LargePacketsLost => {
                Self::Connections(Outcome::Silent, false)
            }
            What::Established(result) => Self::Connections(result, symptom.is_server_end),
            What::Packets => Self::Packets,
            What::Unresolved => Self::Unresolved,
            What::State => Self::Nothing,
        }
    }
}

/// Symptoms with the same unit.
pub(super) struct Tally<'a> {
    pub unit: Unit,
    /// The most important first. Not empty.
    pub seen: Vec<Seen<'a>>,
    pub failed: u64,
    /// All attempts of the pods in the window, also those towards other servers. `None` if they are not counted.
    pub attempts: Option<u64>,
    /// Those since each pod's first failure. `None` if they are not known.
    pub attempts_since: Option<u64>,
    /// The calls that `failed` is a share of, in every view. `None` if they are not counted.
    pub base: Option<Base>,
    /// True if `failed` is a share of a counter, because events are missing.
    pub is_estimate: bool,
    /// The one with most failures first.
    pub pods: Vec<&'a str>,
}

impl<'a> Tally<'a> {
    /// One for each unit, in the order of the symptoms.
    pub fn all(seen: &[Seen<'a>]) -> Vec<Self> {
        let mut units: Vec<(Unit, Vec<Seen>)> = Vec::new();
        for seen in seen {
            let unit = Unit::of(seen.symptom);
            match units.iter_mut().find(|(known, _)| *known == unit) {
                Some((_, all)) => all.push(*seen),
                None => units.push((unit, vec![*seen])),
            }
        }
        units
            .into_iter()
            .map(|(unit, seen)| Self::of(unit, seen))
            .collect()
    }

    /// The same with the attempts since the first failure, and the base of the share. `start`: that of the fault.
    pub fn since(
        evidence: &Evidence<'a>,
        seen: &[Seen<'a>],
        start: Option<SystemTime>,
    ) -> Vec<Self> {
        let key = |of: &Symptom<'a>| (of.pod, of.counted().map(|kind| kind.signal().name()));
        let mut pods: BTreeMap<_, Vec<&Symptom>> = BTreeMap::new();
        for Seen { symptom, .. } in seen {
            pods.entry(key(symptom)).or_default().push(symptom);
        }
        let mut all = Self::all(seen);
        for tally in &mut all {
            let own = tally.distinct(|of| Some(key(of)));
            let own: Vec<&[&Symptom]> = own.iter().map(|key| &*pods[key]).collect();
            let sum = own.iter().try_fold(0, |sum: u64, symptoms| {
                let repeated = symptoms.iter().map(|of| of.repeated).max()?;
                let attempts = attempts_since_first_failure(&evidence.counters, symptoms, start?)?;
                Some(sum.saturating_add(attempts.saturating_sub(repeated)))
            });
            tally.attempts_since = sum
                .zip(tally.attempts)
                .map(|(sum, all)| sum.max(tally.failed).min(all));
            tally.base = tally.base(evidence, &own, start);
        }
        all
    }

    /// The narrowest that is known. `pods`: for each pod, all symptoms that this kind of call has in the fault.
    fn base(
        &self,
        evidence: &Evidence<'a>,
        pods: &[&[&Symptom<'a>]],
        start: Option<SystemTime>,
    ) -> Option<Base> {
        if matches!(self.unit, Unit::ErrorAnswers | Unit::Handshakes) {
            let errors = self.symptoms().filter_map(|of| of.errors.as_deref());
            return Some(Base {
                calls: errors.map(|of| of.calls).fold(0, u64::saturating_add),
                ..Base::default()
            });
        }
        let calls = self.attempts_since.or(self.attempts)?;
        let to_any_server = Base {
            calls,
            is_since_failure: Some(calls) < self.attempts,
            is_by_server: false,
        };
        if !matches!(self.unit, Unit::Connects(_) | Unit::SlowConnects) {
            return Some(to_any_server);
        }
        let by_server = pods.iter().try_fold(Base::default(), |sum, symptoms| {
            let mut alike = symptoms.to_vec();
            alike.retain(|of| of.is_slow() == self.main().is_slow());
            Some(sum.plus(share::connects(evidence, symptoms[0].pod?, &alike, start)?))
        });
        Some(match by_server.filter(|of| of.calls < calls) {
            // A few other calls are not worth a mention.
            Some(base) if ratio(base.calls, calls) >= NEARLY_ALL => Base {
                calls: base.calls,
                is_since_failure: base.is_since_failure || to_any_server.is_since_failure,
                is_by_server: false,
            },
            Some(base) => base,
            None => to_any_server,
        })
    }

    fn of(unit: Unit, seen: Vec<Seen<'a>>) -> Self {
        // By pod: failures, attempts, and the counters of which some events are missing.
        let mut pods: BTreeMap<Option<&str>, (u64, Option<u64>)> = BTreeMap::new();
        let mut sampled: BTreeMap<_, (u64, u64)> = BTreeMap::new();
        for Seen { symptom, .. } in &seen {
            let own = pods.entry(symptom.pod).or_default();
            own.0 = own.0.saturating_add(symptom.failed);
            let attempts = symptom.episode.map(|of| of.recent_attempts);
            own.1 = own
                .1
                .max(attempts.map(|all| all.saturating_sub(symptom.repeated)));
            if let Some(episode) = symptom.episode.filter(|_| {
                symptom.is_sampled && !symptom.events.is_empty() || symptom.is_of_other_servers
            }) {
                let key = (
                    symptom.pod,
                    symptom.counted().map(|kind| kind.cause().name()),
                );
                let part = sampled.entry(key).or_insert((0, episode.recent_failed));
                part.0 = part.0.saturating_add(symptom.failed);
            }
        }
        let attempts = pods.values().try_fold(0, |sum: u64, (failed, attempts)| {
            Some(sum.saturating_add((*attempts)?.max(*failed)))
        });
        // Those of a replaced pod are not known.
        let attempts = attempts.filter(|_| !seen.iter().any(|of| of.symptom.is_pod_replaced));
        let mut named: Vec<_> = pods
            .iter()
            .filter_map(|(pod, (failed, _))| Some(((*pod)?, *failed)))
            .collect();
        named.sort_by_key(|(_, failed)| std::cmp::Reverse(*failed));
        Self {
            unit,
            failed: pods
                .values()
                .map(|(failed, _)| *failed)
                .fold(0, u64::saturating_add),
            attempts,
            attempts_since: None,
            base: None,
            is_estimate: sampled.values().any(|(part, whole)| part < whole)
                || seen
                    .iter()
                    .any(|of| of.symptom.is_pod_replaced && of.symptom.is_sampled),
            pods: named.into_iter().map(|(pod, _)| pod).collect(),
            seen,
        }
    }

    pub fn main(&self) -> &'a Symptom<'a> {
        self.seen[0].symptom
    }

    pub fn symptoms(&self) -> impl Iterator<Item = &'a Symptom<'a>> {
        self.seen.iter().map(|seen| seen.symptom)
    }

    pub fn events(&self) -> Events<'a> {
        self.symptoms().flat_map(|of| &of.events).copied().collect()
    }

    /// The different values of one part of the symptoms.
    pub fn distinct<T: Ord>(&self, part: impl Fn(&'a Symptom<'a>) -> Option<T>) -> BTreeSet<T> {
        self.symptoms().filter_map(part).collect()
    }
}

/// One for each unit of these tallies, which may be those of several nodes.
pub(super) fn totals<'a>(tallies: impl IntoIterator<Item = &'a Tally<'a>>) -> Vec<Total> {
    let mut kinds: BTreeMap<String, Vec<&Tally>> = BTreeMap::new();
    for tally in tallies {
        if let Some(kind) = tally.unit.name() {
            kinds.entry(kind).or_default().push(tally);
        }
    }
    let total = |(kind, all): (String, Vec<&Tally>)| {
        let sum = |part: fn(&Tally) -> Option<u64>| {
            all.iter()
                .try_fold(0, |sum: u64, of| Some(sum.saturating_add(part(of)?)))
        };
        let mut by_pod: BTreeMap<String, u64> = BTreeMap::new();
        for symptom in all
            .iter()
            .flat_map(|of| of.symptoms())
            .filter(|of| !of.is_pod_replaced)
        {
            let own = by_pod
                .entry(symptom.pod.unwrap_or_default().to_owned())
                .or_default();
            *own = own.saturating_add(symptom.failed);
        }
        Total {
            kind,
            failed: all.iter().map(|of| of.failed).fold(0, u64::saturating_add),
            attempts: sum(|of| of.attempts),
            attempts_since_first_failure: sum(|of| of.attempts_since),
            calls: sum(|of| Some(of.base?.calls)),
            by_pod,
        }
    };
    kinds.into_iter().map(total).collect()
}
