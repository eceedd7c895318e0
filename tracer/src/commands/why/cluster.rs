//! `tracer why --prometheus`: which node had which finding when, from the metric `tracer_finding` of all agents.
//!
//! The queries return a value only where a finding appears or disappears. So the size of the answers depends on how much
//! happened, not on the number of nodes or the length of the time.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, bail};
use futures_util::future::try_join_all;
use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use tracer_diagnosis::{
    Answers,
    timeline::{history::History, page::Page, part::Part, timelines::Timelines},
    words::{list, span},
};
use tracer_model::{
    history::{self, Course, Entry, FindingHistory, Ties},
    question::{Scope, Subject},
    time::Time,
};

use crate::config::WhyCluster;
use crate::promql::{Api, Sample, Series};

/// Steps of a query. Each costs the server time and memory.
const STEPS: u32 = 500;
/// An agent reports a finding that long after its first failure.
const SETTLE: u64 = 5;
/// A finding that is back within this time was never gone: its agent has restarted.
const CALM: Duration = Duration::from_mins(5);

/// What all nodes have found.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct ClusterHistory {
    /// The server, without secrets.
    pub prometheus: String,
    /// The start of the time range.
    #[serde(serialize_with = "time")]
    #[schemars(with = "String")]
    pub from: SystemTime,
    /// The end of the time range.
    #[serde(serialize_with = "time")]
    #[schemars(with = "String")]
    pub to: SystemTime,
    /// How often the agents are scraped.
    pub scrape_interval_seconds: u64,
    /// A finding may have begun this much earlier than `start`.
    pub accurate_to_seconds: u64,
    /// In the order of their starts.
    pub findings: Vec<NodeFinding>,
    /// What the server said about its answers, and whether several clusters are mixed.
    pub warnings: Vec<String>,
}

/// A finding on one node.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub(super) struct NodeFinding {
    /// The rule, such as `table-full`.
    pub rule: String,
    /// The node's name.
    pub node: String,
    /// When its agent reported it first; `None` if that was before the time that was asked for.
    #[serde(serialize_with = "optional_time")]
    #[schemars(with = "Option<String>")]
    pub start: Option<SystemTime>,
    /// When its agent reported it last; `None` if it still does.
    #[serde(serialize_with = "optional_time")]
    #[schemars(with = "Option<String>")]
    pub end: Option<SystemTime>,
    /// True if the end is not known, because the node sent no metrics any more.
    pub is_lost: bool,
}

/// What an answer shows about a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    /// It was there before.
    Old,
    Ended,
    Lost,
    Started,
    /// It is there now.
    Present,
}

impl ClusterHistory {
    /// Asks the Prometheus.
    pub async fn ask(config: &WhyCluster, since: Duration) -> Result<Self> {
        let api = Api::new(config.access.clone())?;
        let to = SystemTime::now();
        let (interval, mixed) = agents(&api, &config.matchers).await?;
        let step = interval.max(Duration::from_secs(since.as_secs() / u64::from(STEPS) + 1));
        // The last step is now, so that nothing is left out.
        let steps = since.as_secs().div_ceil(step.as_secs());
        let from = to - Duration::from_secs(steps * step.as_secs());
        let [old, others @ ..] = queries(&config.matchers, interval, step);
        let [present, ..] = queries(&config.matchers, interval, interval);
        let ask = |change, query: String, range| {
            let api = api.clone();
            async move {
                let (series, warnings) = api.query_range(&query, range, step).await?;
                anyhow::Ok((change, series, warnings))
            }
        };
        let changes = [Change::Started, Change::Ended, Change::Lost];
        let others = changes.into_iter().zip(others);
        let mut all = vec![
            ask(Change::Old, old, [from, from]),
            ask(Change::Present, present, [to, to]),
        ];
        all.extend(others.map(|(change, query)| ask(change, query, [from + step, to])));
        let mut warnings = Vec::new();
        let mut series = Vec::new();
        for (change, answer, more) in try_join_all(all).await? {
            series.extend(answer.into_iter().map(|series| (change, series)));
            warnings.extend(more);
        }
        warnings.sort();
        warnings.dedup();
        warnings.extend(mixed);
        Ok(Self {
            prometheus: api.base().to_owned(),
            from,
            to,
            scrape_interval_seconds: interval.as_secs(),
            accurate_to_seconds: step.as_secs() + SETTLE,
            findings: findings(&series, to),
            warnings,
        })
    }

