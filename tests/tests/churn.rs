//! Pods replace each other while their calls fail. No pod may get the failures of another.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::time::{Duration, SystemTime};

use serde_json::Value;
use tests::churn::{Node, Pod};
use tests::health::has_no_failure;
use tests::nft::Rules;
use tests::process::{run, tracer};
use tests::wait::ensure;
use tests::{Agent, eventually};

const SOON: Duration = Duration::from_secs(15);
/// Counts without an owner are pending for 30 s.
const SETTLED: Duration = Duration::from_mins(1);
const UNKNOWN: &str = "(unknown)";

/// A metric, and the label that selects the pods' failures.
type Counter = (&'static str, (&'static str, &'static str));
const LOOKUPS: Counter = ("tracer_pod_dns_lookups_total", ("outcome", "timeout"));
const DROPS: Counter = ("tracer_pod_drops_total", ("reason", "netfilter_drop"));

/// The counts above 0 of the pods and of `(unknown)`.
fn counts(agent: &Agent, (name, label): Counter) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    let metrics = agent.metrics_named(name);
    for namespace in ["shop", UNKNOWN] {
        let labels = [label, ("namespace", namespace)];
        for (labels, value) in metrics.matching(name, &labels).filter(|of| of.1 > 0.0) {
            *counts.entry(labels["pod"].clone()).or_default() += value as u64;
        }
    }
    counts
}

fn await_counts(agent: &Agent, counter: Counter, expected: &[(&str, u64)]) {
    let expected = expected.iter().map(|(pod, n)| ((*pod).to_owned(), *n));
    let expected: BTreeMap<String, u64> = expected.collect();
    eventually(SETTLED, || {
        let shown = counts(agent, counter);
        ensure(shown == expected, || format!("{shown:?}, not {expected:?}"))
    });
}

/// The failed lookups and connects in a verdict.
fn failed_calls(verdict: &Value) -> u64 {
    let findings = verdict["findings"].as_array().into_iter().flatten();
    let totals = findings.filter_map(|of| of["totals"].as_array()).flatten();
    let calls =
        totals.filter(|of| of["kind"] == "lookups_failed" || of["kind"] == "connects_refused");
    calls.map(|of| of["failed"].as_u64().unwrap()).sum()
}

fn time(text: &Value) -> SystemTime {
    humantime::parse_rfc3339(text.as_str().unwrap()).unwrap()
}

fn why(agent: &Agent, arguments: &[&str]) -> String {
    let mut command = tracer();
    command.args(["why", "--agent", &agent.address()]);
    run(command.args(arguments), SOON).stdout
}

/// The sum of the totals of a pod's stories from this time on, without dropped packets.
fn calls_in_timeline(agent: &Agent, pod: &str, from: SystemTime) -> u64 {
    let answer = why(
        agent,
        &[&format!("shop/{pod}"), "--since=10m", "--output=json"],
    );
    let answer: Value = serde_json::from_str(&answer).unwrap_or_default();
    let stories = answer["stories"].as_array().into_iter().flatten();
    let stories = stories.filter(|of| time(&of["start"]) >= from);
    let totals = stories.filter_map(|of| of["totals"].as_array()).flatten();
    let calls = totals.filter(|of| of["indirect"] != true);
    calls.map(|of| of["count"].as_u64().unwrap()).sum()
}

