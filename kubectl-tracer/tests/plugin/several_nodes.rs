//! Which nodes are asked, and what becomes of their answers.

use serde_json::{Value, json};
use tracer_diagnosis::query::saved::{self, Evidence};

use crate::{
    agents,
    cluster::{NOW, asking, failing, quiet, service, slice, with_nodes, words},
    standin::{End, Exec, Reply, Standin, agent, pod},
};

/// The verdict of `tracer why --from`.
pub fn judged(bundle: &str) -> Value {
    match saved::read([(String::new(), Ok(bundle.as_bytes()))].into_iter(), None).unwrap() {
        Evidence::Nodes(answers) => serde_json::to_value(answers.verdict().unwrap()).unwrap(),
        _ => panic!("not several nodes: {bundle}"),
    }
}

pub fn causes(verdict: &Value) -> Vec<&str> {
    let mut causes: Vec<_> = verdict["findings"]
        .as_array()
        .unwrap()
        .iter()
        .map(|of| of["cause"].as_str().unwrap())
        .collect();
    causes.sort_unstable();
    causes
}

/// The three nodes of a recording. Those in `older` have no `tracer report --limit`.
pub fn replaying(bundle: &str, older: &'static [&str]) -> Standin {
    let recordings = agents::recordings(bundle);
    let cluster = Standin::start(move |exec| match recordings.get(&exec.pod) {
        Some(_) if exec.arguments[0] == "report" && older.contains(&&*exec.pod) => {
            failing(2, "error: unexpected argument '--limit' found")
        }
        Some(recording) => agents::answer(exec, recording),
        None => Reply::new(
            "",
            End::Error(
                "error dialing backend: dial tcp 172.30.0.13:10250: connect: no route to host",
            ),
        ),
    });
    for n in 1..=3 {
        let (name, mut agent) = (
            format!("node{n}"),
            agent(&format!("node{n}"), &format!("172.30.0.1{n}")),
        );
        agent["status"]["hostIPs"] =
            json!([{"ip": format!("172.30.0.1{n}")}, {"ip": format!("fd00:30::{:x}", 10 + n)}]);
        agent["status"]["containerStatuses"][0]["imageID"] =
            older.contains(&&*name).to_string().into();
        cluster.add("pods", [agent, pod(&format!("shop/any-{n}"), &name)]);
    }
    cluster
}

#[test]
fn old_and_new_agents_give_the_verdict_of_their_recordings() {
    let bundle = agents::bundle("ten-faults");
    let (expected, verdict) = (
        judged(&bundle),
        replaying(&bundle, &["node2"]).verdict("-n shop"),
    );
    assert!(causes(&expected).len() >= 5);
    assert_eq!(causes(&verdict), causes(&expected));
}

#[test]
fn leads_of_the_judge_reach_the_node_of_the_server() {
    let cluster = replaying(&agents::bundle("ten-faults"), &[]);
    cluster.add("services", [service("prices")]);
    cluster.add(
        "pods",
        [pod("shop/to-prices", "node1"), pod("shop/prices", "node2")],
    );
    let verdict = cluster.verdict("to-prices");
    assert!(
        words(&verdict["nodes"]["asked"]).starts_with("node1 node2"),
        "{verdict:#}"
    );
    assert_eq!(
        verdict["findings"][0]["cause"], "listens-on-other-port",
        "{verdict:#}"
    );
}

#[test]
fn older_image_is_asked_for_a_report_only_at_first() {
    let cluster = with_nodes(50);
    cluster.answer_with(|exec| {
        if exec.arguments[0] == "report" {
            failing(2, "error: unexpected argument")
        } else {
            quiet(exec)
        }
    });
    assert_eq!(cluster.verdict("-A")["nodes"]["unanswered"], json!([]));
    assert!(cluster.count("command=report") <= 32 && cluster.count("command=record") == 50);
    assert!(cluster.state().most_running <= 32);
}

#[test]
fn agent_without_recordings_judges_its_own_pod() {
    let cluster = with_nodes(2);
    cluster.answer_with(|exec| match &*exec.arguments[0] {
        "why" => quiet(exec),
        other => failing(2, &format!("error: unrecognized subcommand '{other}'")),
    });
    assert_eq!(cluster.passed("why cart"), "why shop/cart");
    cluster.run("why -A").fails(1, "older release");
}

