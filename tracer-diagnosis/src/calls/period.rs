//! `calls --since` and `calls --at`: the question to an agent, its answer, and the sum of all nodes' answers.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt::Write as _,
    net::{IpAddr, SocketAddr},
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tracer_model::{
    directory::Directory,
    flow::Side,
    nodes::Nodes,
    owner::workload_by_name,
    past::{Counts, Period, Transport, Worsening},
    question::{Scope, Subject},
    text::{self, wrap},
    time::Time,
};

use super::{
    MOST_ROWS,
    at::When,
    to::To,
    view::{End, Holder},
};
use crate::{
    render::nodes::missing,
    words::{clock, count, counted, list},
};

/// Most rows in the answer of one node.
pub const MOST_OF_NODE: usize = 2000;
/// Most rows of the text, unless it is wide.
const ROWS: usize = 25;
/// How long an agent keeps its rows, plus a minute for the time that an answer takes.
const KEPT: Duration = Duration::from_mins(24 * 60 + 1);

/// What an agent is asked for.
#[derive(Debug)]
pub struct Question {
    /// The period.
    pub when: When,
    /// Most rows of the answer.
    limit: usize,
    scope: Scope,
    /// The addresses of the Services that are asked for.
    called: Vec<SocketAddr>,
    /// `NS/NAME` of the workloads that are asked for, and of those of the pods.
    workloads: Vec<String>,
}

impl Question {
    /// Reads the word of a [`When`], `limit=ROWS`, `called=ADDRESS:PORT`, and those of [`Subject`]s.
    pub fn of(words: impl Iterator<Item = impl AsRef<str>>) -> Result<Self, String> {
        let (mut when, mut limit) = (None, MOST_OF_NODE);
        let (mut called, mut subjects) = (Vec::new(), Vec::<Subject>::new());
        for word in words {
            let word: &str = word.as_ref();
            match word.split_once('=') {
                Some(("since" | "at", _)) => when = Some(word.parse::<When>()?),
                Some(("limit", rows)) => {
                    limit = rows.parse().map_err(|why| format!("limit: {why}"))?;
                }
                Some(("called", at)) => {
                    called.push(at.parse().map_err(|why| format!("called: {why}"))?);
                }
                _ => subjects.push(word.parse()?),
            }
        }
        let workloads = subjects.iter().filter_map(|subject| match subject {
            Subject::Pod(pod) => workload_by_name(pod),
            Subject::Workload(name) => name.split_once('/').map(|(_, name)| name),
            _ => None,
        });
        let workloads = workloads.map(str::to_owned).collect();
        Ok(Self {
            when: when.ok_or("since: it is missing")?,
            limit: limit.min(MOST_OF_NODE),
            scope: subjects.into_iter().collect(),
            called,
            workloads,
        })
    }

    /// True if the calls of this workload are asked for. A Service has those that its pods get, and those to its address.
    pub fn has(&self, node: &str, workload: &str, side: Side, at: Option<SocketAddr>) -> bool {
        let scope = &self.scope;
        if side == Side::Client && !scope.services().is_empty() {
            return at.is_some_and(|at| self.called.contains(&at));
        }
        scope.has_node(node)
            || scope.has_pod(workload)
            || self.workloads.iter().any(|of| of == workload)
            // Each Job of a CronJob has its own rows, so this tries a name that its pod could have.
            || scope.has_pod(&format!("{workload}-bbbbb"))
    }

    /// The answer of a node that has these rows.
    pub fn answer(&self, node: &str, range: [SystemTime; 2], rows: Vec<Row>) -> Answer {
        let mut rows = sum(rows);
        let rows_omitted = rows.split_off(rows.len().min(self.limit)).len();
        Answer {
            node: node.to_owned(),
            time: Time::now(),
            range: range.map(Time::seconds),
            rows,
            rows_omitted,
        }
    }
}

/// The answer of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Answer {
    /// The node's name.
    pub node: String,
    time: Time,
    range: [Time; 2],
    rows: Vec<Row>,
    rows_omitted: usize,
}

impl Answer {
    /// The number of rows that the node sends with the highest limit.
    pub fn rows_available(&self) -> usize {
        MOST_OF_NODE.min(self.rows.len().saturating_add(self.rows_omitted))
    }
}

