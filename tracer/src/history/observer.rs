//! What is wrong now, as the history follows it: the faults of the node, each weighed by its effect on the pods that it hits.

use std::{collections::BTreeSet, time::SystemTime};

use tracer_diagnosis::{
    causes::diagnoses::Diagnoses,
    evidence::Evidence,
    link::fault::{Fault, Scale, Weight, failing_calls, faults},
    notice, render,
    symptoms::{Symptom, What},
    thresholds::{CLIENTS_STOPPED, ratio},
    verdict::{MOST_FINDINGS, finding::hop_name},
};
use tracer_model::{
    event::{FailureKind, ServiceState},
    history::{OTHER_NAMES, PathChange, Severity},
    rule::Rule,
};

use super::{
    blamed,
    failed::{Failed, Growth},
    observed::{DeadCalls, Observed},
    rows, ties,
};

/// Most objects by which a fault is recognised at the next look.
const OBJECTS: usize = 20;
/// Most symptoms of a fault for which its start is remembered.
const CALLS: usize = 128;

/// Judges the node again and again.
#[derive(Debug, Default)]
pub struct Observer(Growth);

impl Observer {
    /// All findings, the worst first, and their new failures that are not in the table of calls.
    pub fn observe(
        &mut self,
        evidence: &Evidence,
        diagnoses: &Diagnoses,
    ) -> (Vec<Observed>, Vec<Failed>) {
        let mut faults = faults(evidence, diagnoses.node(), Scale::EachPod);
        faults.retain(|of| of.weight != Weight::Harmless);
        faults.truncate(MOST_FINDINGS);
        let failed = self.0.of(evidence, faults.iter().flat_map(Fault::symptoms));
        let observed = faults.iter().map(|fault| observed(evidence, fault));
        (observed.collect(), failed)
    }
}

fn observed(evidence: &Evidence, fault: &Fault) -> Observed {
    // An entry describes its own time, so it is in the present tense.
    let mut finding = render::finding(evidence, fault);
    let names = other_names(evidence, fault);
    if finding.pods.len() == 1 && !names.is_empty() {
        finding.figures.insert(OTHER_NAMES.to_owned(), names.into());
    }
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
        is_episode: kind.is_some() && finding.rule != Rule::DeadEndpoint,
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
        first_in_window: counted
            .filter_map(|symptom| Some(symptom.events.first()?.time))
            .min(),
        claims: (fault.symptoms())
            .flat_map(|symptom| rows::claims(evidence, symptom))
            .collect(),
    }
}

/// Some missing names that have no finding of their own, if this fault stands for them.
fn other_names(evidence: &Evidence, fault: &Fault) -> Vec<String> {
    let mut symptoms = fault.symptoms();
    let others =
        symptoms.find(|symptom| symptom.what == What::Unresolved && symptom.missing_name.is_none());
    let pod = others.and_then(|symptom| symptom.pod);
    let facts = evidence.facts().names.missing.iter();
    let own = facts.filter(|fact| Some(&*fact.pod) == pod);
    own.flat_map(|fact| fact.examples.clone()).collect()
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
