//! Finds a limit: the queries that work stay at a ceiling, however many are sent. With random loss, they would rise and fall with
//! those that are sent.

use std::collections::BTreeMap;

use tracer_model::facts::QueryLoad;

use super::{counts::sum, row::Row};
use crate::locate::tally::Tally;
use crate::symptoms::lookups::{Property, Shared};
use crate::thresholds::{CEILING_FITS_BETTER, FEW, NEARLY_ALL, PATTERN, ratio};

/// A step, the queries that worked at it, and those that failed.
type Step = [u64; 3];

/// `rows`: those of the servers that fail.
pub(super) fn find<'a>(rows: &[Row<'a>]) -> Option<Shared<'a>> {
    let mut loads: Vec<&QueryLoad> = Vec::new();
    for row in rows.iter().filter(|of| of.fails) {
        let own = row
            .sample
            .loads
            .iter()
            .find(|of| of.peer.is_none() || of.peer == row.group.peer);
        loads.extend(own.filter(|own| loads.iter().all(|of| !std::ptr::eq(*of, *own))));
    }
    loads.sort_by_cached_key(|of| std::cmp::Reverse(tally(of.in_flight.iter()).failed));
    let worst = loads.first()?;
    // The replicas of a server may share the limit of their upstream server.
    let sharing = loads
        .iter()
        .filter(|of| of.peer.is_some() && of.peer == worst.peer);
    let mut together: BTreeMap<u64, (usize, Step)> = BTreeMap::new();
    for [second, worked, failed] in sharing.clone().flat_map(|of| &of.seconds) {
        let (loads, all) = together.entry(*second).or_default();
        (*loads, *all) = (
            *loads + 1,
            [
                *second,
                all[1].saturating_add(*worked),
                all[2].saturating_add(*failed),
            ],
        );
    }
    let together = together
        .into_values()
        .filter(|(loads, _)| *loads == sharing.clone().count());
    let together: Vec<Step> = together.map(|(_, step)| step).collect();
    let rates = [rate(&worst.seconds), rate(&together)]
        .into_iter()
        .flatten();
    let best = || Some(rates.min_by(|one, other| one.0.total_cmp(&other.0))?.1);
    in_flight(&worst.in_flight).or_else(best)
}

fn tally<'s>(steps: impl Iterator<Item = &'s Step> + Clone) -> Tally {
    let failed = sum(steps.clone().map(|of| of[2]));
    Tally {
        failed,
        all: sum(steps.map(|of| of[1])).saturating_add(failed),
    }
}

/// Nearly all failures come at the highest steps, which hardly any query gets beyond.
fn in_flight<'a>(steps: &[Step]) -> Option<Shared<'a>> {
    let all = tally(steps.iter());
    let from = |least: u64| tally(steps.iter().filter(|of| of[0] >= least));
    let mut limits = steps.iter().rev().map(|of| of[0]);
    let limit = limits.find(|limit| ratio(from(*limit).failed, all.failed) >= NEARLY_ALL)?;
    let (inside, outside) = (from(limit), tally(steps.iter().filter(|of| of[0] < limit)));
    // A socket sees a query a moment before the server counts it, and its answer a moment later.
    let beyond = from(limit.saturating_add(2 + limit / 5));
    let is_ceiling = ratio(beyond.all, inside.all) <= 1.0 - NEARLY_ALL;
    // A resolver's second query comes while its first is in flight.
    let most = steps
        .iter()
        .filter(|of| of[0] >= limit)
        .max_by_key(|of| of[2])?[0];
    (limit > 1 && inside.failed >= FEW && is_ceiling && inside.fails_more_than(outside)).then_some(
        Shared {
            property: Property::InFlight(most),
            inside: [inside.failed, inside.all],
            outside: [outside.failed, outside.all],
        },
    )
}

/// Compares two models of the queries that work in each second: up to a ceiling, and the same share. Returns the error of the
/// first as a part of the other's.
fn rate<'a>(seconds: &[Step]) -> Option<(f64, Shared<'a>)> {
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
    let group = Shared {
        property: Property::Rate(ceiling),
        inside: [all.failed, all.all],
        outside: [0, 0],
    };
    (fits && ceiling > 0 && all.failed >= FEW).then_some((limited / lossy, group))
}
