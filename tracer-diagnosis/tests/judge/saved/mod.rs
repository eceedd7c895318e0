//! Recordings of the test cluster, changed in the ways that a cluster cannot be at will. Their namespace is `shop`.

mod both_ends;
mod cards;
mod chains;
mod changes;
mod contrast;
mod few_failures;
mod hangs;
mod lifecycle;
mod links;
mod lookups;
mod protocol_errors;
mod resets;
mod routes;
mod services;
mod shortages;
mod silent_node;
mod states;
mod subjects;
mod traffic;
mod what_counts;

use std::fs::File;

use anyhow::Result;
use serde_json::{Value, json};
use tracer_diagnosis::{
    Answers, Verdict,
    query::saved::{Evidence, read},
    recordings,
    render::text::text,
    verdict::finding::Finding,
    words::rfc3339,
};
use tracer_model::nodes::Nodes;
use tracer_model::recording::{Bundle, BundleWriter, Saved};
use tracer_model::time::Time;

/// A question, and the lines of each node's recording.
#[derive(Clone)]
struct Cluster {
    nodes: Vec<(String, String, Vec<Value>)>,
    /// More lines of the file.
    rest: String,
}

impl Cluster {
    fn load(name: &str) -> Self {
        let folder = recordings::cluster_folder();
        let file = File::open(folder.join(format!("{name}.recording.gz"))).unwrap();
        let Saved::Bundle(text) = Saved::read(file).unwrap() else {
            panic!("{name} has only one node");
        };
        let bundle = Bundle::parse(&text).unwrap();
        let nodes = bundle.answers.iter().map(|of| {
            let parse = |line| serde_json::from_str(line).unwrap();
            let mut lines: Vec<Value> = of.text.lines().map(parse).collect();
            // The tests edit the lines.
            lines[0]["checksum"].take();
            (of.node.to_owned(), of.addresses[0].to_string(), lines)
        });
        let unanswered = bundle.unanswered.iter();
        Self {
            nodes: nodes.collect(),
            rest: unanswered
                .map(|of| format!("unanswered {} {}\n", of.node, of.reason))
                .collect::<Vec<_>>()
                .concat(),
        }
    }

    /// Changes the events of a node, and removes those for which `keep` is false.
    fn events(mut self, node: &str, mut keep: impl FnMut(&mut Value) -> bool) -> Self {
        let lines = &mut self.nodes.iter_mut().find(|of| of.0 == node).unwrap().2;
        let mut events = lines.split_off(2);
        events.retain_mut(&mut keep);
        lines[0]["events"] = events.len().into();
        lines.append(&mut events);
        self
    }

    fn snapshot(&mut self, node: &str) -> &mut Value {
        &mut self.nodes.iter_mut().find(|of| of.0 == node).unwrap().2[1]
    }

    fn without(mut self, node: &str, reason: &str) -> Self {
        self.nodes.retain(|of| of.0 != node);
        self.rest = format!("unanswered {node} {reason}\n");
        self
    }

    fn text(&self, about: &str) -> String {
        let answer = |(node, address, lines): &(String, String, Vec<Value>)| {
            format!(
                "answer {node} {} {address}\n{}",
                lines.len(),
                recording(lines)
            )
        };
        let answers = self.nodes.iter().map(answer).collect::<Vec<_>>().concat();
        format!(
            "{{\"tracer_recording\":2}}\nsubject it\nabout {about}\n{answers}{}end\n",
            self.rest
        )
    }

    fn ask(&self, about: &str) -> Verdict {
        judge(&[self.text(about).as_bytes()]).unwrap()
    }

    /// The first finding of a pod.
    fn finding(&self, pod: &str) -> Finding {
        self.ask(&format!("pod=shop/{pod}")).findings.remove(0)
    }
}

fn recording(lines: &[Value]) -> String {
    lines
        .iter()
        .map(|line| format!("{line}\n"))
        .collect::<Vec<_>>()
        .concat()
}

fn judge(files: &[&[u8]]) -> Result<Verdict> {
    answers(files)?.verdict()
}

fn answers(files: &[&[u8]]) -> Result<Answers> {
    let files = files.iter().map(|bytes| ("a file".to_owned(), Ok(*bytes)));
    match read(files, None)? {
        Evidence::Nodes(answers) => Ok(answers),
        _ => panic!("not several nodes"),
    }
}

fn causes(verdict: &Verdict) -> Vec<&str> {
    let mut causes = verdict
        .findings
        .iter()
        .map(|of| of.cause)
        .collect::<Vec<_>>();
    causes.sort_unstable();
    causes
}

