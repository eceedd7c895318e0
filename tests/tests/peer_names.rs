//! Names of the other end of failures, against a stand-in for the API server: what a real one does is tested by `cargo
//! xtask cluster`.

use std::cell::Cell;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use serde_json::{Value, json};
use standin_apiserver::{LONG_AGO, NODE, StandinApiserver};
use tests::cgroup::{self, Container};
use tests::field::apps::{SHORT, await_answer, send_query};
use tests::netns::Pod;
use tests::router::{Node, Wiring};
use tests::standin_balancer::{StandinBalancer, Verdict};
use tests::tcp::scene::{DROPPED, prepare};
use tests::tcp::{Attempt, Means, Scene, run};
use tests::wait::{await_eq, ensure};
use tests::{Agent, Family, eventually};

const SOON: Duration = Duration::from_secs(10);
/// An attempt waits for so long at most. The node has no way to any of these addresses.
const PATIENCE: Duration = Duration::from_secs(2);
/// Later than any test.
const LATER: &str = "2100-01-01T00:00:00Z";
const SERVICE: &str = "10.96.0.7";
const OTHER_SERVICE: &str = "10.96.0.8";
const REMOTE: &str = "10.244.3.7";

struct Cluster {
    server: StandinApiserver,
    scene: Scene,
    client: Pod,
}

/// Starts an agent that gets its pods from this server.
fn watch(node: Node, server: &StandinApiserver) -> Scene {
    let scene = Scene::around(node, || Agent::start_watching(server, &[]));
    // Both watches are open: what follows is asked for because of failures.
    await_eq(SOON, || server.watches(), 2);
    server.take_requests();
    scene
}

impl Cluster {
    /// With a node `lab`, and what `fill` adds.
    fn new(fill: impl FnOnce(&StandinApiserver)) -> Self {
        let (node, [client]) = prepare(Wiring::Routed, ["client"]);
        let server = StandinApiserver::start();
        server.apply_node("lab", NODE);
        let address = client.address(Family::V4).to_string();
        server.apply_pod("cart", "uid-cart", &address);
        fill(&server);
        let scene = watch(node, &server);
        Self {
            server,
            scene,
            client,
        }
    }

    /// Fails to connect to port 80 of these addresses.
    fn call(&self, addresses: &[String]) {
        let attempts: Vec<Attempt> = addresses
            .iter()
            .map(|address| {
                let to = SocketAddr::new(address.parse().expect("an address"), 80);
                Attempt::new(to, Means::Polled, PATIENCE)
            })
            .collect();
        let ended = run(&self.client.netns, &attempts, 500);
        let is_failure = ended.iter().all(|one| one.result != "established");
        assert!(is_failure, "the lab failed: {ended:?}");
    }

    /// Waits until this many attempts to addresses that start so have an event, and returns the last one.
    fn await_events(&mut self, address: &str, count: usize, limit: Duration) -> Value {
        let seen = Cell::new(0);
        let event = self.scene.events.wait(limit, |event| {
            let is_one = event.text("kind") == "connect_failure"
                && event.text("destination").starts_with(address);
            seen.set(seen.get() + usize::from(is_one));
            is_one && seen.get() == count
        });
        event.json
    }

    /// The names of the other end in the event of an attempt to this address, the one after `earlier` others.
    fn peer(&mut self, address: &str, earlier: usize) -> Value {
        self.call(&[address.to_owned()]);
        self.await_events(address, earlier + 1, SOON)["peer"].clone()
    }

    /// Requests since the last call that no watch makes.
    fn questions(&self) -> Vec<String> {
        let requests = self.server.take_requests();
        let targets = requests.iter().filter_map(|head| head.split(' ').nth(1));
        let words = ["/services", "/endpointslices", "/networkpolicies", "podIP"];
        let is_question = |target: &&str| words.iter().any(|word| target.contains(word));
        targets.filter(is_question).map(str::to_owned).collect()
    }
}

