//! Names that whoever is watched chooses: of processes, network namespaces, cgroups, and in questions. None
//! of them ends a line, moves a cursor or closes a quote in anything that tracer writes.

use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tests::cgroup::Cgroup;
use tests::netns::Netns;
use tests::process::{check, run, tracer, tracer_path};
use tests::tmux::Terminal;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Metrics, eventually};

const SOON: Duration = Duration::from_secs(10);
/// Ends a line, makes another, colours it, names the terminal, closes a string, turns the direction of
/// writing.
const EVIL: &str = "e\nx 1\r\u{1b}[31m\u{1b}]0;forged\u{7}\"},\\\u{9b}2J\u{202e}\u{7f}'`$(x)";
/// As long as a process' name may be, and no UTF-8.
const COMM: &[u8] = b"c\n\x1b[2J\"\\\xff\xc2\x9b\x07\r";

/// As tracer shows it: what is not printable ASCII escaped.
fn shown(name: &str) -> String {
    name.chars()
        .map(|c| match c {
            ' '..='~' => c.to_string(),
            _ => c.escape_default().to_string(),
        })
        .collect()
}

/// Only printable ASCII, in lines.
fn assert_plain(what: &str, text: &str) {
    let found = text
        .chars()
        .find(|c| *c != '\n' && *c != ' ' && !c.is_ascii_graphic());
    assert_eq!(found, None, "{what}: {text:?}");
}

/// JSON may hold letters of all languages, escaped or not, but nothing that a terminal obeys.
fn assert_tame(what: &str, text: &str) {
    let unruly = |c: char| (c.is_control() && c != '\n') || ('\u{202a}'..='\u{202e}').contains(&c);
    assert_eq!(text.chars().find(|c| unruly(*c)), None, "{what}: {text:?}");
}

fn tracer_says(agent: &Agent, arguments: &[&str]) -> String {
    let address = agent.address();
    let mut command: Command = tracer();
    command.args(arguments);
    if arguments[0] != "doctor" {
        command.args(["--agent", &address]);
    }
    let ended = run(&mut command, Duration::from_secs(20));
    assert!(ended.status.success(), "{arguments:?}: {ended:#?}");
    assert_tame(&format!("{arguments:?} on stderr"), &ended.stderr);
    ended.stdout
}

/// Fails under that process name: one lookup that nobody answers, one connection that is refused.
fn fail(netns: &Netns, server: std::net::IpAddr) {
    netns.run(|| {
        let name = std::ffi::CString::new(COMM).expect("no NUL");
        rustix::thread::set_name(&name).expect("threads can be named");
        let mut query = vec![0x12, 0x34, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in [EVIL.as_bytes(), b"\xff\xfe", b"a.b"] {
            query.push(label.len() as u8);
            query.extend(label);
        }
        query.extend([0, 0, 1, 0, 1]);
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).expect("a port is free");
        socket.send_to(&query, (server, 53)).expect("it is sent");
        let to = SocketAddr::new(server, 9);
        TcpStream::connect_timeout(&to, Duration::from_secs(2)).expect_err("nobody listens");
    });
}

#[test]
fn hostile_names_cannot_forge_output() {
    let lab = Lab::new();
    // The name of a namespace is the pod's, with the local source.
    let pod = lab.pod(EVIL, 1, 1);
    let server = pod.hub(Family::V4);
    let _silent = lab.hub.udp((server, 53));
    let mut agent = Agent::launch(
        &[],
        &[
            "--node",
            "lab",
            "--dns-timeout",
            "500ms",
            "--log-level",
            "debug",
        ],
    );
    agent.wait_ready();
    let mut events = agent.events();
    let name = shown(pod.netns.name());
    fail(&pod.netns, server);
    // A process of the host whose cgroup has such a name; the kernel refuses line feeds there.
    let cgroup = Cgroup::make(&format!("{}.slice", EVIL.replace('\n', "")));
    check(
        Command::new("bash")
            .arg("-c")
            .arg("echo $$ > \"$0/cgroup.procs\" && ! (exec 3<>/dev/tcp/127.0.0.1/9) 2>/dev/null")
            .arg(cgroup.path()),
    );
    let dns = events.wait(SOON, |event| event.is("dns_failure", &name));
    let tcp = events.wait(SOON, |event| event.is("connect_failure", &name));
    for event in [&dns, &tcp] {
        assert_plain("comm", event.text("comm"));
        assert_plain("qname", event.text("qname"));
    }
    assert_eq!(dns.text("comm"), COMM.escape_ascii().to_string());
    events.wait(SOON, |event| {
        event.text("kind") == "connect_failure"
            && event.json["pod"]["namespace"] == "(host)"
            && event.json["pod"]["name"]
                .as_str()
                .is_some_and(|name| name.contains("forged"))
    });

    // The counter may follow its event.
    eventually(SOON, || {
        let response = agent.http("GET", "/metrics");
        assert_tame("metrics", &response.body);
        let metrics = Metrics::parse(&response.body);
        let failed = metrics.count("tracer_pod_dns_failures_total", &[("cause", "no_answer")]);
        ensure(failed == 1, || format!("{failed} lookups have failed"))
    });
    let api = agent.api("GET", "/api/v1/snapshot");
    assert_tame("snapshot", &api.body);
    serde_json::from_str::<Value>(&api.body).expect("the snapshot is JSON");
    let stream = tracer_says(
        &agent,
        &[
            "events", "--since", "10m", "--for", "1s", "--output", "json",
        ],
    );
    assert_tame("events", &stream);
    for line in stream.lines() {
        serde_json::from_str::<Value>(line).unwrap_or_else(|e| panic!("{e}: {line}"));
    }
    let count = stream.lines().count();
    let text = tracer_says(
        &agent,
        &[
            "events", "--since", "10m", "--for", "1s", "--output", "text",
        ],
    );
    assert_plain("events", &text);
    assert!(text.lines().count() >= count, "{text}");
    for arguments in [
        &["top", "--once"][..],
        &["why"],
        &["why", &format!("(netns)/{name}")],
        &["doctor"],
    ] {
        let text = tracer_says(&agent, arguments);
        // Its own signs are beyond ASCII, nobody else's are.
        assert_tame(&format!("{arguments:?}"), &text);
        assert!(!text.contains("\nx 1"), "{text}");
    }
    for arguments in [
        &["why", "--output", "json"][..],
        &["doctor", "--output", "json"],
    ] {
        let text = tracer_says(&agent, arguments);
        assert_tame(&format!("{arguments:?}"), &text);
        serde_json::from_str::<Value>(&text).unwrap_or_else(|e| panic!("{e}: {text}"));
    }
    assert_tame("the log", &agent.stderr());

    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let terminal = Terminal::open(200, 50, folder.path());
    let title = terminal.title();
    terminal.type_line(&format!(
        "{} top --agent {}",
        tracer_path().display(),
        agent.address()
    ));
    terminal.wait_for(&["live", "\\u{1b}[31m"]);
    terminal.press(&["e"]);
    let pane = terminal.wait_for(&["newest first", "forged"]);
    assert_eq!(
        terminal.title(),
        title,
        "a name reached the terminal:\n{pane}"
    );
    assert_tame("live", &pane);
    terminal.press(&["q"]);
    drop(terminal);
    agent.stop_cleanly();
}
