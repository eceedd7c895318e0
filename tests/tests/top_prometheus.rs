//! `tracer top --prometheus` finds the sick node in a real Prometheus, and keeps its credentials secret.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use serde_json::Value;
use tests::overflow::Overflow;
use tests::process::{run, tracer};
use tests::replay::{Growth, Replay, grows};
use tests::wait::ensure;
use tests::{Lab, Prometheus, eventually};

const LIMIT: Duration = Duration::from_secs(30);
const LOOKED_UP: &str = "tracer_node_dns_lookups_total{outcome=\"noerror\"}";
const TIMED_OUT: &str = "tracer_node_dns_lookups_total{outcome=\"timeout\"}";
const NO_ANSWER: &str = "tracer_node_dns_failures_total{cause=\"no_answer\"}";
const CONNECTED: &str = "tracer_node_connects_total{result=\"established\"}";
const CONNECT_TIMEOUT: &str = "tracer_node_connects_total{result=\"timeout\"}";
const REFUSED: &str = "tracer_node_neighbour_creates_total{family=\"ipv4\",result=\"table_full\"}";
const TOWARDS_N3: &str = "tracer_node_peer_failures_total{kind=\"connect\",peer=\"n3\"}";
const RESENT: &str = "tracer_pod_retransmits_total{namespace=\"shop\",pod=\"cart\"}";

fn top(arguments: &[&str]) -> Command {
    let mut command = tracer();
    command.args(["top", "--once"]).args(arguments);
    command
}

/// Answers every request with the same bytes, and keeps the requests.
fn answering(answer: String) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
    let address = listener.local_addr().expect("it has an address");
    let asked = Arc::<Mutex<Vec<String>>>::default();
    let noting = Arc::clone(&asked);
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let read = stream.read(&mut request).unwrap_or(0);
            let text = String::from_utf8_lossy(&request[..read]).into_owned();
            noting.lock().expect("no request panics").push(text);
            drop(stream.write_all(answer.as_bytes()));
        }
    });
    (format!("http://{address}"), asked)
}

fn response(status: &str, kind: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 {status}\r\ncontent-type: {kind}\r\ncontent-length: {}\r\n\
         connection: close\r\n\r\n{body}",
        body.len()
    )
}

#[test]
fn redirects_to_other_hosts_carry_no_credentials() {
    let empty = r#"{"status":"success","data":{"resultType":"vector","result":[]}}"#;
    let (other, asked) = answering(response("200 OK", "application/json", empty));
    let to = |place: &str| {
        format!(
            "HTTP/1.1 302 Found\r\nlocation: {place}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
        )
    };
    let (url, first) = answering(to(&format!("{other}/there?x=y")));
    let secret = [
        "--bearer-token",
        "s3cret",
        "--header",
        "X-Scope-OrgID: shop",
    ];
    let ended = run(top(&["--prometheus", &url]).args(secret), LIMIT);
    ended.assert_refused(1, &["no agent of tracer"]);
    let text = |asked: &Arc<Mutex<Vec<String>>>| asked.lock().expect("no panic").join("\n");
    let first = text(&first).to_lowercase();
    assert!(first.contains("authorization: bearer s3cret"), "{first}");
    assert!(first.contains("x-scope-orgid: shop"), "{first}");
    assert!(text(&asked).contains("GET /there?x=y"), "{}", text(&asked));
    assert!(!text(&asked).contains("s3cret"), "{}", text(&asked));
    let (around, _) = answering(to("/again"));
    run(&mut top(&["--prometheus", &around]), LIMIT)
        .assert_refused(1, &["redirects more than 5 times", "/again"]);
}

