//! A pod whose calls to a peer all keep failing, and that reaches no replacement, is never `fine` when somebody asks about it.
//!
//! Each seed draws the failure, the peer, the client's pace and its circumstances. The failures last longer than the allowances in
//! `tracer_model::fails`, and each call needs an answer.

use std::collections::BTreeMap;

use proptest::{
    prelude::RngExt as _,
    test_runner::{RngAlgorithm, TestRng},
};
use serde_json::{Value, from_value, json};
use tracer_diagnosis::{Health, evidence::Failure, judge, recordings, render::text::text};
use tracer_model::snapshot::{Figures, Pod, Snapshot};
use tracer_model::time::Time;

use super::scene::{Scene, time};

const DRAWS: usize = 1500;
/// The second of the question.
const NOW: u64 = 3000;
const WINDOW: u64 = 60;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    /// A connect with this result, after so many seconds.
    Connect(&'static str, f64),
    /// The client gives up on an HTTP request after so many seconds. True if the server then closes its end.
    Unanswered(f64, bool),
    /// The server ends the connection with this result instead of an answer to an HTTP request.
    Dropped(&'static str),
    /// A lookup with this cause.
    Lookup(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Peer {
    Service,
    LocalPod,
    RemotePod,
    DeletedPod,
    Outside,
    OwnPod,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Client {
    /// The agent has no API server.
    Unknown,
    Ready,
    Unready,
    StatefulSet,
}

#[derive(Debug)]
struct Case {
    kind: Kind,
    peer: Peer,
    client: Client,
    /// Seconds between two calls.
    period: u64,
    /// Seconds since the first failure.
    duration: u64,
    /// The client's age at its first failure.
    age: u64,
    /// The client serves requests, and calls another application for each.
    is_busy: bool,
}

fn pick<T: Copy>(random: &mut TestRng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())]
}

fn parse<T: serde::de::DeserializeOwned>(value: Value) -> T {
    from_value(value).unwrap()
}

impl Case {
    fn draw(random: &mut TestRng) -> Self {
        use {Client::*, Kind::*, Peer::*};
        let kinds = [
            Connect("refused", 0.001),
            Connect("timeout", 1.0),
            Connect("timeout", 10.0),
            Connect("unreachable", 3.0),
            Connect("other", 0.0),
            Unanswered(0.3, true),
            Unanswered(0.5, false),
            Unanswered(1.0, false),
            Unanswered(2.0, true),
            Unanswered(5.0, true),
            Unanswered(30.0, false),
            Dropped("closed"),
            Dropped("reset"),
            Lookup("no_answer"),
            Lookup("server"),
            Lookup("port_unreachable"),
        ];
        let client = pick(random, &[Unknown, Ready, Unready, StatefulSet]);
        let longest_wait = match client {
            StatefulSet => 300,
            _ => 65,
        };
        Self {
            kind: pick(random, &kinds),
            peer: pick(
                random,
                &[Service, LocalPod, RemotePod, DeletedPod, Outside, OwnPod],
            ),
            client,
            period: pick(random, &[1, 2, 5, 10, 15, 30, 50]),
            duration: longest_wait + pick(random, &[55, 120, 900]),
            age: pick(random, &[2, 20, 1500]),
            is_busy: random.random_bool(0.5),
        }
    }

    const fn start(&self) -> u64 {
        NOW - self.duration
    }

    /// The seconds at which its calls fail.
    fn failures(&self) -> impl DoubleEndedIterator<Item = u64> {
        (0..self.duration.div_ceil(self.period)).map(|call| self.start() + call * self.period)
    }

    fn recent(&self) -> u64 {
        self.failures().filter(|at| at + WINDOW > NOW).count() as u64
    }

    const fn port(&self) -> u16 {
        if matches!(self.kind, Kind::Lookup(_)) {
            53
        } else {
            80
        }
    }

    const fn address(&self) -> &'static str {
        match self.peer {
            Peer::Service => "10.96.0.7",
            Peer::LocalPod | Peer::DeletedPod => "10.244.1.7",
            Peer::RemotePod => "10.244.2.7",
            Peer::Outside => "203.0.113.7",
            Peer::OwnPod => "127.0.0.1",
        }
    }

    fn owner(&self) -> Option<&'static str> {
        match self.peer {
            Peer::LocalPod | Peer::DeletedPod => Some("shop/api"),
            Peer::OwnPod => Some("shop/cart"),
            _ => None,
        }
    }

    fn gone_since(&self) -> Option<Time> {
        (self.peer == Peer::DeletedPod).then(|| time(self.start()))
    }

    fn event(&self, number: usize, second: u64) -> Failure {
        let (port, to) = (
            30_000 + number,
            format!("{}:{}", self.address(), self.port()),
        );
        let peer = match self.peer {
            Peer::Service => json!({"service": "shop/api"}),
            Peer::RemotePod => json!({"pod": "shop/api", "node": "other"}),
            _ => Value::Null,
        };
        let mut event = json!({
            "time": time(second), "kind": "connect_failure", "node": "lab", "pod": {"namespace": "shop", "name": "cart"},
            "source": format!("10.244.1.2:{port}"), "destination": to, "peer": peer, "in_a_row": number + 1,
            "last_owner": self.owner(), "owner_gone_since": self.gone_since(),
        });
        let request = json!({
            "side": "client", "protocol": "http", "requested": true, "bytes_sent": 120, "bytes_received": 0, "turns": 0, "answers": 0,
        });
        let parts = match self.kind {
            Kind::Connect(result, waited) => {
                vec![json!({"result": result, "waited_seconds": waited})]
            }
            Kind::Unanswered(waited, is_closed) => vec![
                request,
                json!({
                    "result": "unanswered", "ending": "given_up", "ended_by": "client", "waited_seconds": waited, "server_closed": is_closed,
                }),
            ],
            Kind::Dropped(result) => vec![
                request,
                json!({"result": result, "ending": result, "ended_by": "server"}),
            ],
            Kind::Lookup(cause) => vec![json!({
                "kind": "dns_failure", "server": to, "cause": cause, "client_port": port, "qname": "a.test",
            })],
        };
        for part in parts {
            event.as_object_mut().unwrap().append(&mut parse(part));
        }
        Failure::parse_for_rules(&event.to_string()).unwrap()
    }

    fn figures(&self) -> Figures {
        let (all, recent) = (self.failures().count() as u64, self.recent());
        // Lookups that work would have gone to a replacement.
        let others = if self.is_busy && self.port() == 80 {
            600
        } else {
            0
        };
        let (signal, cause) = match self.kind {
            Kind::Connect(result, _) => ("connect", result),
            Kind::Lookup(cause) => ("dns", cause),
            Kind::Unanswered(..) | Kind::Dropped(_) => {
                return Figures {
                    recent_attempts: parse(json!({"connect": recent + others})),
                    failure_ratio: parse(json!({"connect": 0.0})),
                    ..Figures::default()
                };
            }
        };
        let dead = json!({
            "destination": format!("{}:80", self.address()), "attempts": all, "since": time(self.start()),
            "last_owner": self.owner(), "owner_gone_since": self.gone_since(),
        });
        Figures {
            recent_attempts: parse(json!({signal: recent + others})),
            failure_ratio: parse(json!({signal: recent as f64 / (recent + others) as f64})),
            episodes: vec![parse(json!({
                "signal": signal, "cause": cause, "since": time(self.start()), "last": self.failures().next_back().map(time),
                "failed": all, "attempts": all + others * self.duration / WINDOW, "recent_failed": recent,
                "recent_attempts": recent + others, "last_success": (others > 0).then(|| time(NOW)),
            }))],
            dead_endpoints: Vec::from_iter((signal == "connect").then(|| parse(dead))),
            ..Figures::default()
        }
    }

    fn flows(&self) -> Value {
        let waited = if let Kind::Unanswered(waited, _) = self.kind {
            Some(waited)
        } else {
            None
        };
        let flow = |side, address, port, ending: &str, count: u64| {
            let answers = if ending == "answered" { count } else { 0 };
            json!({"pod": "shop/cart", "side": side, "address": address, "port": port, "outcomes": {ending: count}, "answers": answers,
                "bytes_sent": 120 * count, "gave_up_seconds": waited})
        };
        let ending = match self.kind {
            Kind::Unanswered(..) => Some("given_up"),
            Kind::Dropped(result) => Some(result),
            _ => None,
        };
        let failing =
            ending.map(|ending| flow("client", self.address(), 80, ending, self.recent()));
        let working = [
            flow("client", "10.244.2.9", 5432, "answered", 600),
            flow("server", "10.244.2.3", 8080, "answered", 600),
        ];
        working
            .into_iter()
            .filter(|_| self.is_busy)
            .chain(failing)
            .collect()
    }

    fn snapshot(&self, mut snapshot: Snapshot) -> Snapshot {
        let created = time(self.start() - self.age);
        snapshot.total = self.figures();
        snapshot.dead_endpoints = self.figures().dead_endpoints;
        snapshot.flows = parse(self.flows());
        snapshot.pods.push(Pod {
            namespace: "shop".into(),
            pod: "cart".into(),
            figures: self.figures(),
        });
        if let Some(since) = self.gone_since() {
            snapshot
                .vacant_addresses
                .insert(self.address().parse().unwrap(), since);
        }
        if self.client != Client::Unknown {
            let is_ready = matches!(self.client, Client::Ready | Client::StatefulSet);
            let service = (self.client == Client::StatefulSet).then_some("shop/cart");
            snapshot.new_pods.push(parse(
                json!({"namespace": "shop", "pod": "cart", "since": created}),
            ));
            snapshot.node_facts.lifecycle.pods = parse(json!([{
                "pod": "shop/cart", "addresses": ["10.244.1.2"], "created": created, "service": service, "ports": [80],
                "ready": is_ready.then_some(&created),
            }, {
                "pod": "shop/api", "addresses": ["10.244.1.7", "10.244.2.7"], "created": created,
                "service": service, "deleted": self.gone_since(),
            }]));
        }
        snapshot
    }
}

