//! `events` and `top --once` against a running agent.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use tests::dns::{A, Client, Lookup, Server};
use tests::netns::Pod;
use tests::process::{Reaped, run, tracer};
use tests::storm::{CLOSED, refused};
use tests::wait::await_eq;
use tests::{Agent, Family, Lab};

const LIMIT: Duration = Duration::from_secs(30);

/// A pod whose lookups are refused, and an agent that has seen it.
struct Scene {
    agent: Agent,
    pod: Pod,
    _server: Server,
    // Last: it holds the lock.
    _lab: Lab,
}

impl Scene {
    fn new(arguments: &[&str]) -> Self {
        let lab = Lab::new();
        let pod = lab.pod("refused", 1, 1);
        let server = Server::start(&lab.hub, &[pod.hub(Family::V4)]);
        let scene = Self {
            agent: Agent::start(arguments),
            pod,
            _server: server,
            _lab: lab,
        };
        scene.fail(3);
        let events = || {
            let all = scene.agent.past_events();
            all.lines().filter(|of| of.contains("dns_failure")).count()
        };
        await_eq(LIMIT, events, 3);
        scene
    }

    /// `count` lookups that the server refuses.
    fn fail(&self, count: usize) {
        let client = Client::with_timeout(Duration::from_secs(2));
        let lookup = |n| Lookup::new(format!("refused-{n}.test"), A, self.pod.hub(Family::V4));
        let known = self.refused();
        let tally = client.run(&self.pod, (0..count).map(lookup).collect());
        assert_eq!(tally.outcome("refused"), count as u64, "{tally:?}");
        // An error is final only some time after it came.
        await_eq(LIMIT, || self.refused() - known, count as u64);
    }

    /// Lookups of the node that ended so.
    fn refused(&self) -> u64 {
        let snapshot = self.agent.snapshot();
        let refused = &snapshot["total"]["dns"]["outcomes"]["refused"];
        refused.as_u64().expect("it is a number")
    }

    fn name(&self) -> &str {
        self.pod.netns.name()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = tracer();
        command
            .args(arguments)
            .args(["--agent", &self.agent.address()]);
        command
    }

    /// `tracer events` as a child, with its stdout.
    fn events(&self, arguments: &[&str]) -> (Reaped, impl BufRead + use<>) {
        let mut command = self.command(&[&["events"], arguments].concat());
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("tracer runs");
        let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
        (Reaped(child), stdout)
    }
}

#[test]
fn events_and_top_show_failures_and_end_cleanly() {
    let scene = Scene::new(&[]);
    events_are_filtered_and_end_in_time(&scene);
    top_once_shows_the_pod_and_its_failure(&scene);
    a_closed_pipe_is_no_error(&scene);
    events_end_with_a_signal_or_with_the_agent(scene);
}

fn events_are_filtered_and_end_in_time(scene: &Scene) {
    let pod = format!("(netns)/{}", scene.name());
    let follow = |more: &[&str]| {
        let fixed = ["events", "--since", "10m", "--for", "500ms"];
        let ended = run(&mut scene.command(&[&fixed, more].concat()), LIMIT);
        assert!(ended.status.success(), "{ended:#?}");
        ended.stdout
    };
    let text = follow(&["--pod", &pod]);
    assert_eq!(text.lines().count(), 3, "{text}");
    for line in text.lines() {
        for word in [scene.name(), "dns_failure", "refused-", "server"] {
            assert!(line.contains(word), "{word} in {line}");
        }
    }
    let json = follow(&["--output", "json", "--kind", "dns_failure", "--pod", &pod]);
    assert_eq!(json.lines().count(), 3, "{json}");
    for line in json.lines() {
        let event: Value = serde_json::from_str(line).expect("each line is JSON");
        assert_eq!(event["pod"]["name"], scene.name());
    }
    assert_eq!(follow(&["--kind", "neighbour_overflow", "--pod", &pod]), "");
    assert_eq!(follow(&["--pod", "(netns)/nobody"]), "");
    // More people can read these than the events, so they have no DNS names.
    for text in [
        scene.agent.http("GET", "/metrics").body,
        scene.agent.stderr(),
    ] {
        assert!(!text.contains("refused-"), "{text}");
    }
}

