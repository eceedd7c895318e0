//! `kubectl tracer record`.

use serde_json::json;

use crate::{
    agents,
    cluster::{asking, failing, quiet, quiet_recording, with_nodes, words},
    several_nodes::{causes, judged, replaying},
    standin::{End, Reply, pod},
};

fn nodes(bundle: &str) -> Vec<String> {
    agents::recordings(bundle).into_keys().collect()
}

#[test]
fn a_node_gives_its_own_recording() {
    let cluster = with_nodes(2);
    assert_eq!(cluster.text("record node/n1"), quiet_recording("n1"));
    let redacted = cluster.text("record node/n1 --redact");
    assert!(
        redacted.starts_with("{\"tracer_recording\":1") && !redacted.contains("cart"),
        "{redacted}"
    );
}

#[test]
fn record_follows_the_leads() {
    let cluster = with_nodes(4);
    cluster.answer_with(|exec| {
        asking(
            exec,
            if exec.pod == "n1" {
                "ask node n3\n"
            } else {
                ""
            },
        )
    });
    let bundle = cluster.text("record cart --redact-names");
    assert!(
        bundle
            .starts_with("{\"tracer_recording\":2}\nsubject pod shop/cart\nabout pod=shop/cart\n"),
        "{bundle}"
    );
    assert!(
        bundle.contains("\nanswer n3 2 10.0.0.3\n") && bundle.ends_with("\nend\n"),
        "{bundle}"
    );
    assert!(
        cluster
            .execs()
            .contains(&"n3: record --redact-names=true".into())
    );
    assert_eq!(nodes(&bundle), ["n1", "n3"]);
    assert_eq!(nodes(&cluster.text("record -n shop")), ["n1", "n2", "n3"]);
    assert_eq!(nodes(&cluster.text("record -A")).len(), 4);
}

#[test]
fn node_cannot_forge_lines_or_control_the_terminal() {
    let cluster = with_nodes(2);
    let forged = "\x1b[2J\nend\nanswer n9 0";
    cluster.answer_with(move |exec| {
        if exec.pod == "n1" {
            Reply::new(forged, End::Code(0))
        } else {
            quiet(exec)
        }
    });
    let bundle = cluster.text("record -A");
    assert!(!bundle.contains('\x1b'));
    assert_eq!(judged(&bundle)["nodes"]["unanswered"][0]["node"], "n1");
    let ended = cluster
        .run("record -A --redact")
        .assert(0, "only 1 of 2 nodes have answered");
    assert!(!ended.stdout.contains("n9"), "{ended:?}");
}

#[test]
fn recording_without_any_answer_fails() {
    let cluster = with_nodes(2);
    cluster.answer_with(|_| failing(1, "no socket"));
    let ended = cluster.run("record -A").assert(1, "no node has answered");
    assert!(ended.stdout.contains("no socket"), "{ended:?}");
}

#[test]
fn redacted_bundle_has_the_same_causes_and_no_names() {
    for (name, line) in [
        ("ten-faults", "-A"),
        ("dead-node", "-n shop"),
        ("blocked-tunnel", "-l app=any"),
    ] {
        let cluster = replaying(&agents::bundle(name), &[]);
        let mut client = pod("shop/client-1-a", "node1");
        client["metadata"]["labels"] = json!({"app": "any"});
        cluster.add("pods", [client]);
        let (plain, redacted) = (
            cluster.text(&format!("record {line}")),
            cluster.text(&format!("record {line} --redact")),
        );
        for secret in [
            "node1", "node3", "shop", "172.30.", "fd00:30", "client-", "prices", "app=any",
        ] {
            let found = redacted.lines().find(|line| line.contains(secret));
            assert!(found.is_none(), "{name} has {secret}: {found:?}");
        }
        let (expected, verdict) = (judged(&plain), judged(&redacted));
        assert!(!causes(&expected).is_empty(), "{name}");
        assert_eq!(causes(&verdict), causes(&expected), "{name}");
    }
}

