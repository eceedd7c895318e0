//! Real clients. A test fails unless they report the outcomes that its fault should cause.

use std::io::Write as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{PATIENCE, Program};
use crate::field::Host;
use crate::process::Reaped;

/// Seconds. Only a call that is meant to time out gets a short limit, so a slow machine changes no outcome.
fn timeout(outcome: &str) -> u64 {
    if outcome == "given_up" { 2 } else { 120 }
}

/// A process of `client.py`.
#[derive(Debug)]
pub struct Client(Program);

impl Client {
    /// Protocols: `tcp`, `http`, `TLSv1_2`, `TLSv1_3`, `h2-short`, `redis`, `postgres`, `postgres-tls`, `grpc`.
    pub fn start(host: &Host, protocol: &str, to: SocketAddr) -> Self {
        let (address, port) = (to.ip(), to.port());
        let script = format!("exec python3 -u client.py {protocol} {address} {port}");
        let files = [("client.py", include_str!("client.py"))];
        Self(Program::start(host, "root", &files, &script))
    }

    fn run(&self, command: &Value) -> Value {
        let before = self.0.logged("result ");
        let mut input = self.0.child.0.stdin.as_ref().expect("stdin is piped");
        writeln!(input, "{command}").unwrap_or_else(|e| panic!("{e}: {}", self.0.log()));
        self.0.await_log("result ", before + 1);
        let log = self.0.log();
        let last = log.lines().rev().find_map(|of| of.strip_prefix("result "));
        serde_json::from_str(last.unwrap_or_default()).unwrap_or_else(|e| panic!("{e}: {log}"))
    }

    /// Adds connections to its pool.
    pub fn open(&self, count: u64) {
        self.run(&json!(["open", count]));
    }

    /// Closes its pool.
    pub fn close(&self) {
        self.run(&json!(["close"]));
    }

    /// Sends a request over each connection of the pool, and leaves it waiting.
    pub fn send(&self, request: &str) {
        self.run(&json!(["send", request, timeout("answered")]));
    }

    /// Waits for the requests that were sent.
    #[track_caller]
    pub fn expect(&self, count: u64, outcome: &str) {
        let reported = self.run(&json!(["wait"]));
        assert_eq!(reported, json!({ outcome: count }), "the lab failed");
    }

    /// Sends a request over each of the `count` connections of the pool, and waits.
    #[track_caller]
    pub fn ask(&self, count: u64, request: &str, outcome: &str) {
        self.run(&json!(["send", request, timeout(outcome)]));
        self.expect(count, outcome);
    }

    /// Makes so many calls at once, each over its own connection.
    #[track_caller]
    pub fn call(&self, count: u64, request: &str, outcome: &str) {
        self.run(&json!(["call", count, request, timeout(outcome)]));
        self.expect(count, outcome);
    }
}

/// Runs a command so many times, and waits until each has printed this text and ended.
pub fn repeat(host: &Host, count: u64, command: &str, text: &str) {
    let script = format!(
        "PATH=$PATH:$(echo /usr/lib/postgresql/*/bin); i=0; while [ $((i += 1)) -le {count} ]; do {command} || true; done </dev/null; echo all ended"
    );
    let program = Program::start(host, "root", &[], &script);
    program.await_log("all ended", 1);
    assert!(
        program.logged(text) >= count,
        "the lab failed: {}",
        program.log()
    );
}

/// Runs a command once, and returns what it has printed.
pub fn output(host: &Host, command: &str) -> String {
    let program = Program::start(
        host,
        "root",
        &[],
        &format!("{command} </dev/null; echo all ended"),
    );
    program.await_log("all ended", 1);
    program.log().replace("all ended\n", "")
}

/// Starts curl with these arguments.
pub fn start_curl(host: &Host, arguments: &str) -> Reaped {
    let mut curl = Command::new("curl");
    curl.args(["--disable", "--silent", "--insecure", "--noproxy", "*"])
        .args(arguments.split(' '))
        .stdout(Stdio::null());
    Reaped(host.netns.run(|| curl.spawn()).expect("curl runs"))
}

/// Runs curl so many times at once, and checks its exit codes.
#[track_caller]
pub fn curl(host: &Host, count: u64, arguments: &str, outcome: &str) {
    let code = match outcome {
        "answered" => 0,
        "refused" => 7,
        "partial" => 18,
        "given_up" => 28,
        "no_handshake" => 35,
        "closed" => 52,
        "reset" | "cut_off" => 56,
        _ => panic!("curl has no exit code for {outcome}"),
    };
    let arguments = format!("--max-time {} {arguments}", timeout(outcome));
    let all: Vec<Reaped> = (0..count).map(|_| start_curl(host, &arguments)).collect();
    for mut one in all {
        let ended = one.wait(PATIENCE).code();
        assert_eq!(ended, Some(code), "the lab failed: curl {arguments}");
    }
}
