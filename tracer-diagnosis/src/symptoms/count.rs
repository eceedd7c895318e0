//! How many calls a caller has made to a server. The [ledger](crate::judge::ledger) and the rules before it count in this one way.

use tracer_model::{
    event::Signal,
    flow::{Flow, Traffic},
};

use super::symptom::{Symptom, What};
use crate::evidence::{Evidence, traffic::errors};
use crate::thresholds::{SMALL_SHARE, ratio};

/// The calls between two ends in the window.
#[derive(Clone, Copy, Debug)]
pub struct Count {
    /// All of them.
    pub seen: u64,
    /// Those that got an answer, or needed none.
    pub served: u64,
    /// The lookups, or the connections and failed connects. A connection may carry many calls.
    pub attempts: u64,
}

/// True if the failures are 1 % of the client's calls to this server.
pub fn is_large_share(evidence: &Evidence, symptom: &Symptom) -> bool {
    Count::of_symptom(evidence, symptom)
        .is_some_and(|count| ratio(symptom.failed, count.seen) >= SMALL_SHARE)
}

/// True if no call of this client to this server has worked in the window.
pub fn is_every_try(evidence: &Evidence, symptom: &Symptom) -> bool {
    Count::of_symptom(evidence, symptom).is_some_and(|count| count.attempts <= symptom.failed)
}

fn sum(counts: impl IntoIterator<Item = u64>) -> u64 {
    counts.into_iter().fold(0, u64::saturating_add)
}

/// A failed handshake may be both a failed connection and an error.
fn unserved(traffic: &Traffic) -> u64 {
    sum([
        traffic.failed().max(errors::total(&traffic.errors)),
        traffic.waiting,
    ])
}

fn served(traffic: &Traffic) -> u64 {
    let answered = traffic
        .answers
        .saturating_sub(errors::total(&traffic.errors));
    answered.max(traffic.connections().saturating_sub(unserved(traffic)))
}

impl Count {
    /// The last argument has the successes and the failures that only the pod's counters show.
    pub fn of(flows: &[&Flow], symptoms: &[&Symptom], (successes, failures): (u64, u64)) -> Self {
        let in_flows =
            |count: fn(&Traffic) -> u64| sum(flows.iter().map(|flow| count(&flow.traffic)));
        let failed = |is_wanted: fn(&Symptom) -> bool| {
            sum(symptoms
                .iter()
                .filter(|symptom| is_wanted(symptom))
                .map(|symptom| symptom.failed))
        };
        // The flows lack connections that are still open, and requests that were sent after the close.
        let lost = failed(|symptom| {
            matches!(symptom.what, What::Established(_)) && symptom.errors.is_none()
        });
        let lost = lost
            .max(failed(|symptom| symptom.errors.is_some()))
            .max(in_flows(unserved));
        // Lookups and failed connects have no flow.
        let others = sum([
            successes,
            failures,
            failed(|symptom| symptom.is_call() || symptom.what == What::Unresolved),
        ]);
        Self {
            seen: sum([in_flows(served), lost, others]),
            served: sum([in_flows(served), successes]),
            attempts: sum([in_flows(Traffic::connections), others]),
        }
    }

    /// The calls between the ends of a symptom. `None` if they are not counted.
    pub fn of_symptom(evidence: &Evidence, symptom: &Symptom) -> Option<Self> {
        Self::of_flows(evidence, symptom).or_else(|| Self::of_pod(evidence, symptom))
    }

    fn of_flows(evidence: &Evidence, symptom: &Symptom) -> Option<Self> {
        let flows = evidence.counters.snapshot.flows.as_ref()?;
        let called = symptom
            .called
            .filter(|_| symptom.lookup_cause().is_none())?;
        let is_between_ends = |flow: &&Flow| match flow.called() {
            Some(to) => to == called && !symptom.is_server_end,
            None if symptom.is_server_end => flow.address == called.ip(),
            None => {
                symptom.pod == symptom.server_pod
                    && flow.port == called.port()
                    && symptom
                        .events
                        .iter()
                        .any(|of| of.destination.is_some_and(|at| at.ip() == flow.address))
            }
        };
        let own = flows.iter().filter(|of| Some(&*of.pod) == symptom.pod);
        let own: Vec<&Flow> = own.filter(is_between_ends).collect();
        Some(Self::of(&own, &[symptom], (0, 0))).filter(|count| count.attempts > 0)
    }

    /// An upper limit: the client's calls to all servers.
    fn of_pod(evidence: &Evidence, symptom: &Symptom) -> Option<Self> {
        let is_client =
            !symptom.is_server_end && (symptom.is_call() || symptom.pod != symptom.server_pod);
        let signal = symptom
            .lookup_cause()
            .map_or(Signal::Connect, |_| Signal::Dns);
        let figures = evidence
            .counters
            .figures(Some(symptom.pod.filter(|_| is_client)?))?;
        let counted = figures.recent_attempts.get(signal.name()).copied();
        let calls = counted
            .max(symptom.episode.map(|of| of.recent_attempts))
            .filter(|calls| *calls > 0)?;
        Some(Self {
            seen: calls,
            served: calls.saturating_sub(symptom.failed),
            attempts: calls,
        })
    }
}
