//! Counts queries per second, and by the number of other queries in flight. A limit shows as a ceiling in one of the two.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    net::IpAddr,
};

use tracer_common::dns::share_of;
use tracer_model::facts::{QueryLoad, QueryResult};

use super::{DEPTH, Queries, groups::Counted};

const SECOND_NS: u64 = 1_000_000_000;
/// A client's load is counted for at most this many servers.
const MOST_SERVERS: usize = 3;
/// Maximum number of rows by queries in flight. The rows with the most queries in flight are kept.
const MOST_STEPS: usize = 64;

/// True for a failed query, except a contradicted one. At a server, a failure does not count if its upstream query has
/// failed too.
fn is_failed(counted: &Counted) -> bool {
    counted.result.is_failure()
        && counted.result != QueryResult::Contradicted
        && counted
            .forwarded
            .is_none_or(|upstream| !upstream.result.is_failure())
}

impl Queries {
    /// `queries`: those of one pod and side, the oldest first.
    pub(super) fn loads(&self, queries: &[Counted], unix_ns: u64) -> Vec<QueryLoad> {
        let peer =
            |counted: &Counted| (!counted.query.is_at_server()).then_some(counted.query.peer);
        let failing: BTreeSet<Option<IpAddr>> = queries
            .iter()
            .filter(|counted| is_failed(counted))
            .map(peer)
            .collect();
        let load = |at: Option<IpAddr>| {
            let own: Vec<&Counted> = queries
                .iter()
                .filter(|counted| peer(counted) == at)
                .collect();
            QueryLoad {
                peer: at,
                seconds: self.seconds(&own, unix_ns),
                in_flight: in_flight(&own),
            }
        };
        failing.into_iter().take(MOST_SERVERS).map(load).collect()
    }

    fn seconds(&self, queries: &[&Counted], unix_ns: u64) -> Vec<[u64; 3]> {
        let second = |counted: &Counted| (counted.query.at_ns + unix_ns) / SECOND_NS;
        // An empty answer for AAAA is usual. It counts as a failure only if the answer for A is empty too.
        let question = |counted: &Counted| (second(counted), counted.query.ends[DEPTH]);
        let empty = queries
            .iter()
            .filter(|counted| is_failed(counted) && counted.result == QueryResult::Empty);
        let empty: BTreeSet<_> = empty.map(|counted| question(counted)).collect();
        let mut seconds = Steps::default();
        for counted in queries {
            let is_empty =
                counted.result == QueryResult::Negative && empty.contains(&question(counted));
            seconds.add(second(counted), is_failed(counted) || is_empty);
        }
        let share = share_of(queries[0].query.asker.key.net_cookie);
        // Queries that still wait are missing too.
        let own = (self.waiting.values().flatten())
            .filter(|query| query.asker.key == queries[0].query.asker.key)
            .filter(|query| query.is_at_server() == queries[0].query.is_at_server());
        let decided_ns = own
            .map(|query| query.at_ns)
            .fold(queries[queries.len() - 1].query.at_ns, u64::min);
        let gaps = self
            .gaps
            .iter()
            .filter(|(gap_share, _)| gap_share.is_none_or(|number| number == share));
        let is_whole = |[second, ..]: &[u64; 3]| {
            let start = (second * SECOND_NS).saturating_sub(unix_ns);
            let end = start + SECOND_NS;
            start >= queries[0].query.at_ns
                && end <= decided_ns
                && gaps
                    .clone()
                    .all(|(_, gap)| gap.end <= start || gap.start >= end)
        };
        seconds.rows().filter(is_whole).collect()
    }
}

fn in_flight(queries: &[&Counted]) -> Vec<[u64; 3]> {
    let (mut steps, mut ends) = (Steps::default(), BinaryHeap::new());
    for counted in queries {
        while ends
            .peek()
            .is_some_and(|Reverse(end)| *end <= counted.query.at_ns)
        {
            ends.pop();
        }
        steps.add(ends.len() as u64, is_failed(counted));
        if !is_failed(counted) {
            ends.push(Reverse(counted.query.end_ns));
        }
    }
    let mut rows: Vec<[u64; 3]> = steps.rows().collect();
    // The rows with the fewest queries in flight are merged into one.
    let lowest = rows.len().saturating_sub(MOST_STEPS);
    let sum = |all: [u64; 3], row: [u64; 3]| [0, all[1] + row[1], all[2] + row[2]];
    let sum = rows.drain(..lowest).reduce(sum);
    sum.into_iter().chain(rows).collect()
}

/// The numbers of successful and failed queries, by second or by queries in flight.
#[derive(Default)]
struct Steps(BTreeMap<u64, [u64; 2]>);

impl Steps {
    fn add(&mut self, step: u64, is_failed: bool) {
        self.0.entry(step).or_default()[usize::from(is_failed)] += 1;
    }

    fn rows(self) -> impl Iterator<Item = [u64; 3]> {
        (self.0.into_iter()).map(|(step, [worked, failed])| [step, worked, failed])
    }
}
