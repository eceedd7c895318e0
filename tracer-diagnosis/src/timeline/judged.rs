//! Each node has recorded its findings alone, but some causes need the evidence of two nodes. So the judge of live verdicts gets
//! the observations that the nodes have kept for the same time, and a finding gets its cause and its links from that verdict.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::time::SystemTime;

use tracer_model::time::Time;
use tracer_model::{
    history::{Change, Course, Entry, NAMED_PODS, PastObservation, PathChange, Severity, Ties},
    nodes::Nodes,
    observation::{LEAST_SHARE, Observation},
    question::{Scope, Subject},
    text::printable,
};

use super::history::{History, InChain, PRESENT, PastFinding};
use super::part::Observed;
use crate::cause_id::CauseId;
use crate::causes::explanation::{Explanation, UNKNOWN};
use crate::link::chain::Chain;
use crate::link::fault::{Weight, failing_calls};
use crate::link::incident::Incident;
use crate::render::chain::{Context, finding};
use crate::verdict::MOST_FINDINGS;
use crate::verdict::finding::{Finding, hop_name};
use crate::{Answer, Answers};

/// A node, and the number of a finding in its history.
type Id = (String, u64);

/// Most keys of one cause that a finding gets. All get the same ones, so a few are enough to join them.
const KEYS: usize = 20;

/// The cause that a verdict gives a finding, and the causes that its node's observation gives without the other nodes.
type Ruling = (Rc<Cause>, BTreeSet<&'static str>);

/// The cause of a chain.
struct Cause {
    /// As in the ties of a finding.
    rank: u8,
    family: CauseId,
    builds_on: &'static [CauseId],
    keys: BTreeSet<String>,
    is_over: bool,
    /// True if a node had to leave out evidence.
    is_doubtful: bool,
    /// Those whose failures are in its sentence.
    pods: Vec<String>,
    /// Only the fields that describe the cause.
    words: Entry,
    changed: Vec<PathChange>,
}

/// Revises the findings in the histories.
pub(super) fn revise(histories: &mut [(String, History)], answers: &[Observed]) {
    let mut causes: HashMap<Id, Vec<Ruling>> = HashMap::new();
    let mut chains: HashMap<Id, BTreeMap<usize, InChain>> = HashMap::new();
    for (verdict, nodes) in by_time(answers).into_values().enumerate() {
        for (id, place, cause) in judge(&nodes) {
            chains.entry(id.clone()).or_default().insert(verdict, place);
            // A node has had more evidence than its own observation.
            causes
                .entry(id)
                .or_default()
                .extend(cause.filter(|_| nodes.len() > 1));
        }
    }
    for (node, history) in histories {
        for finding in &mut history.findings {
            let id = (node.clone(), finding.entries[0].1.finding);
            finding.chains = chains.remove(&id).unwrap_or_default();
            let Some(course) = finding.summary().and_then(|(_, of)| of.course.as_ref()) else {
                continue;
            };
            let all = causes.get(&id).into_iter().flatten();
            let informed =
                all.filter(|(cause, weighed)| cause.knows_as_much_as(&course.ties, weighed));
            if let Some((cause, _)) = informed.max_by_key(|(cause, _)| cause.merit()) {
                cause.apply(&course.ties.cause.clone(), finding);
            }
        }
    }
}

/// Gives the faults that go on the causes of the present verdict, which also has the API server's objects and a trace.
/// A fault that no node has recorded is added, unless it is only noted.
pub(super) fn add_present(histories: &mut [(String, History)], present: &Answers, now: SystemTime) {
    present.judge(|cluster, question, judgement| {
        let outliers = cluster.connections.outliers();
        let context = Context::new(cluster, question, &outliers);
        let places: HashMap<Id, InChain> = places(&judgement.chains).collect();
        for (number, chain) in judgement.chains.iter().enumerate().take(MOST_FINDINGS) {
            let finding = finding(chain, &context);
            if finding.is_over || finding.weight == Weight::Harmless {
                continue;
            }
            let cause = Cause::of(chain.root, &finding, false);
            let mut has_root = false;
            for (node, history) in &mut *histories {
                for past in history
                    .findings
                    .iter_mut()
                    .filter(|past| past.so_far.is_some())
                {
                    let place = places.get(&(node.clone(), past.entries[0].1.finding));
                    let Some(place) = place.filter(|place| place.chain == number) else {
                        continue;
                    };
                    past.chains.insert(PRESENT, *place);
                    let own = past
                        .summary()
                        .and_then(|(_, entry)| entry.course.as_ref())
                        .map(|course| course.ties.clone());
                    if let Some(own) = own.filter(|_| place.incident == 0) {
                        has_root = true;
                        if cause.rank >= own.rank || cause.explains(&own) {
                            cause.apply(&own.cause, past);
                        }
                    }
                }
            }
            let node = chain.root.lead().node.name;
            let home = histories.iter().position(|(name, _)| name == node);
            // A node that is down has no history, so another one gets the finding about it.
            let home = home.or((!cluster.has_answered(node)).then_some(0));
            if let Some((_, history)) = home
                .filter(|_| !has_root && finding.weight > Weight::Noted)
                .and_then(|home| histories.get_mut(home))
            {
                history
                    .findings
                    .push(cause.unrecorded(&finding, number, now));
            }
        }
    });
}

/// A node with the line of an observation.
type Kept<'a> = (&'a Observed, &'a str);

fn by_time(answers: &[Observed]) -> BTreeMap<&str, Vec<Kept<'_>>> {
    let mut all: BTreeMap<&str, Vec<Kept>> = BTreeMap::new();
    for answer in answers {
        for PastObservation { time, observation } in &answer.observations {
            let nodes = all.entry(time).or_default();
            // A restarted agent may repeat a time.
            if nodes.last().is_none_or(|(of, _)| of.node != answer.node) {
                nodes.push((answer, observation));
            }
        }
    }
    all
}