/// The calls between a workload and a peer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Row {
    /// `NS/NAME` of the workload, or of a pod or a process that has none.
    pub workload: String,
    /// The end that the workload is.
    pub side: Side,
    /// What is counted. For `dns`, a row with an `address` counts queries, and the row without one counts lookups.
    pub transport: Transport,
    /// The other end's address, with the server's port. Port 0 stands for the peers that got no row.
    /// `null` in the row of the names without an address, which counts only failed lookups.
    pub address: Option<SocketAddr>,
    /// True if a proxy in the client's own pod has accepted the connections.
    pub via_proxy: bool,
    /// Both ends for people, the client first. An address is named after its present holder.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub peer: String,
    /// The calls of all steps that overlap the period. A step is a minute in the last hour, and an hour before.
    #[serde(flatten)]
    pub calls: Period,
    /// The end of the last of those steps.
    pub until: Time,
    /// Set if a larger share failed than before. It covers the whole fault, on the nodes that saw it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fails_more: Option<Worsening>,
}

/// The calls of a subject in a period.
#[derive(Debug, Serialize, JsonSchema)]
pub struct View {
    /// What the question is about.
    subject: String,
    /// The start of the period that was asked for.
    since: Time,
    /// Its end.
    until: Time,
    /// False if `missing` has a line.
    complete: bool,
    /// The nodes without an answer, and what was cut.
    missing: Vec<String>,
    /// Those with most failures first.
    rows: Vec<Row>,
    /// The number of rows beyond those in `rows`.
    rows_omitted: usize,
    /// The addresses without a name, each with the end that the workload is.
    #[serde(skip)]
    pub unnamed: Vec<(Side, IpAddr)>,
}

fn plus(own: Period, more: Period) -> Period {
    Period {
        since: own.since.min(more.since),
        counts: own.counts.plus(more.counts),
    }
}

/// One row for each workload and peer, those with most failures first.
fn sum(rows: impl IntoIterator<Item = Row>) -> Vec<Row> {
    let mut sums = BTreeMap::new();
    for row in rows {
        let peer = (row.side, row.transport, row.address, row.via_proxy);
        let add = |sum: &mut Row| {
            sum.calls = plus(sum.calls, row.calls);
            sum.until = sum.until.max(row.until);
            let both = sum.fails_more.into_iter().chain(row.fails_more);
            sum.fails_more = both.reduce(|own, more| Worsening {
                before: plus(own.before, more.before),
                after: plus(own.after, more.after),
                replaced: own.replaced && more.replaced,
            });
        };
        let entry = sums.entry((row.workload.clone(), peer));
        entry.and_modify(add).or_insert(row);
    }
    let mut rows: Vec<Row> = sums.into_values().collect();
    rows.sort_by_key(|row| Reverse((row.calls.counts.failed, row.calls.counts.answered)));
    rows
}

impl Row {
    /// What has the other end now.
    fn end(&self, directory: &Directory) -> Option<End> {
        let at = self.address?;
        let ports = || {
            let all = directory.services.iter().chain(&directory.udp_services);
            all.filter(|_| self.side == Side::Client)
        };
        let hosts = directory.hosts.iter();
        let host = hosts.filter(|host| host.addresses.contains(&at.ip()));
        let holders = host.take(1).map(|host| Holder {
            pod: host.pod.clone(),
            node: Some(host.node.clone()),
            is_deleted: false,
        });
        let service = ports().find(|port| port.address == Some(at));
        let endpoint_of = ports().find(|port| port.backends.contains(&at));
        Some(End {
            port: (self.side == Side::Client).then_some(at.port()),
            service: service.map(|port| port.service.clone()),
            endpoint_of: endpoint_of.map(|port| port.service.clone()),
            holders: holders.collect(),
            ..End::of(at.ip())
        })
    }

    fn is_selected(&self, to: &To, directory: &Directory) -> bool {
        let has_host = |end: End| to.has_address(end.address) || to.object_at(&end).is_some();
        to.has_port(self.address.into_iter().map(|at| at.port()))
            && self.end(directory).is_some_and(has_host)
    }

    fn label(&self, end: Option<&End>) -> String {
        let (own, port) = (&self.workload, self.address.map_or(0, |at| at.port()));
        match (end.map(End::described), self.side) {
            (None, _) => format!("{own} > names without an address"),
            (_, Side::Client) if port == 0 => format!("{own} > other servers"),
            (_, Side::Server) if port == 0 => format!("other clients > {own}"),
            (Some(end), Side::Client) if self.via_proxy => format!("{own} > its proxy > {end}"),
            (Some(end), Side::Client) => format!("{own} > {end}"),
            (Some(end), Side::Server) => format!("{end} > {own}:{port}"),
        }
    }
}

