//! `--pod-series failing`. Two agents watch the same pods, one in each mode, and a real Prometheus has each as a cluster.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::{Value, json};
use tests::crowd::{HUB, ManyPods, PORT};
use tests::metrics::Labels;
use tests::process::{run, tracer};
use tests::prometheus::hurried_rules;
use tests::storm::CLOSED;
use tests::tcp::Manner;
use tests::wait::ensure;
use tests::{Agent, Lab, Netns, Prometheus, dns, eventually, kubernetes, tcp};

const MODES: [&str; 2] = ["all", "failing"];
const PODS: u16 = 110;
const SOON: Duration = Duration::from_mins(1);
/// The failures of the first burst.
const FIRST: u8 = 7;

/// A refused connect and a lookup that ends with SERVFAIL.
fn fail(pod: &Netns) {
    pod.run(|| {
        TcpStream::connect((HUB, CLOSED)).expect_err("nobody listens");
        tests::crowd::look_up(1, "servfail.crowd.test");
    });
}

/// The series of an answer that are above 0, without the labels that tell the modes apart.
fn series(prometheus: &Prometheus, query: &str) -> BTreeSet<Labels> {
    let samples = prometheus.query(&format!("({query}) > 0")).into_iter();
    let own =
        |(name, _): &(String, String)| !["cluster", "job", "instance"].contains(&name.as_str());
    samples
        .map(|of| of.labels.into_iter().filter(own).collect())
        .collect()
}

/// Waits until a query has the same series in both modes, and returns them.
fn same_in_both(prometheus: &Prometheus, query: &str, again: impl Fn()) -> BTreeSet<Labels> {
    eventually(SOON, || {
        again();
        let [all, failing] = MODES.map(|mode| series(prometheus, &query.replace("$job", mode)));
        let is_same = all == failing && !all.is_empty();
        ensure(is_same, || format!("{query}: {all:?} and {failing:?}")).map(|()| all)
    })
}

/// The queries of the dashboard that read one of these metrics.
fn panels(value: &Value, metrics: &[&str]) -> Vec<String> {
    let list = |key: &str| value[key].as_array().into_iter().flatten();
    let own = list("targets").filter_map(|target| target["expr"].as_str());
    let own = own.filter(|query| metrics.iter().any(|metric| query.contains(metric)));
    let below = list("panels").flat_map(|panel| panels(panel, metrics));
    own.map(str::to_owned).chain(below).collect()
}

/// The failing pods, the number of healthy ones and the dead endpoints in `top --prometheus`.
fn top(prometheus: &Prometheus, mode: &str) -> Value {
    let mut command = tracer();
    command.args([
        "top",
        "--once",
        "--output",
        "json",
        "--node",
        "lab",
        "--prometheus",
    ]);
    command.args([&prometheus.url(), "--match", &format!("cluster=\"{mode}\"")]);
    let ended = run(&mut command, SOON);
    let answer: Value =
        serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{ended:#?}"));
    let pods = &answer["pods"];
    let each = |list: &str, field: &str| -> BTreeSet<&str> {
        let rows = pods[list]
            .as_array()
            .unwrap_or_else(|| panic!("{answer:#}"));
        rows.iter().filter_map(|row| row[field].as_str()).collect()
    };
    json!([
        each("failing", "pod"),
        pods["well"],
        each("dead", "destination")
    ])
}

#[test]
fn both_modes_give_the_same_answers_and_a_healthy_node_has_few_series() {
    let lab = Lab::new();
    let crowd = ManyPods::new(&lab.hub, PODS);
    let _names = dns::Server::start(&lab.hub, &[HUB]);
    let _server = tcp::Server::start(&lab.hub, &[SocketAddr::new(HUB, PORT)], Manner::Close);
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let [recording, alerts] = hurried_rules(folder.path(), Some(Duration::from_secs(2)));
    let prometheus = Prometheus::start("[]", &[]);
    let agents = MODES.map(|mode| Agent::start(&["--pod-series", mode]));
    let job = |(mode, agent): (&&str, &Agent)| {
        let target = json!({"targets": [agent.listen().to_string()], "labels": {"cluster": mode}});
        // A scrape that times out on a busy machine would lose the baseline.
        json!({"job_name": mode, "honor_labels": true, "scrape_interval": "3s", "scrape_timeout": "3s", "static_configs": [target]})
    };
    let jobs: Value = MODES.iter().zip(&agents).map(job).collect();
    prometheus.reconfigure(&jobs.to_string(), &[&recording, &alerts]);
    crowd.go_about();
    let await_both = |query: &str| prometheus.await_query(SOON, query, |found| found.len() == 2);
    await_both(&format!(
        "tracer_node_dns_lookups_total{{outcome='noerror'}} == {PODS}"
    ));
    let scraped =
        |mode| prometheus.query(&format!("scrape_samples_scraped{{job='{mode}'}}"))[0].value;
    let [all, failing] = MODES.map(scraped);
    assert!(
        all > 2000.0 && failing <= 400.0,
        "{all} and {failing} series"
    );

    // The last pod by name, which is not among those that show their neighbour entries.
    let pod = crowd
        .pods()
        .iter()
        .max_by_key(|pod| pod.name())
        .expect("there are pods");
    let name = pod.name();
    (0..FIRST).for_each(|_| fail(pod));
    for counter in [
        "connects_total{result='refused'",
        "dns_failures_total{cause='server'",
    ] {
        let range = format!("tracer_pod_{counter},pod='{name}'}}[10m]");
        await_both(&format!(
            "max_over_time({range}) - min_over_time({range}) == {FIRST} and resets({range}) == 0"
        ));
    }

    let go_on = || {
        fail(pod);
        std::thread::sleep(Duration::from_millis(200)); // the pace of the failures
    };
    for metric in [
        "pod:tracer_dns_failures:rate3m{",
        "pod:tracer_dns_failing:ratio{",
        "pod:tracer_relevant_dead_endpoint_attempts:rate3m{",
        "ALERTS{alertname='TracerDeadEndpointTraffic',alertstate='firing',",
    ] {
        let query = format!("{metric}cluster='$job',namespace!='(host)'}}");
        let found = same_in_both(&prometheus, &query, go_on);
        assert!(found.iter().all(|of| of["pod"] == name), "{found:?}");
    }
    let dashboard = kubernetes::read("deploy/helm/tracer/files/dashboard.json");
    let dashboard = serde_json::from_str(&dashboard).expect("the dashboard is JSON");
    let queries = panels(
        &dashboard,
        &[
            "pod_connects_total",
            "pod_dead_endpoint_attempts",
            "pod_dns_served",
        ],
    );
    assert_eq!(queries.len(), 3);
    for query in queries {
        let query = query
            .replace("$__rate_interval", "15s")
            .replace("$__range", "15s")
            .replace("$namespace", ".*");
        same_in_both(
            &prometheus,
            &query.replace("$node", "lab").replace("$pod", "tt.*"),
            go_on,
        );
    }
    eventually(SOON, || {
        let [all, failing] = MODES.map(|mode| top(&prometheus, mode));
        let is_same = all == failing && all[0] == json!([name]);
        ensure(is_same, || format!("{all} and {failing}"))
    });
    drop(prometheus);
    for agent in agents {
        agent.stop_cleanly();
    }
}