/// The verdict on the observations of one time. Each finding has its place, and its cause unless it is an effect.
fn judge(nodes: &[Kept]) -> Vec<(Id, InChain, Option<Ruling>)> {
    let read = |(answer, line): &Kept| {
        Some(Answer::new(
            answer.node.clone(),
            answer.addresses.clone(),
            Observation::read_within(line, LEAST_SHARE).ok()?,
        ))
    };
    let observations: Vec<Answer> = nodes.iter().filter_map(read).collect();
    let is_doubtful = observations
        .iter()
        .any(|of| of.observation.may_lack_faults());
    let answers = Answers {
        scope: Scope::from_iter([Subject::All]),
        nodes: Nodes {
            asked: observations.iter().map(|of| of.name.clone()).collect(),
            ..Nodes::default()
        },
        observations,
        were_asked_at_once: true,
        ..Answers::default()
    };
    let rulings = answers.judge(|cluster, question, judgement| {
        let outliers = cluster.connections.outliers();
        let context = Context::new(cluster, question, &outliers);
        let local = judgement.local.iter();
        let local = local.map(|node| Vec::from_iter(node.all().map(|seen| seen.cause.id.name)));
        let local: HashMap<&str, Vec<&str>> = cluster
            .nodes
            .iter()
            .map(|node| node.name)
            .zip(local)
            .collect();
        // A chain may have all nodes, so each one is read only once.
        let chains = judgement.chains.iter().take(MOST_FINDINGS).map(|chain| {
            let mut weighed: HashMap<&str, BTreeSet<&str>> = HashMap::new();
            for part in &chain.root.parts {
                let own = part.fault.seen.iter();
                let own = own.filter_map(|seen| local.get(part.node.name)?.get(seen.place));
                weighed.entry(part.node.name).or_default().extend(own);
            }
            let cause = Rc::new(Cause::of(
                chain.root,
                &finding(chain, &context),
                is_doubtful,
            ));
            (chain.weight() != Weight::Harmless).then_some((cause, weighed))
        });
        let chains: Vec<_> = chains.collect();
        let ruling = |(id, place): (Id, InChain)| {
            let (cause, weighed) = chains.get(place.chain)?.as_ref()?;
            let weighed = weighed.get(&*id.0).cloned().unwrap_or_default();
            let ruling = (place.incident == 0).then(|| (Rc::clone(cause), weighed));
            Some((id, place, ruling))
        };
        places(&judgement.chains).filter_map(ruling).collect()
    });
    rulings.unwrap_or_default()
}

/// For each finding, the incident that has most of its calls. A node without a cause may have put two faults into one finding.
fn places(chains: &[Chain]) -> impl Iterator<Item = (Id, InChain)> + use<> {
    let mut votes: BTreeMap<Id, BTreeMap<InChain, usize>> = BTreeMap::new();
    for (number, chain) in chains.iter().enumerate() {
        for (place, incident) in chain.incidents().enumerate() {
            for (node, seen) in incident.seen() {
                let calls = failing_calls(&seen);
                let onsets = node.evidence.facts().onsets.iter();
                for finding in onsets.filter_map(|of| of.finding.filter(|_| of.calls == calls)) {
                    let votes = votes.entry((node.name.to_owned(), finding)).or_default();
                    *votes
                        .entry(InChain {
                            chain: number,
                            incident: place,
                        })
                        .or_default() += 1;
                }
            }
        }
    }
    votes.into_iter().filter_map(|(id, votes)| {
        let all: usize = votes.values().sum();
        let (place, _) = votes.into_iter().find(|(_, count)| 2 * count > all)?;
        Some((id, place))
    })
}

