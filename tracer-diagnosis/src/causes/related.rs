//! Symptoms of the same calls explain each other, and count once.

use std::collections::HashMap;

use tracer_model::rule::Rule;

use super::explanation::{Blame, Explained, UNKNOWN};
use super::{client_pod::mesh_proxy, network::rejected, node::network_policy};
use crate::evidence::Evidence;
use crate::symptoms::Symptom;

/// Gives a symptom the cause of a related one, and leaves out those that only repeat another.
pub fn join<'a>(evidence: &Evidence, mut explained: Vec<Explained<'a>>) -> Vec<Explained<'a>> {
    rejected::explain_timeouts(&mut explained);
    network_policy::explain_same_rule(evidence, &mut explained);
    explain_nameless(&mut explained);
    mesh_proxy::count_once(&mut explained);
    mesh_proxy::join_captured_lookups(&mut explained);
    excuse_servers(&mut explained);
    explained
}

/// A DNS server seems to leave queries unanswered if its answers are dropped on their way out. That is one fault, not two.
fn excuse_servers(explained: &mut Vec<Explained>) {
    let mut lost: HashMap<String, u64> = HashMap::new();
    for (symptom, _) in explained.iter() {
        let is_lost =
            symptom.dropped.as_ref().is_some_and(|of| of.is_answer) && !symptom.is_answered_late();
        if let Some(packet) = symptom.packet().filter(|of| is_lost && of.is_udp) {
            *lost.entry(packet.pod.to_string()).or_default() += symptom.failed;
        }
    }
    explained.retain(|(symptom, cause)| {
        let is_unanswered = cause.id == UNKNOWN && symptom.rule == Rule::ServerDoesNotAnswer;
        let lost = symptom.pod.and_then(|pod| lost.get(pod));
        // A client may send each query several times.
        !is_unanswered || lost.is_none_or(|lost| 4 * lost < symptom.failed)
    });
}

/// The address behind a Service is not known for every call. Such calls have the cause of the same client's other calls to
/// that Service, if those are more.
fn explain_nameless(explained: &mut [Explained]) {
    let key = |of: &Symptom| (of.pod.map(str::to_owned), of.called, of.rule);
    let mut known: HashMap<_, usize> = HashMap::new();
    for (place, (symptom, cause)) in explained.iter().enumerate() {
        if cause.id != UNKNOWN && cause.blame > Blame::Undecided && symptom.called != symptom.server
        {
            let most = known.entry(key(symptom)).or_insert(place);
            if symptom.failed > explained[*most].0.failed {
                *most = place;
            }
        }
    }
    for place in 0..explained.len() {
        let (symptom, cause) = &explained[place];
        if cause.id == UNKNOWN
            && symptom.called == symptom.server
            && let Some((other, cause)) = known.get(&key(symptom)).map(|at| &explained[*at])
            && other.what == symptom.what
            && other.failed >= symptom.failed
        {
            explained[place].1 = cause.clone();
        }
    }
}
