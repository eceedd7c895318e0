//! Sums that cannot overflow.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The sums of some counts by key, the largest first.
pub(super) fn ranked<T: Ord>(counts: impl Iterator<Item = (T, u64)>) -> Vec<(T, u64)> {
    let mut sums = BTreeMap::new();
    for (key, count) in counts {
        let sum: &mut u64 = sums.entry(key).or_default();
        *sum = sum.saturating_add(count);
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, sum)| Reverse(*sum));
    sums
}

pub(super) fn sum(counts: impl Iterator<Item = u64>) -> u64 {
    counts.fold(0, u64::saturating_add)
}
