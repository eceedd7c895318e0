//! The health and the causes of every recording, in one snapshot. Review its diff after a change to the judge, and accept
//! it with `INSTA_UPDATE=always`.

use std::{collections::BTreeSet, fmt::Write as _, fs::File, sync::LazyLock};

use serde_json::json;
use tracer_diagnosis::{
    Answers, Health, Verdict,
    query::{
        node_recording,
        saved::{self, Evidence},
    },
    recordings,
    render::text::text,
    verdict::finding::Finding,
    words,
};
use tracer_model::{
    question::{Scope, Subject},
    recording::Recording,
};

/// A question as the arguments of `why`, and its verdict.
type Asked = (String, Verdict);

/// Each recording's name, and its questions.
static ALL: LazyLock<Vec<(String, Vec<Asked>)>> = LazyLock::new(|| {
    let judge = |(name, path): (String, _)| {
        let file = (name.clone(), File::open(path));
        let asked = match saved::read([file].into_iter(), None).unwrap() {
            Evidence::Node(recording) => ask_node(&recording),
            Evidence::Nodes(answers) => ask_cluster(answers),
            Evidence::Past(_) => panic!("{name} is a timeline"),
        };
        (name, asked)
    };
    recordings::all().into_iter().map(judge).collect()
});

/// Asks about the node, about each pod with traffic, and about each other pod that a finding names.
fn ask_node(recording: &Recording) -> Vec<Asked> {
    let node = node_recording::verdict(recording, None).unwrap();
    let mut pods: BTreeSet<String> = recording.snapshot.pods.iter().map(words::name).collect();
    pods.extend(
        node.findings
            .iter()
            .flat_map(|finding| finding.pods.clone()),
    );
    // A finding may name a pod of another node, about which this node has no verdict.
    let ask = |pod: String| {
        let verdict = node_recording::verdict(recording, Some(&pod.parse().ok()?));
        Some((pod, verdict.ok()?))
    };
    let mut asked = vec![("node".to_owned(), node)];
    asked.extend(pods.into_iter().filter_map(ask));
    asked
}

/// Asks the recording's own question, and about the whole cluster. If the first has no fault, it also asks about each pod
/// with traffic, because some causes appear only then.
fn ask_cluster(mut answers: Answers) -> Vec<Asked> {
    let own = answers.verdict().unwrap();
    let mut more = vec![("-A".to_owned(), Subject::All)];
    if own.has_no_fault() {
        let pods = answers
            .observations
            .iter()
            .flat_map(|node| &node.observation.snapshot.pods);
        let names: BTreeSet<String> = pods.map(words::name).collect();
        more.extend(
            names
                .into_iter()
                .map(|pod| (pod.clone(), Subject::Pod(pod))),
        );
    }
    let mut asked = vec![(answers.subject.clone(), own)];
    for (question, subject) in more {
        answers.scope = Scope::from_iter([subject]);
        if answers.check_recorded().is_ok() {
            asked.push((question, answers.verdict().unwrap()));
        }
    }
    asked
}

/// The name of a value in the JSON.
fn name(value: impl serde::Serialize) -> String {
    json!(value).as_str().unwrap().to_owned()
}

/// The cause, with its weight, its hop, and what is unusual about it: `network-policy (elsewhere, server_node, over)`.
fn summary(finding: &Finding) -> String {
    let mut parts = vec![name(finding.weight)];
    parts.extend(finding.hop.map(name));
    parts.extend(Some(name(finding.certainty)).filter(|name| name == "inferred"));
    parts.extend(finding.is_over.then(|| "over".to_owned()));
    let effects: BTreeSet<&str> = finding.effects.iter().map(|effect| effect.cause).collect();
    parts.extend(effects.iter().map(|cause| format!("leads to {cause}")));
    format!("{} ({})", finding.cause, parts.join(", "))
}

/// One test, because each would have to judge all recordings again.
#[test]
fn all_verdicts_are_right() {
    health_and_causes_are_as_reviewed();
    every_cause_has_a_recording();
    every_row_balances_and_no_failure_is_fine();
    eight_in_nine_findings_and_fine_answers_are_short();
    no_check_asks_a_node_that_has_answered();
}

