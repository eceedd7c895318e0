//! What the metrics need of a finding.

use std::collections::BTreeSet;

use tracer_diagnosis::causes::explanation::UNKNOWN;
use tracer_model::{
    history::{Entry, Severity, Ties},
    rule::Rule,
};

use super::ActiveFinding;
use crate::history::{clock::Moment, observed::DeadCalls};

/// A recorded finding as it is now.
pub struct Shown<'a> {
    /// Its last record. So the cause and the headline change only as often as in the history.
    pub entry: &'a Entry,
    /// The worst severity of the last minutes, but no worse than the history has recorded.
    pub severity: Severity,
    /// How much the cause of `entry` explains.
    pub rank: u8,
    /// True if the last look has found it going on with the state `fails` or `sick`, and no less bad than recorded.
    pub is_failing: bool,
    /// The pods that it affects.
    pub pods: &'a [String],
    /// The rules of its symptoms.
    pub rules: &'a [Rule],
    /// Who calls whom.
    pub ties: &'a Ties,
    /// One pod of each Service that has refused its calls.
    pub backends: &'a BTreeSet<String>,
    /// Its calls to dead endpoints.
    pub dead_calls: &'a [DeadCalls],
}

impl ActiveFinding {
    /// `None` if nothing was recorded of it.
    pub fn shown(&self, looked: Moment) -> Option<Shown<'_>> {
        let recorded = self.recorded.as_ref()?;
        let entry = &recorded.record.entry;
        let latest = self.observed.iter().map(|now| &now.ties);
        let mut ties = [&self.ties].into_iter().chain(latest);
        let has_cause = !["", UNKNOWN.name].contains(&&*entry.cause);
        let saved = Shown {
            entry,
            severity: entry.severity,
            rank: (ties.find(|of| of.cause == entry.cause)).map_or(has_cause.into(), |of| of.rank),
            is_failing: !self.has_stopped(looked),
            pods: &entry.pods,
            rules: &[],
            ties: &self.ties,
            backends: &self.backends,
            dead_calls: &[],
        };
        // This agent may not have seen it yet.
        let Some(now) = &self.observed else {
            return Some(saved);
        };
        Some(Shown {
            // The first looks have little evidence, so an early warning that was never recorded must not raise an alert.
            severity: self.worst.0.min(recorded.worst),
            is_failing: saved.is_failing && now.fails && now.severity >= entry.severity,
            pods: &now.pods,
            rules: &now.rules,
            // The agent may ask the API server only so often, so a look can lack the names of the servers.
            ties: if now.ties.servers.is_empty() && entry.cause == self.ties.cause {
                &self.ties
            } else {
                &now.ties
            },
            dead_calls: &now.dead_calls,
            ..saved
        })
    }
}
