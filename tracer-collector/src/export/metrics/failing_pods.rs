//! `--pod-series failing`: which pods have series, and with which values.
//!
//! `rate()` needs a sample from before a failure. So a new series starts with its baseline, the value at the previous
//! scrape, and keeps it until every scraper has fetched it. All scrapers get the same values. No counter falls, because
//! Prometheus would take that for a restart and count everything again.

mod baseline;
#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use tracer_model::owner::Owner;

use self::baseline::Baseline;
use super::{
    families::{Families, Samples},
    pod, tcp,
};
use crate::{aggregate::Figures, export::report::NodeReport};

/// How long series stay after the last failure: twice the longest range of a rule that reads them.
const KEPT: Duration = Duration::from_mins(10);
/// The agent does not wait for a scraper that has been absent for this long. The rules support intervals of up to 60 s.
const SCRAPER_GONE: Duration = Duration::from_secs(75);
/// After a longer gap between scrapes there is no baseline, because old failures would look like a new burst.
const OLDEST_BASELINE: Duration = Duration::from_mins(3);
/// Most scrapers that are waited for.
const MOST_SCRAPERS: usize = 64;
/// For each neighbour table, this many pods with the most entries show their number of entries. The dashboard lists as many.
const HOLDERS: usize = 10;

/// Series of a pod that appear together. A failure shows all groups.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Group {
    Main,
    Retransmits,
    Resets,
}

impl Group {
    const ALL: [Self; 3] = [Self::Main, Self::Retransmits, Self::Resets];

    fn of(metric: &str) -> Self {
        match metric {
            tcp::RETRANSMITS => Self::Retransmits,
            tcp::RESETS => Self::Resets,
            _ => Self::Main,
        }
    }
}

/// For each group, a number that changes whenever the group has to be shown.
fn triggers(report: &NodeReport, owner: &Owner) -> [u64; 3] {
    report.figures.owners.get(owner).map_or([0; 3], |figures| {
        // DNS servers are few, and the dashboard shows their load.
        let errors: u64 = figures.tcp.errors.as_flattened().iter().sum();
        let main =
            figures.failure_sum() + errors + report.names.counts.of(owner) + figures.dns.received;
        [
            main,
            main + figures.tcp.retransmits,
            main + figures.tcp.resets,
        ]
    })
}

/// A group that has series.
#[derive(Clone)]
struct Shown {
    since: Instant,
    until: Instant,
    /// `None` once every scraper has fetched the baseline.
    baseline: Option<Arc<Baseline>>,
}

/// By [`Group`].
type Groups = [Option<Shown>; 3];

/// The pods' series for one reading.
pub struct Selection {
    /// The reading.
    pub report: Arc<NodeReport>,
    pods: HashMap<Arc<Owner>, Groups>,
}

/// What is remembered from one scrape to the next.
pub struct FailingPods {
    latest: Arc<Selection>,
    /// For each scraper, the time of the last reading that it fetched.
    scrapers: HashMap<Option<IpAddr>, Instant>,
}

impl FailingPods {
    /// Failures up to this first reading give no pod a series. Otherwise a rollout of tracer would show all pods that ever
    /// failed.
    pub fn new(report: Arc<NodeReport>) -> Self {
        let pods = HashMap::new();
        Self {
            latest: Arc::new(Selection { report, pods }),
            scrapers: HashMap::new(),
        }
    }

    /// The series for the scraper with this address.
    pub fn scrape(&mut self, report: &Arc<NodeReport>, scraper: Option<IpAddr>) -> Arc<Selection> {
        if report.at > self.latest.report.at {
            self.scrapers.retain(|_, at| report.at < *at + SCRAPER_GONE);
            let fetched = self.scrapers.values().min().unwrap_or(&report.at);
            self.latest = self.latest.next(report, *fetched).into();
        }
        if self.scrapers.len() < MOST_SCRAPERS || self.scrapers.contains_key(&scraper) {
            self.scrapers.insert(scraper, self.latest.report.at);
        }
        self.latest.clone()
    }
}

