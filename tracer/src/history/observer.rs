//! What is wrong now: the rules of `tracer why`, for the node and for pods that the node's findings leave out.

use std::{
    collections::{BTreeMap, HashSet},
    time::{Duration, SystemTime},
};

use tracer_common::tcp::Outcome;

use super::{
    entry::Severity,
    observed::{Observed, Total},
    overlap,
};
use crate::{
    diagnosis::{
        evidence::{Facts, Failure, Recent},
        failure::Cause,
        finding::{Finding, Weight},
        rule::Rule,
        rules,
        signal::Trouble,
        words::{name, parse_time},
    },
    export::snapshot::{Episode, Pod, Snapshot},
};

/// Findings of one rule.
const MOST: usize = 200;
/// Pods judged at once: with thousands of failures, each takes a millisecond.
const PODS: usize = 8;
/// Failures among which the last connects towards a destination are looked for.
const LAST: usize = 1000;

/// Judges the node, and in turn the pods.
#[derive(Debug, Default)]
pub struct Observer {
    /// What was found last for pods with failures that no finding of the node names.
    pods: BTreeMap<String, Vec<Observed>>,
    /// The pod that was judged last.
    last: String,
}

impl Observer {
    /// All findings, the worst first.
    pub fn observe<'a>(
        &mut self,
        snapshot: &Snapshot,
        failures: impl IntoIterator<Item = &'a Failure>,
    ) -> Vec<Observed> {
        let failures: Vec<&Failure> = failures.into_iter().collect();
        let recent = &Recent::of(snapshot, failures.iter().copied());
        let facts = Facts {
            snapshot,
            recent,
            pod: None,
            most: MOST,
            part: None,
        };
        let mut observed = found(&facts, &failures);
        let is_serious = |of: &&Observed| of.severity > Severity::Info;
        let named: HashSet<&String> = observed
            .iter()
            .filter(is_serious)
            .flat_map(|of| &of.pods)
            .collect();
        let all: HashSet<(Rule, String)> = (observed.iter().filter(is_serious))
            .map(|of| (of.rule, of.subject.clone()))
            .collect();
        for own in self.pods.values_mut() {
            own.retain(|of| !all.contains(&(of.rule, of.subject.clone())));
        }
        // What a pod had of its own goes on when the node's findings name the pod for something else.
        let has_own = |name: &String| self.pods.get(name).is_some_and(|own| !own.is_empty());
        let left_out: BTreeMap<String, &Pod> = (snapshot.pods.iter())
            .filter(|pod| fails(pod))
            .map(|pod| (name(pod), pod))
            .filter(|(name, _)| !named.contains(name) || has_own(name))
            .collect();
        self.pods.retain(|name, _| left_out.contains_key(name));
        // Goes on behind the pod that was the last one.
        let rest = left_out.range::<String, _>((
            std::ops::Bound::Excluded(&self.last),
            std::ops::Bound::Unbounded,
        ));
        let turn: Vec<_> = rest
            .chain(&left_out)
            .take(PODS.min(left_out.len()))
            .collect();
        for (name, pod) in &turn {
            let facts = Facts {
                pod: Some(pod),
                ..facts
            };
            let mut own = found(&facts, &failures);
            // What its clients see of it is a finding of theirs.
            own.retain(|of| {
                is_serious(&of)
                    && of.rule != Rule::ClientsFail
                    && !(of.rule == Rule::PacketsDropped
                        && of.figures.get("server_pod").is_some_and(|pod| pod == *name))
                    && !all.contains(&(of.rule, of.subject.clone()))
            });
            for of in &mut own {
                of.pod = Some((*name).clone());
            }
            self.pods.insert((*name).clone(), own);
        }
        if let Some((name, _)) = turn.last() {
            self.last.clone_from(name);
        }
        let own = self.pods.values().flatten();
        // The node's finding is the same, but too small to matter there.
        observed.retain(|of| {
            of.severity > Severity::Info
                || !self
                    .pods
                    .values()
                    .flatten()
                    .any(|own| (own.rule, &own.subject) == (of.rule, &of.subject))
        });
        observed.extend(own.cloned());
        observed
    }
}

