//! Gives each failure to the finding that has its row, so that none is in two totals. A failure may come before its finding,
//! and a later look may give its row to another finding. So the ledger keeps the failures of the last window.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    time::Duration,
};

use super::{
    active::ActiveFinding,
    clock::Moment,
    failed::Failed,
    rows::{Claim, Peer},
};

/// The default window, and the time between two readings of the kernel's counters.
const RECENT: Duration = Duration::from_secs(70);
/// Most entries.
pub const MOST: usize = 20_000;

/// The recent failures, oldest first.
#[derive(Debug, Default)]
pub struct Ledger {
    entries: VecDeque<Entry>,
    /// True if the limit has removed failures that no finding had.
    has_lost: bool,
}

#[derive(Debug)]
struct Entry {
    at: Moment,
    failed: Failed,
    /// The number of the finding that has them.
    finding: Option<u64>,
}

impl Ledger {
    /// Adds new failures, and forgets the old ones.
    pub fn add(&mut self, at: Moment, new: Vec<Failed>) {
        self.entries.retain(|entry| at.since(entry.at) <= RECENT);
        self.has_lost &= !self.entries.is_empty();
        let finding = None;
        self.entries.extend(new.into_iter().map(|failed| Entry {
            at,
            failed,
            finding,
        }));
        let excess = self.entries.len().saturating_sub(MOST);
        self.has_lost |= (self.entries.drain(..excess)).any(|entry| entry.finding.is_none());
        self.entries.shrink_to(2 * self.entries.len());
    }

    /// Forgets the failures of a finding whose end is recorded with them.
    pub fn settle(&mut self, finding: u64) {
        self.entries.retain(|entry| entry.finding != Some(finding));
    }

    /// Counts the failures for the findings of a look. Each claim has the place of its finding in `open`.
    pub fn count(&mut self, claims: &[(usize, Claim)], open: &mut [ActiveFinding]) {
        let places: HashMap<u64, usize> = open.iter().map(|finding| finding.id).zip(0..).collect();
        // Of two findings with the same row, the one that has failed last gets its new failures.
        let mut claims: Vec<_> = claims.iter().collect();
        claims.sort_by_key(|(_, claim)| (claim.row.peer == Peer::Others, claim.last));
        let (mut by_row, mut by_pod, mut held) = (HashMap::new(), HashMap::new(), HashSet::new());
        for (
            place,
            Claim {
                row, is_incomplete, ..
            },
        ) in claims
        {
            by_row.insert(row, *place);
            by_pod.insert((&*row.pod, row.words), (*place, row.peer == Peer::Others));
            held.insert((row, *place));
            if *is_incomplete || self.has_lost {
                open[*place].totals.mark_incomplete(row.words);
            }
        }
        self.has_lost = false;
        for Entry {
            at,
            failed,
            finding,
        } in &mut self.entries
        {
            let row = &failed.row;
            let from = finding.and_then(|number| places.get(&number).copied());
            let to = match (from, by_row.get(row).copied()) {
                (Some(from), to) => {
                    to.filter(|to| !held.contains(&(row, from)) && !open[*to].started.is_after(*at))
                }
                (None, Some(to)) => Some(to),
                // One of the two does not know the peer.
                (None, None) => (by_pod.get(&(&*row.pod, row.words)))
                    .filter(|(_, has_others)| *has_others || row.peer == Peer::Others)
                    .map(|(to, _)| *to),
            };
            let Some(to) = to else { continue };
            if let Some(from) = from {
                open[from].totals.remove(failed);
            }
            open[to].totals.add(failed);
            *finding = Some(open[to].id);
        }
    }
}
