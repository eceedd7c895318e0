//! Makes the rows of an overview from a verdict and the calls of each pod.
//!
//! The kernel counts failed lookups and connects. A request without an answer may be a long poll, and a name without an address
//! may be optional. So these two count in the overall share only if a finding has them.

use std::{
    cmp::{Ordering, Reverse},
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use tracer_diagnosis::{
    Verdict,
    verdict::finding::{Finding, Total, Weight},
    words::count,
};
use tracer_model::past::Counts;
use tracer_model::{
    owner::OwnerRef,
    rule::Rule,
    text::printable,
    watch::{Calls, NodeCalls, PodCalls},
};

use super::{Entry, Overview, Rates, Share, State, Usage, is_of_slow_calls, workload};
use crate::{numbers::short_cause, table::Row};

/// A node whose neighbour table is so full is marked, also without a finding.
pub const NEARLY_FULL: f64 = 0.8;

/// What is known of one node.
pub struct Node<'a> {
    pub name: &'a str,
    pub calls: &'a NodeCalls,
    pub table: Option<Usage>,
    /// Why it has no current figures.
    pub silence: Option<String>,
    /// The age of `calls` and `table`, if they are not current.
    pub old: Option<Duration>,
}

/// `figures`: by `NS/NAME`, in the view of one node.
pub fn overview(verdict: Verdict, nodes: &[Node], mut figures: HashMap<String, Row>) -> Overview {
    let all = &verdict.findings;
    let hits = hits(all);
    let (mut pods, mut of_nodes) = (Vec::new(), Vec::new());
    for node in nodes {
        let first = pods.len();
        pods.extend(node.calls.pods.iter().map(|calls| {
            let hits = hits.get(&*calls.pod).map_or(&[][..], Vec::as_slice);
            let failing = verdict
                .failing_rows
                .get(&(node.name.to_owned(), calls.pod.clone()));
            pod(
                all,
                node,
                calls,
                (hits, failing),
                figures.remove(&calls.pod),
            )
        }));
        of_nodes.push(of_node(&verdict, node, &pods[first..]));
    }
    let (findings, mut workloads) = (findings(&verdict, &pods), workloads(all, &pods));
    pods.sort_by(worst_first);
    workloads.sort_by(worst_first);
    // Failures gather on a node by their number, whatever else works there.
    of_nodes.sort_by_key(|of| {
        let is_sick = of.findings.iter().any(|at| {
            let finding = &all[*at];
            (finding.weight == Weight::Node || finding.rule == Rule::PathDegraded)
                && finding.cause_node.as_ref() == Some(&of.name)
        });
        let rank = (of.state, is_sick, of.calls().failed, of.silence.is_some());
        Reverse((rank, of.table_ratio().map(|full| (full * 100.0) as u64)))
    });
    let omitted = nodes.iter().map(|of| u64::from(of.calls.pods_omitted));
    let mut lists = [findings, of_nodes, workloads, pods];
    for entry in lists.iter_mut().flatten() {
        entry.failure_rate = entry.calls().failed as f64 / verdict.window_seconds.max(1.0);
    }
    Overview {
        recorded: None,
        is_loading: false,
        lists,
        pods_omitted: omitted.sum(),
        notes: Vec::new(),
        events: Vec::new(),
        subject: verdict.subject.as_ref().unwrap_or(&verdict.node).clone(),
        time: verdict.time,
        verdict: Some(verdict),
        metrics: None,
    }
}

fn worst_first(a: &Entry, b: &Entry) -> Ordering {
    let rank = |of: &Entry| {
        let is_history = of.is_deleted && of.state != State::Failing;
        (!is_history, of.state, !of.is_deleted)
    };
    let ratio = |of: &Entry| of.worst_ratio().unwrap_or(0.0);
    let size = |of: &Entry| (of.calls().failed, of.calls().all);
    (rank(b).cmp(&rank(a)))
        .then_with(|| ratio(b).total_cmp(&ratio(a)))
        .then_with(|| size(b).cmp(&size(a)))
        .then_with(|| a.name.cmp(&b.name))
}