    /// The timeline of all nodes, with notes on how exact it is.
    pub fn page(&self) -> Result<Page> {
        let question = Answers {
            subject: format!("all nodes of {}", self.prometheus),
            scope: Scope::from_iter([Subject::All]),
            ..Answers::default()
        };
        let since = self.to.duration_since(self.from)?;
        let mut page = Timelines::new(self.parts()?, since, question)?.page();
        page.notes.extend(self.warnings.iter().cloned());
        if !self.findings.is_empty() {
            page.notes.extend(self.notes());
        }
        Ok(page)
    }

    /// The findings as the histories of their nodes.
    fn parts(&self) -> Result<Vec<Part>> {
        // The server has a history too, which gives a timeline without findings its time.
        let mut nodes = BTreeMap::from([(&self.prometheus, Vec::new())]);
        for (finding, number) in self.findings.iter().zip(1..) {
            let entries = finding.entries(number, [self.from, self.to]);
            nodes.entry(&finding.node).or_default().push(entries);
        }
        let part = |(node, findings): (&String, Vec<[Entry; 2]>)| {
            let is_open = |entry: &Entry| entry.change == history::Change::Changed;
            let (open, entries) = findings.into_iter().flatten().partition(is_open);
            let history = FindingHistory {
                time: Time::micros(self.to),
                since: Time::seconds(UNIX_EPOCH),
                entries,
                open,
                ..FindingHistory::default()
            };
            Ok(Part::new(node.clone(), History::new(history, None)?))
        };
        nodes.into_iter().map(part).collect()
    }

    fn notes(&self) -> Vec<String> {
        let (late, interval) = (
            self.accurate_to_seconds as f64,
            self.scrape_interval_seconds,
        );
        let reason = if self.accurate_to_seconds > interval + SETTLE {
            "a shorter --since is more exact".to_owned()
        } else {
            format!("Prometheus scrapes the agents every {interval} s")
        };
        let mut notes = vec![
            format!("starts are up to {} late: {reason}", span(late)),
            format!(
                "ends are up to {} late: a finding ends after 5 min without a failure",
                span(late + CALM.as_secs_f64())
            ),
        ];
        let lost = self.findings.iter().filter(|finding| finding.is_lost);
        let lost: Vec<String> = lost
            .map(|of| format!("{} on {}", of.rule, of.node))
            .collect();
        if !lost.is_empty() {
            let lost = list(lost.iter());
            notes.push(format!(
                "cannot know the end of {lost}: no more metrics came"
            ));
        }
        notes
    }
}

impl NodeFinding {
    /// Its start, and its end or its latest state. Findings of one rule at the same time count as one fault.
    fn entries(&self, number: u64, [from, to]: [SystemTime; 2]) -> [Entry; 2] {
        let (rule, node) = (&self.rule, &self.node);
        let start = Entry {
            time: Time::millis(self.start.unwrap_or(from)),
            finding: number,
            headline: rule.clone(),
            sentence: match self.start {
                Some(_) => rule.clone(),
                None => format!("{rule}, which began earlier"),
            },
            ..Entry::default()
        };
        // A finding without a known end would be joined with all later ones.
        let fault = if self.is_lost {
            format!("{rule} {node} {number}")
        } else {
            rule.clone()
        };
        let ties = Ties {
            faults: [fault].into(),
            ..Ties::default()
        };
        let last = Entry {
            time: Time::millis(self.end.unwrap_or(to)),
            change: match self.end {
                Some(_) if !self.is_lost => history::Change::Ended,
                _ => history::Change::Changed,
            },
            course: Some(Box::new(Course {
                ties,
                ..Course::default()
            })),
            ..start.clone()
        };
        [start, last]
    }
}

