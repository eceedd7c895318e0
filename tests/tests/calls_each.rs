//! `tracer calls --each --for` lists the calls that their client has logged, and counts those that it leaves out.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use tests::Family;
use tests::field::apps::{Call, LONG, Seen, answer_until_idle, await_answer, send_query};
use tests::field::{Case, Host, replay_with};
use tests::process::{Collected, Reaped, collect, tracer};
use tests::wait::{ensure, eventually};

/// A name that only the list may show.
const NAME: &str = "ok-private";
const IDLE: Duration = Duration::from_millis(500);
/// More lookups than the kernel reports in two seconds.
const FLOOD: u64 = 3_000;

/// A running command.
struct Follower(Reaped, Collected);

impl Follower {
    fn start(case: &Case, pod: &Host) -> Self {
        let mut command = tracer();
        command.args(["calls", &pod.name, "--each", "--for=10m", "--output=json"]);
        command.args(["--agent", &case.agent.address()]);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let output = collect(child.stdout.take().unwrap());
        let follower = Self(Reaped(child), output);
        follower.wait("head", |_| 1, 1);
        follower
    }

    fn lines(&self, kind: &str) -> Vec<Value> {
        let text = self.1.text();
        let lines = text.lines().map(|line| serde_json::from_str(line).unwrap());
        lines.filter(|line: &Value| line["kind"] == kind).collect()
    }

    /// Waits until the lines of these kinds stand for so many.
    fn wait(&self, kinds: &str, weight: fn(&Value) -> u64, count: u64) {
        eventually(4 * LONG, || {
            let lines = kinds.split(' ').flat_map(|kind| self.lines(kind));
            let sum: u64 = lines.map(|line| weight(&line)).sum();
            ensure(sum >= count, || format!("{sum} of {count} {kinds}"))
        });
    }

    /// The calls and the last line.
    fn stop(mut self) -> (Vec<Value>, Value) {
        self.0.signal(Signal::INT);
        assert!(self.0.wait(LONG).success());
        self.wait("end", |_| 1, 1);
        (self.lines("call"), self.lines("end").remove(0))
    }
}

/// The client's port, and the bytes of the request and of the answer.
type Logged = (u64, u64, u64);

fn call(to: SocketAddr, size: u16, waits_for_close: bool) -> Logged {
    let mut stream = TcpStream::connect(to).unwrap();
    let call = Call {
        request: size,
        answer: 3 * size,
        ..Call::new(to, LONG)
    };
    assert_eq!(call.over(&stream), Seen::Answer);
    if waits_for_close {
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    }
    let port = stream.local_addr().unwrap().port();
    (port.into(), u64::from(size) + 4, 3 * u64::from(size))
}

fn logged(calls: &[Value], [request, answer]: [&str; 2]) -> BTreeSet<Logged> {
    let number = |of: &Value| of.as_u64().unwrap();
    let answered = calls.iter().filter(|of| of["result"] == "answered");
    answered
        .map(|of| {
            (
                number(&of["from"]["port"]),
                number(&of[request]),
                number(&of[answer]),
            )
        })
        .collect()
}

#[test]
fn followed_calls_equal_the_log_of_their_client() {
    let arguments = ["--log-events", "--log-level", "debug"];
    replay_with(
        &arguments,
        &Family::ALL,
        ["cart", "api", "flood"],
        |case, [cart, api, flood]| {
            let _servers = (
                api.serve(80),
                api.serve_with(81, |stream| drop(answer_until_idle(stream, IDLE))),
                api.serve_dns(),
            );
            let (_rules, service) = case.service(80, &[api]);
            let [of_cart, of_api] = [&*cart, &*api].map(|pod| Follower::start(case, pod));
            // Nobody follows this pod yet, so the agent mutes it before it lists the calls below.
            flood.look_up(1, api.at(53), NAME, Seen::Answer);
            let mut log: BTreeSet<Logged> =
                (cart.netns).run(|| (1..=20).map(|n| call(service, 100 * n, false)).collect());
            log.insert(cart.netns.run(|| call(api.at(81), 7, true)));
            let socket = cart.socket(api.at(53));
            send_query(&socket, NAME);
            assert_eq!(await_answer(&socket, LONG), Seen::Answer);
            cart.netns
                .run(|| TcpStream::connect(api.at(82)).unwrap_err());
            let is_no_packet = |of: &Value| of["side"].is_string().into();
            of_cart.wait("call", is_no_packet, 23);
            of_api.wait("call", |of| (of["side"] == "server").into(), 21);
            // A command that starts while others run must get the calls of a muted pod.
            let of_flood = Follower::start(case, flood);

            let (served, _) = of_api.stop();
            assert_eq!(logged(&served, ["bytes_received", "bytes_sent"]), log);
            let (mut calls, end) = of_cart.stop();
            assert_eq!(end["left_out"], 0);
            calls.retain(|of| of["side"] == "client");
            assert_eq!(calls.len(), 23, "{calls:#?}");
            assert_eq!(logged(&calls, ["bytes_sent", "bytes_received"]), log);
            for of in &calls {
                assert_eq!(
                    (&of["pod"], &of["pid"]),
                    (&json!(cart.name), &json!(std::process::id())),
                    "{of}"
                );
            }
            for of in &calls[..20] {
                assert_eq!(of["to"]["address"], json!(service.ip()), "{of}");
                assert_eq!(of["receiver"]["address"], json!(api.ip), "{of}");
                assert_eq!(of["ended_by"], "client", "{of}");
            }
            let [idle, lookup, refused] = &calls[20..] else {
                unreachable!()
            };
            assert_eq!(idle["ended_by"], "server", "{idle}");
            assert!(
                idle["idle_seconds"].as_f64() > Some(0.9 * IDLE.as_secs_f64()),
                "{idle}"
            );
            assert_eq!(lookup["from"]["port"], socket.local_addr().unwrap().port());
            assert!(
                lookup["lookup"]["qname"]
                    .as_str()
                    .unwrap()
                    .starts_with(NAME),
                "{lookup}"
            );
            assert!(lookup["lookup"]["addresses"][0].is_string(), "{lookup}");
            assert_eq!(refused["result"], "refused");

            let socket = flood.socket(api.at(53));
            for n in 0..FLOOD {
                send_query(&socket, &format!("{NAME}{n}"));
                assert_eq!(await_answer(&socket, LONG), Seen::Answer);
            }
            of_flood.wait("call gap", |of| of["left_out"].as_u64().unwrap_or(1), FLOOD);
            let (calls, end) = of_flood.stop();
            assert_eq!(end["left_out"], FLOOD - calls.len() as u64);

            let events = case.agent.past_events();
            let metrics = case.node.run(|| case.agent.http("GET", "/metrics")).body;
            for text in [events, metrics, case.agent.stderr()] {
                assert!(!text.contains(NAME), "{text}");
            }
        },
    );
}