#[test]
fn secrets_come_by_file_and_variable_and_show_nowhere() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let path = folder.path().join("token");
    std::fs::write(&path, "s3cret-in-file\n").expect("files can be written");
    let path = path.to_str().expect("path is text");
    let refusal = response("401 Unauthorized", "text/plain", "");
    let (url, asked) = answering(refusal);
    let sent = || asked.lock().expect("no panic").join("\n").to_lowercase();
    let debug = ["--log-level", "trace"];
    let mut by_file = top(&["--prometheus", &url, "--bearer-token-file", path]);
    let mut by_variable = top(&["--prometheus", &url]);
    by_variable.env("TRACER_BEARER_TOKEN", "s3cret-in-variable");
    let with_user = url.replace("http://", "http://me:s3cret-in-url@");
    let mut by_url = top(&["--prometheus", &with_user]);
    for (command, header) in [
        (&mut by_file, "bearer s3cret-in-file"),
        (&mut by_variable, "bearer s3cret-in-variable"),
        (&mut by_url, "basic bwu6cznjcmv0lwlulxvyba=="),
    ] {
        let ended = run(command.args(debug), LIMIT);
        assert_eq!(ended.status.code(), Some(1), "{ended:#?}");
        assert!(ended.stderr.contains("401"), "{ended:#?}");
        assert!(!ended.stderr.contains("s3cret"), "{ended:#?}");
        assert!(sent().contains(header), "{header} in {}", sent());
    }
}

/// What any node does.
fn healthy() -> Vec<Growth> {
    vec![
        grows(LOOKED_UP, 40.0),
        grows(TIMED_OUT, 0.2),
        grows(NO_ANSWER, 0.2),
        grows(CONNECTED, 30.0),
        grows(CONNECT_TIMEOUT, 0.1),
        grows(RESENT, 0.4),
    ]
}

/// A cluster, what its nodes do beside [`healthy`], and its odd nodes with words of the reason.
type Scene = (
    &'static str,
    fn(&str) -> Vec<Growth>,
    &'static [(&'static str, &'static str)],
);

const SCENES: [Scene; 4] = [
    ("clean", |_| Vec::new(), &[]),
    (
        "overflow",
        |node| match node {
            "n3" => vec![grows(REFUSED, 9.0)],
            _ => Vec::new(),
        },
        &[("n3", "neighbour table full:")],
    ),
    (
        "dns",
        |node| match node {
            "n2" => vec![grows(TIMED_OUT, 30.0), grows(NO_ANSWER, 30.0)],
            _ => Vec::new(),
        },
        &[("n2", "mostly no_answer")],
    ),
    (
        // Its own figures are healthy.
        "towards",
        |node| match node {
            "n3" => Vec::new(),
            _ => vec![grows(TOWARDS_N3, 15.0), grows(CONNECT_TIMEOUT, 15.0)],
        },
        &[("n3", "3 other nodes fail to reach it")],
    ),
];

/// Each node serves the metrics of one real agent, with counters that grow as its scene defines.
#[test]
fn the_sick_node_is_named_with_the_reason() {
    let lab = Lab::new();
    let scene = Overflow::new(&lab, &[]);
    let mut replay = Replay::start(&scene.agent.http("GET", "/metrics").body, "lab");
    scene.agent.stop_cleanly();
    for (cluster, growth, _) in SCENES {
        for node in ["n1", "n2", "n3", "n4"] {
            replay.node(cluster, node, &[healthy(), growth(node)].concat());
        }
    }
    let prometheus = Prometheus::start(&replay.job(), &[]);
    prometheus.await_up("tracer", 4 * SCENES.len());
    let url = prometheus.url();
    // The healthy cluster is last, when all rates have their samples.
    for (cluster, _, expected) in SCENES.into_iter().rev() {
        let matcher = format!("cluster=\"{cluster}\"");
        let mut command = top(&["--prometheus", &url, "--match", &matcher]);
        command.args(["--range", "8s", "--output", "json"]);
        eventually(LIMIT, || {
            let ended = run(&mut command, LIMIT);
            assert!(ended.status.success(), "{cluster}: {ended:#?}");
            let answer: Value = serde_json::from_str(&ended.stdout).expect("it is JSON");
            tracer_reference::schema::assert_fits("top", [&answer]);
            let nodes = answer["nodes"].as_array().expect("it is a list");
            let odd = nodes.iter().filter(|node| node["odd"] == true).count();
            let is_first = |(name, words): &(&str, &str)| {
                nodes[0]["node"] == *name && nodes[0]["reason"].to_string().contains(words)
            };
            let is_right = odd == expected.len() && expected.iter().all(is_first);
            ensure(is_right, || format!("{cluster}: {answer:#}"))
        });
    }
}
