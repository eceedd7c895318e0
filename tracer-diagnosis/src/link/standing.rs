//! Decides whether failed calls give the state `fails`. That takes one of five facts, and never a guess at what the program meant.
//! The numbers are in [`tracer_model::fails`].

use std::time::SystemTime;

use schemars::JsonSchema;
use serde::Serialize;
use tracer_common::{protocol::Step, tcp::Outcome};
use tracer_model::{
    event::{ServiceState, Signal, Start},
    facts::{Called, MissingName},
    fails::{FEWEST_FAILED, POD_ENDS, POD_LISTENS, POD_STARTS, SMALLEST_SHARE, TRIES},
    flow::Side,
    past::Counts,
};

use crate::cause_id::Trait;
use crate::causes::explanation::{Blame, Certainty, Explanation};
use crate::causes::server_pod::port_closed::OTHER_PORT;
use crate::evidence::traffic::errors::{Errors, Problem};
use crate::evidence::{Evidence, Failure, lifecycle::Life};
use crate::symptoms::{Group, Symptom, What, count::Count};
use crate::thresholds::{NXDOMAIN_CACHED, SKEW, ratio};
use crate::words::seconds_between;

/// Why failed calls give the state `fails`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Fact {
    /// A cause is proven that says more than the error itself.
    ProvenCause,
    /// The calls fail at one replica or node, and work at another.
    DependsOnReceiver,
    /// No connect, login, handshake or query succeeds, and the caller keeps trying.
    NothingWorks,
    /// The calls worked with the peer whose place this one has taken, or before a rollout of the caller.
    BeganWithRollout,
    /// The share of failures is clearly above the row's own past.
    BetterBefore,
}

/// What failed calls mean for the state, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing<'a> {
    /// Nothing: a user has declared them as expected, in this place.
    Expected(&'a str),
    /// `warning`: they are calls to a pod that is seen to start.
    PodStarts,
    /// The same for a pod that has just ended.
    PodEnds,
    /// `warning`: none of the facts holds.
    Noted,
    /// `fails`.
    Fails(Fact),
}

impl<'a> Standing<'a> {
    /// That of a symptom.
    pub fn of(evidence: &Evidence<'a>, symptom: &Symptom, cause: &Explanation) -> Self {
        if let Some(place) = expected(evidence, symptom) {
            return Self::Expected(place);
        }
        if cause.blame <= Blame::Nobody {
            return Self::Noted;
        }
        let fact = || fact(evidence, symptom, cause).map_or(Self::Noted, Self::Fails);
        allowance(evidence, symptom, cause).unwrap_or_else(fact)
    }
}

/// Where these failures are declared as expected.
pub fn expected<'a>(evidence: &Evidence<'a>, symptom: &Symptom) -> Option<&'a str> {
    let declared = &evidence.facts().expected;
    if declared.is_empty() || symptom.what == What::State {
        return None;
    }
    if !symptom.is_client_here(evidence) || !symptom.is_own_call() && symptom.what != What::Packets
    {
        let flow = symptom.errors.as_ref().map(|errors| errors.flow);
        let (pod, port) = (flow.map(|flow| (&*flow.pod, flow.port))).or(symptom.served_at())?;
        let called = Called {
            port: Some(port),
            ..Called::default()
        };
        return declared.covers(pod, called);
    }
    let name = symptom.missing_name.map(|name| &*name.qname);
    let called = Called {
        address: symptom.called.map(|at| at.ip()),
        port: symptom.called.map(|at| at.port()),
        service: symptom.service(),
        name,
    };
    // One name does not stand for the others that fail at its DNS server.
    let names = symptom.events.ranked(|event| event.name.as_deref());
    let of_name = |name| declared.covers(symptom.pod?, Called { name, ..called });
    let places: Option<Vec<&str>> = names.iter().map(|(name, _)| of_name(Some(name))).collect();
    places?.pop().or_else(|| of_name(name))
}

