//! Which finding has counted which failures. Each look reports the whole window again, and may give the same failures to
//! another finding. They move there, so that no failure is in two totals.

use std::{collections::HashMap, time::Duration};

use super::{
    active::ActiveFinding,
    batches::{Batch, COUNTER_RETURNS, Key},
    clock::Moment,
};

/// An event that no look has reported for so long does not come again.
const EVENT_RETURNS: Duration = Duration::from_mins(5);
/// With more batches than the agent holds events, only the events of the last look are remembered.
const MOST: usize = 10_000;

/// The batches that have been counted.
#[derive(Debug, Default)]
pub struct Ledger(HashMap<Key, Counted>);

#[derive(Debug, Default)]
struct Counted {
    /// The size of the batch.
    count: u64,
    /// The finding that has it now.
    finding: u64,
    /// The part that stays with findings which have ended or were replaced.
    settled: u64,
    /// When it was last reported, as [`Moment::up`].
    seen: u64,
}

impl Ledger {
    /// Counts the batches that the findings have got in this look.
    pub fn count(&mut self, now: Moment, open: &mut [ActiveFinding]) {
        let places: HashMap<u64, usize> = open.iter().map(|of| of.id).zip(0..).collect();
        for place in 0..open.len() {
            let predecessor = open[place].lineage.predecessor;
            for batch in std::mem::take(&mut open[place].batches) {
                let earlier = predecessor.filter(|of| batch.precedes(of.until));
                let Some(&to) = earlier.map_or(Some(&place), |of| places.get(&of.finding)) else {
                    continue;
                };
                let known = self.entry(&batch);
                known.seen = now.up;
                let mut had = known.count - known.settled;
                if known.finding != open[to].id {
                    let has_predecessor = predecessor.is_some_and(|of| of.finding == known.finding);
                    let stays = earlier.is_some() || has_predecessor && batch.is_counter();
                    match places.get(&known.finding).filter(|_| !stays) {
                        Some(&from) => open[from].recount(&batch, had, 0),
                        None => known.settled = known.count,
                    }
                    (known.finding, had) = (open[to].id, 0);
                }
                known.count = batch.count.max(known.settled);
                open[to].recount(&batch, had, known.count - known.settled);
            }
        }
    }

    fn entry(&mut self, batch: &Batch) -> &mut Counted {
        let open = batch.connection.filter(|key| self.0.contains_key(key));
        self.0.entry(open.unwrap_or(batch.key)).or_default()
    }

    /// Frees the failures of a finding that is dropped without a record.
    pub fn release(&mut self, finding: u64) {
        for known in self.0.values_mut().filter(|of| of.finding == finding) {
            known.count = known.settled;
        }
    }

    /// Forgets what will not be reported again.
    pub fn tidy(&mut self, now: Moment, has_findings: bool) {
        let keeps_events = has_findings && self.0.len() <= MOST;
        self.0.retain(|key, of| {
            let age = Duration::from_millis(now.up.saturating_sub(of.seen));
            match key {
                Key::Counter(_) => age < COUNTER_RETURNS,
                Key::Event(_) => age.is_zero() || keeps_events && age < EVENT_RETURNS,
            }
        });
        self.0.shrink_to(2 * self.0.len());
    }
}
