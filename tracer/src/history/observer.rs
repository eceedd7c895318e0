//! What is wrong now, as the history follows it: the faults of the node, each weighed by its effect on the pods that it hits.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use tracer_diagnosis::{
    causes::diagnoses::Diagnoses,
    evidence::Evidence,
    link::fault::{Fault, Scale, Weight, failing_calls, faults},
    notice, render,
    symptoms::Symptom,
    thresholds::{CLIENTS_STOPPED, ratio},
    verdict::{MOST_FINDINGS, finding::hop_name},
    words::seconds_between,
};
use tracer_model::{
    event::{FailureKind, ServiceState},
    history::{OTHER_NAMES, PathChange, Severity},
    rule::Rule,
    snapshot::Snapshot,
};

use super::{
    batches::{self, Batch},
    blamed,
    lineage::{Subjects, Uids},
    names::Names,
    observed::{DeadCalls, Observed, Total},
    ties, witnesses,
};

/// Most objects by which a fault is recognised at the next look.
const OBJECTS: usize = 20;
/// Most symptoms of a fault for which its start is remembered.
const CALLS: usize = 128;
/// The events of a dead endpoint's last failures arrive within so many seconds after its counter was read.
const STRAGGLERS: f64 = 15.0;

/// Judges the node again and again.
#[derive(Debug, Default)]
pub struct Observer {
    /// The dead endpoints of the last looks.
    dead: Vec<Observed>,
    /// The time of the last look.
    looked: Option<SystemTime>,
    /// The uids of the failing pods.
    pub uids: Uids,
    /// The counters of missing names.
    pub names: Names,
}

impl Observer {
    /// All findings, the worst first.
    pub fn observe(&mut self, evidence: &Evidence, diagnoses: &Diagnoses) -> Vec<Observed> {
        let mut faults = faults(evidence, diagnoses.node(), Scale::EachPod);
        faults.retain(|of| of.weight != Weight::Harmless);
        faults.truncate(MOST_FINDINGS);
        self.uids.tidy(evidence.counters.now);
        let names = self.names.of(evidence, &faults);
        let observed = faults.iter().zip(names).map(|(fault, names)| {
            let mut of = observed(evidence, diagnoses, fault);
            of.subjects = Subjects::of(evidence, fault, &self.uids);
            of.batches = batches::of(evidence, fault);
            of.batches.extend(names.batches);
            if of.pods.len() == 1 && !names.examples.is_empty() {
                of.figures
                    .insert(OTHER_NAMES.to_owned(), names.examples.into());
            }
            of
        });
        let mut observed: Vec<Observed> = observed.collect();
        self.add_revived(evidence, &mut observed);
        observed
    }

    /// The count of a dead endpoint is gone as soon as it answers, and its last refusals then look like those of a restart.
    /// So it is reported once more if connects have failed since its count was last read.
    fn add_revived(&mut self, evidence: &Evidence, observed: &mut Vec<Observed>) {
        let mut gone = std::mem::take(&mut self.dead);
        let now = evidence.counters.now;
        let looked = self.looked.replace(now).unwrap_or(now);
        gone.retain(|dead| {
            let is_recent = (dead.read).is_some_and(|at| seconds_between(at, looked) <= STRAGGLERS);
            is_recent && !observed.iter().any(|of| of.destination == dead.destination)
        });
        let now = observed
            .iter()
            .filter(|of| of.rule == Rule::DeadEndpoint && of.destination.is_some());
        self.dead.extend(now.map(|of| Observed {
            batches: Vec::new(),
            ..of.clone()
        }));
        for mut dead in gone {
            let failed = evidence
                .events
                .iter()
                .filter(|of| of.is_failed_connect() && !of.is_connecting());
            let failed = failed.filter(|of| of.destination == dead.destination);
            let times: Vec<SystemTime> = failed.clone().map(|of| of.time).collect();
            let known = dead.times.iter().max().copied();
            if times.last().copied() > known {
                dead.last = times.last().copied();
                let new = failed.filter(|of| Some(of.time) > known);
                dead.batches = new
                    .filter_map(|of| {
                        Some(Batch::of(
                            batches::words(dead.kind?),
                            of.pod.as_str().into(),
                            of,
                        ))
                    })
                    .collect();
                dead.times = times;
                observed.push(dead.clone());
            }
            self.dead.push(dead);
        }
    }
}

