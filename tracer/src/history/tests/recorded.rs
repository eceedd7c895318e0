//! What the history makes of each recording, compared with the verdict on it.

use std::{collections::BTreeSet, fs, path::Path};

use serde_json::Value;
use tracer_collector::export::findings::OpenFinding;
use tracer_diagnosis::{Answer, Answers, query::saved as files, timeline::timelines::Timelines};
use tracer_model::{
    change::Object,
    history::{FindingHistory, PastObservation, Ties},
    nodes::Nodes,
    observation::Observation,
    owner::Owner,
    recording::{Bundle, BundleWriter, Recording},
};

use super::*;
use crate::history::{
    Observations, labels,
    schedule::{Failing, Schedule},
};

#[derive(Clone)]
struct Replay {
    name: String,
    answers: Answers,
    /// By node.
    histories: Vec<Watched>,
}

/// What an agent has: its history, the findings of its metrics, and the observations that it has kept.
type Watched = (FindingHistory, Vec<OpenFinding>, Vec<PastObservation>);

fn all() -> impl Iterator<Item = Replay> {
    recordings::all().into_iter().map(|(_, path)| replay(&path))
}

/// The first recording with this prefix in its file name.
fn named(start: &str) -> Replay {
    let mut paths = recordings::all().into_iter().map(|(_, path)| path);
    let is_named = |path: &Path| {
        path.file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .starts_with(start)
    };
    replay(&paths.find(|path| is_named(path)).expect(start))
}

fn read(path: &Path) -> (String, Answers) {
    let name = path.file_name().unwrap().to_str().unwrap().to_owned();
    let answers =
        match files::read([(name.clone(), fs::File::open(path))].into_iter(), None).unwrap() {
            files::Evidence::Nodes(answers) => answers,
            files::Evidence::Node(of) => Answers {
                observations: vec![Answer::of(Observation::whole(*of))],
                ..Answers::default()
            },
            files::Evidence::Past(_) => panic!("{name} is a timeline"),
        };
    (name, answers)
}

/// The name of the file, and the evidence of each of its nodes.
pub(super) fn nodes(path: &Path) -> impl Iterator<Item = (String, Snapshot, Vec<Failure>)> {
    let (name, answers) = read(path);
    answers
        .observations
        .into_iter()
        .map(move |Answer { observation, .. }| {
            let failures = observation.events.iter().map(Failure::of).collect();
            (name.clone(), observation.snapshot.clone(), failures)
        })
}

fn replay(path: &Path) -> Replay {
    let (name, answers) = read(path);
    let histories = answers.observations.iter().map(watch).collect();
    Replay {
        name,
        answers,
        histories,
    }
}

/// An agent looks at the same evidence until it has recorded its findings.
fn watch(
    Answer {
        name, observation, ..
    }: &Answer,
) -> Watched {
    let failures: Vec<Failure> = observation.events.iter().map(Failure::of).collect();
    let evidence = &Evidence::of(&observation.snapshot, &failures);
    let found = explain(evidence, |of| Observer::default().observe(evidence, of).0);
    let (up, time) = (Duration::from_secs(DAY), evidence.counters.now);
    let mut clock = Clock::at(1, up, time);
    let [first, now] = [2, 7]
        .map(Duration::from_secs)
        .map(|later| clock.read(up + later, time + later));
    let mut tracker = Tracker::new(first);
    tracker.update(first, &clock, found.clone());
    let dated = |of: Record| Entry {
        time: clock.time(of.at),
        ..of.entry
    };
    let history = FindingHistory {
        node: name.clone(),
        time: clock.time(now),
        since: clock.time(first),
        gaps: Vec::new(),
        entries: tracker
            .update(now, &clock, found)
            .into_iter()
            .map(dated)
            .collect(),
        open: tracker.so_far().map(dated).collect(),
    };
    let mut recording = Recording::of(observation.snapshot.clone());
    recording.events.clone_from(&observation.events);
    // Only a question starts a trace on the server's node.
    recording.snapshot.node_facts.traces.clear();
    let onsets = tracker.onsets(&clock);
    let failing = Failing::of_drops(&failures).with(&onsets);
    recording.snapshot.node_facts.onsets = onsets;
    let kept = Observations::default();
    if let Some(time) = Schedule::default().due(failing) {
        kept.keep(time, recording.clone()).unwrap();
    }
    (
        history,
        labels::of_open(&tracker),
        kept.with_present(recording, None, usize::MAX),
    )
}

impl Replay {
    /// The stories for its own question.
    fn stories(&self) -> Vec<Value> {
        self.stories_with(None)
    }

    /// The same while the fault lasts. The plugin then also asks about the present.
    fn present_stories(&self) -> Vec<Value> {
        let mut present = self.answers.clone();
        for (node, (_, _, kept)) in present.observations.iter_mut().zip(&self.histories) {
            // These have the numbers of the findings in this history.
            let observed = Observation::read(&kept[0].observation).unwrap();
            let facts = &mut node.observation.snapshot.node_facts;
            facts.onsets = observed.snapshot.node_facts.onsets;
            // This history has seen only the end of each fault, and a trace from before a fault's start does not count.
            for trace in &facts.traces {
                for onset in &mut facts.onsets {
                    onset.since = Time::micros((*onset.since).min(*trace.time));
                }
            }
        }
        self.stories_with(Some(&present))
    }

