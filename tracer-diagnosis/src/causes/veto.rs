//! Rejects an inference that contradicts what `locate` has found.

use super::explanation::{Blame, Explanation};
use super::path::{State, state};
use crate::cause_id::Trait;
use crate::evidence::hop::Hop;
use crate::evidence::{Evidence, drop_reasons::WRONG_MAC, trace::End};
use crate::symptoms::{Group, Symptom};

/// False for an inference that contradicts a trace or the contrast, or that is about a node or the network which the calls are
/// known to have passed. A translated address or an answer to a lookup may still be wrong.
pub fn is_possible(evidence: &Evidence, symptom: &Symptom, cause: &Explanation) -> bool {
    if let Some(fits) = fits_trace(symptom, cause) {
        return fits;
    }
    if contradicts_contrast(symptom, cause) {
        return false;
    }
    let hop = cause
        .hop
        .filter(|hop| (Hop::ClientNode..=Hop::ServerNode).contains(hop));
    hop.is_none_or(|hop| state(evidence, symptom, cause, hop).0 != State::Passed)
}

/// Whether an inference fits the place at which a trace has seen the packets end. `None` without such a place.
pub(super) fn fits_trace(symptom: &Symptom, cause: &Explanation) -> Option<bool> {
    let place = &symptom.loss()?.place;
    Some(match cause.hop {
        _ if cause.blame <= Blame::Nobody => true,
        // The trace has seen the packets leave with the entry's MAC address.
        _ if cause.id == WRONG_MAC => true,
        _ if matches!(
            place.end,
            End::Diverted(_) | End::WrongMac | End::Strayed(_)
        ) =>
        {
            false
        }
        _ if cause.misdirects => true,
        // These are about what the server does with a request.
        None | Some(Hop::Name | Hop::Service | Hop::ServerPod) => {
            place.has(Hop::ServerPod) && (place.hop().is_none() || place.end == End::Unanswered)
        }
        Some(hop) => place.has(hop),
    })
}

/// True if an inference blames a hop that the working calls pass in the same way.
fn contradicts_contrast(symptom: &Symptom, cause: &Explanation) -> bool {
    let groups = || symptom.groups().iter();
    let by_backend = groups().any(Group::is_of_backends);
    match cause.hop {
        _ if cause.blame <= Blame::Nobody => false,
        // A node or a tunnel that passes nothing would stop the other ports too. Those of a Service may lead to other nodes.
        _ if cause.id.has(Trait::NodeCutOff)
            && symptom.called == symptom.server
            && groups().any(|group| matches!(group, Group::Port(..))) =>
        {
            true
        }
        // The server's own socket has seen the failing queries.
        _ if cause.id.has(Trait::NodeCutOff)
            && symptom
                .followed
                .as_ref()
                .is_some_and(|of| of.reaches_server()) =>
        {
            true
        }
        // A client that chooses the endpoint itself may never call the others.
        Some(Hop::ClientPod) => {
            symptom.called != symptom.server && by_backend && groups().all(Group::is_of_backends)
        }
        // A client that keeps its connection stays with one backend, which may be the only bad one.
        Some(Hop::ServerPod) => {
            groups().any(Group::clears_servers) && !by_backend && symptom.connect_result().is_some()
        }
        Some(Hop::Network) => groups().any(|group| matches!(group, Group::FirstSeconds(..))),
        _ => false,
    }
}
