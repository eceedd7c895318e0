//! The history of findings: what fails is in it with its time, and goes on as one story when the agent is killed.

use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use serde_json::Value;
use tests::bpffs::BpfFs;
use tests::clock::{second_of, second_of_day};
use tests::dns::{A, Client, Lookup};
use tests::field::apps::Seen;
use tests::field::{Host, replay_over};
use tests::netns::Pod;
use tests::process::{run, tracer};
use tests::storm::{CLOSED, details, refused};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

/// A finding takes 5 s, and observations are due every 20 s.
const SOON: Duration = Duration::from_mins(1);
/// Times of episodes have whole seconds.
const SECOND: f64 = 1.0;

fn history(agent: &Agent, query: &str) -> Value {
    let response = agent.api("GET", &format!("/api/v1/findings{query}"));
    assert_eq!(response.status, 200, "{}", response.body);
    let history: Value = serde_json::from_str(&response.body).expect("the history is JSON");
    tracer_reference::schema::assert_fits("history", [&history]);
    history
}

fn entries(history: &Value) -> &Vec<Value> {
    history["entries"].as_array().expect("they are a list")
}

fn time(text: &Value) -> f64 {
    second_of(text.as_str().expect("it is text"))
}

/// The entries of a pod, once there are so many.
fn of_pod(agent: &Agent, pod: &str, count: usize) -> Vec<Value> {
    eventually(SOON, || {
        let found = history(agent, &format!("?since=1h&pod={pod}"));
        let found = entries(&found).clone();
        ensure(found.len() >= count, || {
            format!("{found:#?}; {}", agent.stderr())
        })
        .map(|()| found)
    })
}

#[test]
fn finding_continues_after_the_agent_is_killed() {
    let bpffs = BpfFs::mount();
    let state = bpffs.join("tracer");
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let file = folder.path().join("history.gz");
    fs::write(&file, "not a history").expect("files can be written");
    let flags = [
        "--state-dir",
        state.to_str().expect("path is text"),
        "--history-file",
        file.to_str().expect("path is text"),
        "--dns-timeout=1s",
    ];
    let lab = Lab::new();
    let pod = lab.pod("caller", 1, 1);
    let to = pod.hub(Family::V4);
    let name = format!("(netns)/{}", pod.netns.name());

    let agent = Agent::start(&flags);
    assert!(
        agent.stderr().contains("history.gz.unreadable"),
        "{}",
        agent.stderr()
    );
    let before = second_of_day();
    assert_eq!(
        refused(&pod, to, [CLOSED; 3].into_iter()),
        3,
        "the lab failed"
    );
    let after = second_of_day();
    let first = of_pod(&agent, &name, 1);
    let [started] = &first[..] else {
        panic!("one fault has several findings: {first:#?}");
    };
    assert_eq!(started["change"], "started", "{started:#}");
    let at = time(&started["time"]);
    assert!(before - SECOND <= at && at <= after + SECOND, "{started:#}");
    let labels = [
        pod.labels()[0],
        pod.labels()[1],
        ("rule", started["rule"].as_str().expect("it is text")),
    ];
    eventually(SOON, || {
        let shown = agent.metrics().sum("tracer_finding", &labels);
        ensure(shown >= 1.0, || format!("{shown} series {labels:?}"))
    });
    assert!(
        agent.stderr().contains("finding started"),
        "{}",
        agent.stderr()
    );
    let elsewhere = history(&agent, "?pod=shop/cart");
    assert_eq!(entries(&elsewhere).len(), 0, "{elsewhere:#}");
    for bad in ["?since=long", "?pod=cart"] {
        let response = agent.api("GET", &format!("/api/v1/findings{bad}"));
        assert_eq!(response.status, 400, "{bad}: {}", response.body);
    }

    let killed = second_of_day();
    drop(agent.kill());
    let gone = second_of_day() + SECOND;
    let agent = Agent::start(&flags);
    assert_eq!(refused(&pod, to, CLOSED..=CLOSED), 1, "the lab failed");
    // Lookups that fail later at another server, so that the agent has judged both when the second is in the history.
    let client = Client {
        timeout: Duration::from_millis(100),
        linger: Duration::ZERO,
    };
    client.run(
        &pod,
        vec![Lookup::new("a.example", A, [127, 0, 0, 2].into()); 5],
    );
    let both = of_pod(&agent, &name, 2);
    let starts: Vec<_> = both
        .iter()
        .filter(|entry| entry["rule"] == started["rule"])
        .collect();
    assert_eq!(starts, [started], "{both:#?}");
    let history = history(&agent, "");
    let gaps = history["gaps"].as_array().expect("they are a list");
    let [gap] = &gaps[..] else {
        panic!("one pause: {history:#}");
    };
    // The gap begins at the agent's last look, which is up to 5 s before the kill, and more on a busy machine.
    let times = killed - 15.0 * SECOND..=gone;
    assert!(times.contains(&time(&gap[0])), "{history:#}");
    assert!(time(&gap[1]) > killed, "{history:#}");
    agent.stop_cleanly();
    // A gzip file.
    assert!(
        fs::read(&file)
            .expect("it is written")
            .starts_with(&[0x1f, 0x8b])
    );
}