#[test]
fn a_pod_whose_calls_to_a_peer_all_keep_failing_is_not_fine() {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[1; 32]);
    let empty = Scene::new().at(NOW).snapshot;
    // By the kind of failure and the causes: how many, and one case.
    let mut fine: BTreeMap<String, (usize, Case)> = BTreeMap::new();
    for _ in 0..DRAWS {
        let case = Case::draw(&mut random);
        let snapshot = case.snapshot(empty.clone());
        let failures = case.failures().enumerate();
        let kept = failures.filter(|(_, second)| second + 3 * WINDOW > NOW);
        let events: Vec<Failure> = kept
            .map(|(number, second)| case.event(number, second))
            .collect();
        let verdict = judge(&snapshot, &events, snapshot.pods.first());
        // Without a past, a request that the client gives up may be a long poll.
        let is_too_mild = match case.kind {
            Kind::Unanswered(..) => matches!(verdict.health, Health::Fine | Health::Unknown),
            _ => verdict.has_no_fault(),
        };
        if is_too_mild {
            let key = format!("{:?} {:?}", case.kind, super::causes(&verdict));
            fine.entry(key).or_insert((0, case)).0 += 1;
        }
    }
    let lines: Vec<String> = fine.iter().map(|entry| format!("{entry:?}")).collect();
    assert!(lines.is_empty(), "{}", lines.join("\n"));
}

