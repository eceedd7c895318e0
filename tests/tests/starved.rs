//! An agent that does not run for longer than its window. Its delay must not show in counts, times or causes.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tests::field::apps::Seen;
use tests::field::replay_with;
use tests::process::{Reaped, collect, tracer};
use tests::wait::ensure;
use tests::{Agent, Family, eventually};

const SOON: Duration = Duration::from_secs(30);
const WINDOW: Duration = Duration::from_secs(15);
const DAY: f64 = 86_400.0;

fn signal(agent: &Agent, signal: Signal) {
    let pid = Pid::from_raw(agent.pid() as i32).expect("process ids are not 0");
    kill_process(pid, signal).expect("the signal is sent");
}

/// Seconds since a time of the last day.
fn age(time: &Value) -> f64 {
    let clock = time
        .as_str()
        .and_then(|of| of.split(['T', 'Z']).nth(1))
        .expect("RFC 3339");
    let second = clock.split(':').fold(0.0, |sum, part| {
        sum * 60.0 + part.parse::<f64>().expect("a number")
    });
    (SystemTime::UNIX_EPOCH
        .elapsed()
        .expect("it is later")
        .as_secs_f64()
        - second)
        % DAY
}

#[test]
fn first_verdict_after_a_pause_has_the_true_counts_times_and_causes() {
    let arguments = ["--window", &format!("{}s", WINDOW.as_secs())];
    replay_with(
        &arguments,
        &[Family::V4],
        ["failing", "healthy", "server"],
        |case, [failing, healthy, server]| {
            let agent = case.agent;
            let _servers = (server.serve(80), server.serve_dns());
            let localhost: [SocketAddr; 2] =
                ["[::1]:8080", "127.0.0.1:8080"].map(|of| of.parse().unwrap());
            let _listener = healthy.netns.listen(localhost[1]);
            for pod in [&*failing, &*healthy] {
                pod.call(1, server.at(80), Seen::Answer);
                case.expect_fine(pod);
            }

            signal(agent, Signal::STOP);
            failing.look_up(20, server.at(53), "servfail.test", Seen::ServerError);
            healthy.call(20, server.at(80), Seen::Answer);
            for _ in 0..20 {
                assert_eq!(
                    healthy.resolve(server.at(53), "ok.test", SOON),
                    Seen::Answer
                );
                // Only their events show that these refusals are harmless.
                healthy
                    .netns
                    .run(|| TcpStream::connect(&localhost[..]).unwrap());
            }
            for _ in 0..8 {
                let mut probe = case
                    .node
                    .run(|| TcpStream::connect(agent.listen()).unwrap());
                probe
                    .set_read_timeout(Some(Duration::from_millis(400)))
                    .unwrap();
                probe
                    .write_all(
                        b"GET /readyz HTTP/1.1\r\nhost: lab\r\nuser-agent: kube-probe\r\n\r\n",
                    )
                    .unwrap();
                probe.read(&mut [0]).unwrap_err();
            }
            let mut command = tracer();
            command.args(["report", "all", "--agent", &agent.address()]);
            let mut report = Reaped(
                command
                    .stdout(Stdio::piped())
                    .stderr(Stdio::piped())
                    .spawn()
                    .unwrap(),
            );
            let stdout = collect(report.0.stdout.take().unwrap());
            let stderr = collect(report.0.stderr.take().unwrap());
            eventually(SOON, || ensure(stderr.text() == "\n", || stderr.text()));
            sleep(WINDOW); // the pause itself
            signal(agent, Signal::CONT);

            let verdict = agent.why(None);
            let mut findings = verdict["findings"].as_array().unwrap().clone();
            findings.retain(|finding| finding["cause"] != "agent-paused");
            assert_eq!(findings.len(), 1, "{verdict:#}");
            assert_eq!(findings[0]["cause"], "dns-server-error", "{verdict:#}");
            assert!(
                findings[0]["hit"].to_string().contains("20 of 20"),
                "{verdict:#}"
            );
            assert!(
                verdict["unknown"]
                    .to_string()
                    .contains("the agent was stopped"),
                "{verdict:#}"
            );
            let snapshot = agent.snapshot();
            for of in snapshot["total"]["episodes"]
                .as_array()
                .unwrap()
                .iter()
                .chain(&findings)
            {
                for time in [&of["since"], &of["last"]] {
                    assert!(age(time) > WINDOW.as_secs_f64(), "{of:#}");
                    assert!(
                        age(time) - age(&snapshot["time"])
                            < snapshot["window_seconds"].as_f64().unwrap() + 2.0
                    );
                }
            }
            let labels = [("pod", healthy.netns.name()), ("outcome", "noerror")];
            assert_eq!(
                case.metrics()
                    .count("tracer_pod_dns_lookups_total", &labels),
                20
            );
            case.expect_no_fault(healthy);
            let history = eventually(SOON, || {
                let history = agent.api("GET", "/api/v1/findings").body;
                ensure(history.contains("dns-server-error"), || history.clone()).map(|()| history)
            });
            assert!(!history.contains(&healthy.name), "{history}");
            let history: Value = serde_json::from_str(&history).unwrap();
            assert!(
                age(&history["entries"][0]["time"]) > WINDOW.as_secs_f64(),
                "{history:#}"
            );

            assert!(report.wait(SOON).success(), "{}", stderr.text());
            eventually(SOON, || {
                ensure(stdout.text().starts_with("{\"tracer_report\""), || {
                    stdout.text()
                })
            });
            assert_eq!(agent.api("GET", "/api/v1/report?subject=all").status, 200);
            assert_eq!(agent.api("GET", "/api/v1/report?subject=pod").status, 400);
            assert_eq!(agent.api("GET", "/api/v1/watch?subject=all").status, 200);
            assert_eq!(agent.api("GET", "/api/v1/watch?pods=x").status, 400);
        },
    );
}
