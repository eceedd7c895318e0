//! The failed share of each row while the view is open. The agents keep no history of pods, because it would make every
//! snapshot large.

use std::collections::HashMap;
use std::mem;
use std::time::Duration;

use crate::overview::{Entry, List, Overview};

/// The time of one cell.
const STEP: Duration = Duration::from_secs(5);
/// Most cells of a trend.
pub(super) const CELLS: usize = 24;

/// Only rows with a failure in that time have a history.
#[derive(Debug, Default)]
pub(super) struct Trends {
    past: [HashMap<String, Vec<f64>>; 4],
    since_sample: Duration,
}

fn share(entry: &Entry) -> f64 {
    entry.worst_ratio().unwrap_or(0.0)
}

impl Trends {
    /// Takes a sample of the latest overview if one is due.
    pub fn tick(&mut self, passed: Duration, latest: &Overview) {
        self.since_sample += passed;
        if self.since_sample < STEP {
            return;
        }
        self.since_sample = Duration::ZERO;
        for (list, past) in List::ALL.into_iter().zip(&mut self.past) {
            let mut before = mem::take(past);
            for entry in latest.list(list) {
                let mut shares = before.remove(&entry.key).unwrap_or_default();
                shares.push(share(entry));
                shares.drain(..shares.len().saturating_sub(CELLS - 1));
                if shares.iter().any(|share| *share > 0.0) {
                    past.insert(entry.key.clone(), shares);
                }
            }
        }
    }

    /// Gives each row its trend, which ends with its present share.
    pub fn add_to(&self, overview: &mut Overview) {
        for (entries, past) in overview.lists.iter_mut().zip(&self.past) {
            for entry in entries {
                entry.trend = past.get(&entry.key).cloned().unwrap_or_default();
                if !entry.trend.is_empty() || share(entry) > 0.0 {
                    entry.trend.push(share(entry));
                }
            }
        }
    }
}
