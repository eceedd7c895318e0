//! The size limits of `why --since` and `calls --since`.

use serde_json::{Value, json};
use tracer_diagnosis::timeline::{history::History, part::Question};
use tracer_model::{recording::Raw, snapshot::Snapshot};

use crate::{
    agents,
    cluster::{NOW, failing, with_nodes},
    standin::{End, Exec, Reply},
};

/// Each of so many nodes gets 490 KiB at first, or 500 rows.
const NODES: usize = 200;

/// The answer of an agent that has one finding about each pod, with a text of so many bytes.
fn history(exec: &Exec, pods: &[String], bytes: usize) -> Reply {
    let entries = pods.iter().enumerate().flat_map(|(number, pod)| {
        let start = json!({"time": "2026-01-01T11:00:00Z", "finding": number, "pods": [pod], "sentence": pod, "next": "x".repeat(bytes)});
        [start, json!({"time": "2026-01-01T11:01:00Z", "finding": number, "change": "ended"})]
    });
    let entries: Vec<Value> = entries.collect();
    let all = json!({"time": NOW, "since": "2025-01-01T00:00:00Z", "entries": entries});
    let history = History::new(serde_json::from_value(all).unwrap(), None).unwrap();
    let question = Question::of(&exec.arguments[1..]).unwrap();
    let answer = question.answer(history, Vec::new()).unwrap();
    Reply::new(serde_json::to_string(&answer).unwrap(), End::Code(0))
}

/// The answer of an agent that has sent nothing, because it has too much.
fn too_much(asked: usize, others: usize) -> Reply {
    let omitted = json!({"asked": asked, "others": others, "size": 1 << 30});
    let answer = json!({"time": NOW, "since": "2025-01-01T00:00:00Z", "omitted": omitted});
    Reply::new(answer.to_string(), End::Code(0))
}

/// The report of a node on which calls are seen, and all work.
fn working(exec: &Exec) -> Reply {
    let (fine, _) = tracer_diagnosis::recordings::text("fine");
    let mut snapshot: Snapshot = serde_json::from_str(&fine).unwrap();
    snapshot.node.clone_from(&exec.pod);
    let raw = Raw {
        snapshot: serde_json::to_string(&snapshot).unwrap(),
        ..Raw::default()
    };
    agents::answer(exec, &raw.to_file().unwrap())
}

#[test]
fn a_node_with_100_findings_an_hour_gets_what_the_others_do_not_need() {
    let cluster = with_nodes(NODES + 1);
    cluster.answer_with(|exec| {
        let findings = if exec.pod == "n7" { 2400 } else { 1 };
        let pods = (0..findings).map(|number| format!("{}/pod{number}", exec.pod));
        history(exec, &Vec::from_iter(pods), 2000)
    });
    let timeline: Value =
        serde_json::from_str(&cluster.text("why -A --since 24h -o json")).unwrap();
    assert_eq!(timeline["unknown"], json!([]));
    assert_eq!(timeline["stories"].as_array().unwrap().len(), 2400 + NODES);
    assert_eq!(cluster.count("command=history"), NODES + 2);
    let findings = timeline["findings"].as_array().unwrap();
    assert_eq!(findings.len(), 2 * (2400 + NODES));
    assert!(findings.is_sorted_by_key(|entry| entry["time"].as_str()));
}

#[test]
fn large_histories_of_other_nodes_do_not_hide_a_deleted_namespace() {
    let cluster = with_nodes(NODES);
    cluster.answer_with(|exec| match &*exec.pod {
        "n99" => {
            let others = (0..50).map(|number| format!("bank/pod{number}"));
            let pods = ["gone/web".to_owned()].into_iter().chain(others);
            history(exec, &Vec::from_iter(pods), 20_000)
        }
        "n2" => Reply::new("y".repeat(5 << 20), End::Never),
        _ => too_much(0, 10),
    });
    let text = cluster.text("why -n gone --since 24h");
    for part in [
        "n99: gone/web",
        "cannot know whether a cause is in 2,0",
        "n2: its answer is too large",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert_eq!(cluster.count("command=history"), NODES);
}

#[test]
fn an_incomplete_timeline_is_never_fine() {
    let cluster = with_nodes(2);
    let older = failing(2, "error: unrecognized subcommand 'history'");
    for (reply, health, words) in [
        (too_much(0, 5), "fine", "tracer has no finding\n"),
        (too_much(5, 0), "unknown", "what is in 5 findings on n2"),
        (older, "unknown", "older release"),
    ] {
        cluster.answer_with(move |exec| match (&*exec.arguments[0], &*exec.pod) {
            ("history", "n2") => reply.clone(),
            ("history", _) => history(exec, &[], 0),
            _ => working(exec),
        });
        assert_eq!(
            cluster.verdict("-A --since 1h")["health"],
            health,
            "{words}"
        );
        let (is_fine, ended) = (
            health == "fine",
            cluster.run("why -A --since 1h --fail-on sick"),
        );
        let text = ended.assert(if is_fine { 0 } else { 3 }, "").stdout;
        assert!(text.contains(words), "{text}");
        assert_eq!(
            text.contains("the answer is incomplete"),
            !is_fine,
            "{text}"
        );
    }
}

#[test]
fn a_node_with_many_rows_gets_what_the_others_do_not_need() {
    let cluster = with_nodes(NODES);
    cluster.answer_with(|exec| {
        let limit: usize = exec.arguments[1]["limit=".len()..].parse().unwrap();
        let stored: usize = if exec.pod == "n7" { 1500 } else { 1 };
        let row = json!({
            "workload": "shop/web", "side": "client", "transport": "tcp", "address": "127.0.0.1:80",
            "via_proxy": false, "since": NOW, "until": NOW, "answered": 1, "failed": 0,
        });
        let (rows, omitted) = (vec![row; stored.min(limit)], stored.saturating_sub(limit));
        let answer = json!({"node": exec.pod, "time": NOW, "range": [NOW, NOW], "rows": rows, "rows_omitted": omitted});
        Reply::new(answer.to_string(), End::Code(0))
    });
    let view: Value = serde_json::from_str(&cluster.text("calls -A --since 2h -o json")).unwrap();
    assert_eq!(view["complete"], true, "{view}");
    assert_eq!(view["rows"][0]["answered"], 1500 + NODES - 1);
}
