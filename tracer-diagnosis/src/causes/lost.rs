//! A trace shows where the packets end, and no cause says why. These come last, because every cause that fits says more.

mod shared;
pub mod words;

use std::collections::HashSet;

use self::shared::Failing;
use super::network::{bad_path, large_packets, next_node};
use super::veto::fits_trace;
use crate::causes::diagnoses::{Diagnoses, Seen, of_all_nodes};
use crate::causes::explanation::{Certainty, UNKNOWN};
use crate::causes::prelude::*;
use crate::causes::proposals::{Place, Proposals, Proposed};
use crate::evidence::drop_reasons::KERNEL_DROP;
use crate::evidence::trace::End;
use crate::thresholds::{ALL_LOST, MOST_CLUSTER_CANDIDATES};

const IN_POD: CauseId = CauseId::new("lost-in-pod").with(&[Trait::Traced, Trait::OnlySilence]);
const ON_NODE: CauseId = CauseId::new("lost-on-node").with(&[Trait::Traced, Trait::OnlySilence]);
/// The id of a loss between two nodes.
pub const BETWEEN: CauseId =
    CauseId::new("lost-between-nodes").with(&[Trait::Traced, Trait::OnlySilence]);
/// The ids of these causes.
pub const IDS: [CauseId; 3] = [IN_POD, ON_NODE, BETWEEN];

/// True if no witness but a trace shows where these calls fail.
pub fn needs_trace(evidence: &Evidence, Seen { symptom, cause, .. }: &Seen) -> bool {
    // A server outside that has acknowledged a request and does not answer has lost nothing.
    let may_hang = symptom.rule == Rule::ConnectionsUnanswered
        && !symptom.is_peer_in_cluster()
        && !symptom.is_server_here(evidence)
        && !symptom.mostly(|of| of.missing.is_some());
    let is_witnessed = match cause.certainty {
        _ if cause.id.has(Trait::Traced) || cause.id.has(Trait::WithoutPlace) => false,
        _ if cause.id.has(Trait::Outside) => !cause.id.has(Trait::OnlySilence),
        Certainty::Observed => true,
        Certainty::Inferred => cause.reached.is_some(),
        Certainty::Unknown => cause.hop.is_some() && symptom.loss().is_none(),
    };
    cause.blame > Blame::Nobody && !is_witnessed && !may_hang
}

/// The explanation of connections that only [send packets again](crate::symptoms::resent), if a trace has seen those get lost.
pub(crate) fn of_resent(symptom: Symptom<'_>) -> Option<Explained<'_>> {
    let loss = symptom.loss().filter(|of| of.lost >= ALL_LOST)?.clone();
    let cause = Explanation::inferred(bad_path::LOSS, None, Blame::Warning, move |case| {
        words::describe(case, &loss)
    });
    let cause = cause.of(symptom.called.map(|at| Object::Host(at.ip())));
    Some((symptom, cause))
}

/// The places that traces show, for symptoms whose explanation so far does not say more.
pub fn explain<'a>(diagnoses: &[Diagnoses<'a>], so_far: &Proposed<'a>) -> Proposals<'a> {
    if of_all_nodes(diagnoses).all(|(_, symptom, _)| symptom.loss().is_none()) {
        return Proposals::new();
    }
    let failing = of_all_nodes(diagnoses).map(|(place, symptom, own)| Failing {
        node: place.node,
        place: place.symptom,
        symptom,
        cause: so_far.or(&place, own),
        fault: diagnoses[place.node].seen(place.symptom).fault,
    });
    let mut all: Vec<Failing> = failing.collect();
    all.retain(|of| of.cause.blame > Blame::Nobody);
    // Not every node has the counters that show a blocked tunnel. Its calls stay part of that fault.
    let tunnels = all.iter().filter(|of| of.cause.id == next_node::TUNNEL);
    let tunnels: HashSet<_> = tunnels.flat_map(|of| of.cause.keys()).collect();
    let is_of_tunnel = |present: &Explanation<'a>, traced: &Explanation| {
        (present.id, traced.id) == (next_node::NODE, BETWEEN)
            && present.keys().any(|key| tunnels.contains(&key))
    };
    let located: Vec<(Failing, Explanation)> = all
        .iter()
        .filter_map(|of| Some((*of, of_trace(of.symptom, of.cause)?)))
        .filter(|(of, traced)| !is_of_tunnel(of.cause, traced))
        .collect();
    let mut models: Vec<_> = located
        .iter()
        .filter(|(of, cause)| {
            cause.id != UNKNOWN
                && of
                    .symptom
                    .loss()
                    .is_some_and(|of| of.place.end != End::Left)
        })
        .collect();
    // The agents' own traces may be many, and show less.
    models.sort_by_key(|(of, _)| of.symptom.traced.as_ref().map(|of| of.own.automatic));
    models.truncate(MOST_CLUSTER_CANDIDATES);
    let models: Vec<_> = models
        .into_iter()
        .map(|(of, cause)| (of, of.agreement(&all), cause))
        .collect();
    let lacks_place = |Failing { symptom, cause, .. }: &&Failing| {
        symptom.loss().is_none_or(|of| of.place.end == End::Left)
            && (cause.id.has(Trait::GuessesPlace) || cause.id == large_packets::ID)
            && (cause.id != UNKNOWN || cause.hop.is_none())
    };
    let shared = all.iter().filter(lacks_place).filter_map(|of| {
        let fits = |cause: &Explanation| {
            of.symptom
                .loss()
                .zip(cause.hop)
                .is_none_or(|(own, hop)| own.place.has(hop))
        };
        let (.., cause) = models.iter().find(|(traced, agreement, cause)| {
            fits(cause) && of.shares_place(**traced, *agreement)
        })?;
        // Its own evidence says the same.
        if cause.id == of.cause.id {
            return None;
        }
        let (blame, rule) = (of.cause.blame, of.cause.rule);
        Some((
            *of,
            Explanation {
                blame,
                rule,
                ..(*cause).clone().inferred_if(true)
            },
        ))
    });
    let found = located.iter().cloned().chain(shared);
    found
        .map(|(Failing { node, place, .. }, cause)| {
            (
                Place {
                    node,
                    symptom: place,
                },
                cause,
            )
        })
        .collect()
}