    fn stories_with(&self, present: Option<&Answers>) -> Vec<Value> {
        let mut bundle = BundleWriter::new(Vec::new(), "it", ["all"], Some("1h")).unwrap();
        for ((history, _, kept), node) in self.histories.iter().zip(&self.answers.observations) {
            let mut text = serde_json::to_value(history).unwrap();
            text["observations"] = serde_json::to_value(kept).unwrap();
            bundle
                .answer(&node.name, &node.addresses, &format!("{text}\n"))
                .unwrap();
        }
        let bundle = String::from_utf8(bundle.finish(&Nodes::default()).unwrap()).unwrap();
        let question = Answers {
            scope: self.answers.scope.clone(),
            ..Answers::default()
        };
        let mut timelines =
            Timelines::of(&Bundle::parse(&bundle).unwrap(), "1h", question).unwrap();
        if let Some(present) = present {
            timelines.add_present(present);
        }
        serde_json::to_value(timelines.json()).unwrap()["stories"]
            .as_array()
            .unwrap()
            .clone()
    }

    /// Every pod that a node or an event names.
    fn pods(&self) -> BTreeSet<String> {
        let mut pods = BTreeSet::new();
        for Answer { observation, .. } in &self.answers.observations {
            pods.extend(
                observation
                    .snapshot
                    .pods
                    .iter()
                    .map(tracer_diagnosis::words::name),
            );
            for of in observation.events.iter().map(Failure::of) {
                pods.extend(
                    [
                        of.last_owner.as_deref().map(str::to_owned),
                        of.dropped_in.as_deref().map(str::to_owned),
                        of.peer.and_then(|of| of.pod.clone()),
                    ]
                    .into_iter()
                    .flatten(),
                );
            }
        }
        pods.remove(&Owner::Unknown.to_string());
        pods
    }
}