#[test]
fn leads_name_nodes_services_and_addresses() {
    let cluster = with_nodes(8);
    let (mut stopped, mut addressed) = (agent("n20", "10.0.0.20"), pod("db/main", "n7"));
    stopped["status"]["containerStatuses"][0]["state"] = json!({"waiting": {}});
    addressed["status"] = json!({"podIP": "10.244.7.1"});
    cluster.add("pods", [stopped, addressed]);
    cluster.add("services", [service("web")]);
    cluster.add("endpointslices", [slice("prices", [3, 3, 4])]);
    cluster.answer_with(|exec| match &*exec.pod {
        "n1" => asking(exec, "ask node n1\nask service shop/prices\nask node n20\nask node n21\nask address 10.0.0.5\n"),
        // This Service has only a selector, and the last line does not end.
        "n5" => asking(exec, "ask service shop/web\nask address 10.244.7.1"),
        _ => quiet(exec),
    });
    let nodes = &cluster.verdict("cart")["nodes"];
    assert_eq!(words(&nodes["asked"]), "n1 n3 n20 n21 n5 n4 n7 n2");
    assert_eq!(nodes["unanswered"][0]["reason"], "its agent does not run");
    assert_eq!(nodes["unanswered"][1]["reason"], "it has no agent");
    assert_eq!(
        cluster.count("name=tracer"),
        cluster.count("name=tracer&fieldSelector"),
        "all agents were listed"
    );
    assert!(
        cluster
            .execs()
            .iter()
            .all(|exec| exec.ends_with(" pod=shop/cart"))
    );
}

#[test]
fn verdict_on_the_cluster_lists_a_called_node_without_an_agent() {
    let cluster = with_nodes(2);
    cluster.answer_with(|exec| asking(exec, "ask node n9\nask service shop/prices\n"));
    let unanswered = &cluster.verdict("-A")["nodes"]["unanswered"][0];
    assert!(
        unanswered["node"] == "n9" && unanswered["kind"] == "no_agent",
        "{unanswered}"
    );
    assert_eq!(cluster.count("prices"), 0);
}

#[test]
fn chain_is_followed_for_six_rounds() {
    let cluster = with_nodes(10);
    cluster.answer_with(|exec| {
        asking(
            exec,
            &format!("ask node n{}\n", exec.pod[1..].parse::<u8>().unwrap() + 1),
        )
    });
    let nodes = &cluster.verdict("cart")["nodes"];
    assert_eq!(
        (words(&nodes["asked"]), words(&nodes["left_out"])),
        ("n1 n2 n3 n4 n5 n6 n7".into(), "n8".into())
    );
}

#[test]
fn leads_add_at_most_32_nodes() {
    let cluster = with_nodes(40);
    cluster.add("endpointslices", [slice("large", 2..=35)]);
    cluster.answer_with(|exec| asking(exec, "ask service shop/large\nask node n40\n"));
    let nodes = &cluster.verdict("cart")["nodes"];
    assert_eq!(
        (cluster.execs().len(), words(&nodes["left_out"])),
        (33, "n33 n34 n35".into())
    );
}

#[test]
fn only_kubernetes_names_are_taken_from_an_answer() {
    let cluster = with_nodes(2);
    let lines = "ask node ../n2\nask node -n2\nask node n2 n3\nask node *\nask service a/b,c\nask address 10.0.0.2,a=b\n";
    cluster.answer_with(|exec| asking(exec, lines));
    assert_eq!(words(&cluster.verdict("cart")["nodes"]["asked"]), "n1");
    assert_eq!(cluster.state().requests.len(), 3);
}

#[test]
fn with_many_pods_each_node_gets_only_its_own() {
    let cluster = with_nodes(2);
    cluster.add(
        "pods",
        (3..=21).map(|n| pod(&format!("shop/web-{n}"), "n1")),
    );
    cluster.verdict("-l app=web");
    assert_eq!(
        cluster.execs()[1],
        "n2: report --limit 256000 pod=shop/web-2"
    );
}

#[test]
fn failing_node_loses_only_its_own_evidence() {
    let cluster = with_nodes(5);
    cluster.answer_with(|exec| match &*exec.pod {
        "n1" => Reply::new("y\n".repeat(1 << 20), End::Never),
        "n2" => Reply::new("not JSON\n", End::Code(0)),
        "n3" => failing(1, "a warning\nno socket\x1b[2J ``` <b>\n"),
        "n4" => failing(1, &"0".repeat(9000)),
        _ => quiet(exec),
    });
    let verdict = cluster.verdict("-A");
    let reasons: Vec<_> = verdict["nodes"]["unanswered"]
        .as_array()
        .unwrap()
        .iter()
        .map(|of| &of["reason"])
        .collect();
    assert_eq!(
        reasons[..3],
        [
            "its answer is too large",
            "its answer is malformed",
            "no socket [2J ``` <b>"
        ]
    );
    assert!(reasons.len() == 4 && reasons[3].as_str().unwrap().len() <= 300);
    let markdown = cluster.text("why -A -o markdown");
    assert!(
        markdown.starts_with("### the cluster: ")
            && markdown.contains("\n\n````text\n")
            && markdown.ends_with("\n````\n"),
        "{markdown}"
    );
    assert_eq!(
        serde_saphyr::from_str::<Value>(&cluster.text("why -A -o yaml")).unwrap(),
        verdict
    );
}

