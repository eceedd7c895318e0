//! The first request of a connection waits, and the server's node shows nothing wrong. It would if the server did not read.

use crate::causes::diagnoses::{Diagnoses, of_all_nodes};
use crate::causes::explanation::UNKNOWN;
use crate::causes::prelude::*;
use crate::causes::proposals::{Proposals, Proposed};
use crate::evidence::cluster::Cluster;
use crate::symptoms::{excuse::Excuse, route::Server};

use super::unanswered::ONE_WAY;

/// This comes after all causes, because it needs the evidence of the server's node.
pub fn explain<'a>(
    cluster: &Cluster,
    diagnoses: &[Diagnoses<'a>],
    so_far: &Proposed<'a>,
) -> Proposals<'a> {
    let is_watched = |server: &Server| server.end.node.is_some_and(|at| cluster.node(at).is_some());
    let polls = of_all_nodes(diagnoses).filter(|(place, symptom, own)| {
        let servers = symptom.route.as_deref().map(|route| &route.servers);
        symptom.what == What::Established(Outcome::Stalled)
            && symptom.mostly(Failure::may_poll)
            && so_far.or(place, own).id == UNKNOWN
            && servers.is_some_and(|all| !all.is_empty() && all.iter().all(is_watched))
            && !cluster.nodes[place.node]
                .evidence
                .is_answer_resent(symptom.events.last().copied())
    });
    polls
        .filter_map(|(place, symptom, _)| Some((place, excuse(symptom)?)))
        .collect()
}

fn excuse<'a>(symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let pod = symptom.pod?;
    let describe = move |case: &Case| Description {
        headline: format!("{pod} may be polling {}", case.servers()),
        why: "its request waits for an answer, and the server's node shows no fault".into(),
        ..Description::default()
    };
    let explanation = Explanation {
        scope: pod,
        excuse: Some(Excuse::LongPoll),
        ..Explanation::inferred(ONE_WAY, Hop::ClientPod, Blame::Harmless, describe)
    };
    Some(explanation.of(symptom.called.map(Object::Socket)))
}