#[test]
fn the_metric_of_a_finding_has_a_pod_if_its_headline_has() {
    let (mut wrong, mut causes) = (Vec::new(), BTreeSet::new());
    for replay in all() {
        let pods = replay.pods();
        for of in replay.histories.iter().flat_map(|(_, shown, _)| shown) {
            let words: Vec<&str> = of.headline.split([' ', ',', ':', '\'']).collect();
            // A pod may have the name of its Service or its policy.
            let is_pod = |at: &usize| {
                pods.contains(words[*at])
                    && !matches!(words[at.saturating_sub(1)], "Service" | "NetworkPolicy")
            };
            let named: Vec<&str> = (0..words.len())
                .filter(is_pod)
                .map(|at| words[at])
                .collect();
            let affected = format!("{}/{}", of.namespace, of.pod);
            let blamed = format!("{}/{}", of.blamed_namespace, of.blamed_pod);
            if named.is_empty() {
                continue;
            }
            causes.extend((affected == blamed).then(|| of.cause.clone()));
            let has_label = named.contains(&&*blamed) || named.contains(&&*affected);
            if affected == Owner::Unknown.to_string() || of.hop == "server_pod" && !has_label {
                wrong.push(format!("{}: {of:?}", replay.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(
        causes.contains("network-policy") && causes.contains("listens-on-loopback"),
        "{causes:?}"
    );
}

/// The subjects are where the faults were injected.
#[test]
fn both_ends_of_a_fault_have_the_same_subject() {
    for (name, subject, findings) in [
        (
            "lasting-target_port",
            "trial-98/server",
            &["node1 wrong-target-port", "node2 listens-on-other-port"][..],
        ),
        (
            "nika-k8s_networkpolicy_deny",
            "trial-13/server",
            &["node1 network-policy-would-deny", "node2 network-policy"],
        ),
        (
            "connection-stays-silent",
            "s115/pooler",
            &["node1 unknown", "node2 out-of-file-descriptors"],
        ),
        (
            "lasting-missing_name",
            "trial-100/client",
            &["node1 name-not-found"],
        ),
        (
            "kubeskoop-flannel_vxlan_cni0_down",
            "",
            &["node1 device-down"],
        ),
    ] {
        let file = format!("{name}.recording");
        let replay = named(&file);
        let mut found = BTreeSet::new();
        for (history, shown, _) in &replay.histories {
            for of in shown.iter().filter(|of| of.only_subject() == subject) {
                let finding = format!("{} {}", history.node, of.cause);
                // Without a past, a hang is only `info` on the client's node.
                if of.severity != "info" || findings.contains(&finding.as_str()) {
                    found.insert(finding);
                }
            }
        }
        assert_eq!(Vec::from_iter(found), findings, "{name}");
    }
}

/// The servers' nodes see only a few packets in these. Without the observations, their findings join those of the clients only if
/// they show a stopped call, and began at about the same time.
#[test]
fn a_story_has_the_cause_that_only_the_node_of_the_server_sees() {
    for (name, has_own_finding) in [
        ("between-listens_on_localhost", false),
        ("kubeskoop-no_listen_port", false),
        ("nika-k8s_coredns_isolated", true),
    ] {
        let replay = named(name);
        let (live, stories) = (
            replay.answers.verdict().unwrap().findings.remove(0),
            replay.stories(),
        );
        assert_eq!(stories[0]["headline"], live.headline, "{name}");
        if has_own_finding {
            // Observations are removed sooner than findings.
            let mut alone = replay.clone();
            for (_, _, kept) in &mut alone.histories {
                kept.clear();
            }
            assert_eq!(alone.stories()[0]["headline"], live.headline, "{name}");
        }
    }
}

/// Without their clients and servers, the findings cannot be linked in any other way.
#[test]
fn the_chains_of_a_verdict_are_the_stories_of_its_time() {
    for name in [
        "probe-needs-cache",
        "changed-policy",
        "connection-stays-silent",
    ] {
        let replay = named(name);
        let (live, mut bare) = (replay.answers.verdict().unwrap().findings, replay.clone());
        let histories = bare.histories.iter_mut().map(|(history, ..)| history);
        let entries = histories.flat_map(|of| of.entries.iter_mut().chain(&mut of.open));
        for course in entries.filter_map(|of| of.course.as_mut()) {
            course.ties = Ties {
                cause: course.ties.cause.clone(),
                rank: course.ties.rank,
                ..Ties::default()
            };
        }
        let causes: Vec<Value> = bare
            .stories()
            .iter()
            .map(|of| of["cause"].clone())
            .collect();
        assert_eq!(
            causes,
            live.iter().map(|of| of.cause).collect::<Vec<_>>(),
            "{name}"
        );
    }
}

/// The agent of the server's node has read the policy, and that of the client's node only the Service.
#[test]
fn a_story_names_the_policy_that_the_verdict_names() {
    let mut replay = named("changed-policy");
    let live = replay.answers.verdict().unwrap().findings.remove(0).changed;
    let mut changes = replay.answers.directory.changes.iter();
    let mut policy = changes
        .find(|of| matches!(of.object, Object::NetworkPolicy { .. }))
        .unwrap()
        .clone();
    policy.pods.clear();
    for node in &mut replay.answers.observations {
        let mut change = policy.clone();
        if node.name == "node1" {
            change.object = Object::Endpoints {
                service: "s101/db".into(),
                ready: 1,
            };
        }
        node.observation.snapshot.node_facts.changes.push(change);
    }
    replay.histories = replay.answers.observations.iter().map(watch).collect();
    let stories = replay.stories();
    let lines = stories[0]["changed"].as_array().unwrap().iter();
    assert_eq!(
        lines.map(|of| of["what"].clone()).collect::<Vec<_>>(),
        [&*live[0].what]
    );
}

/// After a fault, the nodes' records lack what needs the API server, a trace on two nodes, a question about a pod, or a node on
/// which nothing failed. A harmless finding has no story. The snapshot lists these known misses, with the stories' causes during
/// the fault and after it.
#[test]
fn stories_have_the_first_cause_of_the_verdict_except_in_these_recordings() {
    let (mut lines, mut compared, mut same) = (BTreeSet::new(), 0, [0; 2]);
    let mut lasting = 0;
    for replay in all().filter(|of| of.answers.observations.len() > 1) {
        let findings = replay.answers.verdict().unwrap().findings;
        let Some(live) = findings.first() else {
            continue;
        };
        compared += 1;
        let mut past = replay.clone();
        for (_, _, kept) in &mut past.histories {
            kept.remove(0);
        }
        let causes =
            [replay.present_stories(), past.stories()].map(|stories| -> BTreeSet<String> {
                let causes = stories.iter().filter_map(|of| of["cause"].as_str());
                causes.map(str::to_owned).collect()
            });
        let has_it = causes.each_ref().map(|of| of.contains(live.cause));
        let is_lasting =
            !live.is_over && live.weight > tracer_diagnosis::verdict::finding::Weight::Noted;
        assert!(has_it[0] || !is_lasting, "{}: {causes:?}", replay.name);
        lasting += usize::from(is_lasting);
        same = [0, 1].map(|at| same[at] + usize::from(has_it[at]));
        if has_it.contains(&false) {
            let (name, [during, after]) = (replay.name.split('.').next().unwrap(), causes);
            lines.insert(format!("{name}: {} -> {during:?}, {after:?}", live.cause));
        }
    }
    let ([during, after], lines) = (same, Vec::from_iter(lines).join("\n"));
    insta::assert_snapshot!(
        "causes_that_stories_lack",
        format!(
            "of {compared}, {during} agree during the fault and {after} after it; all {lasting} lasting faults agree\n{lines}"
        )
    );
}
