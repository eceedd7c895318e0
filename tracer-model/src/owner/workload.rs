//! The workload of a pod, as its name shows it.

use std::ops::RangeInclusive;

use super::OwnerRef;

/// The letters of the suffixes that Kubernetes generates for names.
const GENERATED: &str = "bcdfghjklmnpqrstvwxz2456789";

/// `NS/NAME` of its Deployment, StatefulSet or other controller. `None` if the name has no suffix of a controller.
pub fn workload_by_name(pod: &str) -> Option<&str> {
    let is_generated = |part: &str, lengths: RangeInclusive<usize>| {
        lengths.contains(&part.len()) && part.chars().all(|c| GENERATED.contains(c))
    };
    let (owner, last) = pod
        .rsplit_once('-')
        .filter(|_| OwnerRef::of(pod).is_pod())?;
    match owner.rsplit_once('-') {
        Some((deployment, hash)) if is_generated(hash, 6..=10) && is_generated(last, 5..=5) => {
            Some(deployment)
        }
        _ => (is_generated(last, 5..=5) || last.parse::<u16>().is_ok()).then_some(owner),
    }
}
