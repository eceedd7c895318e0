//! Source `kubernetes`, against a stand-in for the API server: what a real one does is tested by
//! `cargo xtask cluster`.

use std::time::Duration;

use serde_json::Value;
use standin_apiserver::{Fault, StandinApiserver, TOKEN};
use tests::cgroup::{Cgroup, Container, Version1};
use tests::dns::{A, Client, Lookup};
use tests::neigh::{FIRST_SILENT, burst};
use tests::netns::Pod;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

const SOON: Duration = Duration::from_secs(10);
/// The client's pauses between tries grow from 0.8 s to 30 s, and are up to twice as long by chance.
const AFTER_PAUSES: Duration = Duration::from_mins(1);

fn source(agent: &Agent) -> Value {
    agent.source("kubernetes")
}

fn await_pods(agent: &Agent, count: u64, limit: Duration) {
    agent.await_pods("kubernetes", count, limit);
}

fn peer_address_is_labelled_with_its_node_name(agent: &Agent, pod: &Pod) {
    let hub = Family::ALL.map(|family| pod.hub(family).to_string());
    let failures = |peer: &str| {
        let labels = [("peer", peer), ("kind", "dns")];
        agent
            .metrics()
            .count("tracer_node_peer_failures_total", &labels)
    };
    // Nobody listens there.
    let lookups = |family: Family, count: u16| {
        (0..count)
            .map(|n| Lookup::new(format!("n{n}.test"), A, pod.hub(family)))
            .collect::<Vec<_>>()
    };
    let client = Client::with_timeout(Duration::from_secs(1));
    client.run(
        pod,
        [lookups(Family::V4, 3), lookups(Family::V6, 2)].concat(),
    );
    eventually(SOON, || {
        let (named, address) = (failures("node-3"), failures(&hub[1]));
        ensure(named == 3 && address == 2, || {
            format!("node-3 has {named}, {} has {address}", hub[1])
        })
    });
    assert_eq!(failures("(other)"), 0);
}

/// Where the network gives pods addresses of its own choice, a node's range says nothing of who has them.
#[test]
fn peer_node_is_named_by_its_address_and_by_its_range_only_if_pods_keep_to_it() {
    let lab = Lab::new();
    let pod = lab.pod("asks", 1, 1);
    let other = lab.pod("other", 2, 1);
    let server = StandinApiserver::start();
    // This node's pods are in its range.
    server.apply_node_with("lab", "172.30.0.11", "10.9.0.0/24");
    server.apply_node_with("node-2", "172.30.0.12", "10.1.0.0/16");
    server.apply_node("node-3", &other.hub(Family::V4).to_string());
    server.apply_pod("own", "uid-0", "10.9.0.1");
    let agent = Agent::start_watching(&server, &["--dns-timeout", "1s"]);
    peer_address_is_labelled_with_its_node_name(&agent, &other);

    let to = pod.hub(Family::V4);
    let client = Client::with_timeout(Duration::from_secs(1));
    let fail = |expected: [u64; 2]| {
        client.run(&pod, vec![Lookup::new("gone.test", A, to)]);
        eventually(SOON, || {
            let metrics = agent.metrics();
            let shown = ["node-2", &to.to_string()].map(|peer| {
                let labels = [("peer", peer), ("kind", "dns")];
                metrics.count("tracer_node_peer_failures_total", &labels)
            });
            ensure(shown == expected, || format!("{shown:?}, not {expected:?}"))
        });
    };
    fail([1, 0]);
    // One is not: then nobody's need be.
    server.apply_pod("elsewhere", "uid-1", "10.1.0.77");
    await_pods(&agent, 2, SOON);
    fail([1, 1]);
    agent.stop_cleanly();
}

