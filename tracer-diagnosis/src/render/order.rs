//! The order of many findings: those that go on first, and of those the most harmful.
//!
//! The judge's order answers which fault explains the question. With many faults, the reader asks which to repair first.

use std::cmp::Reverse;
use std::collections::HashSet;

use crate::link::fault::Weight;
use crate::thresholds::{FEW, MOST_CALLS, OUTAGE_SHARE, ratio};
use crate::verdict::finding::Finding;

/// From so many findings that need action on, a verdict has many.
const MANY: usize = 4;

/// In the order in which findings are shown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    Running,
    Over,
    NeedsNoAction,
}

impl Status {
    pub(super) fn of(finding: &Finding) -> Self {
        if finding.weight <= Weight::Few {
            Self::NeedsNoAction
        } else if finding.is_over {
            Self::Over
        } else {
            Self::Running
        }
    }
}

pub(super) fn are_many(findings: &[Finding]) -> bool {
    findings.iter().filter(|of| of.weight > Weight::Few).count() >= MANY
}

/// `is_specific`: the question is about some pods. The judge has then put their own trouble first.
pub(super) fn sort(findings: &mut [Finding], is_specific: bool) {
    if !are_many(findings) {
        return;
    }
    findings.sort_by_key(Status::of);
    if is_specific {
        return;
    }
    let (status, weight) = (Status::of(&findings[0]), findings[0].weight);
    let end = findings.partition_point(|of| of.weight > Weight::Few);
    let findings = &mut findings[..end];
    findings.sort_by_cached_key(|of| (Status::of(of), Reverse(harm(of))));
    // Findings with the same headline must not push the others down.
    let mut seen = HashSet::new();
    findings.sort_by_cached_key(|of| (Status::of(of), !seen.insert(of.headline.clone())));
    // The first finding gives the verdict its state, which stays the judge's.
    let leads = |of: &Finding| Status::of(of) == status && of.weight == weight;
    if let Some(first) = findings.iter().position(leads) {
        findings[..=first].rotate_right(1);
    }
}

/// A sick node, then outages, then warnings. Within each: clients that lose most calls, more pods, more failures.
fn harm(finding: &Finding) -> (u8, bool, usize, u64) {
    let effects = finding.effects.iter().filter(|of| !of.is_over);
    let totals = finding
        .totals
        .iter()
        .chain(effects.clone().flat_map(|of| &of.totals));
    let failed = totals
        .clone()
        .map(|of| of.failed)
        .fold(0, u64::saturating_add);
    // Open connections that get no answer have no count of attempts.
    let shares = totals.map(|of| {
        let attempts = of.attempts_since_first_failure.or(of.attempts);
        attempts.map_or(1.0, |attempts| ratio(of.failed, attempts))
    });
    let share = shares.fold(0.0, f64::max);
    let class = match finding.weight {
        Weight::Node => 3,
        Weight::Elsewhere if failed >= FEW && share >= OUTAGE_SHARE => 2,
        Weight::Warning => 1,
        _ => 0,
    };
    let pods: HashSet<&String> = finding
        .pods
        .iter()
        .chain(effects.flat_map(|of| &of.pods))
        .collect();
    (
        class,
        failed >= FEW && share >= MOST_CALLS,
        pods.len(),
        failed,
    )
}
