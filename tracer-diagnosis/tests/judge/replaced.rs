//! `shop/db-0` failed 15 lookups, was recreated, and failed 9 more.

use tracer_diagnosis::{Health, Verdict, judge, recordings};
use tracer_model::snapshot::Snapshot;

use super::says;

fn of_node(change: impl FnOnce(&mut Snapshot)) -> Verdict {
    let (mut snapshot, events) = recordings::load("recreated-pod");
    change(&mut snapshot);
    let mut verdict = judge(&snapshot, &events, None);
    verdict
        .sentences
        .retain(|sentence| sentence.contains(" lookups"));
    verdict
        .findings
        .retain(|finding| finding.sentence.contains(" lookups"));
    verdict
}

#[test]
fn the_new_pod_has_only_its_own_failures() {
    let [idle, failing] = ["recreated-pod-idle", "recreated-pod"].map(|name| {
        let (snapshot, events) = recordings::load(name);
        judge(
            &snapshot,
            &events,
            snapshot.pods.iter().find(|of| of.pod == "db-0"),
        )
    });
    assert_eq!(idle.health, Health::Fine);
    says(&failing, &["9 of 9 lookups of shop/db-0", "since 02:25:54"]);
    says(
        &of_node(|_| ()),
        &[" 24 lookups of shop/db-0 and an earlier shop/db-0"],
    );
}

#[test]
fn the_earlier_pod_gets_the_rest_of_the_nodes_count_only_if_events_were_lost() {
    for (suppressed, words) in [(500, "about 524 lookups"), (0, " 24 lookups")] {
        let verdict = of_node(|snapshot| {
            for episode in &mut snapshot.total.episodes {
                episode.recent_failed += 500;
            }
            for hook in &mut snapshot.hooks {
                hook.suppressed = suppressed;
                hook.last_lost = (suppressed > 0).then_some(snapshot.time);
            }
        });
        let sentences = verdict.sentences.join(" ");
        assert!(sentences.contains(words), "{sentences}");
    }
}

#[test]
fn a_replaced_pod_above_the_limit_of_pods_counts_once() {
    let verdict = of_node(|snapshot| {
        let pod = snapshot
            .pods
            .iter_mut()
            .find(|of| of.pod == "db-0")
            .unwrap();
        (pod.namespace, pod.pod) = ("(other)".into(), "(other)".into());
        for episode in &mut pod.figures.episodes {
            episode.recent_failed += 15;
        }
    });
    says(&verdict, &[" 24 lookups"]);
}
