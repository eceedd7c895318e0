//! An overview as plain text: its findings, then its nodes.

use tracer_diagnosis::words::counted;
use tracer_model::text::printable;

use super::{Entry, List, Overview};
use crate::{grid::table, numbers::percent};

/// One line about the subject, one for each gap in the figures, and two tables.
pub fn text(overview: &Overview) -> String {
    let (findings, nodes) = (overview.list(List::Findings), overview.list(List::Nodes));
    let first = format!(
        "{}  {}  {}  FAILED% over {:.0}s",
        overview.subject(),
        overview.verdict.time,
        counted(findings.len() as u64, "finding", "findings"),
        overview.verdict.window_seconds,
    );
    let mut out = String::new();
    for line in [&first].into_iter().chain(&overview.notes) {
        out += &printable(line);
        out.push('\n');
    }
    let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
    let failed = |of: &Entry| percent(of.calls().ratio());
    if !findings.is_empty() {
        let head = ["WORKLOAD", "PODS", "FAILED%", "CAUSE", "FINDING"];
        let row = |of: &Entry| {
            let finding = &overview.verdict.findings[of.findings[0]];
            let over = if finding.is_over { " (over)" } else { "" };
            vec![
                or_dash(&of.name),
                finding.pods.len().to_string(),
                failed(of),
                of.cause.clone(),
                format!("{}{over}", printable(&finding.headline)),
            ]
        };
        let rows = findings.iter().map(row);
        table(&mut out, head.map(String::from).into(), rows, &[0, 3, 4]);
        out.push('\n');
    }
    let head = ["NODE", "CALLS", "FAILED%", "NEIGH-TABLE%", "CAUSE"];
    let row = |of: &Entry| {
        vec![
            of.name.clone(),
            of.calls().all.to_string(),
            failed(of),
            percent(of.table),
            or_dash(&of.cause),
        ]
    };
    let rows = nodes.iter().map(row);
    table(&mut out, head.map(String::from).into(), rows, &[0, 4]);
    out
}
