//! `tracer calls` has the figures that the clients have counted themselves, also if events are lost.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use tests::Family::V4;
use tests::field::{Case, Host, replay_with};
use tests::process::{run, tracer};
use tests::real::{self, PATIENCE, backend, clients};
use tests::{eventually, wait::ensure};

const SEED: u64 = 0x5eed;
const CALLS: usize = 40;
/// Nothing listens there.
const CLOSED_PORT: u16 = 81;

/// Each gets URLs, and prints `ok` or `failed` for each. Python and Node keep their connection until a call fails.
const PYTHON: &str = r#"python3 -c '
import http.client, sys, urllib.parse
links = {}
for url in map(urllib.parse.urlsplit, sys.argv[1:]):
    link = links.setdefault(url.port, http.client.HTTPConnection(url.hostname, url.port))
    try:
        link.request("GET", url.path); link.getresponse().read(); print("ok")
    except Exception:
        link.close(); print("failed")
'"#;
const NODE: &str = r#"node -e '
const http = require("http"), agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
const call = (url) => new Promise((ok, failed) =>
  http.get(url, { agent }, (answer) => answer.resume().on("end", ok).on("error", failed)).on("error", failed));
(async () => {
  for (const url of process.argv.slice(1)) console.log(await call(url).then(() => "ok", () => "failed"));
  agent.destroy();
})()'"#;

/// The paths of the backend, each with the bytes that it sends, its ending, and curl's word for that.
const PATHS: [(&str, u64, &str, &str); 7] = [
    ("ok", 140, "answered", "answered"),
    ("ok", 140, "answered", "answered"),
    ("ok", 140, "answered", "answered"),
    ("close", 0, "closed", "closed"),
    ("reset", 0, "reset", "reset"),
    ("short", 4041, "cut_off", "partial"),
    ("refused", 0, "refused", "refused"),
];

/// What `tracer calls` has for the calls at one port.
fn figures(case: &Case, host: &Host, direction: &str, to: &str) -> Value {
    let mut command = tracer();
    command.args([
        "calls",
        &host.name,
        "-o",
        "json",
        "--to",
        to,
        "--agent",
        &case.agent.address(),
    ]);
    let ended = run(&mut command, Duration::from_secs(30));
    let view: Value = serde_json::from_str(&ended.stdout).unwrap_or_default();
    let rows = view["rows"].as_array().into_iter().flatten();
    let rows: Vec<&Value> = rows.filter(|row| row["direction"] == direction).collect();
    let [row] = rows[..] else {
        return json!({"rows": rows, "stderr": ended.stderr});
    };
    let number = |value: &Value| value.as_u64().unwrap_or_default();
    let endings = row["endings"].as_array().unwrap().iter();
    let failures = endings.filter(|of| PATHS[3..].iter().any(|path| of["ending"] == path.2));
    let failures: BTreeMap<_, _> = failures
        .map(|of| (of["ending"].as_str().unwrap(), &of["count"]))
        .collect();
    json!({
        "seen": row["seen"],
        "served": row["served"],
        "waiting": row["waiting"],
        "lost": row["failed"],
        "endings": failures,
        "bytes": number(&row[if direction == "out" { "bytes_received" } else { "bytes_sent" }]),
    })
}

/// The same from the client's log.
fn counted<'a>(calls: impl Iterator<Item = (&'a (&'a str, u64, &'a str, &'a str), bool)>) -> Value {
    let (mut served, mut lost, mut bytes, mut endings) = (0, 0, 0, BTreeMap::<_, u64>::new());
    for (&(_, sent, ending, _), is_ok) in calls {
        assert_eq!(is_ok, ending == "answered", "the lab failed");
        bytes += sent;
        if is_ok {
            served += 1;
        } else {
            lost += 1;
            *endings.entry(ending).or_default() += 1;
        }
    }
    json!({"seen": served + lost, "served": served, "waiting": 0, "lost": lost, "endings": endings, "bytes": bytes})
}

#[test]
fn each_figure_stays_right_if_events_are_lost() {
    if !real::is_available() {
        return;
    }
    let arguments = ["--window", "5m", "--event-rate", "1"];
    let names = ["python", "node", "curl", "api"];
    replay_with(
        &arguments,
        &[V4],
        names,
        |case, [python, node, curl, api]| {
            let (_api, mut state) = (backend::start(api), SEED);
            let url = |path: &str| {
                format!(
                    "http://{}/{path}",
                    api.at(if path == "refused" { CLOSED_PORT } else { 80 })
                )
            };
            for (client, program) in [(&*python, Some(PYTHON)), (node, Some(NODE)), (curl, None)] {
                let mut draw = || {
                    state = state
                        .wrapping_mul(6_364_136_223_846_793_005)
                        .wrapping_add(1);
                    &PATHS[(state >> 33) as usize % PATHS.len()]
                };
                let plan: Vec<_> = (0..CALLS).map(|_| draw()).collect();
                let results: Vec<bool> = if let Some(program) = program {
                    let urls: Vec<String> = plan
                        .iter()
                        .map(|call| format!("'{}'", url(call.0)))
                        .collect();
                    let log = clients::output(client, &format!("{program} {}", urls.join(" ")));
                    log.lines().map(|line| line == "ok").collect()
                } else {
                    for call in &plan {
                        clients::curl(client, 1, &url(call.0), call.3);
                    }
                    plan.iter().map(|call| call.3 == "answered").collect()
                };
                assert_eq!(results.len(), CALLS, "the lab failed");
                let at = |is_closed: bool| {
                    let all = plan.iter().copied().zip(results.iter().copied());
                    counted(all.filter(|(call, _)| (call.0 == "refused") == is_closed))
                };
                for (host, direction, to, expected) in [
                    (client, "out", api.at(80), at(false)),
                    (client, "out", api.at(CLOSED_PORT), at(true)),
                    (api, "in", client.at(80), at(false)),
                ] {
                    eventually(PATIENCE, || {
                        let found = figures(case, host, direction, &to.to_string());
                        ensure(found == expected, || {
                            format!("{} {direction} {to}: {found}, not {expected}", client.name)
                        })
                    });
                }
            }
            let has_lost = || case.agent.hook("tcp")["suppressed"].as_u64() > Some(0);
            eventually(PATIENCE, || {
                ensure(has_lost(), || "the lab failed to lose events".into())
            });
        },
    );
}