fn fact(evidence: &Evidence, symptom: &Symptom, cause: &Explanation) -> Option<Fact> {
    // Nothing shows that these connections have lost a call, or that their caller expects them to work.
    if symptom.mostly(Failure::may_be_idle_close)
        || may_be_provoked(evidence, symptom)
        || lacks_member(symptom)
    {
        return None;
    }
    // Anybody can try a port that a working pod does not have. That is the server's fault only if a Service sends calls there.
    if symptom.what == What::Packets
        && cause.id == OTHER_PORT
        && !evidence.is_endpoint(symptom.server)
    {
        return None;
    }
    if let Some(rise) = symptom.past.and_then(|past| past.fails_more) {
        return Some(if rise.replaced {
            Fact::BeganWithRollout
        } else {
            Fact::BetterBefore
        });
    }
    if symptom.past.is_none() && symptom.events.last().is_some_and(|of| ends_answers(of)) {
        return Some(Fact::BetterBefore);
    }
    if works_never(evidence, symptom) {
        return Some(Fact::NothingWorks);
    }
    let is_proven = cause.certainty == Certainty::Observed && !cause.id.has(Trait::OnlyTheError);
    // Without the counts of the other pods, the requests that work may be others to the same pod.
    let is_compared = |group: &Group| match group {
        Group::Backend(_, None) | Group::BackendNode(.., None) => {
            !matches!(symptom.what, What::Established(_))
        }
        _ => group.is_of_backends(),
    };
    let is_uneven = symptom.groups().iter().any(is_compared)
        || cause.id.has(Trait::OneReplica)
        || symptom.missing_name.is_some_and(depends_on_replica)
        || symptom.followed.as_ref().is_some_and(|of| of.is_uneven());
    let fact =
        (is_uneven.then_some(Fact::DependsOnReceiver)).or(is_proven.then_some(Fact::ProvenCause))?;
    let is_enough = match symptom.what {
        What::State => true,
        What::Packets => are_many_packets(symptom),
        What::Unresolved => symptom.failed >= TRIES,
        // A program may try once whether a server is there.
        What::Counted(_) if symptom.failed < TRIES && !symptom.is_connecting() => false,
        _ => Count::of_symptom(evidence, symptom)
            .is_none_or(|count| ratio(symptom.failed, count.seen) >= SMALLEST_SHARE),
    };
    is_enough.then_some(fact)
}

/// True if only the server's end is known, and any caller can make a working server end calls like this. A scanner does, and it
/// has no past in which it logged in.
fn may_be_provoked(evidence: &Evidence, symptom: &Symptom) -> bool {
    let rise = symptom.past.and_then(|past| past.fails_more);
    let has_worked = rise.is_some_and(|rise| !rise.replaced) && symptom.called.is_some();
    let Some(errors) = &symptom.errors else {
        let is_ended = matches!(
            symptom.what,
            What::Established(Outcome::Closed | Outcome::Reset)
        );
        return is_ended && symptom.is_server_end && symptom.events.is_empty() && !has_worked;
    };
    let works_no_more = || Count::of_symptom(evidence, symptom).is_some_and(|of| of.served == 0);
    errors.is_from_outside
        && match errors.problem {
            Problem::ServerError | Problem::Unavailable | Problem::Limit => false,
            Problem::Login => !has_worked,
            // A scanner gets answers to some of its requests and handshakes too.
            Problem::BadRequest | Problem::RateLimit | Problem::Http2 | Problem::Cancelled => true,
            _ => !(has_worked && works_no_more()),
        }
}

/// Only the client's node knows how many calls they stand for, and what those did before.
const fn are_many_packets(symptom: &Symptom) -> bool {
    symptom.failed >= FEWEST_FAILED && !symptom.is_weak
}

/// For a short time, a replica may only have cached that a new name did not exist.
fn depends_on_replica(name: &MissingName) -> bool {
    let changed = name.found.as_ref().and_then(|found| found.since?.known());
    let since = changed.unwrap_or(*name.since);
    name.disagreeing().is_some() && seconds_between(since, *name.time) >= NXDOMAIN_CACHED
}

/// True if a replica asks for another that its StatefulSet does not have, as after a scale-down.
fn lacks_member(symptom: &Symptom) -> bool {
    let replicas = (symptom.missing_name).and_then(|name| name.found.as_ref()?.replicas.as_ref());
    replicas.is_some_and(|of| of.has_client && of.lacks_host && !of.troubled)
}

