//! Which policies stop the calls. No policy is blamed for certain while a part of the rules is unknown.

use std::time::SystemTime;

use tracer_model::change::Change;
use tracer_model::{
    change::Object as Changed,
    directory::{Policy, PolicyCheck, PolicyEffect},
    event::CiliumDrop,
    flow::Side,
};

use crate::causes::prelude::*;
use crate::thresholds::POLICY_ENFORCED;
use crate::words::seconds_between;

/// The policies that stop the calls.
#[derive(Clone, Debug, Default)]
pub struct Decision<'a> {
    /// Those that only the kubectl plugin knows.
    pub read: Vec<&'a Policy>,
    /// NetworkPolicies that the agent has found.
    pub standard: Vec<&'a str>,
    /// True for a deny rule, false for a missing allow.
    pub is_deny: bool,
    /// True if they are only candidates.
    pub is_likely: bool,
    /// The pod that they select, if they were read.
    pub check: Option<&'a PolicyCheck>,
}

impl<'a> Decision<'a> {
    /// `None` if no policy is known to stop them. The names may be missing if Cilium reports that one does.
    pub fn of(evidence: &Evidence<'a>, symptom: &Symptom<'a>) -> Option<Self> {
        let (checks, standard) = (symptom.policy_checks(evidence), symptom.policies());
        let reason = symptom.cilium_drop();
        if reason.is_some_and(|of| !of.is_policy()) {
            return None;
        }
        let is_deny = reason.map(|of| of.reason == CiliumDrop::DENIED);
        let mut decision = if checks.is_empty() {
            Self {
                standard: standard.iter().map(String::as_str).collect(),
                is_deny: is_deny == Some(true),
                is_likely: !symptom.policy_kinds().is_empty(),
                ..Self::default()
            }
        } else {
            // The client's policies come first on the way.
            let mut all = checks
                .iter()
                .map(|check| Self::at(check, standard, is_deny, symptom.last()));
            let named = all.clone().find(|of| of.names().next().is_some());
            named.or_else(|| all.next())?
        };
        decision.is_likely |= reason.is_none() && has_worked_under(evidence, symptom, standard);
        (reason.is_some() || decision.names().next().is_some()).then_some(decision)
    }

    /// `is_deny`: Cilium's reason, if it is known. `last`: the time of the last failure.
    fn at(
        check: &'a PolicyCheck,
        standard: &'a [String],
        is_deny: Option<bool>,
        last: Option<SystemTime>,
    ) -> Self {
        use PolicyEffect::{Allows, Denies, Isolates, MayAllow, MayDeny, Unknown};
        let with = |effects: &[PolicyEffect]| -> Vec<&Policy> {
            // A later policy may be the repair.
            let is_later = |of: &Policy| {
                of.time
                    .map(|at| *at)
                    .zip(last)
                    .is_some_and(|(created, last)| created > last)
            };
            let all = check.selecting.iter().filter(|of| !is_later(of));
            all.filter(|of| effects.contains(&of.effect)).collect()
        };
        let has = |effects: &[PolicyEffect]| !with(effects).is_empty();
        let has_unknown = check.incomplete || has(&[Unknown]);
        let decision = Self {
            check: Some(check),
            ..Self::default()
        };
        if is_deny.unwrap_or(has(&[Denies])) {
            let read = with(if has(&[Denies]) {
                &[Denies]
            } else {
                &[MayDeny, Unknown]
            });
            return Self {
                is_deny: true,
                is_likely: !has(&[Denies]),
                read,
                ..decision
            };
        }
        let mut read = with(&[Isolates, MayAllow, MayDeny]);
        // The agent has compared the NetworkPolicies as they were at the drop.
        let is_cleared = |of: &Policy| {
            of.is_standard() && !standard.is_empty() && !standard.contains(&of.policy)
        };
        let has_standard = read.iter().any(|of| of.is_standard());
        read.retain(|of| !of.only_adds && !is_cleared(of));
        // The user may lack the right to read them, or one may be gone by now.
        let namespace = check
            .call
            .pod
            .split_inclusive('/')
            .next()
            .unwrap_or_default();
        let is_listed = |name: &str| read.iter().any(|of| of.is_standard() && of.policy == name);
        let standard: Vec<&str> = standard.iter().map(String::as_str).collect();
        let may_allow = has_standard && !standard.iter().any(|name| is_listed(name));
        let mut standard = standard;
        standard.retain(|name| name.starts_with(namespace) && !has_standard);
        if is_deny.is_none() && (may_allow || has(&[Allows])) {
            return decision;
        }
        let is_open = |of: &&Policy| !of.is_standard() && of.effect != Isolates;
        read.sort_by_key(|of| of.patterns.is_empty());
        Self {
            is_likely: has_unknown || is_deny.is_none() && read.iter().any(is_open),
            read,
            standard,
            ..decision
        }
    }

    /// `NS/NAME` of each policy, or `NAME`.
    pub fn names(&self) -> impl Iterator<Item = &'a str> + Clone {
        let read = self.read.iter().map(|of| &*of.policy);
        read.chain(self.standard.iter().copied())
    }
}

/// True if the same calls were answered long after these policies had last changed, and before the first drop.
fn has_worked_under(evidence: &Evidence, symptom: &Symptom, policies: &[String]) -> bool {
    let changes = evidence.facts().changes.iter().filter(|of| {
        matches!(&of.object, Changed::NetworkPolicy { policy, .. } if policies.contains(policy))
    });
    let times = changes.map(Change::last).max().zip(symptom.first());
    let client = symptom.packet().and_then(Failure::host);
    let mut flows = evidence.counters.snapshot.flows.iter();
    times.is_some_and(|(edited, first)| seconds_between(edited, first) > POLICY_ENFORCED)
        && flows.any(|flow| {
            let is_same = match flow.side {
                Side::Client => Some(&*flow.pod) == symptom.pod && flow.called() == symptom.called,
                Side::Server => {
                    Some((&*flow.pod, flow.port)) == symptom.served_at()
                        && Some(flow.address) == client
                }
            };
            is_same && flow.traffic.answers > 0
        })
}
