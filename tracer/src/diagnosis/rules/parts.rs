//! Failures of one kind with several causes at the same time: the most frequent cause does not explain the others.

use std::collections::BTreeMap;

use super::shared::FEW;
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::Failure;
use crate::diagnosis::finding::Finding;

/// So many failures with another cause get a finding of their own.
const OWN: usize = 3;

/// One finding for each reason for which this node dropped packets of these failures, the most frequent first, and one for
/// those without a reason. `counted`: how many failures there are, also without an event.
pub(super) fn by_reason(
    facts: &Facts,
    failures: &[&Failure],
    counted: u64,
    finding: impl Fn(&Facts, &[&Failure]) -> Option<Finding>,
) -> Vec<Finding> {
    each(facts, failures, counted, || parts(facts, failures), finding)
}

/// The same for each server that was asked.
pub(super) fn by_server(
    facts: &Facts,
    failures: &[&Failure],
    counted: u64,
    finding: impl Fn(&Facts, &[&Failure]) -> Option<Finding>,
) -> Vec<Finding> {
    let divide = || {
        let mut servers: BTreeMap<_, Vec<&Failure>> = BTreeMap::new();
        for failure in failures {
            servers.entry(&failure.towards).or_default().push(failure);
        }
        servers.into_values().collect()
    };
    each(facts, failures, counted, divide, finding)
}

fn each<'a>(
    facts: &Facts,
    failures: &[&Failure],
    counted: u64,
    divide: impl FnOnce() -> Vec<Vec<&'a Failure>>,
    finding: impl Fn(&Facts, &[&Failure]) -> Option<Finding>,
) -> Vec<Finding> {
    // Only events can be divided. A few may be on their way, or have left the window before their counts.
    let is_complete = 10 * failures.len() as u64 >= 9 * counted;
    let mut parts = if is_complete { divide() } else { Vec::new() };
    let rest = parts.extract_if(.., |part| part.len() < OWN);
    let rest: Vec<&Failure> = rest.flatten().collect();
    if rest.len() >= OWN {
        parts.push(rest);
    }
    for part in &mut parts {
        part.sort_by(|a, b| a.time.cmp(&b.time));
    }
    parts.sort_by_key(|part| std::cmp::Reverse(part.len()));
    // Parts that are each too small to matter may matter together.
    if parts.len() < 2 || (parts[0].len() as u64) < FEW {
        return finding(facts, failures).into_iter().collect();
    }
    let of_part = |part: &Vec<&Failure>| {
        finding(
            &Facts {
                part: Some(part),
                ..*facts
            },
            part,
        )
    };
    parts.iter().filter_map(of_part).take(facts.most).collect()
}

fn parts<'a>(facts: &Facts<'a>, failures: &[&'a Failure]) -> Vec<Vec<&'a Failure>> {
    // Not every dropped packet has an event, so the connections of one client to one server are judged together.
    let mut flows: BTreeMap<_, Vec<&Failure>> = BTreeMap::new();
    for failure in failures {
        let own = failure.drop_reason.as_ref().map(ToString::to_string);
        let flow = (own, &failure.namespace, &failure.pod, &failure.towards);
        flows.entry(flow).or_default().push(failure);
    }
    let mut reasons: BTreeMap<_, Vec<&Failure>> = BTreeMap::new();
    for ((own, ..), flow) in flows {
        let drop = facts.dropped(&flow).map(|why| why.drop);
        let reason = own.or_else(|| Some(drop?.drop_reason.as_ref()?.to_string()));
        // The full queues of two servers are two causes.
        let socket = drop
            .filter(|drop| drop.is_dropped_by_server())
            .map(|drop| &drop.towards);
        reasons.entry((reason, socket)).or_default().extend(flow);
    }
    reasons.into_values().collect()
}
