//! Metrics of the open findings.

use std::collections::BTreeMap;

use tracer_model::{flow::Side, history::Severity, owner::OwnerRef};

use super::{
    families::{Families, Samples as _},
    labels::OTHER,
};
use crate::export::findings::OpenFinding;

/// Most series of each metric. If there are more, the last series stands for all the rest.
const MOST: usize = 100;
/// The label `client` of a finding that has no client address.
const UNKNOWN: &str = "(unknown)";

/// Adds the series of each finding.
pub(super) fn add(out: &mut Families, findings: &[OpenFinding]) {
    rules(out, findings);
    causes(out, findings);
    let harmful = findings
        .iter()
        .filter(|finding| finding.severity != Severity::Info.name());
    subjects(out, harmful.clone());
    pods(out, harmful.clone());
    clients(out, harmful.filter(|finding| finding.about.are_servers));
}

fn rules(out: &mut Families, findings: &[OpenFinding]) {
    let mut gauge = Gauge::new([
        "rule",
        "namespace",
        "pod",
        "blamed_namespace",
        "blamed_pod",
        "subject",
    ]);
    for finding in findings {
        let rules = [&finding.rule].into_iter().chain(&finding.other_rules);
        let series = rules.map(|rule| {
            [
                &**rule,
                &finding.namespace,
                &finding.pod,
                &finding.blamed_namespace,
                &finding.blamed_pod,
                finding.only_subject(),
            ]
        });
        gauge.extend(finding.severity, true, series);
    }
    gauge.write(out, "finding", "1 while the finding lasts.");
}

fn causes(out: &mut Families, findings: &[OpenFinding]) {
    let mut gauge = Gauge::new([
        "cause",
        "hop",
        "rule",
        "namespace",
        "pod",
        "blamed_namespace",
        "blamed_pod",
        "subject",
        "headline",
    ]);
    for finding in findings {
        let series = [
            &*finding.cause,
            &finding.hop,
            &finding.rule,
            &finding.namespace,
            &finding.pod,
            &finding.blamed_namespace,
            &finding.blamed_pod,
            finding.only_subject(),
            &finding.headline,
        ];
        gauge.extend(finding.severity, true, [series]);
    }
    let help = "1 while the finding lasts, with its cause.";
    gauge.write(out, "finding_cause", help);
}

fn subjects<'a>(out: &mut Families, findings: impl Iterator<Item = &'a OpenFinding>) {
    let mut gauge = Gauge::new([
        "subject",
        "side",
        "server_node",
        "cause",
        "rank",
        "rule",
        "headline",
    ]);
    for finding in findings {
        let about = &finding.about;
        let side = match (about.subjects.is_empty(), about.are_servers) {
            (true, _) => "",
            (_, true) => Side::Server.name(),
            (_, false) => Side::Client.name(),
        };
        let subjects = about.subjects.iter().map(String::as_str);
        let subjects = subjects.chain(about.subjects.is_empty().then_some(""));
        let series = subjects.map(|subject| {
            [
                subject,
                side,
                &about.server_node,
                &finding.cause,
                rank(finding),
                &finding.rule,
                &finding.headline,
            ]
        });
        gauge.extend(finding.severity, finding.is_failing, series);
    }
    let help = "For each workload or Service that a finding is about: 1 while it gives the state `fails` or `sick`, else 0.";
    gauge.write(out, "finding_subject", help);
}

fn pods<'a>(out: &mut Families, findings: impl Iterator<Item = &'a OpenFinding>) {
    let mut gauge = Gauge::new([
        "namespace",
        "pod",
        "destination",
        "subject",
        "cause",
        "rule",
    ]);
    for finding in findings {
        let series = finding.affected.iter().map(|affected| {
            let pod = OwnerRef::of(&affected.pod);
            [
                pod.namespace,
                pod.name,
                &affected.destination,
                &affected.subject,
                &finding.cause,
                &finding.rule,
            ]
        });
        gauge.extend(finding.severity, true, series);
    }
    let help = "1 for each pod that a finding affects, with the finding's subject.";
    gauge.write(out, "finding_pod", help);
}

fn rank(finding: &OpenFinding) -> &'static str {
    ["0", "1", "2"][usize::from(finding.rank.min(2))]
}

