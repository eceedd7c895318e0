//! An overloaded Service fails in many ways at once: each replica lacks something else, restarts, and leaves the endpoints.

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;

use super::{fault::Weight, incident::Incident};
use crate::cause_id::Trait;
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::Blame;
use crate::causes::name::unresolved::MANY_NAMES;
use crate::evidence::failure::DNS_PORT;
use crate::symptoms::Symptom;
use crate::thresholds::{MOST_CANDIDATES, SMALL_SHARE, ratio};

/// The places of the incidents that follow from an overload, each with that of its root.
pub(super) fn effects(incidents: &[Incident]) -> Vec<(usize, usize)> {
    let serious = || {
        incidents
            .iter()
            .enumerate()
            .filter(|(_, incident)| incident.is_asked() && incident.weight() > Weight::Noted)
    };
    let mut services: BTreeMap<SocketAddr, Vec<(u8, usize)>> = BTreeMap::new();
    for (place, incident) in serious().filter(|(_, incident)| !incident.is_over()) {
        let fault = &incident.lead().fault;
        let service = fault.main().service().and(fault.main().called);
        if let Some((service, depth)) = service.zip(fault.cause().id.overload()) {
            services.entry(service).or_default().push((depth, place));
        }
    }
    let mut effects = Vec::new();
    for (service, shortages) in services.into_iter().take(MOST_CANDIDATES) {
        let overloaded = || shortages.iter().map(|(_, place)| &incidents[*place]);
        let symptoms = || {
            overloaded()
                .flat_map(Incident::seen)
                .map(|(_, seen)| seen.symptom)
        };
        let servers: HashSet<&str> = symptoms().filter_map(Symptom::called_pod).collect();
        let clients: HashSet<_> = symptoms()
            .filter(|symptom| symptom.is_own_call())
            .map(|symptom| symptom.pod)
            .collect();
        let all = overloaded().map(failed).fold(0, u64::saturating_add);
        let is_reaction = |Seen { symptom, cause, .. }: Seen| {
            let is_at_replica = cause.family.has(Trait::NotServing)
                && symptom.called_pod().is_none_or(|pod| servers.contains(pod));
            let is_there = symptom.called.map_or(
                symptom.pod.is_some_and(|pod| servers.contains(pod)),
                |called| called == service,
            );
            // A search that loses a query ends with the NXDOMAIN for its previous name, whichever name it is for.
            let is_cut_search = cause.id == MANY_NAMES
                && service.port() == DNS_PORT
                && clients.contains(&symptom.pod);
            is_cut_search || is_there && (is_at_replica || cause.id.overload().is_some())
        };
        // In a flood, a few calls fail in any way, and lose their events.
        let is_stray = |Seen { symptom, cause, .. }: Seen| {
            symptom.failed > 0
                && cause.blame != Blame::Table
                && symptom.missing_name.is_none()
                && clients.contains(&symptom.pod)
                && symptom.called.is_none_or(|called| called == service)
        };
        let follows = |incident: &Incident| {
            is_reaction(incident.lead().fault.seen[0])
                && incident
                    .lead()
                    .fault
                    .symptoms()
                    .all(|symptom| symptom.called.is_none_or(|called| called == service))
                || ratio(failed(incident), all) < SMALL_SHARE
                    && incident.seen().all(|(_, seen)| is_stray(seen))
        };
        let root = shortages
            .iter()
            .max_by_key(|(depth, place)| (*depth, failed(&incidents[*place])));
        if let Some(&(_, root)) = root {
            let others = serious().filter(|(place, incident)| *place != root && follows(incident));
            effects.extend(others.map(|(place, _)| (place, root)));
        }
    }
    effects
}

fn failed(incident: &Incident) -> u64 {
    incident
        .parts
        .iter()
        .map(|part| part.fault.failed)
        .fold(0, u64::saturating_add)
}