/// In events, API, metrics, verdict, tables and log alike.
#[test]
fn redacted_dns_names_appear_in_no_output() {
    let scene = Scene::new(&["--redact-names", "--log-level", "trace"]);
    let events = ["events", "--since", "10m", "--for", "500ms"];
    let json = ["--output", "json"];
    let mut said = vec![scene.agent.http("GET", "/metrics").body];
    said.push(scene.agent.api("GET", "/api/v1/snapshot").body);
    for arguments in [
        &events[..],
        &[&events[..], &json].concat(),
        &["why"],
        &[&["why"][..], &json].concat(),
        &["top", "--once"],
    ] {
        let ended = run(&mut scene.command(arguments), LIMIT);
        assert!(ended.status.success(), "{ended:#?}");
        said.push(ended.stdout);
    }
    assert_eq!(said[2].matches("(redacted)").count(), 3, "{}", said[2]);
    assert!(said[4].contains(scene.name()), "{}", said[4]);
    said.push(scene.agent.stderr());
    for text in said {
        assert!(!text.contains("refused-"), "{text}");
    }
    scene.agent.stop_cleanly();
}

fn a_closed_pipe_is_no_error(scene: &Scene) {
    let (mut child, mut stdout) = scene.events(&["--since", "10m"]);
    let mut line = String::new();
    stdout.read_line(&mut line).expect("a line comes");
    assert!(line.contains("refused"), "{line}");
    drop(stdout);
    // It may notice only when it writes, and it holds each line for 3 s to sort it.
    scene.fail(2);
    let status = child.wait(LIMIT);
    assert!(status.success(), "{status}");
}

fn events_end_with_a_signal_or_with_the_agent(scene: Scene) {
    for signal in [Signal::INT, Signal::TERM] {
        let (mut child, mut stdout) = scene.events(&["--since", "10m"]);
        stdout.read_line(&mut String::new()).expect("a line comes");
        child.signal(signal);
        let status = child.wait(LIMIT);
        assert!(status.success(), "{signal:?}: {status}");
    }
    let (mut child, mut stdout) = scene.events(&["--since", "10m"]);
    stdout.read_line(&mut String::new()).expect("a line comes");
    let stderr = child.0.stderr.take().expect("stderr is piped");
    scene.agent.stop_cleanly();
    assert_eq!(child.wait(LIMIT).code(), Some(1));
    let said: Vec<String> = BufReader::new(stderr)
        .lines()
        .map_while(Result::ok)
        .collect();
    assert_eq!(said.len(), 1, "{said:?}");
    assert!(said[0].contains("agent"), "{said:?}");
}

#[test]
fn commands_report_an_unreachable_agent() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let path = folder.path().join("none.sock");
    let address = format!("unix:{}", path.display());
    for arguments in [["events"].as_slice(), &["top", "--once"]] {
        let mut command = tracer();
        let command = command.args(arguments).args(["--agent", &address]);
        run(command, LIMIT).assert_refused(1, &[&address, "tracer agent"]);
    }
}

fn top_once_shows_the_pod_and_its_failure(scene: &Scene) {
    let ended = run(&mut scene.command(&["top", "--once"]), LIMIT);
    assert!(ended.status.success(), "{ended:#?}");
    assert!(ended.stderr.is_empty(), "{ended:#?}");
    let row = ended
        .stdout
        .lines()
        .find(|line| line.contains(scene.name()));
    let row = row.unwrap_or_else(|| panic!("the pod has a row:\n{}", ended.stdout));
    assert!(row.contains("(netns)") && row.contains("server"), "{row}");
    assert!(ended.stdout.contains("lab"), "{}", ended.stdout);
    for family in Family::ALL {
        assert!(ended.stdout.contains(family.label()), "{}", ended.stdout);
    }
}

/// Without an agent, `top` counts the whole kernel.
mod alone {
    use super::*;

    #[test]
    fn top_traces_by_itself_where_no_agent_answers() {
        let lab = Lab::new();
        assert!(
            std::os::unix::net::UnixStream::connect("/run/tracer.sock").is_err(),
            "an agent runs at the default address of this host: stop it"
        );
        let pod = lab.pod("alone", 1, 1);
        let mut command = tracer();
        let command = command.args(["top", "--once", "--interval", "2s"]);
        let ended = std::thread::scope(|scope| {
            let top = scope.spawn(|| run(command, 2 * LIMIT));
            // The test cannot see when it begins to count.
            while !top.is_finished() {
                refused(&pod, pod.hub(Family::V4), [CLOSED].into_iter());
                std::thread::sleep(Duration::from_millis(100));
            }
            top.join().expect("top ends")
        });
        assert!(ended.status.success(), "{ended:#?}");
        assert!(ended.stdout.contains(pod.netns.name()), "{ended:#?}");
    }
}
