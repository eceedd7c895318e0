//! Nodes that are slow or dead, and an API server that is busy.

use std::time::Duration;

use serde_json::{Value, json};

use crate::{
    agents,
    cluster::{Ended, hanging, node, quiet, send_signal, until, with_nodes, words},
    standin::{End, Reply, Standin, agent},
};

const NO_ROUTE: &str = "Internal error occurred: error sending request: \
                        Post \"https://10.0.0.3:10250/exec/tracer/a/tracer?command=x\": \
                        dial tcp 10.0.0.3:10250: connect: no route to host";
const TIMEOUT: &str = "error dialing backend: dial tcp 10.0.0.3:10250: i/o timeout";

#[test]
fn node_is_asked_again_after_a_late_or_failed_attempt() {
    let cluster = with_nodes(1);
    for first in [
        hanging(),
        Reply::new("", End::Error("connection reset by peer")),
    ] {
        let mut first = Some(first);
        cluster.answer_with(move |exec| first.take().unwrap_or_else(|| quiet(exec)));
        assert_eq!(
            cluster.verdict("-A --node-timeout 6")["nodes"]["unanswered"],
            json!([])
        );
        assert_eq!(cluster.execs().len(), 2);
    }
}

#[test]
fn busy_node_gets_more_time_and_no_second_command() {
    let cluster = with_nodes(1);
    // A starved kubelet misses its heartbeats.
    cluster.add("nodes", [node("n1", "Unknown")]);
    cluster.answer_with(|exec| Reply {
        stderr: "\n".into(),
        delay: Duration::from_secs(9),
        ..quiet(exec)
    });
    assert_eq!(cluster.verdict("-A --node-timeout 8")["complete"], true);
    assert_eq!(cluster.execs().len(), 1);
}

/// node3 of a recording in which the other nodes' calls to it fail. Returns the verdict.
fn with_node3(reply: Reply, ready: &str) -> Value {
    let recordings = agents::recordings(&agents::bundle("paused-node"));
    let cluster = Standin::start(move |exec| {
        recordings
            .get(&exec.pod)
            .map_or(reply.clone(), |text| agents::answer(exec, text))
    });
    cluster.add(
        "pods",
        (1..=3).map(|n| agent(&format!("node{n}"), &format!("172.30.0.1{n}"))),
    );
    cluster.add("nodes", [node("node3", ready)]);
    cluster.verdict("-A --node-timeout 6")
}

/// True if its silence counts as evidence against it, besides the calls of the other nodes.
fn counts_as_down(verdict: &Value) -> bool {
    let mut findings = verdict["findings"].as_array().unwrap().iter();
    let finding = findings.find(|of| {
        of["headline"]
            .as_str()
            .unwrap()
            .starts_with("Node node3 does not answer")
    });
    finding.unwrap()["why"]
        .as_str()
        .unwrap()
        .contains("Its agent does not answer either")
}

#[test]
fn late_node_that_is_ready_does_not_count_as_down() {
    let verdict = with_node3(hanging(), "True");
    assert_eq!(
        verdict["nodes"]["unanswered"][0]["reason"],
        "it did not answer within 6 s"
    );
    assert!(!counts_as_down(&verdict), "{verdict:#}");
}

#[test]
fn late_node_that_is_not_ready_counts_as_down() {
    let verdict = with_node3(hanging(), "Unknown");
    assert!(counts_as_down(&verdict), "{verdict:#}");
}

#[test]
fn node_without_a_route_counts_as_down_while_it_is_still_ready() {
    let verdict = with_node3(Reply::new("", End::Error(NO_ROUTE)), "True");
    let reason = verdict["nodes"]["unanswered"][0]["reason"]
        .as_str()
        .unwrap();
    assert!(
        reason.ends_with("no route to host")
            && !reason.contains("command=")
            && counts_as_down(&verdict),
        "{verdict:#}"
    );
}

#[test]
fn broken_tunnel_of_the_api_server_is_not_the_fault_of_the_nodes() {
    let cluster = with_nodes(4);
    cluster.add("nodes", [node("n2", "True"), node("n3", "True")]);
    cluster.answer_with(|exec| match &*exec.pod {
        "n1" => quiet(exec),
        "n4" => Reply::new("", End::Error("error dialing backend: No agent available")),
        _ => Reply::new("", End::Error(TIMEOUT)),
    });
    let verdict = cluster.verdict("-A");
    let unanswered = verdict["nodes"]["unanswered"].as_array().unwrap();
    for (of, reason) in
        unanswered
            .iter()
            .zip(["the node is Ready", "the node is Ready", "Konnectivity"])
    {
        assert!(
            of["reason"].as_str().unwrap().contains(reason) && of["kind"] == "failed",
            "{of}"
        );
    }
    assert_eq!(unanswered.len(), 3);
}

#[test]
fn other_nodes_are_asked_about_a_node_that_is_silent() {
    let cluster = with_nodes(3);
    cluster.refuse(403, &["/nodes"]);
    cluster.answer_with(|exec| {
        if exec.pod == "n1" {
            Reply::new("", End::Error(NO_ROUTE))
        } else {
            quiet(exec)
        }
    });
    let ended = cluster.run("why cart");
    assert!(
        format!("{ended:?}").contains("no route to host"),
        "{ended:?}"
    );
    assert!(cluster.count("n2/exec") == 1 && cluster.count("n3/exec") == 1);
}

#[test]
fn fewer_nodes_are_asked_at_a_time_after_a_429() {
    let cluster = with_nodes(60);
    cluster.answer_with(|exec| Reply {
        delay: Duration::from_millis(30),
        ..quiet(exec)
    });
    cluster.gate(|seen, running| (seen.line.contains("/exec") && running >= 6).then_some(429));
    let nodes = &cluster.verdict("-A")["nodes"];
    assert_eq!(
        (
            nodes["asked"].as_array().unwrap().len(),
            &nodes["unanswered"]
        ),
        (60, &json!([]))
    );
    // Without a smaller window, each round of 6 answers would cost 26 refusals or more.
    assert!(
        cluster.count("/exec") < 60 + 100,
        "{}",
        cluster.count("/exec")
    );
}

#[test]
fn server_that_stays_busy_gives_one_line() {
    let cluster = with_nodes(2);
    for refused in [&["/exec"], &["GET"]] {
        cluster.refuse(429, refused);
        cluster
            .run("why -A")
            .fails(1, "too many requests (429); try again later");
    }
}

#[test]
fn nodes_are_left_out_when_the_time_is_over() {
    let nodes = &with_nodes(35).verdict("-A --time-limit 0")["nodes"];
    assert_eq!(
        (
            nodes["asked"].as_array().unwrap().len(),
            words(&nodes["left_out"])
        ),
        (32, "n7 n8 n9".into())
    );
}

#[test]
fn signal_closes_all_connections_and_starts_no_more() {
    for (signal, code) in [("INT", 130), ("TERM", 143)] {
        let cluster = with_nodes(40);
        cluster.answer_with(|_| hanging());
        let child = cluster.spawn("why", "");
        until(|| cluster.state().running >= 32);
        send_signal(&child, signal);
        Ended::wait(child).assert(code, "");
        until(|| cluster.state().running == 0);
        assert_eq!(cluster.state().most_running, 32);
    }
}