#[test]
fn in_a_large_cluster_prometheus_and_events_choose_the_first_nodes() {
    let cluster = with_nodes(501);
    cluster.add(
        "events",
        ["n150", "n200"]
            .map(|node| json!({"reportingComponent": "tracer", "reportingInstance": node})),
    );
    cluster.answer_with(|exec| match &*exec.arguments[0] {
        "why" => Reply::new(
            r#"{"findings": [{"node": "n200"}, {"node": "gone"}, {"node": "n100"}]}"#,
            End::Code(0),
        ),
        _ => quiet(exec),
    });
    let nodes = &cluster.verdict("-A --prometheus http://p --match a=b --time-limit 0")["nodes"];
    assert!(
        words(&nodes["asked"]).starts_with("n200 n100 n150 n1 "),
        "{nodes}"
    );
    assert_eq!(nodes["left_out"].as_array().unwrap().len(), 501 - 32);
    assert!(
        cluster.execs().contains(
            &"n1: why --since=10m --output=json --prometheus=http://p --match=a=b".into()
        )
    );
}

#[test]
fn in_a_large_cluster_the_nodes_share_the_memory() {
    let cluster = with_nodes(150);
    cluster.verdict("-A");
    let limit = |exec: &Exec| exec.arguments[2].parse::<usize>().unwrap();
    let limits: Vec<usize> = cluster.state().execs.iter().map(limit).collect();
    assert!(
        limits.len() == 150 && limits.iter().sum::<usize>() <= 32 << 20,
        "{limits:?}"
    );
}

#[test]
fn timelines_of_several_nodes_are_joined() {
    let cluster = with_nodes(3);
    cluster.answer_with(|exec| {
        let sentence = format!("<b> fails on {}", exec.pod);
        let entry = json!({"time": "2026-01-01T11:30:00Z", "change": "started", "subject": exec.pod, "sentence": sentence});
        let history = json!({"node": exec.pod, "time": NOW, "since": "2026-01-01T00:00:00Z", "entries": [entry]});
        Reply::new(if exec.pod == "n3" { "[".into() } else { format!("{history:#}\n") }, End::Code(0))
    });
    let text = cluster.text("why -A --since 2h");
    assert!(
        [
            "n1: <b> fails on n1",
            "n2: <b> fails on n2",
            "n3: its answer is malformed"
        ]
        .iter()
        .all(|of| text.contains(of)),
        "{text}"
    );
    assert_eq!(
        cluster.execs()[..2],
        [
            "n1: history limit=33554432 since=2h observations=5592405 all",
            "n1: report --limit 256000 all"
        ]
    );
    assert!(
        cluster
            .text("why -A --since 2h -o markdown")
            .contains("| n1: \\<b\\> fails on n1")
    );
    assert_eq!(
        cluster.verdict("-A --since 2h")["findings"][1]["node"],
        "n2"
    );
}

#[test]
fn a_moment_is_asked_on_all_nodes_and_sets_the_exit_code() {
    let cluster = with_nodes(2);
    cluster.answer_with(|exec| {
        let entry = json!({"time": "2026-01-01T11:30:00Z", "severity": "warning", "rule": "connects-fail", "sentence": "it fails"});
        let history = json!({"node": exec.pod, "time": NOW, "since": "2025-01-01T00:00:00Z", "entries": [entry]});
        Reply::new(format!("{history}\n"), End::Code(0))
    });
    let text = cluster.text("why -A --at 13:35 --fail-on sick");
    assert!(text.contains("13:35:00 UTC"), "{text}");
    assert!(cluster.execs()[1].contains(" at=13:35 "));
    let stopped = cluster.run("why -A --at 13:35 --fail-on fails");
    assert_eq!(stopped.assert(3, "").stdout, text);
}

#[test]
fn past_calls_of_a_pod_are_summed_over_all_nodes() {
    let cluster = with_nodes(3);
    cluster.answer_with(|exec| {
        let row = json!({
            "workload": "shop/web", "side": "client", "transport": "tcp", "address": "127.0.0.1:80",
            "via_proxy": false, "since": NOW, "until": NOW, "answered": 600, "failed": 4,
        });
        let answer = json!({"node": exec.pod, "time": NOW, "range": [NOW, NOW], "rows": [row], "rows_omitted": 0});
        if exec.pod == "n3" {
            return failing(2, "error: unrecognized subcommand 'past'");
        }
        Reply::new(format!("{answer}\n"), End::Code(0))
    });
    let text = cluster.text("calls shop/web-1 --since 2h");
    for part in ["all pods of shop/web", "incomplete", "on n3", "1,200"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn the_timeline_of_something_deleted_comes_from_all_nodes() {
    let cluster = with_nodes(3);
    cluster.answer_with(|exec| {
        let pod = if exec.pod == "n2" { "gone/web-97f5f9545-tzt44" } else { "bank/web" };
        let entry = json!({"time": "2026-01-01T11:30:00Z", "pods": [pod], "sentence": format!("{pod} fails")});
        let history = json!({"time": NOW, "since": "2026-01-01T00:00:00Z", "entries": [entry]});
        Reply::new(format!("{history:#}\n"), End::Code(0))
    });
    for subject in ["", "deploy/web ", "web-97f5f9545-tzt44 "] {
        let text = cluster.text(&format!("why {subject}-n gone --since 2h"));
        assert!(
            text.contains("n2: gone/web-") && !text.contains("bank"),
            "{subject}: {text}"
        );
    }
}
