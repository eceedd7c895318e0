//! Leads a trace: which calls and nodes it needs, what each node gets in a round, and when it can stop. The caller sends the polls.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use tracer_model::trace::{Key, MOST_TARGETS, Poll, ROUND, Target, Trace, USUAL_TIME, Watch};

use crate::causes::diagnoses::Diagnoses;
use crate::causes::lost::needs_trace;
use crate::evidence::Evidence;
use crate::evidence::trace::{Call, Part, Traced};
use crate::link::chain::Chain;
use crate::link::fault::{Scale, Weight, faults};
use crate::link::incident::Incident;
use crate::locate::traced::{call, has_place};
use crate::query::answers::{Answer, Answers, Lead};
use crate::symptoms::{Symptom, resent};
use crate::thresholds::{
    CLIENTS_STOPPED, NEXT_SYN, STEADY_FAILURES, TRACE_REUSED, TRACED_CALLS, TRACED_NODES,
};
use crate::words::counted;

/// The progress line of a user who has asked for a trace before any call has failed.
pub const WAITING: &str =
    "waiting for a call to fail: try it now, and again once tracing has begun";
/// A round that starts later than so long before the deadline is the last.
const LAST_ROUND: Duration = ROUND.saturating_mul(3);

/// True if more of these calls can be expected. An open connection is reported once, and then goes on retransmitting.
fn goes_on(evidence: &Evidence, symptom: &Symptom) -> bool {
    let waited = symptom
        .events
        .last()
        .and_then(|of| of.waited)
        .unwrap_or_default();
    !symptom.is_call()
        || symptom
            .last()
            .is_some_and(|last| evidence.counters.age(last) < CLIENTS_STOPPED + waited)
}

fn has_recent_place(evidence: &Evidence, symptom: &Symptom) -> bool {
    let ended = symptom.traced.as_ref().and_then(|of| of.own.time.known());
    // A connect that waits sends too seldom for a second trace.
    symptom.is_connecting() && has_place(symptom)
        || symptom.loss().is_some_and(|of| of.place.hop().is_some())
            && ended.is_some_and(|at| evidence.counters.age(at) < TRACE_REUSED)
}

/// The first call of each group, then the second, and so on. Thus a large fault does not displace the others.
fn take_turns<I: Iterator<Item = Call>>(groups: impl Iterator<Item = I>) -> Vec<Call> {
    let mut all: Vec<(usize, Call)> = groups
        .flat_map(|group| group.take(TRACED_CALLS).enumerate())
        .collect();
    all.sort_by_key(|(rank, _)| *rank);
    let mut calls = Vec::new();
    for (_, call) in all {
        if calls.len() < TRACED_CALLS && !calls.contains(&call) {
            calls.push(call);
        }
    }
    calls
}

/// What an agent should trace by itself: calls that have been getting lost for a while.
pub fn lasting_targets(evidence: &Evidence, diagnoses: &Diagnoses) -> Vec<Target> {
    let counters = &evidence.counters;
    let mut seen = diagnoses.node();
    seen.retain(|of| needs_trace(evidence, of) && goes_on(evidence, of.symptom));
    let faults = faults(evidence, seen, Scale::EachPod).into_iter();
    let lasting = faults.filter(|of| {
        of.weight > Weight::Noted
            && !of.is_over(evidence)
            && of
                .first()
                .is_none_or(|first| counters.age(first) >= STEADY_FAILURES)
    });
    let calls = take_turns(lasting.map(|of| {
        of.seen
            .into_iter()
            .filter_map(|of| call(&counters.snapshot.node, evidence, of.symptom))
    }));
    calls.iter().flat_map(Call::targets).collect()
}