fn why(agent: &Agent, more: &[&str]) -> String {
    let mut command = tracer();
    command
        .args(["why", "--since=10m", "--agent", &agent.address()])
        .args(more);
    run(&mut command, SOON).stdout
}

/// Waits until the stories of the node or a pod have these totals. Returns their starts.
fn expect_totals(agent: &Agent, pod: Option<&str>, totals: &[u64]) -> Vec<f64> {
    eventually(SOON, || {
        let answer = why(agent, &[&["--output=json"], pod.as_slice()].concat());
        let answer: Value = serde_json::from_str(&answer).expect("the timeline is JSON");
        let stories = answer["stories"].as_array().expect("they are a list");
        let found: Vec<u64> = stories
            .iter()
            .filter_map(|of| of["totals"][0]["count"].as_u64())
            .collect();
        ensure(found == totals, || {
            format!("{found:?}, not {totals:?}: {}", why(agent, pod.as_slice()))
        })?;
        Ok::<_, String>(stories.iter().map(|of| time(&of["start"])).collect())
    })
}

#[test]
fn pods_that_share_a_fault_have_their_own_start_and_total() {
    replay_over(
        &[Family::V4],
        ["cart", "web", "db"],
        |case, [cart, web, db]| {
            let _server = db.serve(8080);
            let call = |host: &Host, count| {
                host.call(
                    count,
                    db.at(8081),
                    Seen::NoConnection(ErrorKind::ConnectionRefused),
                );
            };
            call(cart, 30);
            expect_totals(case.agent, None, &[30]);
            let joined = second_of_day();
            call(web, 12);
            let times = joined - 2.0 * SECOND..=second_of_day() + 2.0 * SECOND;
            expect_totals(case.agent, None, &[42]);
            expect_totals(case.agent, Some(&db.name), &[42]);
            expect_totals(case.agent, Some(&cart.name), &[30]);
            let starts = expect_totals(case.agent, Some(&web.name), &[12]);
            assert!(times.contains(&starts[0]), "{starts:?}, not {times:?}");
            let blamed = [
                ("blamed_namespace", "(netns)"),
                ("blamed_pod", db.netns.name()),
            ];
            case.node.run(|| {
                case.agent
                    .await_count(SOON, "tracer_finding_cause", &blamed, 1);
            });
        },
    );
}

/// The events of a flood are sampled, but its total is not.
#[test]
fn a_flood_has_the_count_of_its_client() {
    const FLOOD: usize = 50_000;
    let lab = Lab::new();
    let (flooding, quiet) = (lab.pod("flooding", 1, 1), lab.pod("quiet", 2, 1));
    let agent = Agent::start(&[]);
    let call = |pod: &Pod, count| {
        let ports = std::iter::repeat_n(CLOSED, count);
        assert_eq!(
            refused(pod, pod.hub(Family::V4), ports),
            count as u64,
            "the lab failed"
        );
    };
    call(&flooding, FLOOD);
    call(&quiet, 25);
    call(&flooding, FLOOD);
    for (pod, count) in [(&flooding, 2 * FLOOD as u64), (&quiet, 25)] {
        let name = format!("(netns)/{}", pod.netns.name());
        expect_totals(&agent, Some(&name), &[count]);
        let text = why(&agent, &[&name, "--output=json"]);
        let timeline: Value = serde_json::from_str(&text).expect("the timeline is JSON");
        assert_eq!(
            timeline["stories"][0]["totals"][0]["at_least"], false,
            "{text}"
        );
    }
    let [_, lost, suppressed] = details(&agent.metrics(), "tcp");
    assert!(
        lost + suppressed > 0,
        "the flood was within the budget of events"
    );
    agent.stop_cleanly();
}

fn observations(agent: &Agent, query: &str) -> Vec<Value> {
    let response = agent.api("GET", &format!("/api/v1/observations{query}"));
    assert_eq!(response.status, 200, "{}", response.body);
    serde_json::from_str(&response.body).expect("it is a list")
}

#[test]
fn the_observations_of_a_fault_survive_a_killed_agent() {
    let bpffs = BpfFs::mount();
    let state = bpffs.join("tracer");
    let flags = ["--state-dir", state.to_str().expect("path is text")];
    let lab = Lab::new();
    let pod = lab.pod("caller", 1, 1);
    let agent = Agent::start(&flags);
    let to = pod.hub(Family::V4);
    assert_eq!(refused(&pod, to, CLOSED..=CLOSED), 1, "the lab failed");
    let kept = eventually(SOON, || {
        let mut all = observations(&agent, "?since=1h");
        assert_eq!(all.remove(0)["time"], "now");
        ensure(!all.is_empty(), || agent.stderr()).map(|()| all)
    });

    drop(agent.kill());
    let agent = Agent::start(&flags);
    assert!(observations(&agent, "").ends_with(&kept));
    assert_eq!(observations(&agent, "?limit=10").len(), 0);
    assert_eq!(
        agent.api("GET", "/api/v1/observations?since=long").status,
        400
    );
}