/// Moves all times of a value.
fn shift(value: &mut Value, seconds: u64) {
    match value {
        Value::String(text) => {
            if let Some(time) = Time::from(&**text).known() {
                *text = rfc3339(time + std::time::Duration::from_secs(seconds));
            }
        }
        Value::Array(all) => all.iter_mut().for_each(|of| shift(of, seconds)),
        Value::Object(all) => all.values_mut().for_each(|of| shift(of, seconds)),
        _ => {}
    }
}

/// If this fails for a file, fix the reader: every later release reads format 2.
#[test]
fn verdicts_are_as_reviewed() {
    for name in ["ten-faults", "blocked-tunnel", "paused-node", "dead-node"] {
        let verdict = text(&Cluster::load(name).ask("namespace=shop"));
        insta::with_settings!({ omit_expression => true, prepend_module_to_snapshot => false }, {
            insta::assert_snapshot!(name, verdict);
        });
    }
}

#[test]
fn a_clock_that_is_wrong_changes_no_cause_and_is_named() {
    let mut cluster = Cluster::load("ten-faults");
    let before = cluster.ask("namespace=shop");
    cluster.nodes[1].2.iter_mut().for_each(|of| shift(of, 600));
    let after = cluster.ask("namespace=shop");
    assert_eq!(causes(&after), causes(&before));
    assert!(
        after.unknown[0].contains("10 min ahead"),
        "{:?}",
        after.unknown
    );
}

#[test]
fn a_filter_explains_only_the_clients_that_it_drops() {
    let mut cluster = Cluster::load("ten-faults");
    let is_filtered = |event: &Value| event["reason"] == "netfilter_drop";
    // The node has followed one of this client's packets through its rules, which is enough without any event.
    let without_events = cluster.clone().events("node3", |event| !is_filtered(event));
    assert_eq!(without_events.finding("to-guarded").cause, "firewall-rule");
    cluster.snapshot("node3")["node_facts"]["firewall_matches"] = json!([]);
    let from = |host: &str| {
        let mut port = 2000;
        let changed = cluster.clone().events("node3", |event| {
            if is_filtered(event) {
                port += 1;
                event["source"] = format!("{host}:{}", 62_000 + port % 3000).into();
            }
            true
        });
        changed.finding("to-guarded").cause_node.unwrap()
    };
    // A masquerade gives the packets the address of the client's node, and other ports.
    assert_eq!(from("172.30.0.11"), "node3");
    assert_eq!(from("10.244.2.99"), "node1");
    // The filter goes on dropping the packets of other nodes.
    let mut left = 2;
    let stray = cluster.events("node3", |event| {
        let is_own =
            is_filtered(event) && event["source"].as_str().unwrap().starts_with("10.244.1.");
        left -= i32::from(is_own);
        !is_own || left >= 0
    });
    assert_eq!(
        stray.finding("to-guarded").cause,
        "network-policy-would-deny"
    );
}

/// One DNS replica on node2 is silent. Another client has called a deleted pod of that node shortly before.
#[test]
fn a_deleted_pod_is_no_evidence_against_its_node_or_the_tunnel() {
    for node_answers in [false, true] {
        let mut cluster = Cluster::load("silent-replica-beside-deleted-pod");
        let routes = &mut cluster.snapshot("node1")["node_facts"]["broken_routes"];
        for route in routes.as_array_mut().unwrap() {
            route["fault"]["node_answers"] = node_answers.into();
        }
        let cause = |cluster: &Cluster| cluster.ask("pod=trial-132/client").findings[0].cause;
        assert_eq!(cause(&cluster), "dns-replica-fails");
        // The other client's events also show that its calls had stopped.
        let mut cluster = cluster.events("node1", |event| event["pod"]["namespace"] == "trial-132");
        assert_eq!(cause(&cluster), "dns-replica-fails");
        cluster.snapshot("node1")["node_facts"]["lifecycle"]["vacant"] = json!([]);
        let of_living_pods = if node_answers {
            "tunnel-silent"
        } else {
            "next-node-silent"
        };
        assert_eq!(cause(&cluster), of_living_pods);
    }
}