#[test]
fn a_service_and_a_pod_elsewhere_have_names() {
    let mut cluster = Cluster::new(|server| {
        server.apply_service("payments", SERVICE, LONG_AGO);
        server.apply_endpoints("payments", LONG_AGO, &[("pay-1", "10.244.3.8")], false);
        server.apply_remote_pod("search-1", "node-2", REMOTE, LONG_AGO);
        // It does not exist when the attempt fails.
        server.apply_service("future", OTHER_SERVICE, LATER);
    });
    assert_eq!(cluster.questions(), [""; 0], "nothing has failed yet");
    let peer = cluster.peer(SERVICE, 0);
    assert_eq!(peer["service"], "shop/payments", "{peer}");
    assert_eq!(peer["no_ready_endpoints"], true, "{peer}");
    let peer = cluster.peer(REMOTE, 0);
    assert_eq!(peer["pod"], "shop/search-1", "{peer}");
    assert_eq!(peer["node"], "node-2", "{peer}");
    assert_eq!(cluster.peer(OTHER_SERVICE, 0), Value::Null);
    let questions = cluster.questions();
    assert!((4..=6).contains(&questions.len()), "{questions:?}");
    // The answers are still valid.
    assert_eq!(cluster.peer(SERVICE, 1)["service"], "shop/payments");
    assert_eq!(cluster.questions(), [""; 0]);

    let why = cluster.scene.agent.why(None).to_string();
    let named = "The Service shop/payments has no ready endpoints";
    assert!(why.contains(named), "{why}");
    let labels = [("service", "shop/payments"), ("kind", "connect")];
    cluster
        .scene
        .agent
        .await_count(SOON, "tracer_node_service_failures_total", &labels, 2);
    cluster.scene.agent.stop_cleanly();
}

#[test]
fn annotations_declare_expected_failures() {
    const UID: &str = "3f2b4c1d-0000-4000-8000-000000000141";
    let declaring = |name: &str, text: &str| {
        let annotations = json!({"tracer/expected-failures": text});
        json!({"metadata": {"name": name, "annotations": annotations}})
    };
    let cluster = Cluster::new(|server| {
        server.apply_service("payments", SERVICE, LONG_AGO);
        let mut deployment = declaring("cart", "svc/payments, :http");
        deployment["metadata"]["namespace"] = "shop".into();
        server.apply("deployments", "uid-deployment", deployment);
        server.apply("namespaces", "uid-shop", declaring("shop", ":4317"));
        let mut pod = server.state().store.all("pods")[0].clone();
        pod["metadata"]["labels"]["pod-template-hash"] = "7d9f".into();
        pod["metadata"]["ownerReferences"] = json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet",
            "name": "cart-7d9f", "uid": "uid-replicas", "controller": true}]);
        server.delete_pod("uid-cart");
        server.apply("pods", UID, pod);
    });
    let _container = Container::start_in(&cgroup::mount(), &cluster.client.netns, UID);
    let agent = &cluster.scene.agent;
    let expected = || agent.snapshot()["node_facts"]["expected"].clone();
    assert_eq!(expected(), Value::Null, "nothing has failed yet");
    let requests = cluster.server.take_requests().concat();
    assert!(!requests.contains("/namespaces/shop"), "{requests}");

    let declared = json!([
        {"pod": "shop/cart", "declared_on": "deployment shop/cart",
         "entries": [{"service": "shop/payments", "ranges": [SERVICE]}],
         "message": "\":http\" is ignored: expected a port from 1 to 65535"},
        {"pod": "shop/cart", "declared_on": "namespace shop", "entries": [{"port": 4317}]},
    ]);
    eventually(3 * SOON, || {
        cluster.call(&[SERVICE.to_owned()]);
        let found = expected();
        ensure(found == declared, || found.to_string())
    });
    let why = agent.why(Some("shop/cart"));
    assert!(!tests::health::has_fault(&why), "{why}");
    cluster.scene.agent.stop_cleanly();
}

