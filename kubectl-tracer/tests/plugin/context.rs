//! Each answer names the cluster that it is about.

use serde_json::{Value, json};

use crate::{
    cluster::{NOW, quiet, with_nodes},
    standin::{End, Reply},
};

#[test]
fn answer_of_the_plugin_has_the_context() {
    let cluster = with_nodes(2);
    cluster.answer_with(|exec| {
        let json = match &*exec.arguments[0] {
            "history" => json!({"node": exec.pod, "time": NOW, "since": NOW, "entries": []}),
            "doctor" => json!({"main_job_can_run": true, "version": "1", "kernel": "6", "hooks": [], "next": []}),
            _ => return quiet(exec),
        };
        Reply::new(format!("{json}\n"), End::Code(0))
    });
    let line = format!("context: test ({})\n", cluster.address);
    for command in ["why cart", "why -A --since 1h", "doctor", "version"] {
        let ended = cluster.run(command);
        assert!(
            ended.stdout.ends_with(&line) && !ended.stderr.contains(&line),
            "{ended:?}"
        );
        let json: Value =
            serde_json::from_str(&cluster.run(&format!("{command} -o json")).stdout).unwrap();
        assert_eq!(json["context"], "test", "{command}");
        assert_eq!(json["api_server"], cluster.address.to_string(), "{command}");
    }
    for command in ["why cart -o markdown", "why -A --since 1h -o markdown"] {
        assert!(cluster.text(command).contains(&line), "{command}");
    }
    cluster.run("why gone").fails(1, "of context test");
    cluster.refuse(403, &["/exec"]);
    assert_eq!(cluster.verdict("cart")["context"], "test");
}

#[test]
fn other_output_is_unchanged_and_stderr_has_the_context() {
    let cluster = with_nodes(2);
    let line = format!("kubectl tracer: context: test ({})\n", cluster.address);
    for command in [
        "why cart --since 1h",
        "events cart",
        "top",
        "record cart --redact",
    ] {
        let ended = cluster.run(command);
        assert!(
            ended.stderr.starts_with(&line) && !ended.stdout.contains("context: "),
            "{ended:?}"
        );
    }
}

#[test]
fn name_of_a_context_stays_text() {
    let cluster = with_nodes(1);
    let config = cluster.kubeconfig().to_string();
    cluster.write("config", &config.replace("\"test\"", "\"a\\u001b[2J\\nb\""));
    assert!(
        cluster
            .text("why cart")
            .contains("\ncontext: a\\u{1b}[2J\\nb (")
    );
}
