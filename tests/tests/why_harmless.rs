//! `tracer why` on calls that fail or get no answer, and harm nobody.

use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::process::Command;
use std::thread::{self, sleep};
use std::time::Duration;

use rustix::process::setpriority_process;
use rustix::thread::gettid;
use tests::Family;
use tests::field::apps::Seen;
use tests::field::causes::{FALLBACK, UNKNOWN};
use tests::field::{Case, Host, replay, replay_over};

/// The pace of a client.
const PAUSE: Duration = Duration::from_millis(100);

fn localhost(port: u16) -> [SocketAddr; 2] {
    let hosts: [IpAddr; 2] = [Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()];
    hosts.map(|host| SocketAddr::new(host, port))
}

/// Connects so many times, each time to the first of these addresses that accepts.
fn connect_to_any(addresses: &[SocketAddr], times: usize) {
    // The next attempt is a fallback only if it begins within a quarter of `PAUSE`. Other tests must not delay this thread so long.
    setpriority_process(Some(gettid()), -20).expect("root may raise a priority");
    for _ in 0..times {
        TcpStream::connect(addresses).expect("one of them listens");
        sleep(PAUSE);
    }
}

#[test]
fn a_fallback_from_ipv6_to_ipv4_on_localhost_is_harmless() {
    replay_over(&[Family::V4], ["app"], |case, [app]| {
        let [ipv6, ipv4] = localhost(8080);
        let _listener = app.netns.listen(ipv4);
        app.netns.run(|| connect_to_any(&[ipv6, ipv4], 30));
        case.expect_harmless(app, FALLBACK);
        case.expect_no_alarm();
        let labels = [("pod", app.netns.name()), ("result", "refused")];
        assert_eq!(
            case.metrics().count("tracer_pod_connects_total", &labels),
            30
        );
        let events = case.agent.past_events();
        assert!(
            events.contains(&format!(r#""fallback":"{ipv4}""#)),
            "{events}"
        );
    });
}

/// Reads until the client closes, and then closes too.
fn read_all(mut stream: TcpStream) {
    let _ = stream.read_to_end(&mut Vec::new()); // a reset ends it as well
}

/// Reads a request, and then waits for something else, as a thread does for its database.
fn read_and_block(mut stream: TcpStream) {
    if stream.read(&mut [0; 200]).is_ok() {
        sleep(Duration::from_secs(30)); // longer than any client waits
    }
}

/// Runs a process that sends a request, and exits while it waits.
fn exit_while_waiting(client: &Host, to: SocketAddr) {
    let script = format!(
        "exec 3<>/dev/tcp/{}/{}; echo BLPOP >&3; read -t 0.4 <&3; exit 0",
        to.ip(),
        to.port()
    );
    let status = client
        .netns
        .run(|| Command::new("bash").args(["-c", &script]).status());
    assert!(status.expect("bash runs").success());
}

#[test]
fn clients_that_need_no_answer_are_only_a_warning() {
    replay(
        ["job", "statsd", "logs", "worker", "queue"],
        |case, [job, statsd, logs, worker, queue]| {
            send_datagrams_that_nobody_answers(case, [job, statsd]);
            // Its verdict shows that the agent has read all that came before.
            a_client_that_only_sends_is_harmless(case, [job, logs]);
            case.expect_no_fault(statsd);
            a_process_that_exits_while_it_waits_is_harmless(case, [worker, queue]);
        },
    );
}

fn send_datagrams_that_nobody_answers(case: &Case, [app, statsd]: [&Host; 2]) {
    let groups = case.pick(
        ["224.0.0.251:5353", "239.255.255.250:1900"],
        ["[ff05::fb]:5353", "[ff05::c]:1900"],
    );
    let mut targets = groups
        .map(|group| group.parse().expect("it is an address"))
        .to_vec();
    targets.extend([
        statsd.at(8125),
        SocketAddr::new(app.gateway, 8125),
        app.at(8125),
    ]);
    let socket = app.netns.udp(app.at(0));
    for to in targets.iter().cycle().take(200) {
        socket.send_to(b"requests:1|c", to).expect("it is sent");
    }
}

fn a_client_that_only_sends_is_harmless(case: &Case, [job, logs]: [&Host; 2]) {
    let _server = logs.serve_with(514, read_all);
    for _ in 0..4 {
        job.call(2, logs.at(514), Seen::NoAnswer);
    }
    case.expect_harmless(job, UNKNOWN);
    case.expect_no_fault(logs);
    case.expect_no_alarm();
    let labels = [("pod", job.netns.name())];
    let counted = case
        .metrics()
        .count("tracer_pod_unanswered_connections_total", &labels);
    assert_eq!(counted, 8);
}

fn a_process_that_exits_while_it_waits_is_harmless(case: &Case, [worker, queue]: [&Host; 2]) {
    let _server = queue.serve_with(6379, read_and_block);
    thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| exit_while_waiting(worker, queue.at(6379)));
        }
    });
    case.expect_harmless(worker, UNKNOWN);
    case.expect_no_alarm();
}
