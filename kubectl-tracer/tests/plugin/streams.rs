//! `events` and `doctor` for several nodes.

use std::io::{BufRead as _, BufReader};

use serde_json::{Value, json};

use crate::{
    cluster::{Ended, failing, hanging, send_signal, service, slice, with_nodes, words},
    standin::{End, Exec, Reply},
};

/// Each node has an event of `shop/web-1`, and one of `other/db`.
fn events(exec: &Exec) -> Reply {
    let line = |(namespace, name)| {
        let pod = json!({"namespace": namespace, "name": name});
        json!({"kind": "drop", "node": exec.pod, "pod": pod}).to_string() + "\n"
    };
    Reply::new(
        [("shop", "web-1"), ("other", "db")].map(line).concat(),
        End::Code(0),
    )
}

#[test]
fn events_of_all_nodes_are_filtered_by_the_subject() {
    let cluster = with_nodes(2);
    cluster.answer_with(events);
    let all = cluster.text("events");
    let mut nodes: Vec<&str> = all.lines().map(|line| &line[..2]).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, ["n1", "n1", "n2", "n2"], "{all}");
    for subject in ["-n shop", "-l app=web"] {
        let own = cluster.text(&format!("events {subject} -o json --for 5s"));
        let pod = |line| serde_json::from_str::<Value>(line).unwrap()["pod"]["name"].clone();
        assert_eq!(own.lines().map(pod).collect::<Vec<_>>(), ["web-1", "web-1"]);
        assert!(cluster.execs()[0].ends_with("--for=1h --for 5s"));
    }
}

#[test]
fn events_of_a_service_are_the_calls_to_it_and_to_its_own_ports() {
    let cluster = with_nodes(2);
    let (mut web, mut endpoints) = (service("web"), slice("web", [1]));
    web["spec"]["clusterIPs"] = json!(["10.96.0.1"]);
    web["spec"]["ports"] = json!([{"port": 80, "protocol": "TCP"}]);
    endpoints["ports"] = json!([{"port": 8080}]);
    endpoints["endpoints"][0]["addresses"] = json!(["10.1.0.1"]);
    cluster.add("services", [web]);
    cluster.add("endpointslices", [endpoints]);
    let workload = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"selector": {"app": "web"}}});
    cluster.add("deployments", [workload]);
    cluster.answer_with(|exec| {
        let line = |(what, pod, destination, peer): (&str, &str, &str, Value)| {
            let event = json!({
                "kind": "connect_failure", "result": "refused", "comm": what, "pod": {"namespace": "shop", "name": pod},
                "source": "10.1.0.9:40000", "destination": destination, "peer": peer,
            });
            event.to_string() + "\n"
        };
        let events = [
            ("service", "cart", "10.96.0.1:80", json!({"service": "shop/web"})),
            ("own-port", "cart", "10.1.0.1:8080", json!({"pod": "shop/web-1"})),
            ("other-port", "cart", "10.1.0.1:9090", json!({"pod": "shop/web-1"})),
            ("outgoing", "web-1", "10.1.0.2:8080", json!({"pod": "shop/db"})),
            ("unrelated", "cart", "10.1.0.2:8080", json!({"pod": "shop/db"})),
        ];
        let lines = events.map(line).concat();
        Reply::new(if exec.pod == "n2" { &lines } else { "" }, End::Code(0))
    });
    for (subject, expected) in [
        ("svc/web", "service own-port"),
        ("deploy/web", "service own-port other-port outgoing"),
    ] {
        let text = cluster.text(&format!("events {subject} -o json"));
        let what = |line| serde_json::from_str::<Value>(line).unwrap()["comm"].clone();
        assert_eq!(words(&text.lines().map(what).collect()), expected);
    }
}

#[test]
fn the_text_of_all_nodes_events_is_sorted_by_time() {
    let cluster = with_nodes(2);
    cluster.answer_with(|exec| {
        let line = |second| {
            json!({"kind": "drop", "time": format!("2026-01-02T03:04:0{second}Z")}).to_string()
                + "\n"
        };
        let seconds = if exec.pod == "n1" { [3, 1] } else { [4, 2] };
        Reply::new(seconds.map(line).concat(), End::Code(0))
    });
    let all = cluster.text("events");
    let nodes: Vec<&str> = all.lines().map(|line| &line[..2]).collect();
    assert_eq!(nodes, ["n1", "n2", "n1", "n2"], "{all}");
}

#[test]
fn a_signal_prints_the_events_that_wait_to_be_sorted() {
    let cluster = with_nodes(2);
    cluster.answer_with(|exec| match &*exec.pod {
        "n1" => {
            let event = json!({"kind": "drop", "time": "2026-01-02T03:04:05Z"});
            Reply::new(event.to_string() + "\n", End::Code(1))
        }
        _ => hanging(),
    });
    let mut child = cluster.spawn("events -A", "");
    // The plugin reports the end of a node after it has read that node's events.
    let mut errors = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(errors.any(|line| line.unwrap().contains("no events from node n1")));
    send_signal(&child, "INT");
    let ended = Ended::wait(child).assert(130, "");
    assert!(ended.stdout.starts_with("n1 "), "{ended:?}");
}