/// The node drops packets to this port of the far pod, as an enforced policy would have it.
#[test]
fn a_policy_that_allows_no_such_packet_is_named() {
    let mut cluster = Cluster::new(|server| {
        let selector = json!({"matchLabels": {"app": "cart"}});
        let dns = json!([{"ports": [{"port": 53, "protocol": "UDP"}]}]);
        let spec = json!({"podSelector": selector, "policyTypes": ["Egress"], "egress": dns});
        server.apply_policy("only-dns", LONG_AGO, &spec);
        let other = json!({"matchLabels": {"app": "other"}});
        let spec = json!({"podSelector": other, "policyTypes": ["Egress"]});
        server.apply_policy("of-others", LONG_AGO, &spec);
    });
    let to = cluster.scene.port(Family::V4, DROPPED);
    let attempts = vec![Attempt::new(to, Means::Polled, PATIENCE); 5];
    run(&cluster.client.netns, &attempts, 5);
    let events = &mut cluster.scene.events;
    let event = events.wait(SOON, |event| event.text("kind") == "drop").json;
    assert_eq!(event["policies"], json!(["shop/only-dns"]), "{event}");
    let named = "these network policies select the pod and do not allow the packets: shop/only-dns";
    eventually(SOON, || {
        // The events of the other packets come after the first.
        let why = cluster.scene.agent.why(None).to_string();
        ensure(why.contains(named), || why)
    });
    cluster.scene.agent.stop_cleanly();
}

impl Cluster {
    /// Repeats `traffic` until the verdict on the node has these words.
    fn expect_after(&self, words: &str, traffic: impl Fn()) {
        eventually(2 * SOON, || {
            traffic();
            let why = self.scene.agent.why(None).to_string();
            ensure(why.contains(words), || why)
        });
    }

    /// Attaches the stand-in for a load balancer at the socket, and waits until the agent follows it.
    fn balance(service: SocketAddr, verdict: Verdict) -> StandinBalancer {
        let balancer = StandinBalancer::attach(service, verdict);
        eventually(SOON, || ensure(balancer.is_followed(), String::new));
        balancer
    }
}

/// The backend was on another node, so this one has not seen it end.
#[test]
fn a_socket_whose_backend_has_left_the_service_is_named() {
    let cluster = Cluster::new(|server| {
        server.apply_service("dns", SERVICE, LONG_AGO);
        server.apply_endpoints("dns", LONG_AGO, &[("dns-2", "10.244.3.8")], true);
    });
    let at = |host: &str| SocketAddr::new(host.parse().expect("an address"), 53);
    let _balancer = Cluster::balance(at(SERVICE), Verdict::Connect(at(REMOTE)));
    cluster
        .scene
        .node
        .router
        .ip(&format!("route add blackhole {REMOTE}"));
    let socket = cluster.client.netns.run(|| UdpSocket::bind("0.0.0.0:0"));
    let socket = socket.expect("a port is free");
    socket.connect(at(SERVICE)).expect("there is a route");
    let named = format!("keeps a socket connected to the former backend {REMOTE}");
    cluster.expect_after(&named, || {
        send_query(&socket, "ok.test");
        await_answer(&socket, SHORT);
    });
    cluster.scene.agent.stop_cleanly();
}

#[test]
fn without_api_rights_peers_stay_unnamed_and_this_is_logged_once() {
    let mut cluster = Cluster::new(|server| {
        server.apply_service("payments", SERVICE, LONG_AGO);
        server.apply_remote_pod("search-1", "node-2", REMOTE, LONG_AGO);
        server.refuse(403, &["/services"]);
    });
    for earlier in 0..2 {
        assert_eq!(cluster.peer(SERVICE, earlier), Value::Null);
    }
    // What is allowed still has a name.
    assert_eq!(cluster.peer(REMOTE, 0)["pod"], "shop/search-1");
    let said = cluster.scene.agent.stderr();
    assert_eq!(
        said.matches("without some of their names").count(),
        1,
        "{said}"
    );
    cluster.scene.agent.stop_cleanly();
}
