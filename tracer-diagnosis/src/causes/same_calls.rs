//! One fault can make the calls of a client to one address fail in several ways. Each way gets the cause that says most.

use std::collections::HashMap;

use super::diagnoses::{Diagnoses, of_all_nodes};
use super::explanation::{PORT_CLOSED, UNKNOWN};
use super::old_address::{DELETED_POD, ENDPOINT, UNCLEAR};
use super::outside;
use super::proposals::{Proposals, Proposed};
use crate::causes::prelude::*;
use crate::symptoms::route::Role;
use crate::thresholds::{SKEW, TERMINATION_GRACE};
use crate::words::seconds_between;

type Known<'s, 'a> = (&'s Symptom<'a>, &'s Explanation<'a>);

/// This pass comes last.
pub fn explain<'a>(diagnoses: &[Diagnoses<'a>], so_far: &Proposed<'a>) -> Proposals<'a> {
    let all = || {
        let all = of_all_nodes(diagnoses)
            .map(|(place, symptom, own)| (place, symptom, so_far.or(&place, own)));
        all.filter(|(_, symptom, cause)| symptom.is_own_call() && cause.blame > Blame::Nobody)
    };
    let mut best: HashMap<_, Known> = HashMap::new();
    for (place, symptom, cause) in all() {
        if cause.id.old_address().is_some()
            || is_refused_lookup((symptom, cause))
            || is_ignored_outside((symptom, cause))
        {
            let known = best
                .entry((place.node, symptom.pod, symptom.called))
                .or_insert((symptom, cause));
            if cause.id.old_address() > known.1.id.old_address() {
                *known = (symptom, cause);
            }
        }
    }
    let found = all().filter_map(|(place, symptom, cause)| {
        let (own, other) = (
            (symptom, cause),
            *best.get(&(place.node, symptom.pod, symptom.called))?,
        );
        let is_same = is_start(own, other)
            || says_less(own, other)
            || is_rate_limited(own, other)
            || is_retried(own, other);
        (is_same && has_same_server(symptom, other.0)).then(|| (place, other.1.clone()))
    });
    found.collect()
}

/// False if the calls went to another endpoint, which may have a fault of its own.
fn has_same_server(own: &Symptom, other: &Symptom) -> bool {
    let server = |symptom: &Symptom| Some(symptom.route.as_deref()?.observed()?.address);
    let is_deleted = (own.route.as_deref())
        .and_then(|route| route.observed())
        .is_some_and(|server| server.end.role == Role::Nobody);
    is_deleted
        || server(own)
            .zip(server(other))
            .is_none_or(|(own, other)| own == other)
}

/// A pod refuses calls while it ends, before its address goes silent.
fn is_start((own, cause): Known, (other, theirs): Known) -> bool {
    let times = own.first().zip(own.last()).zip(other.first());
    let is_refused = own.connect_result() == Some(Outcome::Refused)
        || own.lookup_cause() == Some(dns::Cause::PortUnreachable);
    (cause.family == PORT_CLOSED || cause.id == UNKNOWN && is_refused)
        && theirs.id.old_address().is_some()
        && times.is_some_and(|((first, last), silent)| {
            seconds_between(silent, last) <= SKEW
                && seconds_between(first, silent) <= TERMINATION_GRACE
        })
}

/// New calls that failed only briefly in this way do not show who keeps the address.
fn says_less((own, cause): Known, (_, theirs): Known) -> bool {
    [DELETED_POD, UNCLEAR].contains(&cause.id)
        && theirs.id == ENDPOINT
        && !matches!(own.what, What::Established(_))
}

/// A host sends only about one ICMP error a second, so it seems to ignore the other datagrams for its closed port.
fn is_rate_limited((own, cause): Known, other: Known) -> bool {
    cause.id.has(Trait::OnlySilence)
        && own.lookup_cause() == Some(dns::Cause::NoAnswer)
        && is_refused_lookup(other)
}

/// A server that ignores some SYNs fails some connects, and only delays others.
fn is_retried((own, cause): Known, other: Known) -> bool {
    cause.id == UNKNOWN && own.counted() == Some(FailureKind::SynLost) && is_ignored_outside(other)
}

fn is_ignored_outside((symptom, cause): Known) -> bool {
    cause.id == outside::SILENT && symptom.connect_result().is_some()
}

fn is_refused_lookup((symptom, cause): Known) -> bool {
    symptom.lookup_cause() == Some(dns::Cause::PortUnreachable)
        && (cause.family == PORT_CLOSED || cause.id == outside::REFUSES)
}