/// A finding that affects a pod, with the failures that the pod's counters lack.
struct Hit {
    finding: usize,
    unresolved: u64,
}

fn is_of_names(total: &Total) -> bool {
    total.kind == "lookups_without_address"
}

fn is_of_lookups(total: &Total) -> bool {
    total.kind.starts_with("lookups_")
}

fn is_of_connects(total: &Total) -> bool {
    total.kind.starts_with("connects_")
}

fn is_of_requests(total: &Total) -> bool {
    total.kind.starts_with("connections_")
        || ["requests_with_error", "handshakes_failed"].contains(&&*total.kind)
}

fn hits(findings: &[Finding]) -> HashMap<&str, Vec<Hit>> {
    let mut hits: HashMap<&str, Vec<Hit>> = HashMap::new();
    for (place, finding) in findings.iter().enumerate() {
        let of_effects = finding.effects.iter().flat_map(|of| &of.totals);
        let totals = finding.totals.iter().chain(of_effects);
        let totals = totals.filter(|_| finding.weight != Weight::Harmless);
        for pod in &finding.pods {
            let sum = |is_counted: fn(&Total) -> bool| {
                let counted = totals.clone().filter(|of| is_counted(of));
                let counts = counted.filter_map(|of| of.by_pod.get(pod).copied());
                counts.fold(0, u64::saturating_add)
            };
            hits.entry(pod).or_default().push(Hit {
                finding: place,
                unresolved: sum(is_of_names),
            });
        }
    }
    hits
}

/// The lookups and the TCP calls.
fn shares(calls: Calls, unresolved: u64, failing: Option<&Counts>) -> (Share, Share) {
    let counted = |failed: u32, all: u32| Share {
        failed: failed.into(),
        all: all.max(failed).into(),
    };
    let lookups = counted(calls.lookups_failed, calls.lookups).plus(Share {
        failed: unresolved,
        all: unresolved,
    });
    let established = calls.connects.saturating_sub(calls.connects_failed);
    let all = calls
        .connects_failed
        .saturating_add(established.max(calls.requests));
    let tcp = failing.map_or(counted(calls.connects_failed, all), |rows| Share {
        failed: rows.failed,
        all: rows.all(),
    });
    (lookups, tcp)
}

/// `failing`: its TCP calls to the servers at which some fail.
fn pod(
    all: &[Finding],
    node: &Node,
    calls: &PodCalls,
    (hits, failing): (&[Hit], Option<&Counts>),
    row: Option<Row>,
) -> Entry {
    // Each node has a `(host)/kubelet.service`, and a finding has only the sum of them.
    let is_on_each_node = !OwnerRef::of(&calls.pod).is_pod();
    let (mut findings, mut unresolved) = (Vec::new(), 0_u64);
    for hit in hits {
        let nodes = &all[hit.finding].nodes;
        let parts = if is_on_each_node { nodes.len() } else { 0 };
        if parts == 0 || nodes.iter().any(|of| of == node.name) {
            findings.push(hit.finding);
            unresolved = unresolved.saturating_add(hit.unresolved / parts.max(1) as u64);
        }
    }
    let (lookups, tcp) = shares(calls.calls, unresolved, failing);
    let mut rates = Rates::of(calls.calls);
    if rates.names.all == 0 && unresolved > 0 {
        // An older agent does not count the names.
        rates.names = Share {
            failed: unresolved,
            all: lookups.all - rates.lookups.failed,
        };
    }
    let state = match &row {
        Some(row) if row.is_failing() => State::Failing,
        Some(row) if !row.is_healthy() => State::Troubled,
        _ if lookups.failed > 0 || tcp.failed > 0 => State::Troubled,
        _ => State::Healthy,
    };
    let cause = match row.as_ref().and_then(|row| row.cause.as_deref()) {
        _ if tcp.failed > lookups.failed => "connects fail".to_owned(),
        Some(cause) => short_cause(cause),
        None if lookups.failed > 0 => "lookups fail".to_owned(),
        None => String::new(),
    };
    let (name, on) = (printable(&calls.pod), printable(node.name));
    let mut entry = Entry {
        key: format!("{name} {on}"),
        name: name.into_owned(),
        node: on.into_owned(),
        state,
        rates,
        dns: lookups,
        tcp,
        findings,
        cause,
        since: row.as_ref().and_then(|row| row.since?.known()),
        is_deleted: calls.deleted,
        neighbours: calls.neighbours,
        old: node.old,
        figures: row.map(Box::new),
        ..Entry::default()
    };
    apply_findings(all, &mut entry);
    entry.pods = Share {
        failed: (entry.state == State::Failing && !entry.is_deleted).into(),
        all: (!entry.is_deleted).into(),
    };
    entry
}