/// The kernel counts the connections that were answered in a row, and those that have failed since. That is the past of calls
/// that have no other.
fn ends_answers(last: &Failure) -> bool {
    let before = Counts {
        answered: (last.circumstances.answered_before).map_or(0, |count| count.get().into()),
        ..Counts::default()
    };
    Counts::failed(in_a_row(last)).is_clearly_above(&before)
}

fn in_a_row(call: &Failure) -> u64 {
    (call.circumstances.in_a_row).map_or(0, |count| count.get().into())
}

fn works_never(evidence: &Evidence, symptom: &Symptom) -> bool {
    let (counters, last) = (&evidence.counters, symptom.events.last());
    let count = || Count::of_symptom(evidence, symptom);
    let tries = symptom.failed.max(last.map_or(0, |of| in_a_row(of)));
    let is_every_call = || tries >= TRIES && count().is_some_and(|of| of.served == 0);
    if let Some(errors) = &symptom.errors {
        return !errors.main().fails_request() && is_every_call();
    }
    match symptom.what {
        // The kernel keeps trying for it.
        _ if symptom.is_connecting() => {
            last.is_some_and(|of| in_a_row(of) >= TRIES) || count().is_none_or(|of| of.served == 0)
        }
        _ if symptom.connect_result().is_some() => {
            let (failed, all) = counters.totals(symptom.pod, Signal::Connect);
            symptom.dead.is_some_and(|of| of.attempts >= TRIES)
                || last.is_some_and(|of| in_a_row(of) >= TRIES)
                || failed >= all.max(TRIES)
                || is_every_call()
        }
        _ if symptom.lookup_cause().is_some() => {
            let success = symptom.episode.and_then(|of| of.last_success?.known());
            let servers = counters.snapshot.lookups_by_server.iter();
            let mut own = servers
                .filter(|of| (Some(&*of.pod), Some(of.server)) == (symptom.pod, symptom.called));
            let mut samples = evidence.facts().names.queries.iter();
            let answers_nothing = samples.any(|sample| {
                (sample.side, Some(&*sample.pod)) == (Side::Server, symptom.pod)
                    && sample.groups.iter().all(|group| group.result.is_failure())
            });
            let (failed, all) = counters.totals(symptom.pod, Signal::Dns);
            own.any(|of| of.failed >= of.lookups.max(TRIES))
                || failed >= all.max(TRIES)
                || symptom
                    .episode
                    .is_some_and(|of| (TRIES..=of.failed).contains(&of.attempts))
                || symptom.failed >= TRIES
                    && (symptom.fails_by_question() || symptom.is_server_end && answers_nothing)
                || success.is_some_and(|at| {
                    symptom
                        .events
                        .count(|of| seconds_between(at, of.time) > 1.0)
                        >= TRIES
                })
                || is_every_call()
        }
        What::Established(Outcome::Closed | Outcome::Reset) => {
            let has_lost_events = last.is_none() && symptom.is_own_call();
            (has_lost_events || symptom.mostly(Failure::lacks_answer)) && is_every_call()
        }
        // A client may give up on a request on purpose, but not on each handshake.
        What::Established(_) => {
            symptom.mostly(|of| of.dialogue.tls_step.is_some_and(|step| step != Step::Done))
                && is_every_call()
        }
        What::Packets => {
            are_many_packets(symptom) && symptom.mostly(|of| of.opens) && symptom.is_stopped_call
        }
        What::Counted(_) | What::Unresolved | What::State => false,
    }
}