/// Adds the clients' addresses. Both ends of a call know the client's address, so the rules can check whether the findings
/// of two nodes are about the same calls. Ports would not work: the client's node may know only the port of a Service.
fn clients<'a>(out: &mut Families, findings: impl Iterator<Item = &'a OpenFinding>) {
    let addresses = |finding: &OpenFinding| -> Vec<String> {
        let known = finding
            .clients
            .iter()
            .map(|at| at.to_canonical().to_string());
        let unknown = finding.clients.is_empty().then(|| UNKNOWN.to_owned());
        known.chain(unknown).collect()
    };
    let findings: Vec<_> = findings
        .map(|finding| (finding, addresses(finding)))
        .collect();
    let mut gauge = Gauge::new(["client", "subject", "cause", "rank", "rule"]);
    for (finding, addresses) in &findings {
        let series = addresses.iter().flat_map(|client| {
            let subjects = finding.about.subjects.iter();
            subjects.map(move |subject| {
                [
                    &**client,
                    subject,
                    &finding.cause,
                    rank(finding),
                    &finding.rule,
                ]
            })
        });
        gauge.extend(finding.severity, finding.is_failing, series);
    }
    let help = "For each client address of a finding about a server: 1 while it gives the state `fails` or `sick`, else 0.";
    gauge.write(out, "finding_client", help);
}

/// The series of one metric. Each also has the label `severity`.
struct Gauge<'a, const N: usize> {
    labels: [&'static str; N],
    /// For each series: its position among the series of its finding, and whether its value is 1. Two findings may have the
    /// same labels.
    series: BTreeMap<(&'static str, [&'a str; N]), (usize, bool)>,
}

impl<'a, const N: usize> Gauge<'a, N> {
    fn new(labels: [&'static str; N]) -> Self {
        let series = BTreeMap::new();
        Self { labels, series }
    }

    /// Adds the series of one finding, by their label values.
    fn extend(
        &mut self,
        severity: &'static str,
        is_one: bool,
        series: impl IntoIterator<Item = [&'a str; N]>,
    ) {
        for (place, values) in series.into_iter().take(MOST + 1).enumerate() {
            let known = self.series.entry((severity, values));
            let known = known.or_insert((place, false));
            *known = (known.0.min(place), known.1 || is_one);
        }
    }

    /// Writes the most severe series first. Findings take turns, so that a large one does not crowd out the others.
    fn write(self, out: &mut Families, name: &'static str, help: &'static str) {
        let mut series: Vec<_> = self.series.into_iter().collect();
        series.sort_by_key(|((severity, _), (place, _))| {
            (*severity != "critical", *severity != "warning", *place)
        });
        let has_rest = series.len() > MOST;
        if has_rest {
            let is_one = series[MOST - 1..].iter().any(|(_, (_, is_one))| *is_one);
            series.truncate(MOST);
            let ((_, values), last) = &mut series[MOST - 1];
            (*values, last.1) = ([OTHER; N], is_one);
        }
        for ((severity, values), (_, is_one)) in series {
            let labels = self.labels.into_iter().zip(values);
            let labels: Vec<_> = labels.chain([("severity", severity)]).collect();
            out.gauge(name, help, &labels, u8::from(is_one).into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::export::{
        findings::{About, AffectedPod},
        negotiate::Format,
    };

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

    #[test]
    fn a_finding_about_a_server_lists_its_clients() {
        let series = |clients: &[&str], are_servers| {
            let finding = OpenFinding {
                severity: "warning",
                about: About {
                    subjects: vec!["shop/db".to_owned()],
                    are_servers,
                    ..About::default()
                },
                clients: clients
                    .iter()
                    .map(|client| client.parse().unwrap())
                    .collect(),
                ..OpenFinding::default()
            };
            let mut out = Families::new("n1", Format::Text);
            add(&mut out, &[finding]);
            let text = out.finish().unwrap();
            let labels = text.split(['{', ',', '}']);
            let labels = labels.filter(|label| label.starts_with("client="));
            labels.collect::<Vec<_>>().join(" ").replace('"', "")
        };
        assert_eq!(
            series(&["10.0.0.1", "::ffff:10.0.0.2"], true),
            "client=10.0.0.1 client=10.0.0.2"
        );
        assert_eq!(series(&[], true), "client=(unknown)");
        assert_eq!(series(&["10.0.0.1"], false), "");
    }

    #[test]
    fn a_finding_with_many_pods_leaves_series_for_the_others() {
        let finding = |subject: &str, pods: usize| OpenFinding {
            severity: "warning",
            affected: (0..pods)
                .map(|n| AffectedPod {
                    pod: format!("{subject}-{n}"),
                    destination: String::new(),
                    subject: subject.to_owned(),
                })
                .collect(),
            ..OpenFinding::default()
        };
        let mut out = Families::new("n1", Format::Text);
        add(&mut out, &[finding("a/web", 250), finding("z/db", 1)]);
        let text = out.finish().unwrap();
        assert_eq!(text.matches("tracer_finding_pod{").count(), MOST);
        assert!(text.contains("subject=\"z/db\""), "{text}");
    }
}