/// The calls of a question that need a trace. If the user asks for one, those that have stopped count too.
pub fn lost_calls(answers: &Answers, is_asked_for: bool) -> Vec<Call> {
    let calls = answers.judge(|cluster, _, judgement| {
        let least = if is_asked_for || answers.scope.is_specific() {
            Weight::Harmless
        } else {
            Weight::Noted
        };
        let incidents = judgement
            .chains
            .iter()
            .filter(|of| of.weight() > least)
            .flat_map(Chain::incidents);
        let mut calls = take_turns(
            incidents
                .clone()
                .filter(|of| is_asked_for || !of.is_over())
                .map(|incident| {
                    let is_known = incident
                        .seen()
                        .any(|(node, of)| has_recent_place(node.evidence, of.symptom));
                    let wanted = incident.seen().filter(move |(node, of)| {
                        needs_trace(node.evidence, of)
                            && (is_asked_for || !is_known && goes_on(node.evidence, of.symptom))
                    });
                    wanted.filter_map(|(node, of)| call(node.name, node.evidence, of.symptom))
                }),
        );
        if answers.scope.is_specific() {
            let known: HashSet<_> = incidents
                .flat_map(Incident::seen)
                .map(|(_, of)| (of.symptom.pod, of.symptom.called))
                .collect();
            let is_new = |of: &Symptom| {
                of.pod.is_some_and(|pod| answers.scope.has_pod(pod))
                    && !known.contains(&(of.pod, of.called))
            };
            for node in &cluster.nodes {
                let lossy = resent::symptoms(node.evidence).filter(is_new);
                calls.extend(lossy.filter_map(|of| call(node.name, node.evidence, &of)));
            }
            calls.truncate(TRACED_CALLS);
        }
        calls
    });
    calls.unwrap_or_default()
}

/// A trace that runs.
pub struct Tracing {
    key: Key,
    calls: Vec<Call>,
    deadline: Instant,
    /// From then on, it goes on only for a connect that has not sent its SYN again.
    usual_end: Instant,
    round: u32,
    /// What all nodes trace.
    targets: Vec<Target>,
    /// The latest answer of each node.
    parts: BTreeMap<String, Trace>,
    /// Those that [`Self::new_leads`] has returned.
    followed: HashSet<Lead>,
    is_last: bool,
    /// The packets that were seen, and those that were lost.
    counts: (u64, u64),
}

impl Tracing {
    /// `deadline`: the user's, if there is one.
    pub fn new(key: Key, calls: Vec<Call>, deadline: Option<Instant>) -> Self {
        let now = Instant::now();
        let longest = if calls.iter().any(|call| call.awaits_syn) {
            Duration::from_secs(NEXT_SYN)
        } else {
            USUAL_TIME
        };
        let mut tracing = Self {
            key,
            calls,
            deadline: deadline.unwrap_or(now + longest),
            usual_end: deadline.unwrap_or(now + USUAL_TIME),
            round: 0,
            targets: Vec::new(),
            parts: BTreeMap::new(),
            followed: HashSet::new(),
            is_last: false,
            counts: (0, 0),
        };
        tracing.add(tracing.calls.iter().flat_map(Call::targets).collect());
        tracing
    }

    fn add(&mut self, targets: Vec<Target>) {
        for target in targets.into_iter().filter(|of| of.client.is_some()) {
            let target = Target {
                pod: None,
                ..target
            };
            if self.targets.len() < MOST_TARGETS && !self.targets.contains(&target) {
                self.targets.push(target);
            }
        }
    }

    /// When it ends at the latest.
    pub const fn deadline(&self) -> Instant {
        self.deadline
    }

    fn traced<'a>(&'a self, answers: &'a Answers) -> Vec<Traced<'a>> {
        let nodes = answers.observations.iter();
        let parts = nodes.filter_map(|of| {
            Some(Part {
                node: &of.name,
                snapshot: &of.observation.snapshot,
                trace: self.parts.get(&of.name)?,
            })
        });
        let parts: Vec<Part> = parts.collect();
        self.calls
            .iter()
            .filter_map(|call| Traced::of(call, &parts))
            .collect()
    }

    /// The nodes that should join: at first those on the calls' routes, and later those to which packets were seen to leave, or
    /// that may get the replies from outside.
    pub fn new_leads(&mut self, answers: &Answers) -> Vec<Lead> {
        let ends = self
            .calls
            .iter()
            .flat_map(|call| [&call.node].into_iter().chain(&call.other_nodes));
        let mut leads: Vec<Lead> = ends.cloned().map(Lead::Node).collect();
        for stop in self.traced(answers).iter().flat_map(|of| &of.departures) {
            let ((source, destination), next) = (stop.addresses(), &stop.way().next_node);
            let address = stop.at.tunnel.map_or(destination, |of| of.to);
            let has_it = |of: &&Answer| {
                let own = &of.observation.snapshot.addresses;
                own.pods
                    .iter()
                    .flatten()
                    .chain(&own.node)
                    .any(|own| *own == address)
            };
            let node = answers.observations.iter().find(has_it).map(|of| &of.name);
            leads.extend(node.into_iter().chain(next).cloned().map(Lead::Node));
            if node.is_none() && next.is_none() {
                leads.push(Lead::Address(address));
                // The network may take a pod's address, or a floating one, for that of another node.
                let is_of_node = |answer: &Answer| {
                    answer.name == stop.node() && answer.addresses.contains(&source)
                };
                if stop.at.tunnel.is_none() && !answers.observations.iter().any(is_of_node) {
                    leads.push(Lead::AnyNodes);
                }
            }
        }
        leads.retain(|lead| {
            self.followed.len() < TRACED_NODES && self.followed.insert(lead.clone())
        });
        leads
    }

