//! How a finding counts its failures, in total and by pod.

use tracer_model::rule::Rule;

use super::ActiveFinding;
use crate::history::{
    batches::{Batch, first_since},
    clock::{Clock, Moment},
    lineage::Predecessor,
    observed::Observed,
    totals,
};

impl ActiveFinding {
    /// Reads the counter, as long as that has only this finding's failures. The ledger adds the batches after the look.
    pub(super) fn count(&mut self, now: Moment, clock: &Clock, of: &mut Observed) {
        for (pod, since) in self.lineage.add(&of.subjects, of.last) {
            for count in &mut self.totals {
                count.replace_pod(&pod);
            }
            self.pod_starts.remove(&pod);
            self.recreated.insert(pod, since);
        }
        self.take_batches(now, clock, of);
        if let Some(total) = of.total.filter(|_| !self.counts_events) {
            // Two kinds of failure may take turns as the main one. The events have both.
            let count = totals::of_kind(&mut self.totals, total.kind);
            let is_kept = of.rule == Rule::DeadEndpoint;
            if !is_kept && count.counter.is_some_and(|kind| kind != total.kind) {
                return;
            }
            // A counter that has begun anew lacks what failed while no agent ran.
            count.is_lower_bound |=
                self.resumed.is_some() && (!is_kept || total.failed < count.now);
            totals::update(&mut self.totals, total);
            self.counted_until = of.read;
            (self.read, self.uncounted) = (None, 0);
            if of.rule == Rule::DeadEndpoint {
                self.read = of.read.and_then(|read| clock.moment(now, read));
                self.add_uncounted(now, clock, of);
            }
        } else if of.kind.is_some() {
            (self.read, self.uncounted, self.counts_events) = (None, 0, true);
        }
    }

    /// Keeps the batches of a look for the ledger, and notes the first failure of each pod.
    pub fn take_batches(&mut self, now: Moment, clock: &Clock, of: &mut Observed) {
        let born = self.lineage.predecessor.map(|of| of.until);
        for batches in of.batches.chunk_by(|a, b| a.pod == b.pod) {
            let pod = &*batches[0].pod;
            let born = born.max(self.recreated.get(pod).copied());
            let first = first_since(batches, born).and_then(|at| clock.moment(now, at));
            if let Some(first) = first
                && self.pod_starts.len() < totals::PODS
            {
                let known = self.pod_starts.entry(pod.to_owned()).or_insert(first);
                if known.is_after(first) {
                    *known = first;
                }
            }
        }
        self.batches.append(&mut of.batches);
    }

    /// Replaces its part of a batch.
    pub fn recount(&mut self, batch: &Batch, had: u64, has: u64) {
        let is_after_counter = self.counts_events && Some(batch.last) > self.counted_until;
        let is_of_earlier_pod = self
            .recreated
            .get(&*batch.pod)
            .is_some_and(|at| batch.precedes(*at));
        let count = totals::of_words(&mut self.totals, batch.words);
        count.recount(batch, [had, has], is_of_earlier_pod);
        if is_after_counter {
            count.before += has.saturating_sub(had);
            // An agent that was killed has not saved its last events.
            count.is_lower_bound |= batch.is_sampled || self.resumed.is_some();
        }
    }

    /// `Some` if these are failures of objects that have replaced its own.
    pub fn precedes(&self, of: &Observed) -> Option<Predecessor> {
        let until = self.lineage.replaced_by(&of.subjects)?;
        (of.last >= Some(until)).then_some(Predecessor {
            finding: self.id,
            until,
        })
    }

    /// True unless an object was recreated between its failures and these.
    pub fn may_include(&self, of: &Observed) -> bool {
        let is_older = of
            .last
            .zip(self.lineage.predecessor)
            .is_some_and(|(last, earlier)| last < earlier.until);
        !is_older && self.precedes(of).is_none()
    }
}
