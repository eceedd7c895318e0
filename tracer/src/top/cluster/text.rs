//! Formats nodes and pods as plain text, for scripts.

use std::fmt::Write as _;
use std::time::Duration;

use tracer_diagnosis::words::counted;
use tracer_model::text::printable;

use super::node::{Attempts, Node};
use super::pods::{NodePods, Pod};
use super::ranking::Cluster;
use super::reason::{self, percent};
use crate::config::NodeColumn;
use tracer_top::grid::table;

/// A few lines about all nodes, then a row for each node.
pub(super) fn nodes(base: &str, range: Duration, cluster: &Cluster, rows: &[&Node]) -> String {
    let odd = rows.iter().filter(|node| node.is_odd()).count();
    let mut out = format!(
        "{}  {}, {odd} odd  over {}\n",
        printable(base),
        counted(rows.len() as u64, "node", "nodes"),
        humantime::format_duration(range)
    );
    for line in reason::alike(cluster, range) {
        writeln!(out, "{line}").expect("a String takes every text");
    }
    warnings(&mut out, &cluster.warnings);
    let mut head: Vec<String> = NodeColumn::ALL
        .iter()
        .map(|(_, name)| name.to_uppercase())
        .collect();
    head.push("REASON".into());
    let rows = rows.iter().map(|node| {
        let cells = NodeColumn::ALL.iter().map(|(column, _)| column.cell(node));
        let mut cells: Vec<String> = cells.collect();
        cells.push(reason::of(node, range));
        cells
    });
    table(&mut out, head, rows, &[0, NodeColumn::ALL.len()]);
    out
}

/// The failing pods and the unreachable destinations of a node.
pub(super) fn pods(base: &str, range: Duration, node: Option<&Node>, pods: &NodePods) -> String {
    let mut out = format!(
        "{}  node {}  over {}\n",
        printable(base),
        printable(&pods.node),
        humantime::format_duration(range)
    );
    match node {
        Some(node) => writeln!(out, "{}", reason::of(node, range)),
        None => writeln!(out, "no agent of this node is known"),
    }
    .expect("a String takes every text");
    warnings(&mut out, &pods.warnings);
    for line in [
        pods.holders_in_words(),
        pods.slow_in_words(),
        pods.unresolved_in_words(),
    ] {
        if !line.is_empty() {
            writeln!(out, "{line}").expect("a String takes every text");
        }
    }
    let well = pods.well;
    if pods.failing.is_empty() {
        writeln!(out, "no pod fails; {well} had traffic").expect("a String takes every text");
    } else {
        let head = POD_COLUMNS.map(str::to_owned).to_vec();
        let rows = pods.failing.iter().map(|pod| Vec::from(pod_cells(pod)));
        table(&mut out, head, rows, &[0, 1, 4, 7, 12]);
        writeln!(out, "{well} other pods are healthy").expect("a String takes every text");
    }
    if !pods.dead.is_empty() {
        out.push('\n');
        let head = ["DEAD-DESTINATION", "ATTEMPTS", "MOSTLY-BY", "LAST-OWNER"];
        let rows = pods.dead.iter().map(|dead| {
            let or_dash = |text: &str| {
                if text.is_empty() {
                    "-".to_owned()
                } else {
                    printable(text).into_owned()
                }
            };
            vec![
                printable(&dead.destination).into_owned(),
                format!("{:.0}", dead.attempts),
                or_dash(&dead.mostly_by),
                or_dash(&dead.last_owner),
            ]
        });
        table(&mut out, head.map(str::to_owned).to_vec(), rows, &[0, 2, 3]);
    }
    out
}

/// The columns of the table of pods.
const POD_COLUMNS: [&str; 14] = [
    "NAMESPACE",
    "POD",
    "LOOKUPS",
    "DNS-FAILED%",
    "MAIN-CAUSE",
    "CONNECTS",
    "CONNECT-FAILED%",
    "MAIN-RESULT",
    "REFUSED",
    "NEIGH-ENTRIES",
    "RESENT",
    "DROPS",
    "MAIN-REASON",
    "NAME%",
];

/// The cells of a row, in the order of [`POD_COLUMNS`].
pub(super) fn pod_cells(pod: &Pod) -> [String; 14] {
    let whole = |n: f64| format!("{:.0}", n + 0.0); // no "-0"
    // For a single pod, a few attempts are enough.
    let share = |attempts: &Attempts| {
        if attempts.all <= 0.0 {
            return "-".to_owned();
        }
        let text = percent((100.0 * attempts.failed / attempts.all).min(100.0));
        text.trim_end_matches('%').to_owned()
    };
    let mostly = |attempts: &Attempts| {
        let most = attempts.mostly().unwrap_or("-");
        printable(most).into_owned()
    };
    let drops = Attempts {
        by: pod.drops.clone(),
        failed: pod.drops.values().sum(),
        ..Attempts::default()
    };
    [
        printable(&pod.namespace).into_owned(),
        printable(&pod.pod).into_owned(),
        whole(pod.dns.all),
        share(&pod.dns),
        mostly(&pod.dns),
        whole(pod.connects.all),
        share(&pod.connects),
        mostly(&pod.connects),
        whole(pod.refused),
        whole(pod.entries),
        whole(pod.retransmits),
        whole(drops.failed),
        mostly(&drops),
        pod.dns_unresolved_percent
            .map_or_else(|| "-".to_owned(), |share| percent(share).replace('%', "")),
    ]
}

fn warnings(out: &mut String, warnings: &[String]) {
    for warning in warnings {
        writeln!(out, "warning: {}", printable(warning)).expect("a String takes every text");
    }
}