    /// What a node gets in this round.
    pub fn poll(&self, node: &str) -> Poll {
        let mut targets: Vec<Target> = self
            .calls
            .iter()
            .filter(|of| of.node == node)
            .flat_map(Call::targets)
            .collect();
        let ends = |of: &Target| (of.kind, of.client, of.server);
        let own: HashSet<_> = targets.iter().map(ends).collect();
        targets.extend(
            self.targets
                .iter()
                .filter(|of| !own.contains(&ends(of)))
                .cloned(),
        );
        targets.truncate(MOST_TARGETS);
        Poll {
            key: self.key,
            round: self.round,
            targets,
            last: self.is_last,
        }
    }

    /// Takes a node's answer. False if that node needs no further poll.
    pub fn take(&mut self, node: &str, mut trace: Trace) -> bool {
        let goes_on = trace.message.is_none();
        if let Some(earlier) = self.parts.get_mut(node).filter(|_| !goes_on) {
            earlier.message = trace.message.filter(|_| !self.is_last);
            return false;
        }
        if !goes_on {
            // They show which calls the message is about.
            let targets = self.poll(node).targets.into_iter();
            trace.watches = targets
                .map(|target| Watch {
                    target,
                    since: 0,
                    closed_lanes: Vec::new(),
                })
                .collect();
        }
        self.parts.insert(node.to_owned(), trace);
        goes_on
    }

    /// Ends a round in which all nodes have answered or were given up. False if no further one is needed.
    pub fn next_round(&mut self, answers: &Answers) -> bool {
        let traced = self.traced(answers);
        let lost: u64 = traced
            .iter()
            .filter_map(|of| Some(of.loss.as_ref()?.lost))
            .sum();
        let counts = (
            traced
                .iter()
                .map(|of| of.arrived + of.undecided)
                .fold(lost, u64::saturating_add),
            lost,
        );
        // Once the place of the first call is known, the trace does not wait for clients that lose nothing.
        let has_place = traced
            .iter()
            .any(|of| of.loss.is_some() && of.is_conclusive());
        let is_known = traced
            .iter()
            .all(|of| of.is_conclusive() || has_place && of.loss.is_none() && of.undecided == 0);
        let has_syn = traced.iter().any(|of| of.has_result() && of.undecided == 0);
        let end = if has_syn {
            self.usual_end
        } else {
            self.deadline
        };
        let resolved = self
            .parts
            .values()
            .flat_map(|of| &of.watches)
            .map(|of| of.target.clone());
        self.add(
            resolved
                .chain(traced.iter().flat_map(Traced::targets))
                .collect(),
        );
        let was_last = self.is_last;
        self.is_last = is_known || Instant::now() + LAST_ROUND >= end;
        (self.round, self.counts) = (self.round + 1, counts);
        !was_last && self.parts.values().any(|of| of.message.is_none())
    }

    /// One line for a user who waits.
    pub fn progress(&self) -> String {
        format!(
            "tracing on {}: {} seen, {} lost; at most {} s more",
            counted(
                self.parts
                    .values()
                    .filter(|of| of.message.is_none())
                    .count() as u64,
                "node",
                "nodes"
            ),
            counted(self.counts.0, "packet", "packets"),
            self.counts.1,
            self.deadline
                .saturating_duration_since(Instant::now())
                .as_secs()
                + 1
        )
    }

    /// Adds each node's part to its observation.
    pub fn finish(mut self, answers: &mut Answers) {
        let id = self
            .parts
            .values()
            .map(|of| of.id)
            .max()
            .unwrap_or_default();
        for answer in &mut answers.observations {
            let part = self
                .parts
                .remove(&answer.name)
                .map(|part| Trace { id, ..part });
            answer
                .observation
                .snapshot
                .node_facts
                .traces
                .splice(..0, part);
        }
    }
}