/// The dropped requests that are in none of these findings, or only in a small one.
pub fn witnessed(evidence: &Evidence, findings: &[Observed]) -> Vec<Observed> {
    let diagnoses = witnesses::symptoms(evidence, findings);
    let faults = faults(evidence, diagnoses.all().collect(), Scale::Node);
    let mut of_pods = BTreeMap::new();
    let worst = faults.iter().filter(|of| {
        *of_pods
            .entry(of.main().server_pod)
            .and_modify(|n| *n += 1)
            .or_insert(1)
            <= witnesses::OF_POD
    });
    worst
        .map(|of| Observed {
            severity: Severity::Info,
            ..observed(evidence, &diagnoses, of)
        })
        .collect()
}

fn observed(evidence: &Evidence, diagnoses: &Diagnoses, fault: &Fault) -> Observed {
    // An entry describes its own time, so it is in the present tense.
    let finding = render::finding(evidence, fault);
    let objects: BTreeSet<_> = fault.seen.iter().flat_map(|of| &of.cause.objects).collect();
    let scope = fault.cause().scope;
    let mut objects: Vec<String> = (objects.iter().take(OBJECTS))
        .map(|of| format!("{scope} {of}"))
        .collect();
    if objects.is_empty() {
        objects.push(scope.to_owned());
    }
    let is_refusal = |kind: &FailureKind| matches!(kind, FailureKind::TableFull(_));
    let refusals = fault
        .symptoms()
        .filter_map(Symptom::counted)
        .find(is_refusal);
    let kind = refusals.or(fault.main().counted());
    let is_connect = |kind| matches!(kind, Some(FailureKind::Connect(_)));
    let counted = fault
        .symptoms()
        .filter(|of| !of.is_connecting())
        .filter(|of| of.counted() == kind || is_connect(kind) && is_connect(of.counted()));
    Observed {
        rule: finding.rule,
        rules: finding.rules,
        cause: fault.cause().id.name,
        hop: hop_name(finding.hop),
        objects,
        subject: finding.subject,
        destination: finding.destination,
        pod: None,
        severity: match finding.weight {
            Weight::Harmless | Weight::Noted => Severity::Info,
            Weight::Elsewhere | Weight::Warning => Severity::Warning,
            Weight::Node => Severity::Critical,
        },
        fails: fault.weight.fails(),
        share: fault.share.max(fill(evidence, fault)),
        notices: notice::of_fault(evidence, fault, &finding.pods),
        pods: finding.pods,
        headline: finding.headline,
        hit: finding.hit.into_iter().next().unwrap_or_default(),
        sentence: finding.statement,
        next: finding.next,
        figures: finding.figures,
        first: fault.first_in_evidence().or(finding.since),
        first_event: first_event(evidence, fault, kind),
        is_over: fault.is_over(evidence),
        batches: Vec::new(),
        subjects: Subjects::default(),
        blamed_pod: blamed::pod(evidence, fault).map(str::to_owned),
        calls: fault.seen.iter().take(CALLS).map(failing_calls).collect(),
        dead_calls: (fault.symptoms().filter_map(dead_calls))
            .take(CALLS)
            .collect(),
        backends: (fault.symptoms().take(OBJECTS).filter_map(backend))
            .map(str::to_owned)
            .collect(),
        ties: ties::of(evidence, fault),
        trace: fault.symptoms().find_map(render::trace::for_history),
        changed: finding.changed.iter().map(PathChange::from).collect(),
        last: finding.last,
        kind,
        total: kind.and_then(|kind| total(evidence, diagnoses, fault, kind)),
        read: read(evidence.counters.snapshot),
        failed: counted.clone().map(|of| of.failed).sum(),
        times: counted
            .flat_map(|of| &of.events)
            .map(|of| of.time)
            .collect(),
    }
}

