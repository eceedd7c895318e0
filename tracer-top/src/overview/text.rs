//! An overview as plain text: its findings, then its nodes. From metrics: its nodes, or one node and its pods.

use tracer_diagnosis::words::counted;
use tracer_model::text::printable;

use super::{Entry, List, Overview, metrics::Metrics};
use crate::{grid::table, numbers::percent};

/// One line about the subject, one for each gap in the figures and each doubt of the verdict, and two tables.
pub fn text(overview: &Overview) -> String {
    let Some(verdict) = &overview.verdict else {
        let text = |metrics| of_metrics(overview, metrics);
        return overview.metrics.as_ref().map_or_default(text);
    };
    let (findings, nodes) = (overview.list(List::Findings), overview.list(List::Nodes));
    let first = format!(
        "{}  {}  {}  FAILED% over {:.0}s",
        overview.subject,
        overview.time,
        counted(findings.len() as u64, "finding", "findings"),
        verdict.window_seconds,
    );
    let remarks = overview.notes.iter().chain(&verdict.doubts);
    let mut out = lines([&first].into_iter().chain(remarks));
    if !findings.is_empty() {
        let head = ["WORKLOAD", "PODS", "FAILED%", "CAUSE", "FINDING"];
        let row = |of: &Entry| {
            let finding = &verdict.findings[of.findings[0]];
            let over = if finding.is_over { " (over)" } else { "" };
            vec![
                or_dash(&of.name),
                finding.pods.len().to_string(),
                percent(of.worst_ratio()),
                of.cause.clone(),
                format!("{}{over}", printable(&finding.headline)),
            ]
        };
        let rows = findings.iter().map(row);
        table(&mut out, head.map(String::from).into(), rows, &[0, 3, 4]);
        out.push('\n');
    }
    let head = [
        "NODE",
        "CALLS",
        "FAILED%",
        "NEIGH-TABLE%",
        "CAUSE",
        "DNS%",
        "NAME%",
        "CONN%",
        "NEIGHBOURS",
    ];
    let row = |of: &Entry| {
        vec![
            of.name.clone(),
            of.calls().all.to_string(),
            percent(of.calls().ratio()),
            percent(of.table_ratio()),
            or_dash(&of.cause),
            percent(of.rates.lookups.ratio()),
            percent(of.rates.names.ratio()),
            percent(of.rates.connects.ratio()),
            of.table
                .map_or_else(|| "-".into(), |of| format!("{}/{}", of.entries, of.limit)),
        ]
    };
    let rows = nodes.iter().map(row);
    table(&mut out, head.map(String::from).into(), rows, &[0, 4]);
    out
}

fn of_metrics(overview: &Overview, metrics: &Metrics) -> String {
    let first = format!("{}  {}", overview.subject, metrics.summary);
    let mut out = lines([&first].into_iter().chain(&overview.notes));
    let open = metrics.pods_of.as_ref();
    let nodes = overview.list(List::Nodes).iter();
    let nodes = nodes.filter(|node| open.is_none_or(|open| node.name == *open));
    out += &figures(metrics, List::Nodes, nodes.clone());
    out += &lines(nodes.flat_map(|node| &node.details));
    let pods = overview.list(List::Pods);
    if !pods.is_empty() {
        out.push('\n');
        out += &figures(metrics, List::Pods, pods.iter());
    }
    out
}

/// A table with the columns of the live view. Only the last one has spaces.
fn figures<'a>(metrics: &Metrics, list: List, rows: impl Iterator<Item = &'a Entry>) -> String {
    let titles = metrics.columns(list).iter().chain(&["CAUSE"]);
    let mut head = vec![list.singular().to_uppercase()];
    head.extend(titles.map(|&title| title.to_owned()));
    let row = |of: &Entry| {
        [
            &[of.name.replace(' ', "_")],
            &of.cells[..],
            &[or_dash(&of.cause)],
        ]
        .concat()
    };
    let (mut out, cause) = (String::new(), head.len() - 1);
    table(&mut out, head, rows.map(row), &[0, cause]);
    out
}

fn lines<'a>(lines: impl Iterator<Item = &'a String>) -> String {
    lines
        .map(|line| printable(line).into_owned() + "\n")
        .collect()
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
