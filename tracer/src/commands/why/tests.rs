use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;
use crate::config::File;
use crate::config::args::{Cli, Command};

/// An agent that answers questions about the past with `history`. Returns its address.
async fn agent(history: Option<Value>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 1024];
            let length = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]);
            let (status, body) = match &history {
                Some(history) if request.starts_with("GET /api/v1/findings") => {
                    ("200 OK", history.to_string())
                }
                _ => ("404 Not Found", String::new()),
            };
            let length = body.len();
            let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n{body}");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    format!("http://{address}")
}

/// What `tracer why` prints with these arguments.
async fn why(history: Option<Value>, arguments: &[&str]) -> String {
    let address = agent(history).await;
    let line = [&["tracer", "why", "--agent", &address], arguments].concat();
    let Command::Why(args) = Cli::read(line).unwrap().command else {
        panic!("not why");
    };
    let config = WhyConfig::new(&args, &File::default()).unwrap();
    let answer = answer(&config, None, &mut false).await;
    answer.unwrap_or_else(|error| format!("{error:#}").replace(&address, "AGENT"))
}

fn entry(time: &str, finding: u64, change: &str, sentence: &str) -> Value {
    json!({
        "time": time, "finding": finding, "change": change, "sentence": sentence,
        "rule": if finding == 1 { "table-fills" } else { "table-full" },
        "figures": {"entries": 1024, "holder": "(netns)/a|b"},
    })
}

/// An afternoon with an early warning, a full table, its end, and a restart of the agent.
fn afternoon() -> Value {
    json!({
        "node": "lab",
        "time": "2026-12-21T14:50:10Z",
        "since": "2026-12-20T09:12:00Z",
        "gaps": [["2026-12-21T14:45:00Z", "2026-12-21T14:45:20Z"]],
        "entries": [
            entry("2026-12-20T23:10:00.000Z", 3, "started", "no route for shop/cart"),
            entry("2026-12-21T13:16:02.100Z", 1, "started", "IPv4 neighbour table filling up: 71 %"),
            entry("2026-12-21T13:29:07.900Z", 2, "started", "IPv4 neighbour table full: 4.8 % of the lookups fail"),
            entry("2026-12-21T13:29:08.000Z", 1, "ended", "resolved"),
            entry("2026-12-21T13:40:00.000Z", 2, "changed", "IPv4 neighbour table full: 4.8 % of the lookups fail"),
            entry("2026-12-21T14:00:00.000Z", 2, "changed", "IPv4 neighbour table full: 9.0 % of the lookups fail"),
            entry("2026-12-21T14:41:30.000Z", 2, "ended", "resolved; 812 new entries were refused"),
        ],
    })
}

#[tokio::test]
async fn the_timeline_has_a_line_for_each_start_change_and_end() {
    let text = why(Some(afternoon()), &["--since", "6h"]).await;
    insta::assert_snapshot!(text);
    let text = why(
        Some(afternoon()),
        &["--since", "2d", "--output", "markdown"],
    )
    .await;
    insta::assert_snapshot!(text);
}

#[tokio::test]
async fn json_has_the_entries_of_the_time_that_was_asked_for() {
    let text = why(Some(afternoon()), &["--since", "9m", "--output", "json"]).await;
    let answer: Value = serde_json::from_str(&text).unwrap();
    let findings = answer["entries"].as_array().unwrap().iter();
    let findings: Vec<u64> = findings
        .map(|one| one["finding"].as_u64().unwrap())
        .collect();
    assert_eq!(findings, [3, 2, 2, 2, 2]);
    assert_eq!(answer["entries"][1]["time"], "2026-12-21T13:29:07.900Z");
}

#[tokio::test]
async fn an_entry_of_a_clock_that_was_ahead_does_not_move_the_time_range() {
    let mut ahead = afternoon();
    let entries = ahead["entries"].as_array_mut().unwrap();
    entries.push(entry(
        "2031-01-01T00:00:00.000Z",
        4,
        "started",
        "of a wrong clock",
    ));
    let text = why(Some(ahead), &["--since", "6h"]).await;
    assert!(
        text.starts_with("node lab, 2026-12-21 08:50 to 14:50 UTC"),
        "{text}"
    );
}

#[tokio::test]
async fn point_in_time_shows_its_figures_and_nearby_entries() {
    let text = why(Some(afternoon()), &["--at", "13:50"]).await;
    insta::assert_snapshot!(text);
    // The timeline shows no seconds, so a minute includes what began in it.
    let text = why(Some(afternoon()), &["--at", "13:29"]).await;
    assert!(text.contains("4.8 %") && text.contains("71 %"), "{text}");
    let text = why(Some(afternoon()), &["--at", "14:45"]).await;
    assert!(
        text.contains("no agent watched from 14:45:00 to 14:45:20"),
        "{text}"
    );
}

#[tokio::test]
async fn history_without_findings_is_one_sentence() {
    let mut calm = afternoon();
    calm["entries"] = json!([]);
    let text = why(Some(calm.clone()), &["--since", "6h"]).await;
    assert_eq!(
        text.replace("\n ", ""),
        "tracer has no finding for node lab from 2026-12-21 08:50 to 14:50 UTC; it has watched since \
         2026-12-20 09:12, except for 20 s\n"
    );
    // The agent was started ten seconds later.
    let text = why(Some(calm.clone()), &["--since", "5m"]).await;
    assert!(
        text.replace("\n ", "").ends_with("except for 10 s\n"),
        "{text}"
    );
    let text = why(Some(calm), &["--since", "3d"]).await;
    assert_eq!(
        text.replace("\n ", ""),
        "tracer has no finding for node lab from 2026-12-20 09:12, where its history begins, to \
         2026-12-21 14:50 UTC, except for 20 s\n"
    );
}

#[tokio::test]
async fn too_old_agent_gives_an_error_with_upgrade_advice() {
    let error = why(None, &["--since", "6h"]).await;
    assert!(
        error.starts_with("the agent at AGENT is too old"),
        "{error}"
    );
    assert!(error.contains("upgrade it"), "{error}");
}
