//! Outages without a past, and subjects without evidence. None of them is `fine`.

use std::{fs::File, path::Path};

use tracer_diagnosis::{
    Answer, Answers, Health, Verdict,
    complaint::{Complaint, log::Log},
    judge,
    query::saved::{self, Evidence},
    recordings,
    render::text::text,
};
use tracer_model::{
    observation::{LIMIT, Observation},
    question::{Scope, Subject},
    recording::Recording,
    snapshot::Figures,
};

fn load(folder: &Path, name: &str) -> Answers {
    let file = File::open(folder.join(format!("{name}.recording.gz")));
    match saved::read([(name.to_owned(), file)].into_iter(), None).unwrap() {
        Evidence::Nodes(answers) => answers,
        Evidence::Node(recording) => Answers {
            scope: Scope::from_iter([Subject::Node(recording.snapshot.node.clone())]),
            observations: vec![Answer::of(Observation::whole(*recording))],
            ..Answers::default()
        },
        Evidence::Past(_) => panic!("{name} is a timeline"),
    }
}

fn outage(name: &str) -> Answers {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/judge/not_fine");
    load(&folder, name)
}

fn of_cluster(name: &str) -> Answers {
    load(&recordings::cluster_folder(), name)
}

/// Another question, with only the evidence that agents send for it.
fn ask(answers: &Answers, subjects: &[&str]) -> Verdict {
    let mut answers = answers.clone();
    answers.scope = subjects.iter().map(|of| of.parse().unwrap()).collect();
    for Answer { observation, .. } in &mut answers.observations {
        let Observation {
            snapshot, events, ..
        } = std::mem::take(observation);
        *observation = Observation::of(
            Recording {
                snapshot,
                events,
                is_redacted: false,
            },
            &answers.scope,
            LIMIT,
        );
    }
    answers.verdict().unwrap()
}

#[track_caller]
fn warns(verdict: &Verdict, words: &str) {
    let shown = Vec::from_iter(text(verdict).split_whitespace()).join(" ");
    assert_eq!(verdict.health, Health::Warning, "{shown}");
    assert!(
        shown.contains(words) && verdict.doubts.concat().contains(words),
        "{shown}"
    );
}

#[test]
fn an_outage_without_a_past_is_a_warning_that_names_its_calls() {
    for (name, words) in [
        ("burst-of-resets", "300 of 400 calls"),
        ("hung-all-10", "given up by the client after 10"),
        ("hung-all-30", "given up by the client after 30"),
        ("hung-some-10", "27 of"),
        ("hung-some-half", "90 of 301 calls"),
    ] {
        warns(&outage(name).verdict().unwrap(), words);
    }
}

#[test]
fn refused_logins_need_no_past() {
    let verdict = outage("logins-refused").verdict().unwrap();
    assert_eq!(
        (verdict.health, verdict.findings[0].cause),
        (Health::FailsElsewhere, "login-refused")
    );
}

#[test]
fn a_server_that_hangs_is_fine_in_no_question() {
    let answers = outage("hung-all-10");
    let clients = ["all-half", "all-10", "all-30", "some-half", "some-10"];
    let clients = clients.map(|name| format!("workload=deployment/s562/{name}"));
    let others = ["all", "namespace=s562", "node=node1", "node=node2"];
    for subject in clients.iter().map(String::as_str).chain(others) {
        let verdict = ask(&answers, &[subject]);
        let is_clear = matches!(verdict.health, Health::Fine | Health::Unknown);
        assert!(!is_clear, "{subject}: {}", text(&verdict));
    }
}

/// Their events may be lost.
#[test]
fn error_answers_alone_reach_a_question_about_the_cluster() {
    let mut answers = outage("logins-refused");
    for Answer { observation, .. } in &mut answers.observations {
        let mut flows = observation.snapshot.flows.clone();
        flows.retain(|of| of.pod.starts_with("trial/") && of.traffic.failed() == 0);
        let (mut snapshot, _) = recordings::load("fine");
        (snapshot.node, snapshot.flows) = (observation.snapshot.node.clone(), flows);
        // Without them, the server takes its client for an unknown caller.
        snapshot
            .addresses
            .clone_from(&observation.snapshot.addresses);
        *observation = Observation::whole(Recording {
            snapshot,
            events: Vec::new(),
            is_redacted: false,
        });
    }
    let verdict = ask(&answers, &["all"]);
    assert_eq!(verdict.health, Health::FailsElsewhere, "{}", text(&verdict));
    // Without events, nothing shows that both ends have counted the same logins.
    assert_eq!(super::causes(&verdict), ["login-refused"; 2]);
}

/// One flow of `shop/cart`, in which so many of 400 calls get an error. `past`: `None` without a rise, or whether the clean
/// past is that of another address.
fn with_errors(side: &str, (kind, code): (&str, u16), count: u64, past: Option<bool>) -> Answers {
    let (mut snapshot, _) = recordings::load("fine");
    let period = |answered: u64, failed: u64| serde_json::json!({"since": snapshot.time, "answered": answered, "failed": failed});
    let rise = past.map(|replaced| {
        serde_json::json!({"before": period(4000, 0), "after": period(400 - count, count), "replaced": replaced})
    });
    let flow = serde_json::json!([{
        "pod": "shop/cart-7d9f8b6c5d-x2x4k", "side": side, "address": "203.0.113.9", "port": 3306, "answers": 400,
        "outcomes": {"answered": 400}, "errors": [{"kind": kind, "code": code, "count": count}],
        "past": {"all": period(400 - count, count), "fails_more": rise},
    }]);
    snapshot.flows = serde_json::from_value(flow).unwrap();
    snapshot.node = "node1".into();
    let observation = Observation {
        snapshot,
        ..Observation::default()
    };
    Answers {
        observations: vec![Answer::of(observation)],
        ..Answers::default()
    }
}