impl Selection {
    /// The selection for a later reading. Every scraper has the reading of the time `fetched`, or a later one.
    fn next(&self, report: &Arc<NodeReport>, fetched: Instant) -> Self {
        let now = report.at;
        let is_recent = now < self.report.at + OLDEST_BASELINE;
        let mut pods = HashMap::new();
        for owner in report.figures.owners.keys() {
            let mut groups = self.pods.get(owner).cloned().unwrap_or_default();
            let (before, after) = (triggers(&self.report, owner), triggers(report, owner));
            let mut baseline: Option<Arc<Baseline>> = None;
            for index in Group::ALL.map(|group| group as usize) {
                let group = &mut groups[index];
                if let Some(shown) = group.as_mut().filter(|shown| shown.since <= fetched) {
                    shown.baseline = None;
                }
                if before[index] != after[index] {
                    let record = || Baseline::of(&self.report, owner).into();
                    let shown = group.get_or_insert_with(|| Shown {
                        since: now,
                        until: now,
                        baseline: is_recent.then(|| baseline.get_or_insert_with(record).clone()),
                    });
                    shown.until = now + KEPT;
                }
                group.take_if(|shown| shown.until <= now);
            }
            if groups.iter().any(Option::is_some) {
                pods.insert(owner.clone(), groups);
            }
        }
        let report = report.clone();
        Self { report, pods }
    }

    /// Adds the pods' samples.
    pub(super) fn add(&self, out: &mut Families) {
        let (holders, hidden) = (self.holders(), Groups::default());
        let mut without_series = 0_u32;
        for (owner, figures) in &self.report.figures.owners {
            let groups = self.pods.get(owner);
            if groups.is_none() && !holders.contains(&**owner) {
                without_series += u32::from(has_traffic(figures));
                continue;
            }
            let groups = groups.unwrap_or(&hidden);
            out.with_labels(&pod::labels(owner), |out| {
                pod::add(&mut Filter { out, groups }, &self.report, owner);
            });
        }
        out.gauge(
            "node_pods_without_series",
            "Pods with recent traffic that --pod-series failing leaves out.",
            &[],
            without_series.into(),
        );
    }

    /// The pods with the most neighbour entries. A pod that fills a table may have no failures itself, but alerts name it.
    fn holders(&self) -> HashSet<&Owner> {
        let of_family = |family: usize| {
            let owners = self.report.figures.owners.iter();
            let mut owners: Vec<_> = owners
                .filter(|(_, figures)| figures.entries[family] > 0)
                .collect();
            owners.sort_by_key(|(_, figures)| Reverse(figures.entries[family]));
            owners.into_iter().take(HOLDERS).map(|(owner, _)| &**owner)
        };
        of_family(0).chain(of_family(1)).collect()
    }
}

fn has_traffic(figures: &Figures) -> bool {
    figures.entries != [0; 2] || figures.dns_ratio.or(figures.connect_ratio).is_some()
}

/// Passes on those samples of a pod that are shown.
struct Filter<'a> {
    out: &'a mut Families,
    groups: &'a Groups,
}

impl<'a> Filter<'a> {
    fn shown(&self, metric: &str) -> Option<&'a Shown> {
        self.groups[Group::of(metric) as usize].as_ref()
    }
}

impl Samples for Filter<'_> {
    fn counter(&mut self, name: &'static str, help: &str, labels: &[(&str, &str)], value: u64) {
        if let Some(Shown { baseline, .. }) = self.shown(name) {
            let value = baseline
                .as_ref()
                .map_or(value, |earlier| earlier.get(name, labels).1.min(value));
            self.out.counter(name, help, labels, value);
        }
    }

    fn gauge(&mut self, name: &'static str, help: &str, labels: &[(&str, &str)], value: f64) {
        if name == pod::ENTRIES || self.shown(name).is_some() {
            self.out.gauge(name, help, labels, value);
        }
    }

    fn summary(
        &mut self,
        name: &'static str,
        help: &str,
        labels: &[(&str, &str)],
        sum: f64,
        count: u64,
    ) {
        if let Some(Shown { baseline, .. }) = self.shown(name) {
            let (sum, count) = baseline
                .as_ref()
                .map_or((sum, count), |earlier| earlier.get(name, labels));
            self.out.summary(name, help, labels, sum, count);
        }
    }
}
