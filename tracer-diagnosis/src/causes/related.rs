//! Symptoms of the same calls explain each other, and count once.

use std::collections::{HashMap, HashSet};

use tracer_model::rule::Rule;

use super::explanation::{Blame, Explained, UNKNOWN};
use super::proposals::{Known, Proposals, Proposed, places};
use super::{client_pod::mesh_proxy, network::rejected, node::network_policy};
use crate::evidence::Evidence;
use crate::symptoms::Symptom;

/// The symptoms, each with its own cause or that of a related one, and without those that only repeat another.
pub fn join<'a>(evidence: &Evidence, own: Vec<Explained<'a>>) -> Vec<Explained<'a>> {
    let proposed = Proposed::default()
        .then(|so_far| rejected::explain_timeouts(&known(&own, so_far)))
        .then(|so_far| network_policy::explain_same_rule(evidence, &known(&own, so_far)))
        .then(|so_far| explain_nameless(&known(&own, so_far)));
    let known = known(&own, &proposed);
    let captured = mesh_proxy::Captured::of(&known);
    let repeats: HashSet<usize> = (mesh_proxy::repeated_connects(&known).into_iter())
        .chain(captured.places.iter().copied())
        .chain(of_lost_answers(&known))
        .collect();
    let all = own.into_iter().enumerate();
    all.filter(|(place, _)| !repeats.contains(place))
        .map(|(place, (symptom, own))| {
            let cause = proposed.latest(&place).map_or(own, |of| (**of).clone());
            (captured.counted_with(place, symptom), cause)
        })
        .collect()
}

fn known<'s, 'a>(own: &'s [Explained<'a>], so_far: &'s Proposed<'a, usize>) -> Vec<Known<'s, 'a>> {
    let all = own.iter().enumerate();
    all.map(|(place, (symptom, cause))| (symptom, so_far.or(&place, cause)))
        .collect()
}

/// A DNS server seems to leave queries unanswered if its answers are dropped on their way out. That is one fault, not two.
/// These are the places of such symptoms.
fn of_lost_answers(known: &[Known]) -> Vec<usize> {
    let mut lost: HashMap<String, u64> = HashMap::new();
    for (symptom, _) in known {
        let is_lost =
            symptom.dropped.as_ref().is_some_and(|of| of.is_answer) && !symptom.is_answered_late();
        if let Some(packet) = symptom.packet().filter(|of| is_lost && of.is_udp) {
            *lost.entry(packet.pod.to_string()).or_default() += symptom.failed;
        }
    }
    places(known, |symptom, cause| {
        let is_unanswered = cause.id == UNKNOWN && symptom.rule == Rule::ServerDoesNotAnswer;
        let lost = symptom.pod.and_then(|pod| lost.get(pod));
        // A client may send each query several times.
        is_unanswered && lost.is_some_and(|lost| 4 * lost >= symptom.failed)
    })
}

/// The address behind a Service is not known for every call. Such calls have the cause of the same client's other calls to
/// that Service, if those are more.
fn explain_nameless<'a>(explained: &[Known<'_, 'a>]) -> Proposals<'a, usize> {
    let key = |of: &Symptom| (of.pod.map(str::to_owned), of.called, of.rule);
    let mut known: HashMap<_, usize> = HashMap::new();
    for (place, (symptom, cause)) in explained.iter().enumerate() {
        if cause.id != UNKNOWN && cause.blame > Blame::Nobody && symptom.called != symptom.server {
            let most = known.entry(key(symptom)).or_insert(place);
            if symptom.failed > explained[*most].0.failed {
                *most = place;
            }
        }
    }
    let propose = |(place, (symptom, cause)): (usize, &Known<'_, 'a>)| {
        if cause.id != UNKNOWN || symptom.called != symptom.server {
            return None;
        }
        let (other, cause) = explained[*known.get(&key(symptom))?];
        (other.what == symptom.what && other.failed >= symptom.failed)
            .then(|| (place, cause.clone()))
    };
    explained.iter().enumerate().filter_map(propose).collect()
}
