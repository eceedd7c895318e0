//! Adds up the harmless failures and the others, in the same groups as the counters that alerts use.

use std::{collections::BTreeMap, net::IpAddr};

use tracer_collector::export::assessment::{Assessment, Tally};
use tracer_common::{peers::Kind, tcp::Outcome};
use tracer_diagnosis::{
    causes::{
        diagnoses::{Diagnoses, Seen},
        explanation::Blame,
    },
    evidence::{Evidence, refusals::was_ending},
    link::standing::Standing,
    symptoms::{Symptom, What},
};
use tracer_model::{event::FailureKind, owner::OwnerRef};

/// Assesses the failures of the window. `peer_name` returns the label `peer` of an address.
pub fn assess(
    evidence: &Evidence,
    diagnoses: &Diagnoses,
    peer_name: impl Fn(IpAddr) -> String,
) -> Assessment {
    let mut assessment = Assessment::default();
    let mut by_address: BTreeMap<(Kind, IpAddr), Tally> = BTreeMap::new();
    let mut without_address: BTreeMap<Kind, u64> = BTreeMap::new();
    for Seen { symptom, cause, .. } in diagnoses.all() {
        let Some(kind) = kind_of(symptom).filter(|_| symptom.failed > 0) else {
            continue;
        };
        let is_harmless = match Standing::of(evidence, symptom, cause) {
            _ if cause.blame >= Blame::Node => false,
            Standing::Expected(_) | Standing::PodStarts => true,
            Standing::PodEnds => stopped_with_pod(evidence, symptom),
            Standing::Noted => cause.blame <= Blame::Nobody || is_usual(evidence, symptom),
            Standing::Fails(_) => false,
        };
        let tally = Tally {
            harmless: if is_harmless { symptom.failed } else { 0 },
            all: symptom.failed,
        };
        assessment.node.entry(kind).or_default().add(tally);
        if let Some(called) = symptom.called {
            let peer = (kind, called.ip().to_canonical());
            by_address.entry(peer).or_default().add(tally);
        } else if !is_harmless {
            *without_address.entry(kind).or_default() += symptom.failed;
        }
        if kind == Kind::Connect {
            add_dead_endpoints(&mut assessment, evidence, symptom, tally);
        }
    }
    for ((kind, address), tally) in by_address {
        // Failures without an event may be those towards any peer.
        let start = Tally {
            harmless: 0,
            all: without_address.get(&kind).copied().unwrap_or_default(),
        };
        let peer = (kind, peer_name(address));
        assessment.peers.entry(peer).or_insert(start).add(tally);
    }
    assessment
}

/// True if the calls failed only while their server ended. The alert about dead endpoints has its own time limit, so the
/// allowance must not delay it. The node probes a pod until it is gone.
fn stopped_with_pod(evidence: &Evidence, symptom: &Symptom) -> bool {
    let is_of_node = symptom.pod.is_some_and(|pod| OwnerRef::of(pod).is_host());
    let last = symptom.events.last();
    (symptom.dead.is_none() || is_of_node)
        && last.is_some_and(|of| was_ending(&evidence.counters, of))
}

/// True if such calls had failed before the window too, without a rise. Only if the server's kernel has replied: a node that loses
/// packets may have done so since before the agent started.
///
/// Requests to a Service need no such past, because only the state raises alerts about them. Those to a node do: a client may
/// call a paused node over TCP for the first time.
fn is_usual(evidence: &Evidence, symptom: &Symptom) -> bool {
    let counters = &evidence.counters;
    let is_given_up = symptom.what == What::Established(Outcome::Unanswered);
    let has_arrived = is_given_up || symptom.connect_result() == Some(Outcome::Refused);
    is_given_up && symptom.service().is_some()
        || symptom.past.filter(|_| has_arrived).is_some_and(|past| {
            let is_old = counters.age(past.all.since) > counters.snapshot.window_seconds;
            is_old && past.all.counts.failed / 2 >= symptom.failed
        })
}

/// The counter by peer that includes these failures, if one does.
fn kind_of(symptom: &Symptom) -> Option<Kind> {
    match symptom.what {
        _ if symptom.is_server_end || symptom.is_connecting() => None,
        What::Counted(FailureKind::Dns(_)) => Some(Kind::Dns),
        What::Counted(FailureKind::Connect(_)) => Some(Kind::Connect),
        // A silent connection that its client gives up is counted as unanswered, but keeps its first symptom.
        What::Established(Outcome::Unanswered | Outcome::Silent) => Some(Kind::Unanswered),
        _ => None,
    }
}

