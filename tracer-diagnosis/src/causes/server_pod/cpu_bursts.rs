//! A CPU limit stops the server or the client for moments, and calls time out in just those moments. Most pods with a limit are
//! throttled now and then, so the stops must be long enough. Short calls must also meet them more often than chance explains.

use tracer_model::{facts::Throttling, question::Scope};

use super::cpu::THROTTLED;
use crate::causes::prelude::*;
use crate::evidence::cluster::Cluster;
use crate::evidence::failure::median_wait;
use crate::thresholds::{
    BURST_CHANCE, BURST_COVERS, BURST_RESOLUTION, CLIENT_PREPARES, CPU_STARVED_SHARE,
    NOTABLE_CPU_STOPS, SEARCHED_EVENTS, SHORTEST_CPU_STOP, ratio,
};
use crate::words::{count, seconds_between, span};

pub const CAUSE: Cause = Cause::new(&[THROTTLED], explain);

/// The observations that a stopped pod causes.
const EFFECTS: &[CauseId] = &[super::unread::ID, super::accept_queue::ID];

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    evidence.facts().throttling.first()?;
    let server = if symptom.is_server_end {
        symptom.pod
    } else {
        symptom.server_pod
    };
    // A server that answers nobody is not explained by its client's limit.
    let client = symptom.pod.filter(|pod| {
        Some(*pod) != server && symptom.mostly(|of| of.circumstances.answered_before.is_some())
    });
    [(server, Hop::ServerPod), (client, Hop::ClientPod)]
        .into_iter()
        .find_map(|(pod, hop)| explain_with(evidence, symptom, pod?, hop))
}

/// Explains the symptom with the limit of the pod at this hop. `evidence` is that of the pod's node.
pub fn explain_with<'a>(
    evidence: &Evidence<'a>,
    symptom: &Symptom,
    pod: &str,
    hop: Hop,
) -> Option<Explanation<'a>> {
    // The kernel completes handshakes and acknowledges data without the pod's CPU time.
    let needs_process = match symptom.what {
        What::Established(Outcome::Unanswered | Outcome::Unread) => {
            symptom.dropped.is_none() && symptom.rule != Rule::LargePacketsLost
        }
        _ if symptom.lookup_cause().is_some() => {
            symptom.lacks_answer() && !symptom.is_slow() && !symptom.clears_dns_server()
        }
        _ => symptom.is_dropped(&DropReason::TcpListenOverflow),
    };
    let mut facts = evidence.facts().throttling.iter();
    let fact = facts.find(|of| needs_process && of.pod == pod)?;
    let calls = coinciding(fact, symptom, hop)?;
    let (namespace, name) = fact.pod.split_once('/')?;
    let describe = move |case: &Case| describe(case, fact, hop, calls);
    let explanation = Explanation::inferred(THROTTLED, hop, Blame::Involved, describe);
    Some(Explanation {
        scope: namespace,
        ..explanation.builds_on(EFFECTS).of([Object::Name(name)])
    })
}

/// How many calls failed in a burst, and how many while the limit was watched. `None` if the bursts do not explain them.
fn coinciding(fact: &Throttling, symptom: &Symptom, hop: Hop) -> Option<(u64, u64)> {
    let read = *fact.time;
    // The latest burst in a call that ended so many seconds before the reading, if the stops were long enough.
    let burst = |end: f64, waited: Option<f64>| {
        let waited = waited.unwrap_or_default().max(SHORTEST_CPU_STOP);
        // A stopped client uses up its time before it sends, and leaves the server less than it has lost.
        let (start, needed) = match hop {
            Hop::ClientPod => (end + waited + CLIENT_PREPARES, waited),
            _ => (end + waited, CPU_STARVED_SHARE * waited),
        };
        let mut during = fact
            .bursts
            .iter()
            .enumerate()
            .filter(|(_, of)| of.to < start && of.from > end);
        let stops = during
            .clone()
            .map(|(_, of)| of.stopped.min(of.from.min(start) - of.to.max(end)));
        let stopped: f64 = stops.sum();
        during
            .next_back()
            .filter(|_| stopped >= needed)
            .map(|(place, _)| place)
    };
    let calls = symptom.events.iter().rev().take(SEARCHED_EVENTS).copied();
    let end = |of: &Failure| seconds_between(of.time, read);
    let watched: Events = calls
        .clone()
        .filter(|of| end(of) >= 0.0 && end(of) + of.waited.unwrap_or_default() <= fact.seconds)
        .collect();
    let met = |of: &Failure| burst(end(of), of.waited);
    let (covered, all) = (watched.count(|of| met(of).is_some()), watched.total());
    // Calls that fail together are one coincidence.
    let bursts = watched.distinct(met).min(fact.bursts.len() as u64);
    let waited = median_wait(calls);
    let moments = (0..100).map(|step| fact.seconds * f64::from(step) / 100.0);
    let chance = ratio(
        moments.filter(|end| burst(*end, waited).is_some()).count() as u64,
        100,
    );
    let is_no_chance =
        bursts > 1 && chance < BURST_COVERS && chance.powf(bursts as f64) <= BURST_CHANCE;
    let is_measured = hop == Hop::ServerPod && waited >= Some(BURST_RESOLUTION);
    (ratio(covered, all) >= BURST_COVERS && (is_measured || is_no_chance)).then_some((covered, all))
}

/// A sentence for a verdict without a failure, if a limit stops a pod that is asked for. It may miss its deadlines although
/// every answer arrives in time.
pub fn throttling_note(cluster: &Cluster, scope: &Scope) -> Option<String> {
    let facts = cluster
        .nodes
        .iter()
        .flat_map(|node| &node.evidence.facts().throttling);
    let asked = facts.filter(|of| {
        scope.is_specific() && scope.has_pod(&of.pod) && of.stopped() >= NOTABLE_CPU_STOPS
    });
    let most = asked.max_by(|a, b| a.stopped().total_cmp(&b.stopped()).then(b.pod.cmp(&a.pod)))?;
    Some(format!(
        "a CPU limit throttled {} for {:.1} s of the last {}: if its calls time out or are slow, raise that limit",
        most.pod,
        most.stopped(),
        span(most.seconds)
    ))
}

fn describe(case: &Case, fact: &Throttling, hop: Hop, (covered, all): (u64, u64)) -> Description {
    let stopped = fact.stopped();
    let (end, effect) = match hop {
        Hop::ClientPod => (
            "client",
            "A stopped client sends late, and leaves the server too little of its timeout",
        ),
        _ => ("server", "Its average CPU use may be far below the limit"),
    };
    Description {
        headline: say!(
            case,
            "a CPU limit [throttles|throttled] the {end} {} in bursts",
            fact.pod
        ),
        why: format!(
            "the limit stopped it for {stopped:.1} s of the last {}, and {} of {} timeouts came in those moments. {effect}",
            span(fact.seconds),
            count(covered),
            count(all),
        ),
        unknown: None,
        commands: Vec::from_iter(
            Command::of_pod("describe pod", &fact.pod, "")
                .map(|of| of.note("raise or remove its CPU limit")),
        ),
        figures: figures([
            (
                "cpu_throttled_seconds",
                json!((100.0 * stopped).round() / 100.0),
            ),
            ("cpu_watched_seconds", json!(fact.seconds)),
        ]),
    }
}