/// True if something failed in the window for this pod.
fn fails(pod: &Pod) -> bool {
    pod.figures.episodes.iter().any(|e| e.recent_failed > 0)
}

/// What the rules find, each thing once, without what is over.
fn found(facts: &Facts, failures: &[&Failure]) -> Vec<Observed> {
    let mut found = rules::findings(facts);
    found.retain(|finding| finding.weight != Weight::Past);
    overlap::remove_repeated(&mut found);
    let mut all: Vec<Observed> = Vec::new();
    for finding in found {
        let is_same =
            |of: &&mut Observed| (of.rule, &of.subject) == (finding.rule, &finding.subject);
        match all.iter_mut().find(is_same) {
            Some(worse) => {
                let known: HashSet<&String> = worse.pods.iter().collect();
                let more = finding.pods.into_iter();
                let more: Vec<String> = more.filter(|pod| !known.contains(pod)).collect();
                worse.pods.extend(more);
            }
            None => all.push(observed(facts, finding, failures)),
        }
    }
    all
}

fn observed(facts: &Facts, finding: Finding, failures: &[&Failure]) -> Observed {
    let episode = finding
        .trouble
        .and_then(|trouble| Some((trouble, facts.episode(trouble)?)));
    let last = match episode {
        Some((_, episode)) => Some(&episode.last),
        None => last(&finding, failures),
    };
    let total = match episode {
        Some((trouble, Episode { failed, .. })) => Some(Total {
            trouble,
            failed: *failed,
        }),
        None => attempts(facts, &finding).map(|failed| Total {
            trouble: Trouble::Connect(Outcome::Timeout),
            failed,
        }),
    };
    let connects = connects(&finding, failures);
    Observed {
        rule: finding.rule,
        severity: match finding.weight {
            Weight::Past | Weight::Few => Severity::Info,
            Weight::Elsewhere | Weight::Warning => Severity::Warning,
            Weight::Node => Severity::Critical,
        },
        share: finding.share,
        sentence: finding.sentence.without_time(),
        first: finding.since.as_deref().and_then(parse_time),
        last: last.and_then(|last| parse_time(last)),
        read: read(facts.snapshot),
        connects,
        subject: finding.subject,
        pod: None,
        pods: finding.pods,
        next: finding.next,
        figures: finding.figures,
        total,
    }
}

/// Failed attempts at a dead endpoint: of the pod that was asked for, or of all. Those of the pods that call it now would fall
/// when one of them stops.
fn attempts(facts: &Facts, finding: &Finding) -> Option<u64> {
    let dead = match facts.pod {
        Some(pod) => &pod.figures.dead_endpoints,
        None => &facts.snapshot.dead_endpoints,
    };
    let mut dead = dead.iter();
    let dead = dead.find(|dead| dead.destination == finding.subject)?;
    (finding.rule == Rule::DeadEndpoint).then_some(dead.attempts)
}

/// The time of the last failure that a finding is about, as far as events show it.
fn last<'a>(finding: &Finding, failures: &[&'a Failure]) -> Option<&'a String> {
    let address = overlap::destination(&finding.figures);
    let pods: HashSet<&String> = finding.pods.iter().collect();
    let is_it = |failure: &&&Failure| match address {
        Some(address) => failure
            .asked()
            .chain(failure.source.as_deref())
            .any(|of| of == address),
        None => pods.contains(&failure.whose()),
    };
    let last = failures.iter().rev().find(is_it);
    last.map(|failure| &failure.time)
}

/// When the snapshot's counters were read.
fn read(snapshot: &Snapshot) -> Option<SystemTime> {
    let age = Duration::try_from_secs_f64(snapshot.read_age_seconds).ok()?;
    parse_time(&snapshot.time)?.checked_sub(age)
}

/// When the last connects towards the destination of this finding failed.
fn connects(finding: &Finding, failures: &[&Failure]) -> Vec<SystemTime> {
    let Some(address) = overlap::destination(&finding.figures) else {
        return Vec::new();
    };
    let last = failures.iter().rev().take(LAST);
    last.filter(|failure| {
        matches!(failure.cause, Cause::Connection(_))
            && !failure.is_slow()
            && failure.asked().any(|of| of == address)
    })
    .filter_map(|failure| parse_time(&failure.time))
    .collect()
}
