//! The view of several nodes, with recordings of the test cluster.

use std::fs::{self, File};

use tracer_diagnosis::query::saved::{self, Evidence};
use tracer_model::{
    facts::MissingName,
    nodes::{NoAnswer, Unanswered},
    recording::Recording,
    watch::NodeCalls,
};

use super::*;
use crate::column::Column;
use crate::live::export;
use crate::overview::{self, Overview, cluster::Cluster};
use crate::plain::{assert_drawn, assert_plain};

fn file(name: &str) -> File {
    File::open(recordings::cluster_folder().join(format!("{name}.recording.gz"))).unwrap()
}

fn view(origin: Origin, overview: Overview) -> Top {
    let mut state = Top::new(origin, Column::Worst);
    state.update(Update::Overview(Box::new(overview), None));
    state
}

fn recorded(name: &str) -> Top {
    view(
        Origin::Recording,
        overview::saved::read(file(name)).unwrap(),
    )
}

/// The nodes of a recording as if they had just answered, each after this change.
fn cluster(name: &str, change: impl Fn(&mut Snapshot)) -> Cluster {
    let files = [(name.to_owned(), Ok(file(name)))].into_iter();
    let Evidence::Nodes(mut answers) = saved::read(files, None).unwrap() else {
        panic!("{name} has one node");
    };
    let (observations, mut cluster) = (
        std::mem::take(&mut answers.observations),
        Cluster::default(),
    );
    cluster.answers = answers;
    cluster.want(observations.iter().map(|of| of.name.clone()).collect());
    for mut answer in observations {
        change(&mut answer.observation.snapshot);
        let calls = NodeCalls::of(&answer.observation.snapshot, &cluster.answers.scope, 100);
        cluster.answered(answer, calls, "");
    }
    cluster
}

fn live(cluster: &mut Cluster) -> Top {
    view(Origin::Cluster, cluster.overview(&[]).unwrap())
}

/// The words of the line that has this text.
fn row<'a>(screen: &'a str, text: &str) -> Vec<&'a str> {
    let line = screen.lines().find(|line| line.contains(text));
    let line = line.unwrap_or_else(|| panic!("no {text} in\n{screen}"));
    line.trim_matches('"').split_whitespace().collect()
}

#[test]
fn each_list_and_a_verdict_are_drawn() {
    let mut state = live(&mut cluster("ten-faults", |_| {}));
    for (name, keys) in [
        ("findings", "1"),
        ("nodes", "2"),
        ("workloads", "3"),
        ("pods", "4"),
        ("verdict", "1j\n"),
    ] {
        press(&mut state, keys);
        insta::assert_snapshot!(format!("{name}-80x24"), screen(&state, 80, 24));
    }
    press(&mut state, "1");
    insta::assert_snapshot!("findings-160x50", screen(&state, 160, 50));
}

#[test]
fn c_shows_the_calls_of_a_row() {
    let mut state = recorded("download-cut");
    press(&mut state, "3");
    screen(&state, 80, 24);
    press(&mut state, "c");
    insta::assert_snapshot!("calls-80x24", screen(&state, 80, 24));
    press(&mut state, "\n");
    assert!(screen(&state, 80, 60).contains("counted on node1"));
    press(&mut state, "\x1b");
    assert!(screen(&state, 80, 24).contains("last failures"));
}

#[test]
fn enter_shows_every_word_of_each_finding() {
    let mut state = recorded("ten-faults");
    let verdict = state.overview().unwrap().verdict.clone().unwrap();
    let letters = |text: &str| text.replace([' ', '"', '\n'], "");
    for finding in &verdict.findings {
        press(&mut state, "\n");
        let page = letters(&screen(&state, 80, 60));
        let commands = finding.commands.iter().map(|of| of.line.to_string());
        for text in commands
            .chain(finding.hit.clone())
            .chain([finding.why.clone()])
        {
            assert!(page.contains(&letters(&text)), "{text}\n{page}");
        }
        assert!(!state.visible_events().is_empty(), "{}", finding.cause);
        press(&mut state, "\x1bj");
    }
}

#[test]
fn refused_connects_and_unanswered_requests_count_as_failed_calls() {
    let mut state = recorded("ten-faults");
    press(&mut state, "4");
    let screen = screen(&state, 80, 24);
    assert_eq!(
        row(&screen, "shop/to-inward")[2..7],
        ["100", "-", "-", "100", "listens-on-loopback"]
    );
    let blocked = row(&screen, "shop/to-blocked");
    assert_eq!([blocked[2], blocked[6]], ["100", "requests-unread"]);
}

