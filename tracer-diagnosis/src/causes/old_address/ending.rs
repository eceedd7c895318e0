//! A pod refuses calls while it ends, before its address goes silent. That is the start of the same fault.

use std::collections::HashMap;

use super::{DELETED_POD, ENDPOINT, ENTRY, RULE, UNCLEAR};
use crate::causes::diagnoses::{Diagnoses, of_all_nodes};
use crate::causes::explanation::PORT_CLOSED;
use crate::causes::prelude::*;
use crate::causes::proposals::{Proposals, Proposed};
use crate::symptoms::route::Role;
use crate::thresholds::{SKEW, TERMINATION_GRACE};
use crate::words::seconds_between;

/// Gives such refusals the cause of the same client's later calls to that address.
pub fn explain<'a>(diagnoses: &[Diagnoses<'a>], so_far: &Proposed<'a>) -> Proposals<'a> {
    let all = || {
        let own = of_all_nodes(diagnoses).filter(|(_, symptom, _)| symptom.is_own_call());
        own.map(|(place, symptom, own)| (place, symptom, so_far.or(&place, own)))
    };
    let is_old = |cause: &Explanation| {
        [DELETED_POD, ENTRY, RULE, ENDPOINT, UNCLEAR].contains(&cause.id)
            && cause.blame > Blame::Undecided
    };
    let later: HashMap<_, _> = (all().filter(|(.., cause)| is_old(cause)))
        .map(|(place, symptom, cause)| {
            ((place.node, symptom.pod, symptom.called), (symptom, cause))
        })
        .collect();
    let refused =
        all().filter(|(.., cause)| cause.family == PORT_CLOSED && cause.blame > Blame::Undecided);
    let found = refused.filter_map(|(place, symptom, _)| {
        let (silent, cause) = later.get(&(place.node, symptom.pod, symptom.called))?;
        // Another endpoint may have a closed port of its own.
        let server = symptom.route.as_deref()?.observed();
        let is_same = server.is_none_or(|server| {
            server.end.role == Role::Nobody || Some(server.address) == silent.server
        });
        let began = silent.first()?;
        let is_before = seconds_between(began, symptom.last()?) <= SKEW
            && seconds_between(symptom.first()?, began) <= TERMINATION_GRACE;
        (is_same && is_before).then(|| (place, (*cause).clone()))
    });
    found.collect()
}