/// How often the agents are scraped: the median of all nodes. Only those that were there for the whole time count, if there
/// are any. And a warning if they are of several clusters.
async fn agents(api: &Api, matchers: &str) -> Result<(Duration, Option<String>)> {
    let agents = format!("tracer_build_info{{{matchers}}}");
    let query = format!(
        "quantile(0.5, 600 / count_over_time({agents}[10m]) and {agents} offset 10m) \
         or quantile(0.5, 60 / count_over_time({agents}[1m]))"
    );
    let clusters = format!("count by (cluster) ({agents})");
    let answers = api.query_all(&[query, clusters]).await?;
    let mixed = several_clusters(&answers.samples[1]);
    let seconds = answers.samples[0].first().map(|sample| sample.value);
    match seconds.map(|seconds| Duration::try_from_secs_f64(seconds.round())) {
        Some(Ok(interval)) => Ok((interval.max(Duration::from_secs(1)), mixed)),
        _ => bail!(
            "{} has no recent metrics of tracer; does it scrape the agents, and does \
             --match fit?",
            api.base()
        ),
    }
}

/// Warns of several clusters, because nodes of the same name are one here.
fn several_clusters(clusters: &[Sample]) -> Option<String> {
    let last = clusters.iter().map(|one| one.label("cluster")).max()?;
    (clusters.len() > 1).then(|| {
        let count = clusters.len();
        format!("{count} clusters are mixed here; choose one, such as --match 'cluster={last:?}'")
    })
}

/// The queries for [`Change::Old`], [`Change::Started`], [`Change::Ended`] and [`Change::Lost`]. Their values are times:
/// those of the scrapes if there is a step for each, else those of the steps, which then cover all scrapes between them.
fn queries(matchers: &str, interval: Duration, step: Duration) -> [String; 4] {
    let seconds = step.as_secs();
    let findings = |earlier: u64| {
        let series = format!("tracer_finding{{{matchers}}}");
        let offset = match earlier {
            // Not all servers accept `offset 0s`.
            0 => String::new(),
            _ => format!(" offset {earlier}s"),
        };
        let times = if step > interval {
            format!("timestamp(last_over_time({series}[{seconds}s]{offset})) - {earlier}")
        } else {
            format!("timestamp({series}{offset})")
        };
        format!("min by (node, rule) ({times})")
    };
    let now = findings(0);
    let before = findings(seconds);
    let scraped = format!("on (node) group by (node) (tracer_build_info{{{matchers}}})");
    let started = format!("{now} unless {before}");
    let gone = format!("{before} unless {now}");
    [
        now,
        started,
        format!("({gone}) and {scraped}"),
        format!("({gone}) unless {scraped}"),
    ]
}

/// Joins the changes of each finding.
fn findings(series: &[(Change, Series)], now: SystemTime) -> Vec<NodeFinding> {
    let mut changes = Vec::new();
    let mut present = HashSet::new();
    for (change, series) in series {
        let key = (series.label("rule"), series.label("node"));
        if *change == Change::Present {
            present.insert(key);
            continue;
        }
        let times = series.values.iter().filter_map(|seconds| moment(*seconds));
        changes.extend(times.map(|time| (time, *change, key)));
    }
    changes.sort_by_key(|(time, change, _)| (*change != Change::Old, *time, *change));
    let mut all: Vec<NodeFinding> = Vec::new();
    let mut latest: HashMap<(&str, &str), usize> = HashMap::new();
    for (time, change, key) in changes {
        let last = latest.get(&key).copied();
        let is_end = matches!(change, Change::Ended | Change::Lost);
        match last {
            Some(last) if is_end => {
                all[last].end = Some(time);
                all[last].is_lost = change == Change::Lost;
            }
            Some(last) if all[last].end.is_none_or(|end| time < end + CALM) => {
                all[last].end = None;
                all[last].is_lost = false;
            }
            None if is_end => {}
            _ => {
                latest.insert(key, all.len());
                all.push(NodeFinding {
                    rule: key.0.to_owned(),
                    node: key.1.to_owned(),
                    start: (change == Change::Started).then_some(time),
                    end: None,
                    is_lost: false,
                });
            }
        }
    }
    // The last step may be long, and the finding over since.
    for finding in &mut all {
        if finding.end.is_none() && !present.contains(&(&*finding.rule, &*finding.node)) {
            finding.end = Some(now);
        }
    }
    all
}