/// The subject for people. Rows belong to workloads, so a pod stands for its workload.
pub fn title(subject: &str, pod: Option<&str>) -> String {
    match pod.and_then(workload_by_name) {
        Some(workload) => format!("all pods of {workload}, the workload of {subject}"),
        None => subject.to_owned(),
    }
}

impl View {
    /// Adds up the answers. It is an error if there is none.
    pub fn of(
        subject: &str,
        answers: &[Answer],
        nodes: &Nodes,
        to: Option<&To>,
        directory: &Directory,
    ) -> Result<Self> {
        let mut missing = missing(nodes);
        let mut by_time: Vec<&Answer> = answers.iter().collect();
        by_time.sort_by_key(|answer| answer.time);
        // One clock may be wrong.
        let middle = by_time.get(by_time.len() / 2);
        let middle =
            middle.with_context(|| format!("no node has answered: {}", missing.join("; ")))?;
        let [since, until] = middle.range;
        if *since + KEPT < *middle.time {
            missing.push("calls that are older than a day: agents do not keep them".into());
        }
        let cut = answers.iter().filter(|answer| answer.rows_omitted > 0);
        let mut cut: Vec<&str> = cut.map(|answer| &*answer.node).collect();
        cut.sort_unstable();
        if !cut.is_empty() {
            missing.push(format!(
                "the rows with the fewest failures on {}, so sums may be too low: ask about fewer pods",
                list(cut.iter())
            ));
        }
        let mut rows = sum(answers.iter().flat_map(|answer| answer.rows.clone()));
        rows.retain(|row| to.is_none_or(|to| row.is_selected(to, directory)));
        let rows_omitted = rows.split_off(rows.len().min(MOST_ROWS)).len();
        let mut unnamed = Vec::new();
        for row in &mut rows {
            let end = row.end(directory);
            row.peer = row.label(end.as_ref());
            unnamed.extend(end.filter(End::is_unnamed).map(|of| (row.side, of.address)));
        }
        Ok(Self {
            subject: subject.to_owned(),
            since,
            until,
            complete: missing.is_empty(),
            missing,
            rows,
            rows_omitted,
            unnamed,
        })
    }

    /// For people. The wide text has all rows.
    pub fn text(&self, is_wide: bool) -> String {
        let mut out = String::new();
        let at = |time: Time| clock(time, self.until);
        let head = format!(
            "{}: {} to {}, {}complete",
            self.subject,
            clock(self.since, SystemTime::UNIX_EPOCH),
            clock(self.until, self.since),
            if self.complete { "" } else { "in" }
        );
        wrap(&mut out, "", "  ", &head);
        for gap in &self.missing {
            wrap(&mut out, "  missing ", "          ", gap);
        }
        if self.rows.is_empty() && !self.complete {
            return out + "\nNo such call was found, but the answer is incomplete.\n";
        }
        if self.rows.is_empty() {
            return out + "\nNo such call is stored for this period.\n";
        }
        out += "\nPROTO  ANSWERED    FAILED    TIME  PERIOD (UTC)  PEER\n";
        let shown = self.rows.len().min(if is_wide { usize::MAX } else { ROWS });
        let indent = " ".repeat(49);
        for row in &self.rows[..shown] {
            let counts = row.calls.counts;
            let transport = match row.transport {
                Transport::Tcp => "tcp",
                Transport::Udp => "udp",
                Transport::Dns if row.address.is_some() => "query",
                Transport::Dns => "name",
            };
            let [since, until] = [row.calls.since, row.until].map(|time| clock(time, time));
            let cells = format!(
                "{transport:5} {:>9} {:>9} {:>7}  {since:.5}-{until:.5}   ",
                (row.address).map_or_else(|| "-".into(), |_| count(counts.answered)),
                count(counts.failed),
                (counts.answer_seconds).map_or_else(|| "-".into(), text::seconds),
            );
            wrap(&mut out, &cells, &indent, &row.peer);
            if let Some(change) = row.fails_more {
                let other = change.replaced.then_some(", at another address");
                let line = format!(
                    "since {}: {}. Before, from {}{}: {}",
                    at(change.after.since),
                    in_words(change.after.counts),
                    at(change.before.since),
                    other.unwrap_or_default(),
                    in_words(change.before.counts)
                );
                wrap(&mut out, "      fails more ", &" ".repeat(17), &line);
            }
        }
        let more = self.rows.len() - shown + self.rows_omitted;
        if more > 0 {
            let more = counted(more as u64, "more row is", "more rows are");
            writeln!(out, "\n{more} left out: select with --to").expect("a String takes it");
        }
        out
    }
}

