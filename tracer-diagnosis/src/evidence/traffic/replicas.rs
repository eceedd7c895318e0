//! Finds a replica that gets all the load, or is much slower than the others. Neither is a failure: it may be a leader.

use std::collections::{BTreeMap, BTreeSet};

use tracer_model::flow::Traffic;

use super::Connections;
use crate::thresholds::{ENOUGH_FOR_SHARE, FEW, NEARLY_ALL, SLOW_REPLICA, ratio};

/// How a replica differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// It gives most of the answers.
    Load,
    /// Its answers take longer.
    Time,
}

/// A replica that differs from the others.
pub struct Outlier<'a> {
    /// That replica.
    pub pod: &'a str,
    /// Its Service. `None` for the pods that are asked for.
    pub service: Option<&'a str>,
    /// How it differs.
    pub difference: Difference,
    /// What it has served.
    pub own: Traffic,
    /// The number of the others that were watched, and what they have served.
    pub others: (usize, Traffic),
}

impl<'a> Connections<'a> {
    /// Those of the subject, and of the Services that it calls.
    pub fn outliers(&self) -> Vec<Outlier<'a>> {
        let mut groups: BTreeMap<Option<&str>, BTreeSet<&str>> = BTreeMap::new();
        for service in &self.directory.services {
            let pods = self.backends(service).into_iter().map(|(pod, _)| pod);
            groups
                .entry(Some(&service.service))
                .or_default()
                .extend(pods);
        }
        if let Some(pods) = self.scope.workload() {
            groups.insert(None, pods.iter().map(String::as_str).collect());
        }
        let compare = |(service, pods): (_, BTreeSet<&'a str>)| {
            let watched = pods.into_iter().filter(|pod| self.is_watched(pod));
            let served: Vec<_> = watched.map(|pod| (pod, self.served(pod))).collect();
            [Difference::Load, Difference::Time].map(|by| outlier(service, &served, by))
        };
        groups.into_iter().flat_map(compare).flatten().collect()
    }
}

fn outlier<'a>(
    service: Option<&'a str>,
    served: &[(&'a str, Traffic)],
    difference: Difference,
) -> Option<Outlier<'a>> {
    let figure = |of: &Traffic| match difference {
        Difference::Load => of.answers as f64,
        Difference::Time => of.answer_seconds.unwrap_or_default(),
    };
    let (pod, own) = served
        .iter()
        .max_by(|a, b| figure(&a.1).total_cmp(&figure(&b.1)))?;
    let others: Traffic = served
        .iter()
        .filter(|of| of.0 != *pod)
        .map(|of| &of.1)
        .sum();
    let all = own.answers.saturating_add(others.answers);
    let differs = match difference {
        Difference::Load => ratio(own.answers, all) >= NEARLY_ALL,
        Difference::Time => {
            let usual = others.answer_seconds?;
            own.answers.min(others.answers) >= FEW
                && figure(own) >= (SLOW_REPLICA.0 * usual).max(usual + SLOW_REPLICA.1)
        }
    };
    (differs && served.len() > 1 && all >= ENOUGH_FOR_SHARE).then(|| Outlier {
        pod,
        service,
        difference,
        own: own.clone(),
        others: (served.len() - 1, others),
    })
}
