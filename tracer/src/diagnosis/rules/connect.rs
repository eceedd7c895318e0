//! TCP connections: destinations where nobody is, and other failures.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::json;
use tracer_common::tcp::Outcome;

use super::commands::pod_flag;
use super::connect_cause::explained;
use super::reaction::Reaction;
use super::shared::{
    self, FEW, Victims, elsewhere, figures, recent, since, since_first, victims_among, window,
};
use super::{harmless, parts, untranslated};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{Failure, is_loopback, most_common};
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::refusals::Routine;
use crate::diagnosis::rule::Rule;
use crate::diagnosis::sentence::Sentence;
use crate::diagnosis::signal::{Signal, Trouble};
use crate::diagnosis::words::{argument, counted, moment, name};
use crate::event::{DropReason, Kind};
use crate::export::snapshot::{DeadEndpoint, Episode, Pod};

/// Results of a connection attempt that failed, and what each means.
const FAILED: [(Outcome, &str); 4] = [
    (Outcome::Refused, "are refused"),
    (Outcome::Timeout, "get no answer"),
    (Outcome::Unreachable, "find no way"),
    (Outcome::Other, "fail"),
];

/// Callers of one dead endpoint, with one cause, that get a finding of their own.
const EXPLAINED: usize = 3;

/// Pods keep connecting to an address that never answers.
pub(super) fn dead_endpoint(facts: &Facts) -> Vec<Finding> {
    let pods = facts.snapshot.pods.iter().filter(|pod| {
        facts
            .pod
            .is_none_or(|asked| (&asked.namespace, &asked.pod) == (&pod.namespace, &pod.pod))
    });
    // Attempts of dead endpoints are counted since the start: only pods with failures in the window still call one.
    let goes_on = pods.filter_map(|pod| {
        let ratio = pod
            .figures
            .failure_ratio
            .get(Signal::Connect.name())
            .copied()?;
        (ratio > 0.0).then_some((pod, ratio))
    });
    let calls: Vec<(&Pod, f64, Vec<&DeadEndpoint>)> = goes_on
        .map(|(pod, ratio)| (pod, ratio, called(facts, pod)))
        .collect();
    // Failures of all pods that call it: a dead database affects more than one client.
    let mut callers: HashMap<&str, (u64, Vec<String>)> = HashMap::new();
    for (pod, _, called) in &calls {
        let mine = recent(&pod.figures, Signal::Connect).0;
        for dead in called {
            let (failed, pods) = callers.entry(&dead.destination).or_default();
            *failed += mine;
            pods.push(name(pod));
        }
    }
    let attempts = recent(facts.figures(), Signal::Connect).1;
    // Thousands of pods may fail in the same way. Only the busiest of them are explained.
    let mut alike: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (pod, ratio, called) in &calls {
        for dead in called {
            let recent = towards(facts, pod, dead);
            let reason = facts
                .dropped(&recent)
                .and_then(|why| why.drop.drop_reason.as_ref());
            let cause = (&dead.destination, reason.map(DropReason::name));
            alike
                .entry(cause)
                .or_default()
                .push((*pod, *dead, *ratio, recent));
        }
    }
    let mut found = Vec::new();
    for mut calls in alike.into_values() {
        calls.sort_by_key(|(_, dead, _, recent)| {
            std::cmp::Reverse(dead.attempts.max(recent.len() as u64))
        });
        let mut others = Vec::new();
        if calls.len() > EXPLAINED {
            others.extend(calls[1..].iter().map(|(pod, ..)| name(pod)));
        }
        for (pod, dead, ratio, recent) in calls.iter().take(EXPLAINED) {
            let finding = Finding {
                // It also has failures towards other addresses.
                share: shared::ratio(callers[&*dead.destination].0, attempts),
                alike: std::mem::take(&mut others),
                ..call(facts, pod, dead, *ratio, recent)
            };
            found.push(explained(facts, finding, recent, recent.len() as u64));
        }
    }
    // Failures that this node causes come first.
    found.sort_by_key(|f| {
        std::cmp::Reverse((f.weight, f.towards_here, f.figures["attempts"].as_u64()))
    });
    found.truncate(facts.most);
    for finding in &mut found {
        finding.pods.clone_from(&callers[&*finding.subject].1);
    }
    found
}

