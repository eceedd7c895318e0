//! Who may start a trace, when it ends, and what it does under load.

use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use tests::agent::free_address;
use tests::bpffs::BpfFs;
use tests::field::apps::{Seen, send_query};
use tests::field::replay_with;
use tests::field::traces::{Leader, TRACING, links, target};
use tests::process::{run, tracer};
use tests::wait::ensure;
use tests::{Agent, Family, eventually};

const SOON: Duration = Duration::from_secs(20);

fn any_target(port: u16) -> Value {
    json!({"kind": "connects", "client": "192.0.2.1", "server": format!("192.0.2.2:{port}")})
}

fn refusal(agent: &str, targets: &[Value]) -> String {
    Leader::new(agent, targets).poll()["message"].to_string()
}

#[test]
fn nothing_is_attached_outside_a_trace() {
    let bpffs = BpfFs::mount();
    let agent = Agent::start(&[
        "--tracing",
        "--state-dir",
        bpffs.join("state").to_str().unwrap(),
    ]);
    let (at_rest, targets) = (links(&agent), [any_target(80)]);
    let await_rest = || {
        eventually(SOON, || {
            ensure(links(&agent) == at_rest, || "a trace runs".into())
        });
    };

    let leaders = [(); 2].map(|()| Leader::start(&agent, &targets));
    assert_eq!(
        links(&agent).len(),
        at_rest.len() + 5,
        "they share the programs"
    );
    for leader in leaders {
        leader.finish();
    }
    assert_eq!(links(&agent), at_rest);
    assert!(
        refusal(
            &agent.address(),
            &(0..65).map(any_target).collect::<Vec<_>>()
        )
        .contains("at most 64")
    );

    // A stopped asker is like one whose connection is lost.
    let _gone = [Signal::KILL, Signal::INT, Signal::STOP].map(|signal| {
        let leader = Leader::start(&agent, &targets);
        leader.child.signal(signal);
        leader
    });
    await_rest();

    let _leader = Leader::start(&agent, &targets);
    let mut of_trace = links(&agent);
    of_trace.retain(|id| !at_rest.contains(id));
    let exists = |id: &u32| {
        run(
            Command::new("bpftool").args(["link", "show", "id", &id.to_string()]),
            SOON,
        )
        .status
        .success()
    };
    assert!(of_trace.len() == 5 && of_trace.iter().all(exists));
    agent.kill();
    eventually(SOON, || {
        ensure(!of_trace.iter().any(exists), || {
            "an attachment has outlived the agent".into()
        })
    });
}

#[test]
fn the_api_on_tcp_answers_but_starts_no_trace_or_look() {
    let socket = free_address();
    let address = socket.to_string();
    let agent = Agent::start(&["--tracing", "--api", &address]);
    let response =
        tests::http::tcp(socket, "GET", "/api/v1/snapshot?names=true").expect("it answers");
    assert_eq!(response.status, 200, "{}", response.body);
    assert!(!response.body.contains("looked_up"), "{}", response.body);
    let url = format!("http://{address}");
    let ended = run(tracer().args(["top", "--once", "--agent", &url]), SOON);
    assert!(ended.status.success(), "{ended:#?}");

    let at_rest = links(&agent);
    assert!(refusal(&url, &[any_target(80)]).contains("the API on TCP cannot start a trace"));
    assert_eq!(links(&agent), at_rest);
    let look =
        tests::http::tcp(socket, "GET", "/api/v1/look?target=127.0.0.1:80").expect("it answers");
    assert_eq!(look.status, 403, "{}", look.body);
    let calls = tests::http::tcp(socket, "GET", "/api/v1/calls?for=1s&subject=all");
    assert_eq!(calls.expect("it answers").status, 403);
    agent.stop_cleanly();
}

#[test]
fn no_trace_starts_and_no_name_is_kept_if_both_are_switched_off() {
    let agent = Agent::start(&["--tracing=false", "--redact-names"]);
    let at_rest = links(&agent);
    let message = refusal(&agent.address(), &[any_target(80)]);
    assert!(message.contains("tracing is switched off"), "{message}");
    assert_eq!(links(&agent), at_rest);
    let snapshot = agent.api("GET", "/api/v1/snapshot?names=true").body;
    assert!(
        snapshot.contains("window_seconds") && !snapshot.contains("looked_up"),
        "{snapshot}"
    );
    agent.stop_cleanly();
}

#[test]
fn a_flood_is_left_out_and_takes_nothing_from_a_quiet_client() {
    replay_with(
        TRACING,
        &[Family::V4],
        ["loud", "quiet", "dns"],
        |case, [loud, quiet, dns]| {
            let (_server, sink) = (dns.serve_dns(), dns.at(5300));
            let _rule = case.deny(dns, "udp dport 5300");
            let mut leader = Leader::start(
                case.agent,
                &[
                    target("lookups", loud, sink),
                    target("lookups", quiet, dns.at(53)),
                ],
            );
            quiet.look_up(5, dns.at(53), "ok.test", Seen::Answer);
            let socket = loud.socket(sink);
            for _ in 0..10 {
                (0..5000).for_each(|_| send_query(&socket, "ok.test"));
                leader.poll();
            }
            quiet.look_up(5, dns.at(53), "ok.test", Seen::Answer);
            let trace = leader.finish();
            assert_eq!(
                trace["watches"][0]["closed_lanes"],
                json!([socket.local_addr().unwrap().port() % 61])
            );
            assert_eq!(trace["watches"][1]["closed_lanes"], Value::Null);
            let packets = trace["ways"]
                .as_array()
                .unwrap()
                .iter()
                .map(|way| way["packets"].as_array().unwrap().len());
            assert_eq!(packets.sum::<usize>(), 20, "{trace}");
        },
    );
}
