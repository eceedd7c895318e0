//! A simulated cluster in which the connects of one group time out. The judge must name that group, and none if chance spreads
//! the failures evenly.

use std::collections::{BTreeMap, BTreeSet};

use proptest::{
    prelude::{Rng as _, RngExt as _},
    test_runner::{RngAlgorithm, TestRng},
};
use serde_json::{Value, from_value, json};
use tracer_diagnosis::{Answer, Answers, verdict::finding::Finding};
use tracer_model::{
    observation::Observation,
    question::Subject,
    snapshot::{Figures, Pod},
};

use super::scene::{Scene, time};

const SEEDS: u8 = 12;
const CLIENTS: usize = 9;
const BACKENDS: usize = 6;
const SERVICE: &str = "10.96.0.1";
/// The second of the question. Each client calls twice a second in the minute before it.
const NOW: u64 = 600;

#[derive(Clone, Copy)]
struct Call {
    client: usize,
    backend: usize,
    /// The client's age in seconds.
    age: u64,
}

/// Clients are on the nodes 0 to 2, and backends on the nodes 3 to 5.
const fn node_of_backend(backend: usize) -> usize {
    3 + backend % 3
}

fn client(number: usize) -> String {
    format!("web-{number}")
}

/// Each node has a pod of both workloads.
fn backend(number: usize) -> (String, String) {
    let workload = ["api", "storefront"][number % 2];
    let address = format!("10.244.{}.{}", node_of_backend(number), 10 + number);
    (format!("shop/{workload}-{number}"), address)
}

/// The findings on the clients. `created`: the second at which each starts. A call that `is_hit` fails with this probability.
fn findings(
    seed: u8,
    created: impl Fn(usize) -> u64,
    probability: f64,
    is_hit: impl Fn(Call) -> bool,
) -> Vec<Finding> {
    answers(seed, created, probability, is_hit)
        .verdict()
        .unwrap()
        .findings
}

fn answers(
    seed: u8,
    created: impl Fn(usize) -> u64,
    probability: f64,
    is_hit: impl Fn(Call) -> bool,
) -> Answers {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let answer = |number: usize| {
        let mut snapshot = Scene::new().at(NOW).snapshot;
        (snapshot.node, snapshot.flows) = (format!("node{number}"), Vec::new().into());
        Answer::of(Observation {
            snapshot,
            ..Observation::default()
        })
    };
    let mut nodes: Vec<Answer> = (0..6).map(answer).collect();
    let mut answered = BTreeMap::<(usize, usize), u64>::new();
    for number in 0..CLIENTS {
        let Observation {
            snapshot, events, ..
        } = &mut nodes[number % 3].observation;
        let (name, address) = (
            client(number),
            format!("10.244.{}.{}", number % 3, 10 + number),
        );
        let (start, mut results, mut run) = (created(number), Vec::new(), 0);
        for step in 2 * start.max(NOW - 60)..2 * NOW {
            let (second, to) = (step / 2, random.next_u32() as usize % BACKENDS);
            let call = Call {
                client: number,
                backend: to,
                age: second - start,
            };
            let fails = is_hit(call) && random.random_bool(probability);
            results.push((second, fails));
            run = if fails { run + 1 } else { 0 };
            if !fails {
                *answered.entry((to, number)).or_default() += 1;
                continue;
            }
            let (pod, at) = backend(to);
            events.push(parse(json!({
                "time": time(second), "kind": "connect_failure", "result": "timeout", "in_a_row": run,
                "node": snapshot.node, "pod": {"namespace": "shop", "name": name},
                "source": format!("{address}:{}", 30_000 + step), "destination": format!("{SERVICE}:80"), "backend": format!("{at}:80"),
                "peer": {"service": "shop/api", "pod": pod, "node": format!("node{}", node_of_backend(to))},
            })));
        }
        let figures = figures(&results);
        snapshot.total.episodes.extend(
            figures
                .episodes
                .first()
                .cloned()
                .filter(|_| snapshot.total.episodes.is_empty()),
        );
        snapshot.pods.push(Pod {
            namespace: "shop".into(),
            pod: name.clone(),
            figures,
        });
        snapshot.new_pods.push(parse(
            json!({"namespace": "shop", "pod": name, "since": time(start)}),
        ));
        let life =
            json!({"pod": format!("shop/{name}"), "created": time(start), "ready": time(start)});
        snapshot.node_facts.lifecycle.pods.push(parse(life));
        events.sort_by_cached_key(|event| json!(event.time).to_string());
    }
    for ((to, from), count) in answered {
        let flows = &mut nodes[node_of_backend(to)].observation.snapshot.flows;
        flows.push(parse(json!({
            "pod": backend(to).0, "side": "server", "address": format!("10.244.{}.{}", from % 3, 10 + from), "port": 80,
            "outcomes": {"answered": count}, "answers": count,
        })));
    }
    let host = |number| {
        let (pod, address) = backend(number);
        json!({"pod": pod, "node": format!("node{}", node_of_backend(number)), "addresses": [address]})
    };
    let pods = (0..CLIENTS).map(|number| format!("pod=shop/{}", client(number)));
    Answers {
        scope: pods.map(|word| word.parse::<Subject>().unwrap()).collect(),
        observations: nodes,
        were_asked_at_once: true,
        directory: parse(json!({
            "hosts": (0..BACKENDS).map(host).collect::<Vec<_>>(),
            "services": [{"service": "shop/api", "address": format!("{SERVICE}:80"),
                "backends": (0..BACKENDS).map(|number| format!("{}:80", backend(number).1)).collect::<Vec<_>>()}],
        })),
        ..Answers::default()
    }
}