/// Sorts the row's findings, and takes the state, the cause and the start from them.
fn apply_findings(all: &[Finding], entry: &mut Entry) {
    let own = &mut entry.findings;
    own.sort_unstable_by_key(|at| (Reverse(State::of(&all[*at])), *at));
    own.dedup();
    if let Some(worst) = own.first().map(|at| &all[*at]) {
        entry.state = entry.state.max(State::of(worst));
        worst.cause.clone_into(&mut entry.cause);
    }
    let lasting = own.iter().map(|at| &all[*at]);
    let lasting = lasting.filter(|of| State::of(of) == State::Failing);
    entry.since = lasting.filter_map(|of| of.since).chain(entry.since).min();
}

/// The sum of some pods.
fn sum<'a>(name: &str, pods: impl Iterator<Item = &'a Entry> + Clone) -> Entry {
    let mut sum = Entry {
        key: name.to_owned(),
        name: name.to_owned(),
        ..Entry::default()
    };
    for pod in pods.clone() {
        sum.rates = sum.rates.plus(pod.rates);
        sum.dns = sum.dns.plus(pod.dns);
        sum.tcp = sum.tcp.plus(pod.tcp);
        sum.pods = sum.pods.plus(pod.pods);
        sum.findings.extend(&pod.findings);
        sum.old = sum.old.max(pod.old);
        sum.since = sum.since.into_iter().chain(pod.since).min();
    }
    if let Some(worst) = pods.max_by_key(|of| (of.state, of.calls().failed)) {
        sum.state = worst.state;
        sum.cause.clone_from(&worst.cause);
    }
    sum
}

fn of_node(verdict: &Verdict, node: &Node, pods: &[Entry]) -> Entry {
    let mut entry = sum(&printable(node.name), pods.iter());
    let (lookups, tcp) = shares(node.calls.omitted, 0, None);
    (entry.dns, entry.tcp) = (entry.dns.plus(lookups), entry.tcp.plus(tcp));
    entry.rates = entry.rates.plus(Rates::of(node.calls.omitted));
    entry.pods.all += u64::from(node.calls.pods_omitted);
    let is_here = |of: &Finding| {
        let mut nodes = of.nodes.iter().chain(&of.cause_node);
        verdict.nodes.is_none() || nodes.any(|name| name == node.name)
    };
    let places = 0..verdict.findings.len();
    (entry.findings).extend(places.filter(|at| is_here(&verdict.findings[*at])));
    entry.silence = node.silence.as_ref().map(|why| printable(why).into_owned());
    if entry.silence.is_some() {
        "no answer".clone_into(&mut entry.cause);
    }
    if entry.silence.is_some() || node.table.map(Usage::ratio) >= Some(NEARLY_FULL) {
        entry.state = entry.state.max(State::Troubled);
    }
    (entry.table, entry.old) = (node.table, node.old);
    entry.node.clone_from(&entry.name);
    apply_findings(&verdict.findings, &mut entry);
    entry
}

/// The only node, or their number.
fn place<'a>(nodes: impl Iterator<Item = &'a String>) -> String {
    match Vec::from_iter(nodes.collect::<BTreeSet<_>>())[..] {
        [] => String::new(),
        [only] => printable(only).into_owned(),
        ref all => format!("{} nodes", count(all.len() as u64)),
    }
}

