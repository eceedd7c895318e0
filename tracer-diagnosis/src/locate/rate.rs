//! Tells a limit on calls a second from random loss.
//!
//! The load must vary, because both look the same under a steady load.

use super::tally::Tally;
use crate::thresholds::{CEILING_FITS_BETTER, FEW, PATTERN, ratio};

/// A step, such as a second, the calls that worked at it, and those that failed.
pub(super) type Step = [u64; 3];

pub(super) fn tally<'s>(steps: impl Iterator<Item = &'s Step>) -> Tally {
    steps.fold(Tally::default(), |sum, [_, worked, failed]| Tally {
        failed: sum.failed.saturating_add(*failed),
        all: sum.all.saturating_add(*worked).saturating_add(*failed),
    })
}

/// Compares two models of the calls that work in each second: up to a ceiling, and the same share. Returns the error of the
/// first as a part of the other's, and the ceiling.
pub(super) fn ceiling(seconds: &[Step]) -> Option<(f64, u64)> {
    let failing: Vec<Step> = seconds.iter().copied().filter(|of| of[2] > 0).collect();
    let mut worked: Vec<u64> = failing.iter().map(|of| of[1]).collect();
    worked.sort_unstable();
    let ceiling = *worked
        .get(worked.len() / 2)
        .filter(|_| worked.len() >= PATTERN)?;
    let surplus = |expected: &dyn Fn(f64) -> f64, [_, worked, failed]: &Step| {
        *worked as f64 - expected(*worked as f64 + *failed as f64)
    };
    // A load that hardly passes the ceiling shows it only by how the failing seconds differ.
    let is_pressed = failing.iter().any(|of| of[2] >= ceiling / 2);
    let compared = if is_pressed { seconds } else { &failing };
    let own = tally(compared.iter());
    let share = 1.0 - ratio(own.failed, own.all);
    let lossy = compared
        .iter()
        .map(|of| surplus(&|sent| sent * share, of).abs());
    let lossy: f64 = lossy.sum();
    // A limit has its own seconds, so a burst can use up a part of the next one. A shortfall says less than a surplus.
    let limited = seconds
        .iter()
        .map(|of| surplus(&|sent| sent.min(ceiling as f64), of));
    let limited: f64 = limited.map(|of| of.max(-of / 2.0)).sum();
    // Counts by second are off by one.
    let fits = (limited * CEILING_FITS_BETTER).max(worked.len() as f64) < lossy;
    let all = tally(seconds.iter());
    (fits && ceiling > 0 && all.failed >= FEW).then_some((limited / lossy, ceiling))
}