#[track_caller]
fn has_finding_in_every_view(answers: &Answers, health: Health) {
    let pod = "pod=shop/cart-7d9f8b6c5d-x2x4k";
    for subject in [pod, "workload=deployment/shop/cart", "node=node1", "all"] {
        let verdict = ask(answers, &[subject]);
        let found = (verdict.health, verdict.findings.len());
        assert_eq!(found, (health, 1), "{subject}: {}", text(&verdict));
    }
}

#[test]
fn one_error_in_twenty_fails_only_above_a_clean_past() {
    for side in ["client", "server"] {
        for error in [("http_status", 503), ("mysql_login", 1045)] {
            let with = |count, past| with_errors(side, error, count, past);
            has_finding_in_every_view(&with(20, Some(false)), Health::FailsElsewhere);
            has_finding_in_every_view(&with(20, None), Health::Warning);
            has_finding_in_every_view(&with(1, None), Health::Warning);
        }
    }
}

#[test]
fn errors_that_a_scanner_provokes_are_a_warning() {
    for (error, count, past) in [
        (("mysql_login", 1045), 400, None),
        (("mysql_login", 1045), 400, Some(true)),
        (("tls_to_plain", 0), 400, None),
        (("http_status", 400), 300, Some(false)),
        (("http_status", 429), 400, Some(false)),
        (("tls_server_alert", 40), 200, Some(false)),
    ] {
        has_finding_in_every_view(&with_errors("server", error, count, past), Health::Warning);
    }
}

#[test]
fn one_answer_does_not_clear_many_short_timeouts() {
    let (mut snapshot, _) = recordings::load("fine");
    for hook in &mut snapshot.hooks {
        (hook.lost, hook.last_lost) = (200, Some(snapshot.time));
    }
    let flow = serde_json::json!([{
        "pod": "shop/cart", "side": "client", "address": "10.0.0.9", "port": 80, "answers": 1, "bytes_sent": 24_000,
        "outcomes": {"answered": 1, "given_up": 200}, "gave_up_seconds": 0.5,
    }]);
    snapshot.flows = serde_json::from_value(flow).unwrap();
    warns(&judge(&snapshot, &[], None), "200 of 201 calls");
}

#[test]
fn dropped_datagrams_are_a_warning() {
    let answers = of_cluster("datagrams-miss-host-port");
    warns(&answers.verdict().unwrap(), "UDP datagrams to");
    warns(&ask(&answers, &["namespace=s428"]), "UDP datagrams to");
}

#[test]
fn the_state_is_unknown_without_evidence() {
    for (name, reason) in [
        ("pod-unknown-to-agent", ": unknown; could not watch"),
        ("nothing-sent", ": unknown; nothing was seen"),
    ] {
        let verdict = of_cluster(name).verdict().unwrap();
        assert_eq!(verdict.health, Health::Unknown);
        assert!(text(&verdict).contains(reason), "{}", text(&verdict));
    }
    let verdict = ask(&of_cluster("nothing-sent"), &["namespace=empty"]);
    assert_eq!(verdict.health, Health::Unknown);
}

#[test]
fn a_node_is_fine_only_if_it_had_a_call() {
    let (mut snapshot, _) = recordings::load("pool-watches-idle");
    snapshot.total = Figures::default();
    snapshot.pods.clear();
    snapshot.connects_by_server.clear();
    snapshot.datagrams.clear();
    snapshot.lookups_by_server.clear();
    let flows = &mut snapshot.flows;
    flows.truncate(1);
    flows[0].traffic = serde_json::from_value(serde_json::json!({"answers": 9})).unwrap();
    let node = format!("node={}", snapshot.node);
    // An agent sends no healthy flow for a question about the cluster.
    for expected in [Health::Fine, Health::Unknown] {
        assert_eq!(judge(&snapshot, &[], None).health, expected);
        let observation = Observation {
            snapshot: snapshot.clone(),
            ..Observation::default()
        };
        let answers = Answers {
            observations: vec![Answer::of(observation)],
            ..Answers::default()
        };
        for subject in ["all", &node] {
            assert_eq!(ask(&answers, &[subject]).health, expected, "{subject}");
        }
        snapshot.flows.clear();
    }
}

#[test]
fn an_error_text_or_a_peer_that_fits_no_call_clears_nothing() {
    let complaint = |error: Option<&str>, to: Option<&str>| Complaint {
        log: error.map(Log::of),
        to: to.map(|to| to.parse().unwrap()),
        is_subject: false,
    };
    let hung = outage("hung-all-10");
    for asked in [
        complaint(Some("connection refused"), None),
        complaint(None, Some("192.0.2.1")),
    ] {
        warns(&asked.verdict(&hung).unwrap(), "given up by the client");
    }
    let misread = complaint(Some("192.0.2.1:443: connection reset by peer"), None);
    let verdict = misread.verdict(&of_cluster("idle-connections-reset"));
    assert_eq!(verdict.unwrap().health, Health::Warning);
}
