//! The ledger in a verdict.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tracer_model::past::Counts;

use crate::judge::ledger::{Ends, Ledger, Peer, Row};
use crate::verdict::{calls::Calls, finding::Finding};
use crate::words::{count, list};

/// Most rows of a verdict.
const ROWS: usize = 20;

/// The rows in which not every call was served, the worst first.
pub(super) fn rows(ledger: &Ledger) -> Vec<Calls> {
    let mut rows: Vec<_> = ledger
        .rows()
        .filter(|(_, row)| row.unserved() > 0)
        .collect();
    rows.sort_by_key(|(_, row)| Reverse((row.unexplained, row.failed, row.unserved())));
    rows.into_iter().take(ROWS).map(calls).collect()
}

/// See [`Verdict::failing_rows`](crate::Verdict::failing_rows).
pub(super) fn failing(ledger: &Ledger) -> BTreeMap<(String, String), Counts> {
    let mut sums: BTreeMap<_, Counts> = BTreeMap::new();
    let rows = ledger.rows();
    for ((node, pod, _), row) in
        rows.filter(|((.., peer), row)| row.failed > 0 && !matches!(peer, Peer::Dns(_)))
    {
        let sum = sums.entry((node.to_owned(), pod.to_owned())).or_default();
        *sum = sum.plus(Counts {
            answered: row.served,
            ..Counts::failed(row.failed)
        });
    }
    sums
}

fn calls(((node, pod, peer), row): (Ends, &Row)) -> Calls {
    let (caller, server) = match peer {
        Peer::Dns(_) => (pod.to_owned(), Some("dns".to_owned())),
        Peer::Server(address) => (pod.to_owned(), address.map(|address| address.to_string())),
        Peer::Client(address, _) => (address.to_string(), Some(pod.to_owned())),
    };
    Calls {
        node: node.to_owned(),
        caller,
        server,
        seen: row.seen,
        served: row.served,
        waiting: row.waiting,
        corrected: row.corrected.clone(),
        expected: row.expected,
        failed: row.failed,
        unexplained: row.unexplained,
        sampled: row.is_cut,
    }
}

/// The corrections and declarations on which a `fine` rests, unless a finding shows them.
pub(super) fn corrections(ledger: &Ledger, findings: &[Finding]) -> Option<String> {
    const EXPECTED: &str = "declared as expected";
    let mut sums: BTreeMap<&str, u64> = BTreeMap::new();
    for (_, row) in ledger.rows() {
        for (name, count) in row.corrected.iter().chain([(&EXPECTED, &row.expected)]) {
            let sum = sums.entry(name).or_default();
            *sum = sum.saturating_add(*count);
        }
    }
    sums.retain(|name, sum| {
        let shows = |of: &Finding| of.cause == *name || *name == EXPECTED && of.expected.is_some();
        *sum > 0 && !findings.iter().any(shows)
    });
    let parts = sums
        .iter()
        .map(|(name, sum)| format!("{} ({name})", count(*sum)));
    (!sums.is_empty()).then(|| format!("failures that do not count: {}", list(parts)))
}