/// `None` if a broken server sends what is no time.
fn moment(seconds: f64) -> Option<SystemTime> {
    const YEAR_9999: f64 = 253_370_764_800.0;
    let seconds = Duration::try_from_secs_f64(seconds).ok()?;
    (seconds.as_secs_f64() < YEAR_9999).then(|| UNIX_EPOCH + seconds)
}

fn time<S: Serializer>(time: &SystemTime, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&humantime::format_rfc3339_seconds(*time))
}

#[expect(clippy::ref_option, reason = "serde calls it this way")]
fn optional_time<S: Serializer>(moment: &Option<SystemTime>, to: S) -> Result<S::Ok, S::Error> {
    match moment {
        Some(moment) => time(moment, to),
        None => to.serialize_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(change: Change, node: &str, values: &[f64]) -> (Change, Series) {
        let labels = [("rule", "table-full"), ("node", node)];
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let series = Series {
            labels: labels.into(),
            values: values.to_vec(),
        };
        (change, series)
    }

    #[test]
    fn reference_of_the_json() {
        let command = "`tracer why --prometheus URL --since`";
        tracer_reference::schema::expect::<ClusterHistory>("prometheus-timeline", command);
    }

    #[test]
    fn one_rule_on_many_nodes_is_one_story() {
        let time = |clock: &str| Time::from(&*format!("2026-12-21T{clock}Z")).known();
        let finding = |rule: &str, node: &str, start, end| NodeFinding {
            rule: rule.into(),
            node: node.into(),
            start: time(start),
            end: time(end),
            is_lost: node == "n4",
        };
        let mut findings = vec![
            finding("dns-slow", "n1", "", "12:10:00"),
            finding("table-full", "n4", "12:20:00", "12:21:00"),
            finding("table-full", "n3", "13:16:05", "14:20:00"),
            finding("table-full", "n5", "13:18:35", "14:41:20"),
        ];
        findings.extend(
            (6..1000).map(|n| finding("table-full", &format!("n{n}"), "13:40:00", "14:00:00")),
        );
        findings.push(finding("connects-fail", "n2", "14:41:30", ""));
        let mut history = ClusterHistory {
            prometheus: "http://p:9090".into(),
            from: time("11:50:00").unwrap(),
            to: time("14:50:00").unwrap(),
            scrape_interval_seconds: 15,
            accurate_to_seconds: 20,
            findings,
            warnings: Vec::new(),
        };
        insta::assert_snapshot!(history.page().unwrap().text());
        tracer_reference::schema::assert_fits("prometheus-timeline", [&history]);
        history.findings.clear();
        assert_eq!(history.page().unwrap().notes, ["tracer has no finding"]);
    }

    #[test]
    fn several_clusters_are_a_warning() {
        let cluster = |name: &str| Sample {
            labels: [("cluster".to_owned(), name.to_owned())].into(),
            value: 3.0,
        };
        assert_eq!(several_clusters(&[cluster("eu")]), None);
        let mixed = several_clusters(&[cluster("us"), cluster("eu")]).unwrap();
        assert!(mixed.contains(r#"--match 'cluster="us"'"#), "{mixed}");
    }

    #[test]
    fn changes_become_findings_with_start_and_end() {
        let changes = [
            series(Change::Started, "n1", &[1000.0, 5000.0, f64::NAN, 1e300]),
            series(Change::Ended, "n1", &[2000.0]),
            series(Change::Old, "n2", &[900.0]),
            // Its agent restarts, then the node is gone.
            series(Change::Lost, "n2", &[1500.0, 3000.0]),
            series(Change::Started, "n2", &[1530.0]),
            series(Change::Started, "n3", &[6000.0]),
            series(Change::Present, "n1", &[6990.0]),
        ];
        let at = |seconds| Some(UNIX_EPOCH + Duration::from_secs(seconds));
        let found = findings(&changes, UNIX_EPOCH + Duration::from_secs(7000));
        let short = found
            .iter()
            .map(|one| (&*one.node, one.start, one.end, one.is_lost));
        let expected = [
            ("n2", None, at(3000), true),
            ("n1", at(1000), at(2000), false),
            ("n1", at(5000), None, false),
            ("n3", at(6000), at(7000), false),
        ];
        assert_eq!(short.collect::<Vec<_>>(), expected);
    }
}