fn parse<T: serde::de::DeserializeOwned>(value: Value) -> T {
    from_value(value).unwrap()
}

/// The counters of a client with these calls: the second of each, and whether it failed.
fn figures(results: &[(u64, bool)]) -> Figures {
    let seconds = |failed: bool| {
        results
            .iter()
            .filter(move |of| of.1 == failed)
            .map(|of| of.0)
    };
    let mut figures = Figures {
        recent_attempts: parse(json!({"connect": results.len()})),
        ..Figures::default()
    };
    if let Some(first) = seconds(true).next() {
        let (failed, since) = (
            seconds(true).count(),
            results.iter().filter(|of| of.0 >= first).count(),
        );
        figures.episodes.push(parse(json!({
            "signal": "connect", "cause": "timeout", "since": time(first), "last": seconds(true).next_back().map(time),
            "failed": failed, "attempts": since, "recent_failed": failed, "recent_attempts": results.len(),
            "last_success": seconds(false).next_back().map(time),
        })));
    }
    figures
}

/// The kinds and the names of the groups in all findings.
fn groups(findings: &[Finding]) -> BTreeSet<String> {
    assert!(!findings.is_empty());
    let all = findings.iter().flat_map(|finding| &finding.only);
    all.map(|only| {
        format!("{} {}", only.by, only.names.join(" "))
            .trim()
            .to_owned()
    })
    .collect()
}

fn old(_: usize) -> u64 {
    0
}

#[track_caller]
fn assert_named(findings: &[Finding], expected: &[&str]) {
    assert_eq!(
        groups(findings),
        expected.iter().map(|of| (*of).to_owned()).collect()
    );
}

/// The seeds, each with a share of the group's calls that fail.
fn seeds() -> impl Iterator<Item = (u8, f64)> {
    (0..SEEDS).zip([1.0, 0.6, 0.3].into_iter().cycle())
}

#[test]
fn evenly_spread_failures_name_no_group() {
    for (seed, share) in (0..2 * SEEDS).zip([0.05, 0.2, 0.5, 1.0].into_iter().cycle()) {
        assert_named(&findings(seed, old, share, |_| true), &[]);
    }
}

#[test]
fn replicas_that_call_only_another_server_do_not_count_as_working() {
    for (seed, share) in seeds() {
        let found = |server: &str| {
            let mut answers = answers(seed, old, share, |call| call.client == 0);
            for number in 1..CLIENTS {
                let flows = &mut answers.observations[number % 3].observation.snapshot.flows;
                flows.push(parse(json!({
                    "pod": format!("shop/{}", client(number)), "side": "client", "address": server, "port": 80,
                    "outcomes": {"answered": 120}, "answers": 120,
                })));
            }
            groups(&answers.verdict().unwrap().findings)
        };
        assert!(found(SERVICE).contains("client_pod shop/web-0"));
        assert!(!found("10.96.0.2").contains("client_pod shop/web-0"));
    }
}