/// A dropped answer has nothing but the client's address.
#[test]
#[ignore = "slow: counts without an owner are pending for 30 s, twice"]
fn answers_count_for_a_pod_only_if_no_other_can_have_asked() {
    let node = Node::start();
    let far = node.lab.pod("far", 1, 1);
    far.netns.ip("route add default via 10.1.0.1");
    let server = far.netns.run(|| UdpSocket::bind("10.1.0.2:9").unwrap());
    server.set_read_timeout(Some(SOON)).unwrap();
    let chain = "chain c { type filter hook forward priority 0; ct direction reply drop; }";
    let _firewall = Rules::named(&node.lab.hub, "answers", chain);
    let ask = |pod: &mut Pod| {
        node.report_address(pod);
        pod.run("echo >/dev/udp/10.1.0.2/9");
        server.recv_from(&mut [0]).unwrap().1
    };
    let answer = |client| server.send_to(b"x", client).unwrap();
    let replace = |old: Pod, number, name| {
        node.api.delete_pod(&node.kill(old).uid());
        node.start_pod(0, number, name)
    };
    let (mut first, mut stays) = (node.start_pod(0, 1, "first"), node.start_pod(1, 2, "stays"));
    let (of_first, of_stays) = (ask(&mut first), ask(&mut stays));
    let agent = node.agent();
    answer(of_first);
    answer(of_stays);
    await_counts(&agent, DROPS, &[("first", 1), ("stays", 1)]);

    let mut second = replace(first, 3, "second");
    ask(&mut second);
    answer(of_first);
    await_counts(&agent, DROPS, &[("first", 1), ("stays", 1), (UNKNOWN, 1)]);

    agent.kill();
    let mut third = replace(second, 4, "third");
    answer(ask(&mut third));
    answer(ask(&mut stays));
    let mut last = replace(third, 5, "last");
    ask(&mut last);
    let agent = node.agent();
    await_counts(&agent, DROPS, &[("first", 1), ("stays", 2), (UNKNOWN, 2)]);
    eventually(SOON, || {
        answer(ask(&mut last));
        ensure(counts(&agent, DROPS).contains_key("last"), || {
            "the new pod gets no count".into()
        })
    });
    agent.stop_cleanly();
}

#[test]
fn a_pod_has_neither_the_failures_nor_the_start_of_an_earlier_pod_with_its_name() {
    let node = Node::start();
    let agent = node.agent();
    let await_calls = |pod: Option<&str>, calls: u64| {
        eventually(SETTLED, || {
            let verdict = agent.why(pod);
            ensure(failed_calls(&verdict) == calls, || {
                why(&agent, pod.as_slice())
            })
            .map(|()| verdict)
        })
    };
    let mut old = node.start_pod(0, 1, "db-0");
    node.report_address(&old);
    for round in 1..=4 {
        old.fail(3);
        // A question about a pod is an error until its first traffic has been read.
        await_counts(&agent, LOOKUPS, &[("db-0", 3 * round)]);
        await_calls(Some("shop/db-0"), 6 * round);
    }
    old.fail(3);
    node.api.delete_pod(&node.kill(old).uid());
    let mut new = node.start_pod(0, 2, "db-0");
    node.report_address(&new);
    await_calls(None, 30);
    let text = why(&agent, &[]);
    assert!(
        text.contains("15 lookups of an earlier shop/db-0"),
        "{text}"
    );
    let idle = agent.why(Some("shop/db-0"));
    agent.save_recording(Some("recreated-pod-idle"));
    assert!(has_no_failure(&idle), "{idle:#}");

    // It calls the same ports.
    new.truth.number = 1;
    let began = SystemTime::now() - Duration::from_secs(1);
    new.fail(9);
    let verdict = await_calls(Some("shop/db-0"), 18);
    agent.save_recording(Some("recreated-pod"));
    for finding in verdict["findings"].as_array().unwrap() {
        assert!(time(&finding["since"]) >= began, "{finding}");
    }
    let of_both = await_calls(None, 48);
    for finding in of_both["findings"].as_array().unwrap() {
        assert!(time(&finding["since"]) < began, "{finding}");
    }
    await_counts(&agent, LOOKUPS, &[("db-0", 24)]);
    eventually(SOON, || {
        ensure(calls_in_timeline(&agent, "db-0", began) == 18, || {
            why(&agent, &["shop/db-0", "--since=10m"])
        })
    });
    agent.stop_cleanly();
}
