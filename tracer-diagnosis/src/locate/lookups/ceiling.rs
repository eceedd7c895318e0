//! Finds a limit: the queries that work stay at a ceiling, however many are sent. With random loss, they would rise and fall with
//! those that are sent.

use std::collections::BTreeMap;

use tracer_model::facts::QueryLoad;

use super::{compare::Row, sum};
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
    in_flight(&worst.in_flight)
        .or_else(|| rate(&worst.seconds))
        .or_else(|| rate(&together))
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

/// Compares two models of the queries that work in each second: up to a ceiling, and the same share.
fn rate<'a>(seconds: &[Step]) -> Option<Shared<'a>> {
    let failing = seconds.iter().filter(|of| of[2] > 0);
    let mut worked: Vec<u64> = failing.map(|of| of[1]).collect();
    worked.sort_unstable();
    let ceiling = *worked
        .get(worked.len() / 2)
        .filter(|_| worked.len() >= PATTERN)?;
    let all = tally(seconds.iter());
    let share = 1.0 - ratio(all.failed, all.all);
    let error = |expected: &dyn Fn(f64) -> f64| -> f64 {
        let of_second = |[_, worked, failed]: &Step| {
            (*worked as f64 - expected(*worked as f64 + *failed as f64)).abs()
        };
        seconds.iter().map(of_second).sum()
    };
    let (limited, lossy) = (
        error(&|sent| sent.min(ceiling as f64)),
        error(&|sent| sent * share),
    );
    // Counts by second are off by one.
    let fits = (limited * CEILING_FITS_BETTER).max(worked.len() as f64) < lossy;
    (fits && ceiling > 0 && all.failed >= FEW).then_some(Shared {
        property: Property::Rate(ceiling),
        inside: [all.failed, all.all],
        outside: [0, 0],
    })
}