/// A pod of the Service that has refused the calls, if it is clear which of the Service's workloads did.
fn backend<'a>(symptom: &Symptom<'a>) -> Option<&'a str> {
    match symptom.service_state()?.0 {
        ServiceState::Backends(of) if of.workloads.is_empty() => of.pod.as_deref(),
        ServiceState::Backends(of) => of.odd_pods.first().map(String::as_str),
        _ => None,
    }
}

fn dead_calls(symptom: &Symptom) -> Option<DeadCalls> {
    let service = || symptom.peer()?.service.as_deref();
    Some(DeadCalls {
        destination: symptom.dead?.destination.to_string(),
        pod: symptom.pod?.to_owned(),
        server: (symptom.called_pod().or_else(|| backend(symptom)))
            .or_else(service)
            .map(str::to_owned),
    })
}

/// The first event of a fault whose counter began before the window, if the window begins without failures.
fn first_event(
    evidence: &Evidence,
    fault: &Fault,
    kind: Option<FailureKind>,
) -> Option<SystemTime> {
    let counters = &evidence.counters;
    let window = counters.snapshot.window_seconds;
    let events = fault.symptoms().filter_map(|of| of.events.first());
    let first = events.map(|of| of.began()).min().unwrap_or(counters.now);
    let own = fault.first_in_evidence()?;
    if counters.age(own) > window {
        let is_episode = fault
            .symptoms()
            .all(|of| of.period.is_none() && of.dead.is_none());
        return (is_episode && counters.age(first) + CLIENTS_STOPPED < window).then_some(first);
    }
    // The node's counter may have the earlier failures of other pods.
    let of_node = counters.episode(None, kind?)?.since;
    (counters.age(of_node) > window).then_some(own)
}

/// How full the table of a warning is, 0 to 1. The history records when that changes.
fn fill(evidence: &Evidence, fault: &Fault) -> f64 {
    let tables = evidence.counters.snapshot.tables.iter();
    let mut own = tables.filter(|table| {
        let mut objects = fault.cause().objects.iter();
        fault.rule() == Rule::TableFills
            && objects.any(|of| of.to_string() == table.family.to_string())
    });
    own.next().map_or(0.0, |table| {
        ratio(table.entries.unwrap_or_default(), table.limits[2])
    })
}

/// The failures since the fault began, if a counter has them and no others.
fn total(
    evidence: &Evidence,
    diagnoses: &Diagnoses,
    fault: &Fault,
    kind: FailureKind,
) -> Option<Total> {
    let counters = &evidence.counters;
    let dead: BTreeSet<_> = fault
        .symptoms()
        .filter_map(|of| Some(&of.dead?.destination))
        .collect();
    // The attempts of all clients: those of the pods that call it now would fall when one of them stops.
    if let (Rule::DeadEndpoint, Some(dead), 1) = (fault.rule(), dead.first(), dead.len()) {
        let failed = counters.dead(dead.parse().ok()?)?.attempts;
        let calls_it = |of: &&Symptom| of.dead.is_some_and(|of| of.destination == **dead);
        // Its first failures may have seemed harmless. They are in no other total.
        let all = diagnoses
            .node()
            .into_iter()
            .map(|of| of.symptom)
            .filter(calls_it)
            .count();
        return (fault.symptoms().filter(calls_it).count() == all)
            .then_some(Total { kind, failed });
    }
    let own = fault
        .symptoms()
        .filter(|of| of.counted() == Some(kind) && !of.is_connecting())
        .count();
    let failed = counters.episode(None, kind)?.failed;
    let waits = || fault.symptoms().any(Symptom::is_connecting);
    ((own > 0 || !waits()) && own == diagnoses.count(kind)).then_some(Total { kind, failed })
}

/// When the snapshot's counters were read.
fn read(snapshot: &Snapshot) -> Option<SystemTime> {
    let age = Duration::try_from_secs_f64(snapshot.read_age_seconds).ok()?;
    snapshot.time.checked_sub(age)
}