#[test]
fn an_address_is_vacant_only_if_its_node_knows_all_its_pods() {
    let mut cluster = Cluster::load("ten-faults");
    let named = cluster.finding("to-gone");
    assert!(
        named.headline.starts_with("shop/gone was deleted"),
        "{named:?}"
    );
    let address = named.figures["destination"]
        .as_str()
        .unwrap()
        .replace(":8080", "");
    cluster = cluster.events("node3", |event| !event.to_string().contains(&address));
    let mut with = |addresses: Value| {
        let node = cluster.nodes.iter_mut().find(|of| of.0 == "node3").unwrap();
        node.2[1]["addresses"] = addresses;
        cluster.finding("to-gone")
    };
    assert!(
        with(json!({"pods": []}))
            .headline
            .ends_with("which no pod has")
    );
    assert_ne!(with(json!({"pods": [address]})).cause, "deleted-pod");
    assert_ne!(with(json!({"pods": null})).cause, "deleted-pod");
}

#[test]
fn silent_pod_blames_its_node_only_if_the_node_is_unreachable() {
    let is_for_a = |event: &mut Value| event["peer"]["pod"] == "shop/a";
    let mut cluster = Cluster::load("paused-node")
        .events("node1", is_for_a)
        .events("node2", is_for_a);
    for node in &mut cluster.nodes {
        node.2[1]["node_facts"] = json!({});
    }
    assert_eq!(
        cluster.finding("client-1-a").headline,
        "Node node3 does not answer other nodes (likely)"
    );
    let older = cluster.without("node3", "its agent is of an older release");
    assert_eq!(
        older.finding("client-1-a").headline,
        "shop/a does not answer"
    );
}

#[test]
fn only_a_node_that_the_api_server_cannot_reach_counts_as_silent() {
    let cluster = Cluster::load("paused-node");
    for (reason, is_silent) in [
        ("it did not answer within 5 s", true),
        (
            "Error from server: error dialing backend: no route to host",
            true,
        ),
        (
            "error: Internal error occurred: error sending request: Post \"https://n:10250\": dial tcp: i/o timeout",
            true,
        ),
        (
            "Error from server: error dialing backend: connect: connection refused",
            false,
        ),
        (
            "Error from server: error dialing backend: remote error: tls: internal error",
            false,
        ),
        ("it did not answer within 2 s", false),
        (
            "Unable to connect to the server: dial tcp: i/o timeout",
            false,
        ),
    ] {
        let why = cluster
            .clone()
            .without("node3", reason)
            .finding("client-1-a")
            .why;
        assert_eq!(
            why.contains("does not answer either"),
            is_silent,
            "{reason}: {why}"
        );
    }
}

#[test]
fn missing_arp_answers_blame_a_node_only_if_it_is_unreachable() {
    let cluster = Cluster::load("dead-node");
    assert_eq!(
        cluster.finding("client-1-a").headline,
        "Node node3 does not answer other nodes (likely)"
    );
    let reachable = cluster
        .without("node3", "its agent is of an older release")
        .finding("client-1-a");
    assert_eq!(
        reachable.headline,
        "The next host towards shop/a on node node3 does not answer ARP"
    );
}

/// Its firewall rejects the API server too. The lookalike stopped sending errors half a minute ago.
#[test]
fn a_node_that_rejects_some_calls_is_not_called_silent() {
    let cluster = Cluster::load("rejecting-node");
    let headlines = |cluster: &Cluster| -> Vec<String> {
        let findings = cluster.ask("namespace=shop").findings;
        let mut all: Vec<String> = findings.into_iter().map(|of| of.headline).collect();
        all.sort();
        all
    };
    assert_eq!(
        headlines(&cluster),
        [
            "A firewall at 172.30.0.12 rejects calls to shop/s2",
            "A firewall on the way rejects calls to Service shop/s2"
        ]
    );
    let time = |of: &Value| *Time::from(of["time"].as_str().unwrap());
    let end = time(&cluster.nodes[0].2[1]) - std::time::Duration::from_secs(30);
    let dead = cluster.events("node1", |of| of["result"] == "timeout" || time(of) < end);
    let shown = headlines(&dead);
    assert!(
        shown
            .iter()
            .any(|of| of == "Node node2 does not answer other nodes (likely)"),
        "{shown:?}"
    );
}

#[test]
fn a_node_that_packets_reach_is_not_called_silent() {
    let mut cluster =
        Cluster::load("ten-faults").events("node3", |of| of["reason"] != "netfilter_drop");
    for node in ["node1", "node2", "node3"] {
        cluster = cluster.events(node, |event| {
            let peer = event.get_mut("peer").and_then(Value::as_object_mut);
            peer.map(|peer| peer.remove("would_deny"));
            true
        });
    }
    for node in &mut cluster.nodes {
        node.2[1]["addresses"] = json!({});
    }
    let shown = text(&cluster.ask("namespace=shop"));
    assert!(
        shown.contains("[process-stopped]") && !shown.contains("does not answer other nodes"),
        "{shown}"
    );
}