/// The dead endpoints that a pod calls in the window. Their attempts are counted since the start, so events of the window
/// show which are called now. Events may be lost: without any, all endpoints count. Those of rollouts and restarts
/// never do.
fn called<'a>(facts: &Facts<'a>, pod: &'a Pod) -> Vec<&'a DeadEndpoint> {
    let episodes = pod.figures.episodes.iter();
    let mut episodes = episodes.filter(|e| e.signal == Signal::Connect).peekable();
    // An older agent has no episodes.
    let fails =
        episodes.peek().is_none() || episodes.any(|e| facts.unusual(Some(pod), e).is_some());
    if pod.figures.dead_endpoints.is_empty() || !fails {
        return Vec::new();
    }
    let failed = || {
        facts
            .recent_of(pod, Kind::ConnectFailure)
            .filter(|f| f.is_failed_connect())
    };
    let has_events = failed().next().is_some();
    let recent: BTreeSet<&str> = failed()
        .filter(|f| facts.refusals().routine(f).is_none())
        .flat_map(Failure::asked)
        .collect();
    let dead = pod.figures.dead_endpoints.iter();
    dead.filter(|dead| dead.attempts > 0 && dead.destination != "(other)")
        .filter(|dead| {
            recent.contains(&*dead.destination)
                || !has_events && !facts.refusals().are_routine_at(&dead.destination)
        })
        .collect()
}

/// Recorded failures of that pod's calls to the endpoint.
fn towards<'a>(facts: &Facts<'a>, pod: &'a Pod, dead: &DeadEndpoint) -> Vec<&'a Failure> {
    facts
        .recent_of(pod, Kind::ConnectFailure)
        .filter(|f| f.is_failed_connect())
        .filter(|f| f.asked().any(|asked| asked == dead.destination))
        .collect()
}

fn call(facts: &Facts, pod: &Pod, dead: &DeadEndpoint, ratio: f64, recent: &[&Failure]) -> Finding {
    let now = &facts.snapshot.time;
    let gone = dead.owner_gone_since.as_deref();
    let owner = dead.last_owner.as_deref().filter(|o| !o.is_empty());
    let is_dropped =
        facts.dropped(recent).is_some() || untranslated::answerer(facts, recent).is_some();
    let reaction = Reaction::of(facts, recent);
    // Only attempts since the last answer to anyone on this node count for the endpoint.
    let attempts = dead.attempts.max(recent.len() as u64);
    let named = facts.destination(&dead.destination);
    let is_named = named != dead.destination;
    // The name may be that of the same pod.
    let (to, owner_to_tell) = match owner {
        Some(owner) if gone.is_none() && named.contains(owner) => (named, None),
        Some(owner) if named.contains(owner) => (dead.destination.clone(), Some(owner)),
        _ => (named, owner),
    };
    let was = match (owner_to_tell, gone) {
        (Some(owner), Some(since)) => {
            format!(", the address of {owner} until {}", moment(since, now))
        }
        (Some(owner), None) if is_dropped => format!(", which is {owner}"),
        (None, _) if is_dropped => String::new(),
        (Some(owner), None) => {
            let says = match reaction.says.strip_prefix("which ") {
                Some(says) => format!(" and {says}"),
                None => format!(", {}", reaction.says),
            };
            format!(", which is {owner}{says}")
        }
        (None, _) => format!(", {}", reaction.says),
    };
    let is_loopback = is_loopback(&dead.destination);
    let whose = (dead.last_owner.is_none() && !is_loopback && !is_named).then(|| {
        format!(
            "whose address {} is: no pod of this node had it in the last hour",
            dead.destination
        )
    });
    let why = reaction.unknown(&dead.destination);
    let why = why.filter(|_| gone.is_none());
    let unknown: Vec<String> = why.into_iter().chain(whose).collect();
    Finding {
        subject: dead.destination.clone(),
        pods: vec![name(pod)],
        weight: Weight::Elsewhere,
        share: ratio,
        towards_here: owner.is_some() && gone.is_none() || is_loopback || facts.is_here(recent),
        sentence: format!(
            "{} calls {to}{was}: {} failed so far",
            name(pod),
            counted(attempts, "attempt", "attempts"),
        )
        .into(),
        since: Some(dead.since.clone()).filter(|since| !since.is_empty()),
        figures: figures([
            ("pod", json!(name(pod))),
            ("destination", json!(dead.destination)),
            ("attempts", json!(attempts)),
            ("last_owner", json!(dead.last_owner)),
            ("owner_gone_since", json!(dead.owner_gone_since)),
            ("connect_failure_ratio", json!(ratio)),
        ]),
        next: format!(
            "tracer events --since 5m --kind connect_failure --pod {}",
            argument(&name(pod))
        ),
        unknown: (!unknown.is_empty()).then(|| unknown.join("; ")),
        ..Finding::new(Rule::DeadEndpoint)
    }
}