/// Calls may find no server while its pod starts or ends, or while their own pod ends. That covers no other cause.
fn allowance<'a>(
    evidence: &Evidence,
    symptom: &Symptom,
    cause: &Explanation,
) -> Option<Standing<'a>> {
    if let Some(errors) = &symptom.errors {
        return allowance_of_errors(errors);
    }
    let is_absence = cause.id.has(Trait::ServerAbsent)
        || cause.family.has(Trait::NoServer)
        || cause.certainty != Certainty::Observed;
    let finds_nobody = match symptom.what {
        What::Packets => symptom.mostly(|of| of.opens),
        What::Established(Outcome::Reset | Outcome::Closed) => cause.id.has(Trait::ServerAbsent),
        What::Established(_) => symptom.is_cut_off(),
        What::Unresolved => true,
        What::Counted(_) | What::State => symptom.connect_result().is_some(),
    };
    let last = symptom.last().filter(|_| is_absence && finds_nobody)?;
    let (counters, lives) = (&evidence.counters, &evidence.lives);
    let is_within = |time: SystemTime, seconds: f64| seconds_between(time, last) < seconds;
    let has_just_ended = |time: SystemTime| seconds_between(time, last).abs() < POD_ENDS;
    let starts = |start: &Start| is_within(*start.since, POD_STARTS + start.startup_seconds as f64);
    let caller = symptom.pod.and_then(|pod| lives.named(pod, last)?.deleted);
    if caller.is_some_and(|deleted| deleted <= last && has_just_ended(deleted)) {
        return Some(Standing::PodEnds);
    }
    if cause.blame >= Blame::Node {
        return None;
    }
    if symptom.what == What::Unresolved {
        let found = symptom.missing_name?.found.as_ref()?;
        let replicas = found
            .replicas
            .as_ref()
            .filter(|replicas| !replicas.troubled)?;
        let has_changed = found.since.is_some_and(|at| has_just_ended(*at));
        return match () {
            () if has_changed && replicas.lacks_host => Some(Standing::PodEnds),
            () if has_changed || replicas.newest.as_ref().is_some_and(starts) => {
                Some(Standing::PodStarts)
            }
            () => None,
        };
    }
    let server = symptom.server?.ip();
    // The address may have had another pod before.
    let holder = symptom
        .peer()
        .filter(|peer| !peer.is_gone)
        .and_then(|peer| peer.pod.as_deref());
    let pod = symptom.local_server(evidence).or(holder);
    let life = lives
        .at(server, last)
        .filter(|life| holder.is_none_or(|holder| holder == life.fact.pod));
    let life = life.or_else(|| lives.named(pod?, last));
    let vacated = (counters
        .snapshot
        .vacant_addresses
        .get(&server)
        .map(|at| **at))
    .or_else(|| symptom.events.last()?.rare.gone_since)
    .or_else(|| lives.left(server, last));
    let deleted = life.and_then(|life| life.deleted);
    let is_vacant = holder.is_none() && (life.is_none() || deleted.is_some());
    // An address that became vacant after these calls was that of their server.
    let vacated =
        vacated.filter(|at| is_vacant || life.is_none() && seconds_between(*at, last) < SKEW);
    if deleted.into_iter().chain(vacated).any(has_just_ended) {
        return Some(Standing::PodEnds);
    }
    let is_starting = match (symptom.service_state(), life) {
        (Some((ServiceState::NotReady { first_start, .. }, _)), _) => {
            first_start.as_ref().is_some_and(starts)
        }
        (Some((ServiceState::Backends(backends), _)), None) => {
            (backends.first_start.as_ref()).is_some_and(|of| is_within(*of.since, POD_LISTENS))
        }
        (_, Some(life)) if life.fact.troubled => false,
        (_, Some(life)) if life.is_unready(last) => {
            is_within(life.created, counters.startup(&life.fact.pod))
        }
        (_, life) => (life.and_then(|life| life.fact.ready?.known()))
            .or_else(|| counters.created(pod?))
            .is_some_and(|at| is_within(at, POD_LISTENS)),
    };
    is_starting.then_some(Standing::PodStarts)
}

/// A server that is not ready yet, or that ends, may answer that it does not serve.
fn allowance_of_errors<'a>(errors: &Errors) -> Option<Standing<'a>> {
    let of_server = |&(life, last): &(Life, SystemTime)| {
        let is_new = seconds_between(life.created, last) < POD_STARTS;
        match life.deleted.filter(|deleted| *deleted <= last) {
            Some(deleted) => {
                (seconds_between(deleted, last) < POD_ENDS).then_some(Standing::PodEnds)
            }
            None => (is_new && life.is_unready(last) && !life.fact.troubled)
                .then_some(Standing::PodStarts),
        }
    };
    matches!(errors.problem, Problem::ServerError | Problem::Unavailable).then_some(())?;
    let all: Option<Vec<Standing>> = errors.lives.iter().map(of_server).collect();
    all?.into_iter().max()
}
