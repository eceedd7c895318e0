//! An overview as plain text: its findings, then its nodes.

use tracer_diagnosis::words::counted;
use tracer_model::text::printable;

use super::{Entry, List, Overview};
use crate::{grid::table, numbers::percent};

/// One line about the subject, one for each gap in the figures and each doubt of the verdict, and two tables.
/// Empty without a verdict.
pub fn text(overview: &Overview) -> String {
    let Some(verdict) = &overview.verdict else {
        return String::new();
    };
    let (findings, nodes) = (overview.list(List::Findings), overview.list(List::Nodes));
    let first = format!(
        "{}  {}  {}  FAILED% over {:.0}s",
        overview.subject,
        overview.time,
        counted(findings.len() as u64, "finding", "findings"),
        verdict.window_seconds,
    );
    let mut out = String::new();
    let remarks = overview.notes.iter().chain(&verdict.doubts);
    for line in [&first].into_iter().chain(remarks) {
        out += &printable(line);
        out.push('\n');
    }
    let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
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
