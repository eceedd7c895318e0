//! How many calls a caller has made to a server. The [ledger](crate::judge::ledger) and the rules before it count in this one way.

use tracer_common::ending::Ending;
use tracer_model::{
    event::Signal,
    flow::{Flow, STEPS, Traffic},
    snapshot::Part,
};

use super::symptom::{Symptom, What};
use crate::evidence::{Evidence, Failure, counters::Counters};

/// The calls between two ends in the window.
#[derive(Clone, Copy, Debug)]
pub struct Count {
    /// All of them: those that were served, and as many others as the counters or the symptoms have.
    pub seen: u64,
    /// The same by the counters alone. Events add only the calls that those cannot have.
    pub counted: u64,
    /// Those that got an answer, or needed none.
    pub served: u64,
    /// The lookups, or the connections and failed connects. A connection may carry many calls.
    pub attempts: u64,
}

/// True if no call of this client to this server has worked in the window.
pub fn is_every_try(evidence: &Evidence, symptom: &Symptom) -> bool {
    Count::of_symptom(evidence, symptom).is_some_and(|count| count.attempts <= symptom.failed)
}

/// The sum, which does not overflow.
pub fn sum(counts: impl IntoIterator<Item = u64>) -> u64 {
    counts.into_iter().fold(0, u64::saturating_add)
}

/// The requests of a flow. A connection without one counts as one call.
fn calls(traffic: &Traffic) -> u64 {
    let counts = traffic.counts();
    // An error may be counted a moment before its answer.
    let ended = counts.all().min(sum([traffic.requests(), traffic.ended()]));
    sum([ended, traffic.waiting]).max(traffic.connections())
}

fn unserved(traffic: &Traffic) -> u64 {
    sum([traffic.counts().failed, traffic.waiting]).min(calls(traffic))
}

/// True for a failure whose flow counts it as an answer, because the connection was still open when the counters were read.
fn is_broken_answer(event: &Failure, counters: &Counters) -> bool {
    let has_begun = matches!(
        event.dialogue.ending,
        Some(Ending::CutOff | Ending::Stalled)
    );
    event.dialogue.is_open() && event.dialogue.halfway || has_begun && event.time > counters.now
}

/// True for a call that its flow lacks: it is outside the flow's period, it began before the agent did, its connection had ended well
/// before the request, or it has failed between two requests.
fn is_uncounted(event: &Failure, counters: &Counters) -> bool {
    let surely_covered = 0.0..counters.snapshot.window_seconds * (1.0 - 1.0 / f64::from(STEPS));
    let age = counters.age(event.time);
    let watched = counters.age(*counters.snapshot.watched_since);
    !surely_covered.contains(&age)
        || event.is_pod_replaced
        || age + event.waited.unwrap_or_default() > watched
        || event
            .dialogue
            .ending
            .is_none_or(|ending| !ending.is_failure())
}

impl Count {
    /// The last argument has the successes and the failures that are in no flow and no symptom.
    pub fn of(
        evidence: &Evidence,
        flows: &[&Flow],
        symptoms: &[&Symptom],
        (successes, failures): (u64, u64),
    ) -> Self {
        let in_flows =
            |count: fn(&Traffic) -> u64| sum(flows.iter().map(|flow| count(&flow.traffic)));
        let those =
            |is_wanted: fn(&Symptom) -> bool| symptoms.iter().filter(move |of| is_wanted(of));
        let failed = |is_wanted| sum(those(is_wanted).map(|symptom| symptom.failed));
        let is_of_connections: fn(&Symptom) -> bool =
            |symptom| matches!(symptom.what, What::Established(_)) && symptom.errors.is_none();
        let events = |holds: fn(&Failure, &Counters) -> bool| {
            let holds = |event| holds(event, &evidence.counters);
            sum(those(is_of_connections).map(|symptom| symptom.events.count(holds)))
        };
        let claimed = failed(is_of_connections).max(failed(|symptom| symptom.errors.is_some()));
        let beyond_flows = claimed.saturating_sub(in_flows(unserved));
        let answered = in_flows(calls).saturating_sub(in_flows(unserved));
        let broken = events(is_broken_answer)
            .min(beyond_flows)
            .min(answered)
            .min(in_flows(|traffic| traffic.open));
        let uncounted = if flows.is_empty() {
            beyond_flows
        } else {
            events(is_uncounted).min(beyond_flows - broken)
        };
        let unresolved = failed(|symptom| symptom.what == What::Unresolved);
        // Lookups and failed connects have no flow.
        let others = sum([
            successes,
            unresolved,
            failures,
            sum(symptoms
                .iter()
                .filter(|of| of.is_call())
                .map(|of| of.failed)),
        ]);
        Self {
            seen: sum([in_flows(calls), beyond_flows - broken, others]),
            counted: sum([in_flows(calls), uncounted, others]),
            served: sum([answered - broken, successes]),
            attempts: sum([in_flows(Traffic::connections), others]),
        }
    }

    /// The calls between the ends of a symptom. `None` if they are not counted.
    pub fn of_symptom(evidence: &Evidence, symptom: &Symptom) -> Option<Self> {
        Self::of_flows(evidence, symptom).or_else(|| Self::of_pod(evidence, symptom))
    }

    fn of_flows(evidence: &Evidence, symptom: &Symptom) -> Option<Self> {
        if evidence.counters.snapshot.lacks(Part::Flows) {
            return None;
        }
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
        let own = evidence.rows.flows(symptom.pod?);
        let own: Vec<&Flow> = own.filter(is_between_ends).collect();
        Some(Self::of(evidence, &own, &[symptom], (0, 0))).filter(|count| count.attempts > 0)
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
            counted: calls,
            served: calls.saturating_sub(symptom.failed),
            attempts: calls,
        })
    }
}