#[test]
fn pods_without_a_controller_are_compared_only_if_they_call_the_same_server() {
    let found = |workload: Option<&str>, has_flow: bool| {
        let mut answers = answers(0, old, 1.0, |call| call.client == 0);
        answers.directory.pods.push(parse(
            json!({"pod": "shop/web-0", "workload": workload, "created": time(0)}),
        ));
        let flows = &mut answers.observations[1].observation.snapshot.flows;
        flows.extend(has_flow.then(|| {
            parse(json!({
                "pod": "shop/web-1", "side": "client", "address": SERVICE, "port": 80,
                "outcomes": {"answered": 120}, "answers": 120,
            }))
        }));
        groups(&answers.verdict().unwrap().findings).contains("client_pod shop/web-0")
    };
    assert!(found(Some("shop/web"), false));
    assert!(found(None, true));
    assert!(!found(None, false));
}

#[test]
fn one_client_is_named() {
    for (seed, share) in seeds() {
        let bad = usize::from(seed) % CLIENTS;
        let found = findings(seed, old, share, |call| call.client == bad);
        assert_named(&found, &[&format!("client_pod shop/web-{bad}")]);
    }
}

#[test]
fn the_node_of_the_clients_is_named() {
    for (seed, share) in seeds() {
        let bad = usize::from(seed) % 3;
        let found = findings(seed, old, share, |call| call.client % 3 == bad);
        assert!(
            groups(&found).contains(&format!("client_node node{bad}")),
            "{seed}"
        );
    }
}

#[test]
fn the_newest_clients_are_named() {
    for (seed, share) in seeds() {
        let created = |client| if client < 2 { NOW - 50 } else { 0 };
        let found = findings(seed, created, share, |call| call.client < 2);
        assert_named(&found, &["client_pod shop/web-0 shop/web-1", "new_pods"]);
    }
}

#[test]
fn the_first_seconds_of_each_client_are_named_but_not_an_outage_that_ends() {
    for (seed, _) in seeds() {
        let seconds = 3 + u64::from(seed) % 5;
        let staggered = |client| {
            if client < 4 {
                NOW - 55 + 10 * client as u64
            } else {
                0
            }
        };
        let found = findings(seed, staggered, 1.0, |call| call.age <= seconds);
        assert_named(&found, &["first_seconds"]);
        assert!(
            found[0]
                .headline
                .ends_with(&format!("only for pods in their first {seconds} s")),
            "{}",
            found[0].headline
        );

        let together = findings(seed, |_| NOW - 40, 1.0, |call| call.age <= seconds);
        assert_named(&together, &[]);
        assert!(!groups(&findings(seed, staggered, 0.3, |_| true)).contains("first_seconds"));
    }
}

#[test]
fn one_backend_is_named() {
    for (seed, share) in seeds() {
        let bad = usize::from(seed) % BACKENDS;
        let found = findings(seed, old, share, |call| call.backend == bad);
        assert_named(&found, &[&format!("backend {}", backend(bad).0)]);
    }
}

#[test]
fn the_node_of_the_backends_is_named() {
    for (seed, share) in seeds() {
        let bad = node_of_backend(seed.into());
        let found = findings(seed, old, share, |call| {
            node_of_backend(call.backend) == bad
        });
        assert_named(&found, &[&format!("backend_node node{bad}")]);
    }
}

#[test]
fn the_workload_of_the_backends_is_named() {
    for (seed, share) in seeds() {
        let bad = usize::from(seed) % 2;
        let workload = ["shop/api", "shop/storefront"][bad];
        let found = findings(seed, old, share, |call| call.backend % 2 == bad);
        assert_named(&found, &[&format!("backend_owner {workload}")]);
        assert!(
            found[0]
                .headline
                .ends_with(&format!("fail only at the endpoints of {workload}")),
            "{}",
            found[0].headline
        );
    }
}