/// Connection attempts fail, and no dead endpoint explains them.
pub(super) fn connects_fail(facts: &Facts) -> Vec<Finding> {
    let calls_the_dead = |pod: &Pod| !called(facts, pod).is_empty();
    if facts.pod.is_some_and(calls_the_dead) {
        return besides_the_dead(facts);
    }
    let some_call_the_dead = facts.pod.is_none() && facts.snapshot.pods.iter().any(calls_the_dead);
    let of_result = |(result, means)| {
        let counted = facts.active(Trouble::Connect(result))?;
        let Some(episode) = &facts.unusual(facts.pod, counted) else {
            return Some(vec![routine(facts, counted, (result, means))?]);
        };
        let unusual: Vec<(&Pod, Episode)> = (facts.suffering(Trouble::Connect(result)).into_iter())
            .filter_map(|(pod, episode)| Some((pod, facts.unusual(Some(pod), episode)?)))
            .collect();
        let mut pods: Vec<_> = unusual.iter().map(|(pod, of)| (*pod, of)).collect();
        let mut recent = facts.recent(result);
        let is_unusual = |f: &&Failure| facts.refusals().routine(f).is_none();
        // If only failures without an event are unusual, the others are all that is known of them.
        if recent.iter().any(is_unusual) {
            recent.retain(is_unusual);
        }
        if some_call_the_dead {
            pods.retain(|(pod, _)| !calls_the_dead(pod));
            keep_those_of(&pods, &mut recent);
            pods.first()?;
        }
        let mut is_part = some_call_the_dead;
        // What is normal is told only to who asks for the pod.
        let normal = (facts.pod).and_then(|pod| harmless::reason(facts, pod, result));
        if facts.pod.is_none() {
            let before = pods.len();
            pods.retain(|(pod, _)| harmless::reason(facts, pod, result).is_none());
            if pods.len() < before {
                pods.first()?;
                keep_those_of(&pods, &mut recent);
                is_part = true;
            }
        }
        let failed = victims_among(facts, episode, &pods).failed;
        Some(parts::by_reason(facts, &recent, failed, |facts, recent| {
            let victims = victims_among(facts, episode, &pods);
            let mut finding = fails(facts, episode, &victims, recent, (result, means), normal);
            if normal.is_some() {
                finding.weight = Weight::Past;
                finding.unknown = None;
            }
            // The episode has the failures of the other pods as well.
            finding.trouble = finding.trouble.filter(|_| !is_part);
            Some(finding)
        }))
    };
    let mut found: Vec<Finding> = FAILED.into_iter().filter_map(of_result).flatten().collect();
    if some_call_the_dead {
        found.extend(besides_the_dead(facts));
        return found;
    }
    let mut episodes = facts.figures().episodes.iter();
    if episodes.any(|e| e.signal == Signal::Connect) {
        return found;
    }
    // An older agent has no episodes, but the ratio of the window.
    let ratio = facts
        .figures()
        .failure_ratio
        .get(Signal::Connect.name())
        .copied();
    let of = facts
        .pod
        .map_or_else(String::new, |pod| format!(" of {}", name(pod)));
    ratio
        .filter(|ratio| *ratio > 0.0)
        .map(|ratio| {
            let sentence = format!(
                "{:.1} % of the TCP connects{of} fail {}",
                100.0 * ratio,
                window(facts)
            );
            finding(facts, ratio, sentence.into(), None)
        })
        .into_iter()
        .collect()
}

fn keep_those_of(pods: &[(&Pod, &Episode)], failures: &mut Vec<&Failure>) {
    let pods: BTreeSet<_> = pods
        .iter()
        .map(|(pod, _)| (&pod.namespace, &pod.pod))
        .collect();
    failures.retain(|f| pods.contains(&(&f.namespace, &f.pod)));
}

/// Refusals of rollouts and restarts, for a pod that was asked for. Those of pods that have ended need no sentence.
fn routine(facts: &Facts, episode: &Episode, result: (Outcome, &str)) -> Option<Finding> {
    let pod = facts.pod?;
    let mut recent = facts.recent(result.0);
    recent.retain(|f| facts.refusals().routine(f) != Some(Routine::Ended));
    let (weight, why) = harmless::routine(facts, &recent)?;
    let episode = &Episode {
        recent_failed: episode.recent_failed.min(recent.len() as u64),
        ..episode.clone()
    };
    let victims = victims_among(facts, episode, &[(pod, episode)]);
    Some(Finding {
        weight,
        unknown: None,
        ..fails(facts, episode, &victims, &recent, result, Some(why))
    })
}