/// Behind a Service, the attempts may be counted for its address, for that of its pod, or in part for each.
fn add_dead_endpoints(
    assessment: &mut Assessment,
    evidence: &Evidence,
    symptom: &Symptom,
    tally: Tally,
) {
    let Some(pod) = symptom.pod else {
        return;
    };
    let service = symptom.peer().and_then(|peer| peer.service.as_ref());
    let behind = symptom.server.filter(|_| symptom.server != symptom.called);
    let addresses = symptom.called.into_iter().chain(behind);
    for dead in addresses.filter_map(|address| evidence.counters.dead_for(pod, address)) {
        let key = (pod.to_owned(), dead.destination.to_string());
        assessment.dead_endpoints.entry(key).or_default().add(tally);
        let named = service.map(|service| (dead.destination.to_string(), service.clone()));
        assessment.services.extend(named);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracer_diagnosis::{judge::explain, recordings};
    use tracer_model::snapshot::{DeadEndpoint, Snapshot};

    /// All addresses are on one node.
    fn assessed(recording: &str, change: impl FnOnce(&mut Snapshot)) -> Assessment {
        let (mut snapshot, failures) = recordings::load(recording);
        change(&mut snapshot);
        let evidence = &Evidence::of(&snapshot, Vec::from_iter(&failures));
        explain(evidence, |of| assess(evidence, of, |_| "n2".to_owned()))
    }

    fn towards_n2(assessment: &Assessment) -> Tally {
        assessment.peers[&(Kind::Connect, "n2".to_owned())]
    }

    #[test]
    fn a_port_scan_is_harmless_but_other_refusals_without_a_past_are_not() {
        let assessment = assessed("scan-and-restart", |_| {});
        let expected = Tally {
            harmless: 50,
            all: 58,
        };
        assert_eq!(assessment.node[&Kind::Connect], expected);
        assert_eq!(towards_n2(&assessment), expected);
    }

    #[test]
    fn long_polls_count_against_no_service_from_their_first_minute() {
        let assessment = assessed("long-polls-through-service", |_| {});
        let tally = assessment.peers[&(Kind::Unanswered, "n2".to_owned())];
        assert!(tally.all > 0 && tally.harmless == tally.all, "{tally:?}");
    }

    #[test]
    fn failures_without_events_count_against_every_peer() {
        let assessment = assessed("scan-and-restart", |snapshot| {
            let mut pods = snapshot.pods.iter();
            let mut other = pods.find(|of| of.pod.contains("scanner")).unwrap().clone();
            other.pod = "without-events".to_owned();
            other.figures.dead_endpoints.clear();
            snapshot.pods.push(other);
        });
        let expected = Tally {
            harmless: 50,
            all: 83,
        };
        assert_eq!(towards_n2(&assessment), expected);
    }

    #[test]
    fn a_dead_endpoint_is_harmless_for_a_scanner() {
        let (_, failures) = recordings::load("scan-and-restart");
        let mut scanned = failures.iter().filter(|of| of.is_failed_connect());
        let scanned = scanned.find(|of| of.pod.contains("scanner")).unwrap();
        let destination = scanned.destination.unwrap().to_string();
        let assessment = assessed("scan-and-restart", |snapshot| {
            for pod in &mut snapshot.pods {
                pod.figures.dead_endpoints.push(DeadEndpoint {
                    destination: destination.as_str().into(),
                    attempts: 3,
                    ..DeadEndpoint::default()
                });
            }
        });
        let tally = assessment.dead_endpoints[&(scanned.pod.to_string(), destination)];
        assert_eq!((tally.harmless, tally.all), (1, 1));
    }

    #[test]
    fn calls_to_a_deleted_pod_are_not_harmless() {
        let assessment = assessed("deleted-pod", |_| {});
        assert_eq!(assessment.node[&Kind::Connect].harmless, 0);
        let key = ("shop/client".to_owned(), "10.200.3.239:80".to_owned());
        let tally = assessment.dead_endpoints[&key];
        assert_eq!((tally.harmless, tally.all), (0, 8));
    }
}