/// What a symptom's own trace makes of its present cause.
fn of_trace<'a>(symptom: &Symptom<'a>, present: &Explanation<'a>) -> Option<Explanation<'a>> {
    let loss = symptom.loss()?.clone();
    let (place, last) = (&loss.place, loss.place.last());
    let hop = place.hop();
    if present.id.has(Trait::WrongMac) && place.end == End::WrongMac {
        return Some(Explanation {
            hop,
            ..present.clone()
        });
    }
    let stays = match present.certainty {
        _ if present.id.has(Trait::BetweenNodes) => place.has(Hop::Network),
        _ if present.id == KERNEL_DROP => hop.is_none(),
        Certainty::Observed => true,
        Certainty::Unknown => false,
        Certainty::Inferred => {
            // A comparison of several paths knows at which end of this one the link is bad.
            let is_guess = present.id.has(Trait::GuessesPlace)
                && (present.id != bad_path::LOSS || present.cause_node.is_none());
            let is_replaced =
                is_guess && (hop.is_some() || matches!(place.end, End::NotArrived(_)));
            fits_trace(symptom, present) == Some(true) && !is_replaced
        }
    };
    if stays && present.id == next_node::TUNNEL && hop.is_some() {
        // The trace has answered the question that this cause leaves open.
        let general = present.describe.clone();
        let describe = move |case: &Case| {
            let general = general(case);
            Description {
                why: general.why + &words::hint(&loss),
                unknown: Some(words::unknown(&loss)),
                ..general
            }
        };
        return Some(Explanation {
            certainty: Certainty::Observed,
            ..present.described(describe)
        });
    }
    if stays {
        return present.id.has(Trait::WithoutPlace).then(|| present.clone());
    }
    let (id, objects) = match (hop, place.end) {
        (_, End::NotArrived(next)) => {
            // All links of a node that is cut off are one fault.
            let node = present
                .objects
                .iter()
                .copied()
                .filter(|_| present.id == next_node::NODE);
            (
                BETWEEN,
                node.chain([Object::Link(last.node().min(next), last.node().max(next))])
                    .collect(),
            )
        }
        (None, _) | (_, End::Unanswered) => {
            // The symptom is still the best headline.
            let (general, node) = (
                (present.id == UNKNOWN).then(|| present.describe.clone()),
                last.node(),
            );
            let waits_for = present.waits_for.filter(|_| place.has(Hop::ServerPod));
            let may_be_server = matches!(
                place.end,
                End::Left | End::Concealed | End::Unanswered | End::Diverted(_)
            );
            let describe = move |case: &Case| {
                let own = words::describe(case, &loss);
                match general
                    .as_ref()
                    .filter(|_| may_be_server)
                    .map(|general| general(case))
                {
                    Some(general) => Description {
                        why: own.why,
                        unknown: own.unknown,
                        ..general
                    },
                    None => own,
                }
            };
            return Some(Explanation {
                id: UNKNOWN,
                certainty: Certainty::Unknown,
                hop,
                waits_for,
                rivals: Vec::new(),
                cause_node: (!may_be_server).then_some(node),
                ..present.described(describe)
            });
        }
        (Some(Hop::Network), _) => (BETWEEN, vec![Object::Name(last.node())]),
        (Some(Hop::ClientPod | Hop::ServerPod), _) => (
            IN_POD,
            Vec::from_iter(last.at.pod.as_deref().map(Object::Name)),
        ),
        _ => (ON_NODE, vec![Object::Name(last.node())]),
    };
    let is_unsure = place.end == End::Concealed;
    let is_here = hop.is_some_and(|hop| hop <= Hop::ClientNode);
    let blame = match present.blame {
        Blame::Warning => Blame::Warning,
        // That the node drops them was observed before.
        blame if present.id == KERNEL_DROP && id == ON_NODE => blame,
        _ if id == ON_NODE && place.end == End::Misrouted => Blame::Node,
        _ if is_here => Blame::Involved,
        _ => Blame::Elsewhere,
    };
    let explanation =
        Explanation::observed(id, hop, blame, move |case| words::describe(case, &loss));
    Some(Explanation {
        scope: if id == BETWEEN {
            ""
        } else {
            last.way().direction.name()
        },
        rule: present.rule,
        ..explanation
            .inferred_if(symptom.traced.as_ref()?.is_old || is_unsure)
            .of(objects)
            .seen_on(last.node())
    })
}