/// What pods that call a dead endpoint fail to reach besides. Their figures have all failures together, so this rests on
/// events.
fn besides_the_dead(facts: &Facts) -> Vec<Finding> {
    let dead: HashMap<String, BTreeSet<&str>> = facts
        .snapshot
        .pods
        .iter()
        .filter(|pod| facts.pod.is_none_or(|asked| asked.pod == pod.pod))
        .filter(|pod| !called(facts, pod).is_empty())
        .map(|pod| {
            let dead = pod.figures.dead_endpoints.iter();
            (name(pod), dead.map(|dead| &*dead.destination).collect())
        })
        .collect();
    let is_other = |f: &&Failure| {
        let dead = dead.get(&format!("{}/{}", f.namespace, f.pod));
        dead.is_some_and(|dead| !f.asked().any(|asked| dead.contains(asked)))
            && facts.refusals().routine(f).is_none()
    };
    let attempts = recent(facts.figures(), Signal::Connect).1;
    let mut found = Vec::new();
    for (result, means) in FAILED {
        let mut destinations: BTreeMap<&str, Vec<&Failure>> = BTreeMap::new();
        for failure in facts.recent(result).into_iter().filter(is_other) {
            if let Some(towards) = &failure.towards {
                destinations.entry(towards).or_default().push(failure);
            }
        }
        destinations.retain(|_, failures| {
            failures.len() as u64 >= FEW && !harmless::is_over(facts, failures)
        });
        for (towards, failures) in destinations {
            let count = failures.len() as u64;
            let pods: BTreeSet<_> = failures.iter().map(|f| (&f.namespace, &f.pod)).collect();
            let whose = match pods.first() {
                Some((namespace, pod)) if pods.len() == 1 => format!("{namespace}/{pod}"),
                _ => counted(pods.len() as u64, "pod", "pods"),
            };
            let first = failures[0];
            let sentence = Sentence::from(format!(
                "{} of {whose} to {} {means} {}",
                counted(count, "recorded TCP connect", "recorded TCP connects"),
                facts.destination(towards),
                window(facts),
            ))
            .since(&since_first(facts, first));
            let share = shared::ratio(count, attempts.max(count));
            let finding = Finding {
                subject: towards.to_owned(),
                pods: (pods.iter())
                    .map(|(namespace, pod)| format!("{namespace}/{pod}"))
                    .collect(),
                towards_here: facts.is_here(&failures),
                figures: figures([
                    ("connects_failed", json!(count)),
                    ("pods", json!(pods.len())),
                    ("destination", json!(towards)),
                ]),
                ..finding(facts, share, sentence, Some(first.time.clone()))
            };
            found.push(explained(facts, finding, &failures, count));
        }
    }
    found.sort_by(|a, b| (b.weight.cmp(&a.weight)).then_with(|| b.share.total_cmp(&a.share)));
    found.truncate(facts.most);
    found
}

/// The connects of these victims, which ended with one result.
fn fails(
    facts: &Facts,
    episode: &Episode,
    victims: &Victims,
    recent: &[&Failure],
    (result, means): (Outcome, &str),
    normal: Option<&'static str>,
) -> Finding {
    let towards = most_common(recent, |f| f.towards.as_deref());
    let mainly = towards.map_or_else(String::new, |(towards, n)| {
        let port = if towards.ends_with(":53") {
            ", which resolvers use for answers that are too large for UDP"
        } else {
            ""
        };
        let to = facts.destination(towards);
        format!(", {n} of {} recorded to {to}{port}", recent.len())
    });
    let reaction = Reaction::of(facts, recent);
    let sentence = Sentence::from(format!(
        "{} {means}",
        victims.sentence(facts, "TCP connects", &mainly)
    ))
    .since(&format!(" {}", since(facts, &victims.since)))
    .then(normal.unwrap_or(reaction.because));
    let ratio = shared::ratio(victims.failed, episode.recent_attempts);
    let finding = Finding {
        subject: result.name().to_owned(),
        pods: victims.names.clone(),
        trouble: Some(Trouble::Connect(result)),
        weight: elsewhere(victims.failed, ratio),
        towards_here: facts.is_here(recent),
        figures: figures([
            ("connects_failed", json!(victims.failed)),
            ("connects", json!(victims.attempts)),
            ("pods", json!(victims.pods)),
            ("destination", json!(towards.map(|(towards, _)| towards))),
        ]),
        unknown: reaction.unknown(towards.map_or("the destination", |(towards, _)| towards)),
        ..finding(facts, ratio, sentence, Some(victims.since.clone()))
    };
    explained(facts, finding, recent, victims.failed)
}

fn finding(facts: &Facts, ratio: f64, sentence: Sentence, since: Option<String>) -> Finding {
    Finding {
        pods: facts.pod.map(name).into_iter().collect(),
        weight: Weight::Elsewhere,
        share: ratio,
        sentence,
        since,
        figures: figures([("connect_failure_ratio", json!(ratio))]),
        next: format!(
            "tracer events --since 5m --kind connect_failure{}",
            pod_flag(facts)
        ),
        unknown: Some("whether the far side is down or the way to it: look at its node".into()),
        ..Finding::new(Rule::ConnectsFail)
    }
}