/// The findings on a pod without replicas, whose calls end with this result. `fields` gives those of each event and its drop.
fn findings_of_one_pod(
    seed: u8,
    result: &'static str,
    fields: impl Fn(u64) -> [Value; 2],
) -> Vec<Finding> {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let (calls, mut scene) = (random.random_range(6..40), Scene::new());
    for number in 1..=calls {
        let [more, drop] = fields(number);
        scene = scene.connects(
            ("cart", "203.0.113.7:80", result),
            [59 - calls + number],
            [&more, &drop],
        );
    }
    let scene = scene.succeed("cart", "connect", random.random_range(1..1000), 59);
    let flow = json!([{"pod": "shop/cart", "side": "client", "address": "203.0.113.7", "port": 80, "outcomes": {"answered": 1}, "answers": 1}]);
    let scene = scene.with(|snapshot| snapshot.flows = parse(flow));
    scene.pod("cart").findings
}

#[test]
fn a_client_is_named_if_unknown_clients_reach_its_server() {
    for (seed, _) in seeds() {
        let found = |others_connect: bool| {
            findings_of_one_pod(seed, "timeout", |run| {
                [
                    json!({"in_a_row": run + 1, "others_connect": others_connect}),
                    Value::Null,
                ]
            })
        };
        assert_named(&found(true), &["client_pod shop/cart"]);
        assert_named(&found(false), &[]);
    }
}

#[test]
fn the_device_of_the_dropped_packets_is_named() {
    for (seed, _) in seeds() {
        let device = format!("eth{}", seed % 3);
        let found = |others_connect: bool| {
            findings_of_one_pod(seed, "unreachable", |run| {
                [
                    json!({"in_a_row": run + 1, "others_connect": others_connect}),
                    json!({"reason": "neigh_failed", "device": device}),
                ]
            })
        };
        assert_named(
            &found(true),
            &["client_pod shop/cart", &format!("device {device}")],
        );
        assert_named(&found(false), &[]);
    }
}

#[test]
fn connections_that_had_worked_are_named() {
    for (seed, _) in seeds() {
        let found = |one_of: u64| {
            findings_of_one_pod(seed, "silent", |number| {
                [
                    json!({"idle_seconds": (number % one_of == 0).then_some(1.0 + (number % 2) as f64)}),
                    Value::Null,
                ]
            })
        };
        let old = found(1);
        assert_named(&old, &["old_connections"]);
        assert!(
            old[0]
                .headline
                .ends_with("only on connections that had worked"),
            "{}",
            old[0].headline
        );
        assert_named(&found(3), &[]);
    }
}

/// The findings on a pod whose connects to `to` all time out, beside these flows: the pod, the address and the port of each.
/// They have had answers during the failures, or only before.
fn findings_beside(
    seed: u8,
    to: &str,
    others: &[(&str, &str, u16)],
    are_new: bool,
) -> Vec<Finding> {
    answers_beside(seed, to, others, are_new)
        .verdict()
        .unwrap()
        .findings
}

fn answers_beside(seed: u8, to: &str, others: &[(&str, &str, u16)], are_new: bool) -> Answers {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let seconds = NOW - random.random_range(15..40)..NOW;
    let event = |(run, second): (usize, u64)| {
        parse(json!({
            "time": time(second), "kind": "connect_failure", "result": "timeout", "in_a_row": run + 1, "node": "lab",
            "pod": {"namespace": "shop", "name": "cart"}, "source": format!("10.244.1.7:{}", 30_000 + run), "destination": to,
        }))
    };
    let mut snapshot = Scene::new().at(NOW).snapshot;
    let figures = figures(&seconds.clone().map(|of| (of, true)).collect::<Vec<_>>());
    snapshot.total.episodes.clone_from(&figures.episodes);
    snapshot.pods.push(Pod {
        namespace: "shop".into(),
        pod: "cart".into(),
        figures,
    });
    let flow = |(pod, address, port): &(&str, &str, u16)| {
        let answers: u64 = random.random_range(20..500);
        parse(json!({
            "pod": pod, "side": "client", "address": address, "port": port, "outcomes": {"answered": answers},
            "answers": answers, "idle_seconds": if are_new { 0.5 } else { 55.0 },
        }))
    };
    snapshot.flows = others.iter().map(flow).collect::<Vec<_>>().into();
    let service = |address| json!({"service": "shop/api", "address": address, "backends": []});
    Answers {
        scope: ["pod=shop/cart".parse::<Subject>().unwrap()]
            .into_iter()
            .collect(),
        observations: vec![Answer::of(Observation {
            snapshot,
            events: seconds.enumerate().map(event).collect(),
            ..Observation::default()
        })],
        directory: parse(
            json!({"services": [service("10.96.0.1:80"), service("[fd00:96::1]:80")]}),
        ),
        ..Answers::default()
    }
}