#[test]
fn nodes_and_pods_are_sorted_by_each_rate_at_80_columns() {
    let mut state = live(&mut cluster("ten-faults", |of| {
        for pod in &mut of.pods {
            pod.figures.recent_attempts.insert("dns".into(), 600);
            pod.figures.recent_found = Some(300);
            if pod.pod == "guarded" {
                pod.figures.episodes.push(Episode {
                    signal: "dns".into(),
                    cause: "server".into(),
                    recent_failed: 540,
                    ..Episode::default()
                });
            }
        }
        of.node_facts.names.missing.push(MissingName {
            pod: "shop/blocked".into(),
            failed: 100,
            ..MissingName::default()
        });
        (of.tables[0].entries, of.tables[0].limits[2]) = (Some(131_072), 262_144);
    }));
    for (keys, first, text) in [
        ("2sss", "node3", "by dns%"),
        ("s", "node2", "131,072/262,144  50%"),
        ("4sss", "shop/guarded", " 90.0 "),
        ("s", "shop/blocked", " 25.0 "),
        ("s", "shop/to-inward", "by conn%"),
    ] {
        press(&mut state, keys);
        let screen = screen(&state, 80, 24);
        assert_eq!(state.visible_rows()[0].name, first, "{screen}");
        assert!(
            screen.contains("DNS% NAME% CONN%") && screen.contains(text),
            "{screen}"
        );
    }
    // Its lookups work, and do not lower its overall share.
    assert_eq!(state.visible_rows()[0].worst_ratio(), Some(1.0));
}

#[test]
fn head_and_list_count_the_same_failing_pods() {
    let mut state = live(&mut cluster("ten-faults", |of| {
        of.deleted_pods = vec!["shop/to-inward".into()];
    }));
    press(&mut state, "4");
    let screen = screen(&state, 80, 24);
    assert!(
        screen.contains("12 of 20 pods failing") && screen.contains("20 pods, 12 failing"),
        "{screen}"
    );
}

#[test]
fn figures_that_are_judged_again_keep_their_age() {
    let mut cluster = cluster("ten-faults", |_| {});
    let mut state = live(&mut cluster);
    state.tick(Duration::from_secs(10));
    state.update(Update::Overview(
        Box::new(cluster.overview(&[]).unwrap()),
        None,
    ));
    assert!(screen(&state, 80, 24).contains("live, 10 s old"));
}

#[test]
fn enter_leads_from_a_node_to_its_pods_and_escape_back() {
    let mut state = recorded("ten-faults");
    press(&mut state, "2j\n\n");
    let pods = state.visible_rows();
    assert!(
        pods.len() > 1 && pods.iter().all(|of| of.node == "node2"),
        "{pods:?}"
    );
    press(&mut state, "\ne");
    let events = state.visible_events();
    assert!(
        !events.is_empty()
            && events
                .iter()
                .all(|of| of.failure.pod == "shop/everywhere-442rn")
    );
    press(&mut state, "\x1b\x1b\x1b");
    let nodes = state.visible_rows();
    assert_eq!(nodes[state.cursor(&nodes)].name, "node2");
}

#[test]
fn filter_and_sort_apply_to_the_findings() {
    let mut state = recorded("ten-faults");
    press(&mut state, "/LOOPBACK\n");
    assert_eq!(state.visible_rows().len(), 1);
    press(&mut state, "\x1bs");
    assert!(state.visible_rows().is_sorted_by_key(|of| &of.name));
}

#[test]
fn deleted_pod_is_marked_and_comes_last() {
    let mut state = live(&mut cluster("ten-faults", |of| {
        of.deleted_pods = vec!["shop/gone".into()];
    }));
    press(&mut state, "4G");
    assert_eq!(state.visible_rows().last().unwrap().name, "shop/gone");
    let screen = screen(&state, 80, 24);
    assert!(
        screen.contains("shop/gone (deleted)") && screen.contains(", 1 deleted"),
        "{screen}"
    );
}

#[test]
fn silent_node_keeps_its_old_figures_and_a_full_table_stands_out() {
    let mut cluster = cluster("ten-faults", |of| {
        if of.node == "node2" {
            of.tables[0].entries = Some(of.tables[0].limits[2] * 87 / 100);
        }
    });
    cluster.unanswered(Unanswered::new("node3", NoAnswer::Late { seconds: 15 }));
    let mut state = live(&mut cluster);
    press(&mut state, "2");
    let screen = screen(&state, 80, 24);
    assert!(
        screen.contains("no answer from node3: it did not answer within 15 s"),
        "{screen}"
    );
    assert!(
        screen.contains("2 of 3 nodes") && screen.contains("87 % full"),
        "{screen}"
    );
    assert!(row(&screen, " old)").contains(&"node3"), "{screen}");
    assert!(row(&screen, " 87% ").contains(&"node2"), "{screen}");
}

