//! A server gets no acknowledgements from a client whose own node knows why. Both ends show the same connections.

use std::collections::HashMap;
use std::net::SocketAddr;

use crate::causes::diagnoses::{Diagnoses, of_all_nodes};
use crate::causes::explanation::{Certainty, UNKNOWN};
use crate::causes::prelude::*;
use crate::causes::proposals::{Proposals, Proposed};
use crate::evidence::cluster::Cluster;

/// Gives the server's end the cause that the client's node has observed on itself.
pub(super) fn explain<'a>(
    cluster: &Cluster<'a>,
    own: &[Diagnoses<'a>],
    so_far: &Proposed<'a>,
) -> Proposals<'a> {
    let all =
        || of_all_nodes(own).map(|(place, symptom, own)| (place, symptom, so_far.or(&place, own)));
    let open: Vec<_> = all()
        .filter(|(_, symptom, cause)| symptom.is_server_end && cause.id == UNKNOWN)
        .collect();
    if open.is_empty() {
        return Proposals::new();
    }
    // By the client's and the server's address.
    let mut known: HashMap<(SocketAddr, SocketAddr), _> = HashMap::new();
    for (place, symptom, cause) in all() {
        let is_on_client = matches!(cause.hop, Some(Hop::ClientPod | Hop::ClientNode));
        if is_on_client
            && cause.certainty == Certainty::Observed
            && matches!(symptom.what, What::Established(_))
        {
            let ends = symptom
                .events
                .iter()
                .filter_map(|call| call.source.zip(call.server()));
            known.extend(ends.map(|ends| (ends, (cluster.nodes[place.node].name, cause))));
        }
    }
    let of_client = |end: &Failure| known.get(&end.destination.zip(end.source)?);
    let found = open.into_iter().filter_map(|(place, symptom, own)| {
        symptom
            .mostly(|end| of_client(end).is_some())
            .then_some(())?;
        let (node, cause) = symptom.events.iter().rev().find_map(|end| of_client(end))?;
        let explanation = Explanation {
            blame: own.blame,
            ..(*cause).clone().seen_on(node)
        };
        Some((place, explanation))
    });
    found.collect()
}
