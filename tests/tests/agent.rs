//! An agent's life: what it serves, how it ends, what it leaves.

use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use rustix::process::Signal;
use tests::in_kernel::InKernel;
use tests::memory::{most_resident, resident};
use tests::wait::ensure;
use tests::{Agent, Lab, eventually};

const SOON: Duration = Duration::from_secs(30);
const HOOKS: [&str; 3] = ["neigh", "dns", "drops"];
const STATES: [&str; 4] = ["attached", "degraded", "unavailable", "off"];

#[test]
fn an_agent_serves_the_documented_endpoints_and_stops_without_leftovers() {
    let lab = Lab::new();
    let pod = lab.pod("some", 1, 1);
    let agent = Agent::start(&[]);
    the_start_takes_little_extra_memory(&agent);
    tests::neigh::burst(&pod, tests::Family::V4, tests::neigh::FIRST_SILENT, 5);
    eventually(SOON, || {
        let pods = agent.metrics().count("tracer_node_pods", &[]);
        ensure(pods >= 1, || "it knows no pod".to_owned())
    });
    readiness_is_logged_once(&agent);
    every_series_is_described_and_carries_the_node(&agent);
    http_endpoints_return_the_documented_status_codes(&agent);
    let socket = std::fs::metadata(agent.socket()).expect("the socket is there");
    assert_eq!(socket.permissions().mode() & 0o777, 0o600);
    a_signal_stops_it_without_leftovers(agent);
}

fn a_signal_stops_it_without_leftovers(mut agent: Agent) {
    let objects = InKernel::of(agent.pid()).expect("it is ready");
    // An open stream must not keep the agent running.
    let events = agent.events();
    let (status, _) = agent.stop(Signal::TERM);
    assert_eq!(status.code(), Some(0), "{}", agent.stderr());
    assert!(!agent.socket().exists(), "the socket is left");
    assert!(TcpStream::connect(agent.listen()).is_err());
    drop(events);
    eventually(SOON, || objects.are_gone());
}

/// With the programs' source lines, loading takes over 50 MiB more than running.
fn the_start_takes_little_extra_memory(agent: &Agent) {
    let (now, peak) = (resident(agent.pid()), most_resident(agent.pid()));
    assert!(peak < now + (24 << 20), "{peak} bytes, and then {now}");
}

fn readiness_is_logged_once(agent: &Agent) {
    let stderr = agent.stderr();
    let ready = stderr.lines().filter(|line| line.contains("ready")).count();
    assert_eq!(ready, 1, "{stderr}");
    assert!(stderr.contains(&agent.listen().to_string()), "{stderr}");
}

fn http_endpoints_return_the_documented_status_codes(agent: &Agent) {
    for target in ["/metrics", "/healthz", "/readyz"] {
        assert_eq!(agent.http("GET", target).status, 200, "{target}");
        for method in ["HEAD", "POST", "PUT", "DELETE"] {
            let refused = agent.http(method, target);
            assert_eq!(refused.status, 405, "{method} {target}");
            let allow = ("allow".to_owned(), "GET".to_owned());
            assert!(refused.headers.contains(&allow), "{refused:?}");
        }
    }
    // What was asked for is private: it is on the API's socket only.
    for target in [
        "/",
        "/metrics/",
        "/api/v1/snapshot",
        "/api/v1/events",
        "/../etc/passwd",
    ] {
        assert_eq!(agent.http("GET", target).status, 404, "{target}");
    }
    assert_eq!(agent.api("GET", "/api/v1/snapshot").status, 200);
    for target in ["/api/v1/snapshot", "/api/v1/events"] {
        assert_eq!(agent.api("POST", target).status, 405, "POST {target}");
    }
    for target in ["/", "/api/v2/snapshot", "/api/v1/secrets"] {
        assert_eq!(agent.api("GET", target).status, 404, "{target}");
    }
    assert_eq!(agent.api("GET", "/api/v1/events?since=soon").status, 400);
    let metrics = agent.http("GET", "/metrics");
    let kind = metrics.header("content-type").unwrap_or_default();
    assert!(kind.starts_with("text/plain"), "{kind}");
}

fn every_series_is_described_and_carries_the_node(agent: &Agent) {
    let metrics = agent.metrics();
    for (name, labels) in metrics.samples.keys() {
        assert_eq!(
            labels.get("node").map(String::as_str),
            Some("lab"),
            "{name} {labels:?}"
        );
        assert!(
            name.starts_with("tracer_") || name.starts_with("process_"),
            "{name}"
        );
        let family = ["_bucket", "_sum", "_count"]
            .iter()
            .find_map(|end| {
                name.strip_suffix(end)
                    .filter(|f| metrics.types.contains_key(*f))
            })
            .unwrap_or(name);
        assert!(metrics.types.contains_key(family), "{name} has a TYPE");
        if family.ends_with("_total") {
            assert_eq!(metrics.types[family], "counter", "{name}");
        }
    }
    for hook in HOOKS {
        let on: Vec<&str> = STATES
            .into_iter()
            .filter(|state| {
                let labels = [("hook", hook), ("state", *state)];
                metrics.get("tracer_hook_state", &labels) == Some(1.0)
            })
            .collect();
        assert_eq!(on, ["attached"], "{hook}");
        for counter in [
            "events_total",
            "events_lost_total",
            "events_suppressed_total",
        ] {
            let name = format!("tracer_{counter}");
            assert!(
                metrics.get(&name, &[("hook", hook)]).is_some(),
                "{name} of {hook}"
            );
        }
    }
    assert_eq!(metrics.count("tracer_build_info", &[]), 1);
}