#[test]
fn trend_follows_the_failed_share() {
    let mut state = live(&mut cluster("ten-faults", |_| {}));
    state.tick(Duration::from_secs(5));
    let mut better = cluster("ten-faults", |of| {
        for pod in &mut of.pods {
            pod.figures
                .recent_attempts
                .insert("connect".into(), 4 * 301);
        }
    });
    state.update(Update::Overview(
        Box::new(better.overview(&[]).unwrap()),
        None,
    ));
    press(&mut state, "4");
    assert_eq!(
        row(&screen(&state, 100, 24), "shop/to-inward")[2..4],
        ["25.0", "█▂"]
    );
}

#[test]
fn control_characters_from_nodes_do_not_reach_the_screen() {
    let mut cluster = cluster("ten-faults", |of| {
        for pod in &mut of.pods {
            pod.pod += "\u{1b}[2J\u{202e}\né";
        }
    });
    cluster.unanswered(Unanswered::new(
        "node3",
        NoAnswer::Failed("\u{9b}2J".into()),
    ));
    let mut state = live(&mut cluster);
    assert_plain(&overview::text::text(state.overview().unwrap()));
    for keys in ["1", "\n", "2", "G\n", "3", "\n", "4", "\n", "e"] {
        press(&mut state, keys);
        for (width, height) in [(40, 10), (57, 17), (160, 50)] {
            assert_drawn(&buffer(&state, THEME, width, height));
        }
    }
}

#[test]
fn recording_of_the_view_of_one_node_gives_its_verdict() {
    let (state, folder) = (incident(), tempfile::tempdir().unwrap());
    let path = export::recording(&state, folder.path()).unwrap();
    let recording = Recording::parse(&fs::read_to_string(&path).unwrap()).unwrap();
    assert_eq!(recording.events.len(), state.log.iter().count());
    let saved = overview::saved::read(File::open(path).unwrap()).unwrap();
    assert_eq!(
        saved.verdict.as_ref().unwrap().findings[0].why,
        state.overview().unwrap().verdict.as_ref().unwrap().findings[0].why
    );
}

#[test]
fn a_finding_with_effects_has_the_failed_share_of_all_its_pods() {
    let overview = overview::saved::read(file("stopped-database-later")).unwrap();
    let [findings, _, _, pods] = &overview.lists;
    let affected = pods.iter().filter(|of| of.findings.contains(&0));
    let failed: u64 = affected.map(|of| of.calls().failed).sum();
    assert_eq!(findings[0].calls().failed, failed);
}

#[test]
fn the_view_of_a_service_has_no_pod_and_no_event_of_other_namespaces() {
    let overview = overview::saved::read(file("hangs-for-outsider")).unwrap();
    let pods = overview.lists[3].iter().map(|of| of.name.as_str());
    let all = pods.chain(overview.events.iter().map(|of| of.failure.pod.as_str()));
    let namespaces = all.filter_map(|pod| Some(pod.split_once('/')?.0));
    let namespaces: Vec<&str> = namespaces.filter(|of| !of.starts_with('(')).collect();
    assert!(
        !namespaces.is_empty() && namespaces.iter().all(|of| *of == "s821"),
        "{namespaces:?}"
    );
}

#[test]
fn the_node_with_a_bad_link_leads_the_list_of_nodes() {
    for name in [
        "node-loses-packets",
        "node-with-one-pod-delays",
        "node-damages-packets",
    ] {
        let overview = cluster(name, |_| {}).overview(&[]).unwrap();
        let [_, nodes, ..] = &overview.lists;
        assert_eq!(nodes[0].name, "node3", "{name}");
    }
}

#[test]
fn n_lists_the_pods_that_fill_the_table_of_a_node() {
    let mut state = live(&mut cluster("ten-faults", |snapshot| {
        let mut last = snapshot.pods.iter_mut().rev();
        let pod = last.find(|of| of.namespace == "shop").unwrap();
        pod.figures.neighbour.clear();
        pod.figures
            .neighbour
            .entry("ipv4".into())
            .or_default()
            .entries = 300;
    }));
    press(&mut state, "2");
    let node = state.visible_rows()[0].name.clone();
    press(&mut state, "n");
    let rows = state.visible_rows();
    assert!(rows.iter().all(|of| of.node == node) && rows[0].neighbours == 300);
    let screen = screen(&state, 80, 24);
    assert!(
        screen.contains("NEIGH") && screen.contains(" 300"),
        "{screen}"
    );
}