#[test]
fn events_go_on_beside_a_broken_node_and_with_an_older_agent() {
    let cluster = with_nodes(2);
    cluster.answer_with(|exec| match (&*exec.pod, &*exec.arguments[1]) {
        ("n1", _) => failing(1, "error: no agent answers"),
        (_, "--end-with-stdin") => {
            failing(2, "error: unexpected argument '--end-with-stdin' found")
        }
        _ => events(exec),
    });
    let ended = cluster
        .run("events -A")
        .assert(0, "no events from node n1: error: no agent");
    assert_eq!(ended.stdout.lines().count(), 2);
    cluster.answer_with(|_| failing(2, "error: unexpected argument '--knid' found"));
    cluster.run("events -A --knid drop").fails(2, "--knid");
    cluster.answer_with(|_| failing(1, "error: no agent answers"));
    cluster.run("events -A").assert(1, "no node sends events");
}

fn doctor(exec: &Exec) -> Reply {
    let can_run = exec.pod != "n3";
    let report = json!({
        "main_job_can_run": can_run, "version": "0.1.0", "kernel": "6.1\u{1b}[2J",
        "hooks": [{"name": "dns", "state": if can_run { "attached" } else { "unavailable" }}],
        "next": [{"why": "raise the limit", "command": "sysctl -w a=1"}],
    });
    Reply::new(report.to_string(), End::Code((!can_run).into()))
}

#[test]
fn doctor_lists_the_worst_node_first_and_each_step_once() {
    let cluster = with_nodes(2);
    cluster.answer_with(doctor);
    assert!(
        cluster
            .text("doctor")
            .contains("on 2 nodes (n1 and n2): raise the limit\n    sysctl")
    );

    let cluster = with_nodes(4);
    cluster.answer_with(|exec| match &*exec.pod {
        "n4" => failing(1, "error: broken"),
        _ => doctor(exec),
    });
    let text = cluster.run("doctor").assert(1, "").stdout;
    let rows = text.lines().skip(1).take(4);
    let states: Vec<Vec<&str>> = rows
        .map(|row| row.split_whitespace().take(2).collect())
        .collect();
    assert_eq!(
        states,
        [["n3", "NO"], ["n4", "?"], ["n1", "ok"], ["n2", "ok"]]
    );
    assert!(
        text.contains("dns unavailable") && !text.contains('\u{1b}'),
        "{text}"
    );
    let json = cluster.run("doctor -A -o json").assert(1, "").stdout;
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["reports"]["n3"]["main_job_can_run"], false);
    assert_eq!(json["nodes"]["unanswered"][0]["node"], "n4");
}

#[test]
fn single_calls_of_all_nodes_have_one_head_and_one_sum() {
    let cluster = with_nodes(3);
    cluster.answer_with(|exec| {
        if exec.pod == "n3" {
            return Reply::new("", End::Code(2));
        }
        let call = |second, port| {
            let time = format!("2026-01-02T03:04:0{second}Z");
            let to = json!({"address": "10.0.0.1", "port": port});
            json!({"kind": "call", "time": time, "node": exec.pod, "side": "client", "to": to, "pod": "a\x1b[2J"})
        };
        let seconds = if exec.pod == "n1" { [3, 1] } else { [4, 2] };
        let lines = [
            json!({"kind": "head", "has_successful": true}),
            call(seconds[0], 80),
            call(seconds[1], 80),
            call(5, 81),
            json!({"kind": "of a newer agent"}),
            json!({"kind": "end", "left_out": 7}),
        ];
        Reply::new(lines.map(|line| format!("{line}\n")).concat(), End::Code(0))
    });
    let command = "calls -A --each --for 5s --to :80";
    let all = cluster.run(&format!("{command} -o json")).stdout;
    let lines: Vec<Value> = all.lines().map(|line| line.parse().unwrap()).collect();
    let [head, calls @ .., end] = &lines[..] else {
        panic!("{all}");
    };
    assert_eq!(head["kind"], "head");
    let nodes: Vec<&Value> = calls.iter().map(|call| &call["node"]).collect();
    assert_eq!(nodes, ["n1", "n2", "n1", "n2"], "{all}");
    assert_eq!((&end["listed"], &end["left_out"]), (&json!(4), &json!(14)));
    assert!(end["missing"][0].to_string().contains("node n3"), "{end}");
    assert!(cluster.execs()[0].ends_with("each 5000ms all"));
    let text = cluster.run(command).stdout;
    assert!(
        text.contains("14 calls left out") && !text.contains('\x1b'),
        "{text}"
    );
}
