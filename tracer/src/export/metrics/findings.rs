//! The findings that last.

use std::collections::BTreeSet;

use super::{
    families::{Families, Samples as _},
    labels::OTHER,
};
use crate::export::findings::OpenFinding;

/// Most series of each metric. The last one stands for what is above that.
const MOST: usize = 100;

/// Adds one series for each rule of a finding, and one for its cause.
pub(super) fn add(out: &mut Families, findings: &[OpenFinding]) {
    let rules = findings.iter().flat_map(|of| {
        let rules = [&of.rule].into_iter().chain(&of.other_rules);
        rules.map(|rule| {
            (
                of.severity,
                [
                    &**rule,
                    &of.namespace,
                    &of.pod,
                    &of.blamed_namespace,
                    &of.blamed_pod,
                ],
            )
        })
    });
    let help = "1 while the finding lasts.";
    let labels = ["rule", "namespace", "pod", "blamed_namespace", "blamed_pod"];
    gauges(out, "finding", help, labels, rules);
    let causes = findings.iter().map(|of| {
        (
            of.severity,
            [
                &*of.cause,
                &of.hop,
                &of.rule,
                &of.namespace,
                &of.pod,
                &of.blamed_namespace,
                &of.blamed_pod,
                &of.headline,
            ],
        )
    });
    let help = "1 while the finding lasts, with its cause.";
    let labels = [
        "cause",
        "hop",
        "rule",
        "namespace",
        "pod",
        "blamed_namespace",
        "blamed_pod",
        "headline",
    ];
    gauges(out, "finding_cause", help, labels, causes);
}

/// Adds the series with these severities and label values, the worst first.
fn gauges<'a, const N: usize>(
    out: &mut Families,
    name: &'static str,
    help: &'static str,
    labels: [&'static str; N],
    series: impl Iterator<Item = (&'static str, [&'a str; N])>,
) {
    let rank = |severity| {
        ["critical", "warning"]
            .iter()
            .position(|of| *of == severity)
            .unwrap_or(2)
    };
    // Two findings may have the same labels.
    let series: BTreeSet<_> = series
        .map(|(severity, values)| (rank(severity), severity, values))
        .collect();
    let has_rest = series.len() > MOST;
    for (place, (_, severity, values)) in series.into_iter().take(MOST).enumerate() {
        let values = if has_rest && place == MOST - 1 {
            [OTHER; N]
        } else {
            values
        };
        let labels = labels
            .into_iter()
            .zip(values)
            .chain([("severity", severity)]);
        out.gauge(name, help, &labels.collect::<Vec<_>>(), 1.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::export::negotiate::Format;

    #[test]
    fn findings_are_capped_at_100_series_and_keep_the_worst() {
        let finding = |n: usize| OpenFinding {
            rule: "dead-endpoint".into(),
            namespace: "shop".into(),
            pod: format!("cart-{n}"),
            severity: if n == 700 { "critical" } else { "info" },
            ..OpenFinding::default()
        };
        let written = |count| {
            let mut out = Families::new("n1", Format::Text);
            let all: Vec<OpenFinding> = (0..count).map(finding).collect();
            add(&mut out, &[&all[..], &all].concat());
            let text = out.finish().unwrap();
            text.lines()
                .filter(|line| line.starts_with("tracer_finding{"))
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        assert_eq!(written(100).len(), 100);
        assert!(!written(100).iter().any(|line| line.contains(OTHER)));
        let many = written(701);
        assert_eq!(many.len(), 100);
        assert!(
            many[0].contains("cart-700") && many[99].contains(OTHER),
            "{many:?}"
        );
    }
}