#[test]
fn a_full_table_of_the_other_family_explains_no_calls() {
    let mut cluster = Cluster::load("paused-node");
    let (snapshot, events) = recordings::text("table-thrashes");
    let head = json!({"tracer_recording": 1, "events": events.lines().count()});
    let lines = std::iter::once(&*snapshot).chain(events.lines());
    let lines = std::iter::once(head).chain(lines.map(|line| serde_json::from_str(line).unwrap()));
    cluster
        .nodes
        .push(("node3".into(), "172.30.0.13".into(), lines.collect()));
    cluster.rest.clear();
    let finding = cluster.finding("client-1-a");
    assert!(!finding.headline.contains("IPv6"), "{finding:?}");
}

#[test]
fn bad_answer_excludes_only_its_node() {
    let others = Cluster::load("ten-faults").without("node3", "").text("all");
    let others = Bundle::parse(&others).unwrap().answers;
    let huge = format!("{{\"tracer_report\":2,{}\n", " ".repeat(1 << 20));
    for (answer, reason) in [
        ("", "malformed"),
        ("end\nanswer node1 0\n", "malformed"),
        ("{\"tracer_report\":2,\"node\":\"\u{1b}\n", "malformed"),
        ("{\"tracer_report\":3,\"new\":1}\n", "newer release"),
        (
            "{\"tracer_report\":1,\"node\":\"node3\"}\n",
            "older release",
        ),
        (&huge, "too large"),
    ] {
        // Its checksum shows that the node has sent this, and that the file is not damaged.
        let mut file = BundleWriter::new(Vec::new(), "it", ["pod=shop/to-prices"], None).unwrap();
        for of in &others {
            file.answer(of.node, &of.addresses, of.text).unwrap();
        }
        file.answer("node3", &[], answer).unwrap();
        let nodes = Nodes {
            left_out: vec!["node\u{1b}4".into()],
            ..Nodes::default()
        };
        let verdict = judge(&[&file.finish(&nodes).unwrap()]).unwrap();
        assert_eq!(causes(&verdict), ["listens-on-other-port"]);
        let shown = text(&verdict);
        assert!(
            shown.contains(reason) && !shown.contains('\u{1b}'),
            "{shown}"
        );
        let nodes = verdict.nodes.unwrap();
        assert_eq!(
            (
                nodes.asked.len(),
                nodes.unanswered.len(),
                nodes.left_out.len()
            ),
            (3, 1, 1)
        );
    }
}

#[test]
fn a_file_is_read_however_it_was_saved_but_not_if_it_is_cut_off() {
    let whole = Cluster::load("paused-node").text("all");
    let crlf = whole.replace('\n', "\r\n");
    let utf16: Vec<u8> = format!("\u{feff}{crlf}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let expected = text(&judge(&[whole.as_bytes()]).unwrap());
    assert_eq!(text(&judge(&[&utf16]).unwrap()), expected);
    for length in [23, whole.len() / 2, whole.len() - 4] {
        let error = judge(&[&whole.as_bytes()[..length]]).unwrap_err();
        assert!(format!("{error:#}").contains("cut off"), "{error:#}");
    }
}

#[test]
fn separate_files_are_joined_unless_they_do_not_belong_together() {
    let mut cluster = Cluster::load("ten-faults");
    let of = |cluster: &Cluster, nodes: [usize; 2]| {
        let files = nodes.map(|node| recording(&cluster.nodes[node].2));
        judge(&[files[0].as_bytes(), files[1].as_bytes()]).map_err(|error| format!("{error:#}"))
    };
    let verdict = of(&cluster, [0, 1]).unwrap();
    let mut findings = verdict.findings.iter();
    let joined = findings
        .find(|of| of.pods.contains(&"shop/to-inward".into()))
        .unwrap();
    assert_eq!(joined.cause, "listens-on-loopback");
    assert!(
        of(&cluster, [0, 0])
            .unwrap_err()
            .contains("second recording of node")
    );
    cluster.nodes[1].2.iter_mut().for_each(|of| shift(of, 3600));
    assert!(of(&cluster, [0, 1]).unwrap().unknown[0].contains("failed together"));
    cluster.nodes[1].2[0]["redacted"] = true.into();
    assert!(of(&cluster, [0, 1]).unwrap_err().contains("redacted"));
}