/// Each line has the recording's name, so that a diff shows it. The pods without a finding are only counted.
fn health_and_causes_are_as_reviewed() {
    let mut text = String::new();
    for (recording, asked) in &*ALL {
        let mut without_finding = 0;
        for (number, (question, verdict)) in asked.iter().enumerate() {
            let is_pod = number > 0 && question != "-A";
            if is_pod && verdict.health == Health::Fine && verdict.findings.is_empty() {
                without_finding += 1;
                continue;
            }
            write!(text, "{recording} [{question}] {}", name(verdict.health)).unwrap();
            let findings: Vec<String> = verdict.findings.iter().map(summary).collect();
            for same in findings.chunk_by(String::eq) {
                write!(text, "; {}", same[0]).unwrap();
                if same.len() > 1 {
                    write!(text, " x{}", same.len()).unwrap();
                }
            }
            text.push('\n');
        }
        if without_finding > 0 {
            writeln!(text, "{recording} [other pods: {without_finding}] fine").unwrap();
        }
    }
    insta::with_settings!({ snapshot_path => "../../recordings", omit_expression => true, prepend_module_to_snapshot => false }, {
        insta::assert_snapshot!("verdicts", text);
    });
}

fn every_cause_has_a_recording() {
    let verdicts = ALL.iter().flat_map(|(_, asked)| asked);
    let findings = verdicts.flat_map(|(_, verdict)| &verdict.findings);
    let found: BTreeSet<&str> = findings.map(|finding| finding.cause).collect();
    let differ: Vec<_> = found
        .symmetric_difference(&tracer_diagnosis::judge::cause_ids())
        .copied()
        .collect();
    assert_eq!(differ, [""; 0]);
}

/// Each with its recording and question.
fn verdicts() -> impl Iterator<Item = (String, &'static Verdict)> {
    ALL.iter().flat_map(|(name, asked)| {
        asked
            .iter()
            .map(move |(question, verdict)| (format!("{name} [{question}]"), verdict))
    })
}

fn every_row_balances_and_no_failure_is_fine() {
    /// A row of each has more results than calls.
    const MISCOUNTED: [&str; 2] = [
        "node/client-and-server-bursts",
        "node/invalid-untranslated-2",
    ];
    let mut flaws = Vec::new();
    for (name, verdict) in verdicts() {
        for row in &verdict.calls {
            let sum = row.served
                + row.waiting
                + row.corrected.values().sum::<u64>()
                + row.expected
                + row.failed;
            let is_clear = matches!(verdict.health, Health::Fine | Health::Unknown);
            assert!(row.failed == 0 || !is_clear, "{name}: {row:?}");
            if sum != row.seen {
                flaws.push(format!("{name}: {row:?}"));
            }
        }
    }
    let flawed = BTreeSet::from_iter(flaws.iter().filter_map(|of| of.split(' ').next()));
    assert!(flawed.into_iter().eq(MISCOUNTED), "{}", flaws.join("\n"));
}

/// Only the recordings' own questions count. The others add many short answers about idle pods.
fn eight_in_nine_findings_and_fine_answers_are_short() {
    let (mut findings, mut doubts, mut fine) = (Vec::new(), Vec::new(), Vec::new());
    for (_, verdict) in ALL.iter().map(|(_, asked)| &asked[0]) {
        let text = text(verdict);
        let lines = text.lines().filter(|line| !line.is_empty()).count();
        // The block of a finding is measured by itself.
        if !verdict.doubts.is_empty() {
            doubts.extend((!text.contains("\ninfo[")).then_some(lines));
        } else if verdict.has_no_fault() {
            fine.push(lines);
        }
        let blocks = text.split("\n\n").filter(|block| {
            ["info[", "warning[", "critical["]
                .iter()
                .any(|start| block.starts_with(start))
        });
        let is_own = |line: &&str| !line.starts_with("  info[") && !line.starts_with("--output");
        findings.extend(blocks.map(|block| block.lines().take_while(is_own).count()));
    }
    for (lengths, most) in [(findings, 14), (doubts, 14), (fine, 10)] {
        let short = lengths.iter().filter(|length| **length <= most).count();
        assert!(
            9 * short >= 8 * lengths.len(),
            "{short} of {} have at most {most} lines",
            lengths.len()
        );
    }
}

fn no_check_asks_a_node_that_has_answered() {
    let (_, asked) = ALL
        .iter()
        .find(|(name, _)| name == "cluster/answers-lost")
        .unwrap();
    let commands = json!(asked[0].1.findings[0].commands).to_string();
    assert!(!commands.contains("tracer why"), "{commands}");
}
