//! The values that a pod's counters had at an earlier reading.

use std::collections::HashMap;

use tracer_model::owner::Owner;

use crate::export::{
    metrics::{families::Samples, pod, sample},
    report::NodeReport,
};

/// Sum and count, by metric and labels. A counter has only the count.
#[derive(Default)]
pub struct Baseline(HashMap<(&'static str, String), (f64, u64)>);

impl Baseline {
    pub fn of(report: &NodeReport, owner: &Owner) -> Self {
        let mut baseline = Self::default();
        pod::add(&mut baseline, report, owner);
        baseline
    }

    /// Zeros for a series that did not exist.
    pub fn get(&self, name: &'static str, labels: &[(&str, &str)]) -> (f64, u64) {
        let key = (name, sample::labels(labels.iter().copied()));
        self.0.get(&key).copied().unwrap_or_default()
    }
}

impl Samples for Baseline {
    fn counter(&mut self, name: &'static str, help: &str, labels: &[(&str, &str)], value: u64) {
        self.summary(name, help, labels, 0.0, value);
    }

    fn gauge(&mut self, _: &'static str, _: &str, _: &[(&str, &str)], _: f64) {}

    fn summary(
        &mut self,
        name: &'static str,
        _: &str,
        labels: &[(&str, &str)],
        sum: f64,
        count: u64,
    ) {
        if count > 0 {
            let key = (name, sample::labels(labels.iter().copied()));
            self.0.insert(key, (sum, count));
        }
    }
}