fn in_words(counts: Counts) -> String {
    let (failed, all) = (count(counts.failed), count(counts.all()));
    let time = counts.answer_seconds.map(text::seconds);
    let time = time.map(|time| format!(", and answers took {time}"));
    format!("{failed} of {all} failed{}", time.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tracer_model::nodes::{NoAnswer, Unanswered};

    use super::*;

    fn question(words: &str) -> Question {
        Question::of(words.split(' ').chain(["since=5m"])).unwrap()
    }

    fn row(port: u16, minute: u8, [answered, failed]: [u64; 2], seconds: f64) -> Row {
        let time = format!("2026-01-01T12:{minute:02}:00Z");
        let row = json!({
            "workload": "shop/cart", "side": "client", "transport": "tcp", "via_proxy": false,
            "address": format!("10.96.0.1:{port}"), "since": time, "until": time,
            "answered": answered, "failed": failed, "answer_seconds": seconds,
        });
        serde_json::from_value(row).unwrap()
    }

    fn answer(node: &str, words: &str, rows: Vec<Row>) -> Answer {
        question(words).answer(node, [SystemTime::now(); 2], rows)
    }

    #[test]
    fn nodes_are_added_up_by_workload_and_peer() {
        let mut worse = row(80, 9, [30, 5], 2.0);
        worse.fails_more = Some(Worsening {
            before: row(80, 0, [500, 0], 1.0).calls,
            after: worse.calls,
            replaced: false,
        });
        let first = vec![row(81, 0, [99, 0], 1.0), row(80, 5, [10, 2], 1.0)];
        let answers = [answer("n1", "all", first), answer("n2", "all", vec![worse])];
        let service = json!({"service": "shop/db", "address": "10.96.0.1:80", "backends": []});
        let directory: Directory = serde_json::from_value(json!({"services": [service]})).unwrap();
        let view = |to: &str| {
            let to: To = to.parse().unwrap();
            View::of("all", &answers, &Nodes::default(), Some(&to), &directory).unwrap()
        };
        assert_eq!(view("10.96.0.1").rows.len(), 2);
        let db = view("svc/db");
        assert!(db.complete && db.rows.len() == 1, "{db:?}");
        assert_eq!(db.rows[0].calls, row(80, 5, [40, 7], 1.75).calls);
        let text = db.text(false);
        for part in ["12:05-12:09", "shop/db", "12:09:00 UTC: 5 of 35 failed"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn a_cut_keeps_the_failures_and_is_reported_like_a_silent_node() {
        let rows = vec![row(80, 0, [99, 0], 1.0), row(81, 0, [0, 1], 1.0)];
        let answers = [answer("n1", "all limit=1", rows)];
        let nodes = Nodes {
            unanswered: vec![Unanswered::new("n2", NoAnswer::OlderAgent)],
            ..Nodes::default()
        };
        let view = View::of("all", &answers, &nodes, None, &Directory::default()).unwrap();
        assert!(!view.complete && view.missing.len() == 2, "{view:?}");
        assert_eq!((view.rows.len(), view.rows[0].calls.counts.failed), (1, 1));
    }

    #[test]
    fn a_subject_has_only_the_rows_of_its_workloads() {
        let has = |words, workload, side| {
            question(words).has("n1", workload, side, "10.96.0.1:80".parse().ok())
        };
        for (words, own) in [
            ("pod=shop/web-97f5f9545-tzt44", "shop/web"),
            ("pod=shop/web", "shop/web"),
            ("workload=deployment/shop/web", "shop/web"),
            ("workload=cronjob/shop/web", "shop/web-29453760"),
        ] {
            assert!(has(words, own, Side::Client), "{words}");
            assert!(!has(words, "shop/web-cache", Side::Client), "{words}");
        }
        assert!(has("node=n1", "a/b", Side::Client) && !has("node=n2", "a/b", Side::Client));
        let service = "service=shop/web workload=deployment/shop/web";
        assert!(has(service, "shop/web", Side::Server) && !has(service, "shop/web", Side::Client));
        assert!(has("service=a/b called=10.96.0.1:80", "c/d", Side::Client));
    }
}