impl Cause {
    fn of(root: &Incident, finding: &Finding, is_doubtful: bool) -> Self {
        let cause = root.lead().fault.cause();
        let causes = root.seen().map(|(_, of)| of.cause);
        let causes = causes.filter(|of| of.family == cause.family);
        let keys: BTreeSet<String> = causes.flat_map(Explanation::key_texts).collect();
        Self {
            rank: cause.rank(),
            family: cause.family,
            builds_on: cause.builds_on,
            keys: keys.into_iter().take(KEYS).collect(),
            is_over: finding.is_over,
            is_doubtful,
            pods: finding.pods.clone(),
            words: Entry {
                cause: finding.cause.to_owned(),
                hop: hop_name(finding.hop).to_owned(),
                headline: printable(&finding.headline).into_owned(),
                sentence: printable(&finding.statement).into_owned(),
                next: printable(&finding.next).into_owned(),
                ..Entry::default()
            },
            changed: finding.changed.iter().map(PathChange::from).collect(),
        }
    }

    /// The finding of this chain of the present verdict, as if a node had recorded it. Its number is 0.
    fn unrecorded(&self, finding: &Finding, chain: usize, now: SystemTime) -> PastFinding {
        let start = finding.since.map_or(now, |since| since.min(now));
        let entry = Entry {
            time: Time::micros(start),
            change: Change::Started,
            rule: finding.rule.into(),
            severity: if finding.weight == Weight::Node {
                Severity::Critical
            } else {
                Severity::Warning
            },
            hit: printable(&finding.hit.join("; ")).into_owned(),
            pods: self.pods.iter().take(NAMED_PODS).cloned().collect(),
            pod_count: self.pods.len() as u64,
            ..self.words.clone()
        };
        let course = Course {
            ties: Ties {
                cause: entry.cause.clone(),
                rank: self.rank,
                faults: self.keys.clone(),
                ..Ties::default()
            },
            changed: self.changed.clone(),
            ..Course::default()
        };
        PastFinding {
            start: finding.since,
            so_far: Some((
                now,
                Entry {
                    change: Change::Changed,
                    course: Some(course.into()),
                    ..entry.clone()
                },
            )),
            entries: vec![(start, entry)],
            chains: [(PRESENT, InChain { chain, incident: 0 })].into(),
        }
    }

    /// Of the verdicts during a finding, the one that knows most counts. One that is not over is in the present tense.
    const fn merit(&self) -> (u8, bool) {
        (self.rank, !self.is_over)
    }

    /// True for an inference that includes what the node has observed.
    fn explains(&self, own: &Ties) -> bool {
        self.builds_on
            .iter()
            .any(|family| own.is_of_family(family.name))
    }

    /// False if the node has had better evidence for its own cause. An observation may be older than that evidence, or too
    /// small for it.
    fn knows_as_much_as(&self, own: &Ties, weighed: &BTreeSet<&str>) -> bool {
        let was_weighed = weighed.contains(&*own.cause);
        let is_certain = was_weighed && self.rank == Ties::EXPLAINED;
        // Such as a wrong `targetPort`, where the verdict has seen only the closed port.
        let lacks_detail =
            !was_weighed && own.cause != self.family.name && own.is_of_family(self.family.name);
        let is_too_doubtful = self.is_doubtful && self.rank == own.rank && !is_certain;
        self.words.cause == own.cause
            || self.rank >= own.rank.max(1) && !lacks_detail && !is_too_doubtful
    }

    /// `own`: the cause that the node has named for longest.
    fn apply(&self, own: &str, finding: &mut PastFinding) {
        // If the node has named this cause too, but another one for longer, the fault has changed.
        if entries(finding).any(|of| of.cause == self.words.cause) {
            return;
        }
        for entry in entries(finding) {
            if entry.cause == own || entry.cause == UNKNOWN.name {
                entry.cause.clone_from(&self.words.cause);
                entry.hop.clone_from(&self.words.hop);
                entry.headline.clone_from(&self.words.headline);
                // An entry is shown to those who ask about its own pods.
                (entry.sentence, entry.next) = if self.pods.iter().all(|of| entry.pods.contains(of))
                {
                    (self.words.sentence.clone(), self.words.next.clone())
                } else {
                    (self.words.headline.clone(), String::new())
                };
            }
            if let Some(course) = &mut entry.course {
                course.ties.cause.clone_from(&self.words.cause);
                course.ties.rank = self.rank;
                course.ties.faults.clone_from(&self.keys);
                // An observation has only the latest changes.
                if !self.changed.is_empty() {
                    course.changed.clone_from(&self.changed);
                }
            }
        }
    }
}

fn entries(finding: &mut PastFinding) -> impl Iterator<Item = &mut Entry> {
    let all = finding.entries.iter_mut().chain(&mut finding.so_far);
    all.map(|(_, entry)| entry)
}