#[test]
fn recording_of_a_pod_has_no_other_tenant_and_refuses_other_questions() {
    let whole = agents::bundle("cilium/udp-socket-aborted");
    let name = "s708/client-d6b554ff5-d4jgz";
    let mut nodes = agents::recordings(&whole).into_iter();
    let (node, _) = nodes
        .find(|(_, text)| text.contains(&format!(r#""pod":"{name}""#)))
        .unwrap();
    let cluster = replaying(&whole, &[]);
    cluster.add("pods", [pod(name, &node)]);
    let live = cluster.verdict(name);
    for flag in ["--redact", "--redact-names", ""] {
        let bundle = cluster.text(format!("record {name} {flag}").trim());
        assert!(whole.contains("s703") && !bundle.contains("s703"), "{flag}");
        assert_eq!(causes(&judged(&bundle)), causes(&live), "{flag}");
        cluster.write("saved", &bundle);
    }
    let from = format!("--from {}", cluster.path("saved").display());
    assert_eq!(
        cluster.verdict(&format!("{name} {from}"))["health"],
        live["health"]
    );
    for line in [
        "why -A",
        "why -n s708",
        "calls -A",
        &format!("top node/{node}"),
    ] {
        let ended = cluster.run(&format!("{line} {from}"));
        ended.fails(1, "has only the evidence about pod s708/");
    }
}

#[test]
fn damaged_lines_of_an_older_recording_are_errors() {
    let (cluster, whole) = (
        with_nodes(0),
        agents::bundle("stale-rule-reaches-other-pod"),
    );
    let lines: Vec<&str> = whole.lines().collect();
    let place = |start| lines.iter().rposition(|of| of.starts_with(start)).unwrap();
    let (directory, answer) = (place("directory "), place("answer "));
    // Lines are cut to a length, or removed. The last two are the head and the snapshot of a node.
    for (at, length) in [
        (directory, Some(50)),
        (20, None),
        (answer, None),
        (answer + 1, Some(9)),
        (answer + 2, None),
    ] {
        let mut lines = lines.clone();
        match length {
            Some(length) => lines[at] = &lines[at][..length],
            None => drop(lines.remove(at)),
        }
        let file = cluster.write("saved", &lines.join("\n"));
        let ended = cluster.run(&format!("why --from {}", file.display()));
        ended.fails(1, "it is damaged");
    }
}

#[test]
fn recording_answers_other_subjects_without_a_cluster() {
    let (cluster, bundle) = (with_nodes(0), agents::bundle("ten-faults"));
    let from = format!("--from {}", cluster.write("saved", &bundle).display());
    assert_eq!(causes(&cluster.verdict(&from)), causes(&judged(&bundle)));
    for (line, subject) in [
        ("-n shop", "namespace shop"),
        ("-A", "the cluster"),
        ("node/node2", "node node2"),
        ("to-inward", "pod shop/to-inward"),
        ("svc prices -n shop", "Service shop/prices"),
    ] {
        assert_eq!(
            cluster.verdict(&format!("{from} {line}"))["subject"],
            subject
        );
    }
    for (line, code, message) in [
        ("why -n shpo", 1, "did you mean the namespace shop?"),
        ("top svc/pirces", 1, "did you mean prices?"),
        ("why -l app=web", 2, "no labels"),
    ] {
        cluster.run(&format!("{line} {from}")).fails(code, message);
    }
    assert!(cluster.text(&format!("top {from}")).contains("node2"));
    assert_eq!(cluster.count(""), 0);
}

#[test]
fn workload_in_a_recording_is_found_by_the_names_of_its_pods() {
    let cluster = with_nodes(0);
    // Another workload, whose name starts with `api-`, has a fault of its own.
    let bundle = agents::bundle("answers-lost").replace("second-5c57", "api-worker-5c57");
    let file = cluster.write("saved", &bundle);
    let of_api = "s964/client-685b95789d-nnjqv s964/api-c8dc6c8db-24tzm";
    for (line, name, pods) in [
        ("deploy/api", "api", of_api),
        ("api", "api", of_api),
        (
            "deploy/api-worker",
            "api-worker",
            "s964/api-worker-5c57f894df-2r8mp",
        ),
    ] {
        let verdict = cluster.verdict(&format!("{line} -n s964 --from {}", file.display()));
        assert_eq!(verdict["subject"], format!("deployment s964/{name}"));
        let findings = verdict["findings"].as_array().unwrap().iter();
        let found: Vec<String> = findings.map(|of| words(&of["pods"])).collect();
        assert_eq!(found, [pods], "{line}");
    }
}

/// The recording was made for the Deployment `client`.
#[test]
fn each_view_of_a_recording_shows_the_subject_that_is_asked_for() {
    let cluster = with_nodes(0);
    let file = cluster.write("saved", &agents::bundle("answers-lost"));
    for command in ["why", "calls", "calls --each", "top"] {
        for (subject, expected) in [
            ("", [true, false]),
            ("deploy/second -n s964", [false, true]),
        ] {
            let text = cluster.text(&format!("{command} {subject} --from {}", file.display()));
            let shown = ["s964/client", "s964/second"].map(|name| text.contains(name));
            assert_eq!(shown, expected, "{command} {subject}: {text}");
        }
    }
}