fn workloads(all: &[Finding], pods: &[Entry]) -> Vec<Entry> {
    let mut by_name: BTreeMap<&str, Vec<&Entry>> = BTreeMap::new();
    for pod in pods {
        by_name.entry(workload(&pod.name)).or_default().push(pod);
    }
    let entry = |(name, pods): (&str, Vec<&Entry>)| {
        let mut entry = sum(name, pods.iter().copied());
        entry.is_deleted = entry.pods.all == 0;
        let worst = pods.iter().filter(|of| of.state == entry.state);
        let worst = worst.filter(|of| entry.is_deleted || !of.is_deleted);
        entry.node = place(worst.map(|of| &of.node));
        apply_findings(all, &mut entry);
        entry
    };
    by_name.into_iter().map(entry).collect()
}

fn findings(verdict: &Verdict, pods: &[Entry]) -> Vec<Entry> {
    let mut affected: Vec<Vec<&Entry>> = vec![Vec::new(); verdict.findings.len()];
    for pod in pods {
        pod.findings.iter().for_each(|at| affected[*at].push(pod));
    }
    let mut seen: HashMap<String, usize> = HashMap::new();
    let entry = |(at, (finding, pods)): (usize, (&Finding, Vec<&Entry>))| {
        let workloads: BTreeSet<&str> = finding.pods.iter().map(|of| workload(of)).collect();
        let node = finding.cause_node.as_ref().unwrap_or(&verdict.node);
        let name = finding.pods.first().map_or(&**node, |of| workload(of));
        // The pod with the most failures may change at each refresh.
        let first = workloads.first().copied().unwrap_or(node);
        let key = format!("{} {} {first}", finding.cause, finding.subject);
        let number = seen.entry(key.clone()).or_default();
        *number += 1;
        let sum = sum("", pods.iter().copied());
        Entry {
            key: format!("{key} {number}"),
            name: printable(name).into_owned(),
            others: workloads.len().saturating_sub(1),
            node: place(
                finding
                    .nodes
                    .iter()
                    .chain(finding.nodes.is_empty().then_some(node)),
            ),
            state: State::of(finding),
            rates: Rates {
                lookups: share_of(finding, sum.rates.lookups, |of| {
                    is_of_lookups(of) && !is_of_names(of)
                }),
                names: share_of(finding, sum.rates.names, is_of_names),
                connects: share_of(finding, sum.rates.connects, is_of_connects),
            },
            dns: share_of(finding, sum.dns, is_of_lookups),
            tcp: share_of(finding, sum.tcp, |of| {
                is_of_connects(of) || is_of_requests(of)
            }),
            findings: vec![at],
            cause: finding.cause.to_owned(),
            since: finding.since,
            is_deleted: !pods.is_empty() && sum.pods.all == 0,
            pods: sum.pods,
            ..Entry::default()
        }
    };
    let all = verdict.findings.iter().zip(affected).enumerate();
    let mut entries: Vec<Entry> = all.map(entry).collect();
    entries.sort_by_key(|of| Reverse(of.state));
    entries
}

/// The finding's own share of one kind of call. If it has none: the failures in it and its effects, among all such calls of its pods.
fn share_of(finding: &Finding, of_pods: Share, is_of_kind: fn(&Total) -> bool) -> Share {
    let is_counted = |of: &&Total| is_of_kind(of) && !is_of_slow_calls(of);
    let own = finding.totals.iter().filter(is_counted);
    let calls = own.clone().filter_map(|of| of.calls).max();
    let of_effects = finding.effects.iter().flat_map(|of| &of.totals);
    let totals = own.chain(of_effects.filter(is_counted).filter(|_| calls.is_none()));
    let failed = totals.fold(0, |sum: u64, of| sum.saturating_add(of.failed));
    let all = match calls.unwrap_or(of_pods.all) {
        all if all > 0 && failed > 0 => all.max(failed),
        _ => 0,
    };
    Share { failed, all }
}