#[test]
fn the_port_is_named_if_another_port_of_the_server_answers() {
    for (seed, _) in seeds() {
        let port = 8000 + u16::from(seed);
        let found = |other, are_new| {
            let to = format!("203.0.113.7:{port}");
            findings_beside(seed, &to, &[("shop/cart", other, 443)], are_new)
        };
        assert_named(&found("203.0.113.7", true), &[&format!("port {port}")]);
        assert_named(&found("203.0.113.7", false), &[]);
        assert_named(&found("203.0.113.8", true), &[]);
    }
}

#[test]
fn the_family_is_named_if_the_service_answers_in_the_other() {
    for (seed, _) in seeds() {
        let found = |other, are_new| {
            findings_beside(seed, "10.96.0.1:80", &[("shop/cart", other, 80)], are_new)
        };
        assert_named(&found("fd00:96::1", true), &["family IPv4"]);
        assert_named(&found("fd00:96::1", false), &[]);
        assert_named(&found("fd00:96::2", true), &[]);
    }
}

#[test]
fn the_pod_network_is_named_if_the_host_reaches_the_server() {
    for (seed, _) in seeds() {
        let found = |pods: &[&str], are_new| {
            let flows: Vec<_> = pods.iter().map(|pod| (*pod, "203.0.113.7", 80)).collect();
            groups(&findings_beside(seed, "203.0.113.7:80", &flows, are_new))
        };
        assert!(found(&["(host)/kubelet"], true).contains("pod_network"));
        assert!(!found(&["(host)/kubelet"], false).contains("pod_network"));
        assert!(!found(&["(host)/kubelet", "shop/search"], true).contains("pod_network"));
    }
}

#[test]
fn the_host_network_is_named_if_pods_reach_the_server() {
    for (seed, _) in seeds() {
        let found = |pods: &[&str], are_new| {
            let flows: Vec<_> = pods.iter().map(|pod| (*pod, "203.0.113.7", 80)).collect();
            let mut answers = answers_beside(seed, "203.0.113.7:80", &flows, are_new);
            // The failing pod has the node's address.
            let snapshot = &mut answers.observations[0].observation.snapshot;
            snapshot.addresses.node = parse(json!(["10.244.1.7"]));
            groups(&answers.verdict().unwrap().findings)
        };
        assert!(found(&["shop/search"], true).contains("host_network"));
        assert!(!found(&["shop/search"], false).contains("host_network"));
        assert!(!found(&["(host)/kubelet", "shop/search"], true).contains("host_network"));
    }
}

#[test]
fn later_requests_are_named_if_chance_does_not_explain_them() {
    for (seed, _) in seeds() {
        let closed = 20 + u64::from(seed);
        let found = |answers_of_each: u64, turns: u64| {
            let more = json!({"side": "client", "ending": "closed", "ended_by": "server", "turns": turns, "requested": true});
            let call = ("cart", "203.0.113.7:80", "reset");
            let scene = Scene::new().connects(call, 59 - closed..59, [&more, &Value::Null]);
            let flow = json!([{
                "pod": "shop/cart", "side": "client", "address": "203.0.113.7", "port": 80,
                "protocols": ["http"], "outcomes": {"answered": 20, "reset": closed}, "answers": (20 + closed) * answers_of_each,
            }]);
            groups(&scene.with(|of| of.flows = parse(flow)).pod("cart").findings)
        };
        assert!(found(1, 1).contains("later_requests"));
        assert!(!found(1, 0).contains("later_requests"));
        assert!(!found(200, 200).contains("later_requests"));
    }
}