/// The failures are added to a healthy node's recording, and may have just begun.
#[test]
fn many_failures_are_never_fine() {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[2; 32]);
    let (mut healthy, _) = recordings::load("fine");
    let clock = Scene::new().at(NOW).snapshot;
    (healthy.time, healthy.since, healthy.window_seconds) =
        (clock.time, clock.since, clock.window_seconds);
    let (mut flaws, mut judged) = (BTreeMap::new(), 0);
    for _ in 0..DRAWS {
        let case = Case {
            duration: pick(&mut random, &[6, 20, 59, 900]),
            period: pick(&mut random, &[1, 2, 5, 10]),
            ..Case::draw(&mut random)
        };
        // The share of the events that are lost: none, most, or all.
        let kept = pick(&mut random, &[Some(1), Some(7), None]);
        if case.recent() == 0 {
            continue;
        }
        let mut snapshot = case.snapshot(healthy.clone());
        for hook in &mut snapshot.hooks {
            hook.lost = u64::from(kept != Some(1));
            hook.last_lost = (hook.lost > 0).then_some(snapshot.time);
        }
        let failures = case.failures().enumerate().filter(|(number, second)| {
            second + WINDOW > NOW && kept.is_some_and(|step| number % step == 0)
        });
        let events: Vec<Failure> = failures
            .map(|(number, second)| case.event(number, second))
            .collect();
        for pod in [snapshot.pods.last(), None] {
            let verdict = judge(&snapshot, &events, pod);
            let text = text(&verdict);
            let counted: u64 = verdict.calls.iter().map(|row| row.seen - row.served).sum();
            if verdict.health == Health::Fine || counted != case.recent() {
                flaws.insert(
                    format!("{:?} {kept:?} {}", case.kind, pod.is_some()),
                    format!("{case:?} {:?}\n{text}", verdict.calls),
                );
            }
            judged += 1;
        }
    }
    assert!(flaws.is_empty() && judged > DRAWS, "{judged}: {flaws:#?}");
}
