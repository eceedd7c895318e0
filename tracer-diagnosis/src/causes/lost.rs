//! A trace shows where the packets end, and no cause says why. These come last, because every cause that fits says more.

pub mod words;

use std::collections::HashMap;
use std::net::IpAddr;

use super::network::{bad_path, large_packets, next_node};
use crate::causes::prelude::*;
use crate::explanation::{Certainty, UNKNOWN};
use crate::locate::traced::fits;
use crate::trace::{End, Loss};
use crate::view::{Seen, Views};

const IN_POD: &str = "lost-in-pod";
const ON_NODE: &str = "lost-on-node";
const BETWEEN: &str = "lost-between-nodes";
/// The ids of these causes.
pub const IDS: [&str; 3] = [IN_POD, ON_NODE, BETWEEN];

/// Causes that only guess a place. A verdict without a trace needs them.
const GUESSES: [&str; 4] = [UNKNOWN, next_node::NODE, bad_path::LOSS, bad_path::DELAY];

/// True if no witness but a trace shows where these calls fail.
pub fn needs_trace(evidence: &Evidence, Seen { symptom, cause, .. }: &Seen) -> bool {
    // A server outside that has acknowledged a request and does not answer has lost nothing.
    let may_hang = symptom.rule == Rule::ConnectionsUnanswered
        && symptom.peer().is_none()
        && !symptom.is_server_here(evidence)
        && !symptom.mostly(|of| of.missing.is_some());
    let is_witnessed = match cause.certainty {
        Certainty::Observed => !IDS.contains(&cause.id) && cause.id != large_packets::ID,
        Certainty::Inferred => cause.reached.is_some(),
        Certainty::Unknown => cause.hop.is_some() && symptom.loss().is_none(),
    };
    cause.blame > Blame::Undecided && !is_witnessed && !may_hang
}

/// Adds to the explanations that are `better` than those in a node's `views`, by the place of the symptom.
pub fn explain<'a>(views: &Views<'a>, better: &mut Vec<(usize, Explanation<'a>)>) {
    let all = views.explained();
    if all.iter().all(|(symptom, _)| symptom.loss().is_none()) {
        return;
    }
    let improved: HashMap<usize, &Explanation> = better.iter().map(|(at, of)| (*at, of)).collect();
    let present = |place: usize| improved.get(&place).copied().unwrap_or(&all[place].1);
    let faults = || (0..all.len()).filter(|place| present(*place).blame > Blame::Undecided);
    let located: Vec<(usize, Explanation)> = faults()
        .filter_map(|place| Some((place, of_trace(&all[place].0, present(place))?)))
        .collect();
    let is_untraced = |place: &usize| {
        let cause = present(*place);
        all[*place].0.loss().is_none()
            && GUESSES.contains(&cause.id)
            && (cause.id != UNKNOWN || cause.hop.is_none())
    };
    let shared = faults().filter(is_untraced).filter_map(|place| {
        let (_, cause) = located.iter().find(|(traced, cause)| {
            IDS.contains(&cause.id) && shares_place(&all[place], &all[*traced])
        })?;
        Some((
            place,
            Explanation {
                blame: present(place).blame.max(cause.blame.min(Blame::Involved)),
                rule: present(place).rule,
                ..cause.clone().inferred_if(true)
            },
        ))
    });
    let shared: Vec<_> = shared.collect();
    better.extend(located.into_iter().chain(shared));
}

/// True if calls without a traced loss fail like these others, and pass the place at which those are lost.
fn shares_place((symptom, cause): &Explained, (traced, traced_cause): &Explained) -> bool {
    let Some(Loss { place, .. }) = traced.loss() else {
        return false;
    };
    let host = |of: &Symptom| of.server.map(|at| at.ip()).or(of.path.map(|path| path.to));
    let is_end = |address: IpAddr| {
        place
            .stops
            .iter()
            .any(|of| [of.at.client, of.at.server.ip()].contains(&address))
    };
    let has_server = host(symptom)
        .is_some_and(|own| is_end(own) || traced.called.is_some_and(|at| at.ip() == own));
    if symptom.path.is_some() || symptom.is_server_end {
        return has_server && (symptom.path.is_some() || symptom.pod == traced.server_pod);
    }
    let (has_client, is_one_fault) = (symptom.pod == traced.pod, cause.fault == traced_cause.fault);
    let has_node = || {
        symptom
            .peer()
            .and_then(|of| of.node.as_ref())
            .is_some_and(|node| traced.peer().and_then(|of| of.node.as_ref()) == Some(node))
    };
    symptom.lacks_answer()
        && (has_client && has_server
            || is_one_fault
                && symptom.traced.as_ref().is_none_or(|of| !of.has_packets())
                && match place.hop() {
                    Some(Hop::ClientPod) => has_client,
                    Some(Hop::ClientNode) => true,
                    Some(Hop::Network | Hop::ServerNode) => has_server || has_node(),
                    _ => has_server,
                })
}

/// What a symptom's own trace makes of its present cause.
fn of_trace<'a>(symptom: &Symptom<'a>, present: &Explanation<'a>) -> Option<Explanation<'a>> {
    let loss = symptom.loss()?.clone();
    let (place, last) = (&loss.place, loss.place.last());
    let hop = place.hop();
    let stays = match present.certainty {
        // Its evidence shows which packets are lost, but not where.
        _ if present.id == large_packets::ID => place.has(Hop::Network),
        Certainty::Observed => true,
        _ if present.id == UNKNOWN => false,
        _ => {
            fits(symptom, present) == Some(true)
                && !(GUESSES.contains(&present.id)
                    && (hop.is_some() || matches!(place.end, End::NotArrived(_))))
        }
    };
    if stays {
        return None;
    }
    let (id, objects) = match (hop, place.end) {
        (_, End::NotArrived(next)) => (
            BETWEEN,
            vec![Object::Link(last.node().min(next), last.node().max(next))],
        ),
        (None, _) | (_, End::Unanswered) => {
            // The symptom is still the best headline.
            let (general, node) = (
                (present.id == UNKNOWN).then(|| present.describe.clone()),
                last.node(),
            );
            let waits_for = present.waits_for.filter(|_| place.has(Hop::ServerPod));
            let may_be_server = matches!(place.end, End::Left | End::Concealed | End::Unanswered);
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
    let is_here = hop.is_some_and(|hop| hop <= Hop::ClientNode);
    let blame = match present.blame {
        Blame::Warning => Blame::Warning,
        _ if is_here => Blame::Involved,
        _ => Blame::Elsewhere,
    };
    let explanation =
        Explanation::observed(id, hop, blame, move |case| words::describe(case, &loss));
    Some(Explanation {
        scope: last.way().direction.name(),
        rule: present.rule,
        ..explanation.of(objects).seen_on(last.node())
    })
}
