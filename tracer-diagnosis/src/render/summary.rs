//! What a verdict with many findings begins with: their count, and one line for each.

use std::collections::BTreeMap;

use tracer_model::text::{printable, width, wrap};

use crate::verdict::{
    Verdict,
    finding::{Finding, Weight},
};
use crate::words::{self, counted};

/// Most lines with findings.
const LINES: usize = 30;

/// From so many findings that need action on, a verdict has many.
const MANY: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    Running,
    Over,
    NeedsNoAction,
}

impl Status {
    fn of(finding: &Finding) -> Self {
        if finding.weight <= Weight::Noted {
            Self::NeedsNoAction
        } else if finding.is_over {
            Self::Over
        } else {
            Self::Running
        }
    }
}

fn are_many(findings: &[Finding]) -> bool {
    findings
        .iter()
        .filter(|of| of.weight > Weight::Noted)
        .count()
        >= MANY
}

/// Empty for a verdict with few findings. Findings with the same headline share a line.
pub(super) fn text(verdict: &Verdict, severity: fn(&Finding) -> &'static str) -> String {
    let (mut out, findings) = (String::new(), &verdict.findings);
    if !are_many(findings) {
        return out;
    }
    let count = |status| {
        findings
            .iter()
            .filter(|of| Status::of(of) == status)
            .count()
    };
    let parts = [
        (count(Status::Running), "running"),
        (count(Status::Over), "over"),
        (count(Status::NeedsNoAction), "without a sign of an outage"),
        (verdict.findings_omitted, "not shown"),
    ];
    let parts = parts.iter().filter(|(count, _)| *count > 0);
    let parts: Vec<String> = parts
        .map(|(count, words)| format!("{count} {words}"))
        .collect();
    let all = counted(
        (findings.len() + verdict.findings_omitted) as u64,
        "finding",
        "findings",
    );
    wrap(
        &mut out,
        "\n",
        "  ",
        &format!("{all}: {}", parts.join(", ")),
    );

    let mut lines: Vec<(&Finding, usize)> = Vec::new();
    for finding in findings
        .iter()
        .filter(|of| Status::of(of) != Status::NeedsNoAction)
    {
        let is_same = |of: &Finding| {
            (&of.headline, of.weight, of.is_over)
                == (&finding.headline, finding.weight, finding.is_over)
        };
        match lines.iter_mut().find(|(first, _)| is_same(first)) {
            Some((_, count)) => *count += 1,
            None => lines.push((finding, 1)),
        }
    }
    for &(finding, count) in lines.iter().take(LINES) {
        out += &line(severity(finding), finding, count);
    }
    let more: usize = lines.iter().skip(LINES).map(|(_, count)| count).sum();
    if more > 0 {
        wrap(&mut out, "  ", "  ", &format!("and {more} more"));
    }
    out
}

/// The share of the worst kind of call, or else a count. `None` if nothing is counted.
fn harm(finding: &Finding) -> Option<String> {
    // Connects that were refused and those that timed out are one kind of call.
    let mut kinds: BTreeMap<_, (u64, u64)> = BTreeMap::new();
    for total in finding.totals.iter().filter(|of| of.failed > 0) {
        let (is_failure, call) = (!total.kind.ends_with("_slow"), total.kind.split('_').next());
        let (failed, all) = kinds
            .entry((is_failure, call, total.calls.is_some()))
            .or_default();
        *failed = failed.saturating_add(total.failed);
        *all = total.calls.unwrap_or(0).max(*all);
    }
    let ranked = kinds.into_iter().map(|((is_failure, ..), (failed, all))| {
        let percent = failed.saturating_mul(100).checked_div(all);
        (is_failure, percent, failed, all)
    });
    let (is_failure, percent, failed, all) = ranked.max()?;
    let amount = match percent {
        Some(1..) => words::share(failed, all),
        _ => words::count(failed),
    };
    let result = if is_failure { "failed" } else { "slow" };
    Some(format!("{amount} {result}"))
}

/// A long headline is cut. Its block has all of it.
fn line(severity: &str, finding: &Finding, count: usize) -> String {
    // Most faults have the severity `warning`, however many calls fail.
    let harm = harm(finding).filter(|_| finding.weight == Weight::Elsewhere);
    let start = format!("  {:<14} ", harm.as_deref().unwrap_or(severity));
    let notes = [
        (count > 1).then(|| format!("{count} findings")),
        finding.is_over.then(|| "over".to_owned()),
    ];
    let notes = notes.into_iter().flatten().collect::<Vec<_>>().join(", ");
    let end = if notes.is_empty() {
        notes
    } else {
        format!(" ({notes})")
    };
    let (headline, free) = (
        printable(&finding.headline),
        width().saturating_sub(start.len() + end.len()),
    );
    if headline.len() <= free {
        format!("{start}{headline}{end}\n")
    } else {
        format!("{start}{}...{end}\n", &headline[..free.saturating_sub(3)])
    }
}
