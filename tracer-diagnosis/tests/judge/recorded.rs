//! What holds for every recording, and for every cause.

use std::{collections::BTreeSet, fmt::Write as _, sync::LazyLock};

use tracer_diagnosis::{
    causes::{explanation::Certainty, path::State},
    evidence::Failure,
    judge,
    judge::cause_ids as ids,
    render::text::text,
};
use tracer_model::snapshot::Snapshot;

use super::*;

/// A recording of one node.
pub(super) struct Recorded {
    pub name: String,
    pub snapshot: Snapshot,
    pub events: Vec<Failure>,
    /// The verdict on the node, then those on its pods.
    pub verdicts: Vec<Verdict>,
}

/// All recordings, parsed and judged once for all tests.
pub(super) static RECORDED: LazyLock<Vec<Recorded>> = LazyLock::new(|| {
    let load = |name: String| {
        let (snapshot, events) = recordings::load(&name);
        let verdicts = verdicts(&snapshot, &events);
        Recorded {
            name,
            snapshot,
            events,
            verdicts,
        }
    };
    recordings::names().into_iter().map(load).collect()
});

/// The verdict on the node, and those on its pods.
pub(super) fn verdicts(snapshot: &Snapshot, events: &[Failure]) -> Vec<Verdict> {
    let pods = snapshot.pods.iter().map(Some);
    let all = std::iter::once(None).chain(pods);
    all.map(|pod| judge(snapshot, events, pod)).collect()
}

fn each_verdict(mut check: impl FnMut(&str, &Verdict)) {
    for Recorded { name, verdicts, .. } in &*RECORDED {
        for verdict in verdicts {
            check(name, verdict);
        }
    }
}

/// The node's text and the rest of its JSON, then one line for each finding of a pod.
#[test]
fn verdicts_are_as_reviewed() {
    for Recorded { name, verdicts, .. } in &*RECORDED {
        let mut out = text(&verdicts[0]) + "\n";
        for of in &verdicts[0].findings {
            let rest = json!([of.rules, of.weight, of.hop, of.figures]);
            writeln!(out, "{rest}").unwrap();
        }
        for verdict in &verdicts[1..] {
            for of in &verdict.findings {
                let pod = verdict.pod.as_deref().unwrap_or_default();
                writeln!(
                    out,
                    "{pod}: {:?} {} {}: {}",
                    of.weight, of.rule, of.cause, of.headline
                )
                .unwrap();
            }
        }
        insta::with_settings!({ omit_expression => true, prepend_module_to_snapshot => false }, {
            insta::assert_snapshot!(name.as_str(), out);
        });
    }
}

#[test]
fn every_cause_and_rule_is_in_the_manual() {
    let causes = include_str!("../../../docs/causes.md").lines();
    let sections: BTreeSet<&str> = causes
        .filter_map(|line| line.strip_prefix("### "))
        .collect();
    assert_eq!(sections, ids());
    let why = include_str!("../../../docs/how-it-works/verdicts.md");
    for rule in Rule::ALL {
        assert!(
            why.contains(&format!("`{rule}`")),
            "docs/how-it-works/verdicts.md lacks {rule}"
        );
    }
}

#[test]
fn every_finding_leads_with_a_short_headline_and_has_a_path() {
    each_verdict(|name, verdict| {
        for finding in &verdict.findings {
            let is_likely = finding.headline.ends_with(" (likely)");
            assert_eq!(
                is_likely,
                finding.certainty == Certainty::Inferred,
                "{name}: {finding:?}"
            );
            let words = finding.headline.split(' ').count() - usize::from(is_likely);
            assert!((3..=12).contains(&words), "{name}: {}", finding.headline);
            assert!(finding.sentence.starts_with(&finding.headline));
            let broken = finding.path.iter().filter(|step| {
                step.state
                    == if is_likely {
                        State::Suspect
                    } else {
                        State::Broken
                    }
            });
            let broken: Vec<_> = broken.map(|step| step.hop).collect();
            assert_eq!(broken, Vec::from_iter(finding.hop), "{name}: {finding:?}");
            let is_located = finding.hop.is_some() || finding.between.is_some();
            assert!(
                is_located || finding.weight <= Weight::Noted,
                "{name}: {finding:?}"
            );
            let is_open = finding.path.iter().any(|step| step.state != State::Passed);
            assert!(is_open, "{name}: {finding:?}");
        }
        let all_clear = usize::from(verdict.has_no_fault());
        assert_eq!(verdict.sentences.len(), verdict.findings.len() + all_clear);
    });
}

/// Each run has other hash keys.
#[test]
fn the_same_evidence_gives_the_same_verdict() {
    for of in &*RECORDED {
        let (name, mut snapshot) = (&of.name, of.snapshot.clone());
        let json = |snapshot: &Snapshot| json!(judge(snapshot, &of.events, None));
        let first = json!(of.verdicts[0]);
        for _ in 0..3 {
            snapshot.pods.reverse();
            assert_eq!(json(&snapshot), first, "{name}");
        }
    }
}