#[test]
#[ignore = "slow: the client pauses for up to a minute after a fault"]
fn pod_watch_resumes_after_every_fault() {
    let server = StandinApiserver::start();
    server.apply_pod("first", "uid-0", "10.9.0.1");
    let agent = Agent::start_watching(&server, &["--pods", "auto", "--log-level", "trace"]);
    await_pods(&agent, 1, SOON);
    let requests = server.take_requests();
    assert!(
        requests.iter().all(|head| head.starts_with("GET ")),
        "{requests:?}"
    );
    let pods: Vec<&String> = requests
        .iter()
        .filter(|head| head.contains("/api/v1/pods"))
        .collect();
    assert!(
        pods.iter()
            .all(|head| head.contains("fieldSelector=spec.nodeName%3Dlab")),
        "{pods:?}"
    );
    // Such a list comes from the server's cache, not from etcd.
    assert!(
        pods.iter()
            .filter(|head| !head.contains("watch=true"))
            .all(|head| head.contains("&resourceVersion=0&")),
        "{pods:?}"
    );

    pods_are_kept_and_age_while_the_api_server_is_down(&server, &agent);

    let mut count = 2;
    let mut one_more = |what: &str| {
        count += 1;
        server.apply_pod(&format!("pod-{count}"), &format!("uid-{count}"), "10.9.0.2");
        eprintln!("after {what}");
        await_pods(&agent, count, AFTER_PAUSES);
    };
    one_more("nothing");
    server.bookmark();
    one_more("a bookmark");
    server.end_watches("");
    one_more("the end of a watch");
    server.end_watches("{\"type\":\"ADDED\",\"object\":{\"metadata\":{\"na");
    one_more("half an object");
    server.end_watches("{\"type\":\"ADDED\",\"object\":7}\nnonsense\n");
    one_more("nonsense");
    server.fail(&[Fault::Status(500), Fault::HangUp]);
    server.end_watches("");
    one_more("an error and a closed connection");
    server.take_requests();
    server.forget();
    server.end_watches("");
    one_more("410");
    let requests = server.take_requests();
    let is_list = |head: &String| head.contains("/pods?") && !head.contains("watch=true");
    assert!(requests.iter().any(is_list), "no list anew: {requests:?}");
    server.forget();
    server.fail(&[Fault::Status(410), Fault::HalfAnswer, Fault::Status(503)]);
    server.end_watches("");
    one_more("410, half a list, a server that is busy");

    let said = agent.stderr();
    assert!(!said.contains(TOKEN), "the token shows:\n{said}");
    assert!(
        !said.contains('\u{1b}'),
        "text of others unescaped:\n{said}"
    );
    agent.stop_cleanly();
}

fn pods_are_kept_and_age_while_the_api_server_is_down(server: &StandinApiserver, agent: &Agent) {
    server.set_down(true);
    let label = [("source", "kubernetes")];
    eventually(AFTER_PAUSES, || {
        let metrics = agent.metrics();
        let age = metrics.get("tracer_source_age_seconds", &label);
        let pods = metrics.get("tracer_node_pods", &label);
        let reason = source(agent)["reason"].to_string();
        ensure(
            pods == Some(1.0) && age.is_some_and(|age| age > 3.0) && reason.len() > 10,
            || format!("{pods:?} pods, age {age:?}, reason {reason}"),
        )
    });
    assert_eq!(agent.http("GET", "/readyz").status, 200);
    server.set_down(false);
    server.apply_pod("till", "uid-till", "10.9.0.2");
    await_pods(agent, 2, AFTER_PAUSES);
}

#[test]
fn forbidden_api_response_is_shown_in_readiness() {
    let server = StandinApiserver::start();
    server.fail(&[Fault::Status(403); 5]);
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let agent = Agent::launch_watching(&server.kubeconfig(folder.path()), &[]);
    agent.await_readiness(Duration::from_secs(15), 503, &["cannot list resource"]);
    agent.stop_cleanly();
}

/// A hierarchy of version 1 needs the real root of the cgroups.
mod alone {
    use super::*;

    /// A kubelet that makes cgroups itself, on a host of both versions, makes none in cgroup2.
    #[test]
    fn a_pod_whose_cgroup_is_of_version_1_is_named_by_the_namespace_of_its_processes() {
        const UID: &str = "3f2b4c1d-0000-4000-8000-000000000001";
        let lab = Lab::new();
        let pod = lab.pod("old", 1, 1);
        // An earlier container runtime has left an empty cgroup in cgroup2.
        let _leftover = Cgroup::make("kubepods/pod3f2b4c1d-0000-4000-8000-000000000002/main");
        let hierarchy = Version1::mount();
        let _container = Container::start_in(hierarchy.path(), &pod.netns, UID);
        let server = StandinApiserver::start();
        server.apply_pod("cart-7d9f", UID, &pod.address(Family::V4).to_string());
        let agent = Agent::start_watching(&server, &["--dns-timeout", "1s"]);
        await_pods(&agent, 1, SOON);
        burst(&pod, Family::V4, FIRST_SILENT, 20);
        let lookup = Lookup::new("nobody.test", A, pod.neighbour(Family::V4, 2000));
        let client = Client::with_timeout(Duration::from_secs(1));
        let seen = client.run(&pod, vec![lookup]);
        assert_eq!(seen.outcome("timeout"), 1, "the lab failed: {seen:?}");
        let labels = [("namespace", "shop"), ("pod", "cart-7d9f")];
        eventually(SOON, || {
            let metrics = agent.metrics();
            let shown = [
                "tracer_pod_neighbour_creates_total",
                "tracer_pod_dns_failures_total",
            ]
            .map(|name| metrics.count(name, &labels));
            ensure(shown[0] > 20 && shown[1] == 1, || format!("{shown:?}"))
        });
        agent.stop_cleanly();
    }
}
