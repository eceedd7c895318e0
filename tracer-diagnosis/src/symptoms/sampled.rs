//! The failed connects of each server, if some events are missing. The events that are left may be a few of thousands of servers, so
//! the kernel's counters by server decide.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::{count::sum, symptom::Symptom};
use crate::evidence::Evidence;

/// Sets `failed` of these symptoms to the counters of their servers. One without a counter keeps the number of its events.
/// Returns true if the pod is known to have failed at other servers too.
pub(super) fn use_counters(evidence: &Evidence, blank: &Symptom, symptoms: &mut [Symptom]) -> bool {
    let Some((pod, result)) = blank.pod.zip(blank.connect_result()) else {
        return false;
    };
    if blank.still_waiting.is_some() || symptoms[0].is_pod_replaced {
        return false;
    }
    let own = evidence.rows.connects(pod).filter(|of| !of.pod_replaced);
    let mut counters: BTreeMap<SocketAddr, u64> = own
        .filter_map(|of| Some((of.called, *of.failed.get(result.name())?)))
        .collect();
    if counters.is_empty() {
        return false;
    }
    let mut servers: BTreeMap<_, Vec<&mut Symptom>> = BTreeMap::new();
    for symptom in symptoms {
        // If a BPF program translates a Service at the socket, the counters have the backend.
        let mut addresses = symptom.called.into_iter().chain(symptom.server);
        let counted = addresses.find(|at| counters.contains_key(at));
        servers.entry(counted).or_default().push(symptom);
    }
    let has_uncounted = servers.remove(&None).is_some();
    for (address, symptoms) in servers {
        let counted = address.and_then(|at| counters.remove(&at));
        let recorded = sum(symptoms.iter().map(|of| of.failed));
        scale(symptoms, recorded.max(counted.unwrap_or_default()));
    }
    has_uncounted || !counters.is_empty()
}

/// Divides a count among symptoms, in proportion to their `failed`. The sum is exact.
pub(super) fn scale(symptoms: Vec<&mut Symptom>, count: u64) {
    let all: u128 = symptoms.iter().map(|of| u128::from(of.failed)).sum();
    let share = |part: u128| (part * u128::from(count) / all.max(1)) as u64;
    let mut before = 0;
    for symptom in symptoms {
        let until = before + u128::from(symptom.failed);
        (symptom.failed, before) = (share(until) - share(before), until);
    }
}
