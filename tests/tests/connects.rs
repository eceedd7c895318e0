//! Hook `tcp`: connection attempts by result, as the clients saw them.

use std::net::SocketAddr;
use std::time::Duration;

use tests::netns::Pod;
use tests::router::Wiring;
use tests::tcp::client::RESULTS;
use tests::tcp::scene::{CLOSED, DROPPED, OPEN, PATIENCE, by_all_means};
use tests::tcp::truth::{NODE_CONNECTS, PEERS, POD_CONNECTS, RETRANSMITS, compare};
use tests::tcp::{Attempt, Means, Scene, Tally, every_way, run};
use tests::wait::ensure;
use tests::{Family, Metrics, eventually};

/// All at once.
const FAST: u32 = 1000;

/// Each case has its own pod.
#[test]
fn every_result_of_a_routed_pod_is_what_the_client_saw() {
    let (mut scene, [client, crowd]) = Scene::new(Wiring::Routed, ["client", "crowd"]);
    let tally = every_way(&mut scene, &client);
    scene.check(&[(&client, &tally)]);
    failures_add_up_at_their_peers(&scene);
    a_thousand_attempts_under_way_at_once_are_all_counted(&mut scene, &crowd);
    scene.settle(&[]);
}

fn failures_add_up_at_their_peers(scene: &Scene) {
    const KIND: (&str, &str) = ("kind", "connect");
    eventually(Duration::from_secs(5), || {
        let metrics = scene.agent.metrics();
        let failures = RESULTS[1..].iter();
        let node: u64 = failures
            .map(|result| metrics.count(NODE_CONNECTS, &[("result", result)]))
            .sum();
        let peers = metrics.count(PEERS, &[KIND]);
        ensure(node == peers, || format!("node {node}, peers {peers}"))?;
        let far = Family::ALL.map(|family| {
            let peer = scene.node.far.address(family).to_string();
            metrics.count(PEERS, &[("peer", &peer), KIND])
        });
        ensure(!far.contains(&0), || {
            format!("towards the far pod: {far:?}")
        })
    });
}

/// Many of them find their slot in the array taken, and go into the hash map.
fn a_thousand_attempts_under_way_at_once_are_all_counted(scene: &mut Scene, client: &Pod) {
    let attempts: Vec<Attempt> = (0..1000)
        .map(|n| {
            let to = scene.port(Family::ALL[n % 2], DROPPED);
            Attempt::new(to, Means::Polled, Duration::from_secs(4))
        })
        .collect();
    let tally = Tally::of(&run(&client.netns, &attempts, u32::MAX));
    assert_eq!(tally.count("timeout"), 1000, "the lab failed");
    scene.check(&[(client, &tally)]);
}

/// Each case has its own pod.
#[test]
fn first_counts_the_ratio_timeouts_and_loopback_connects_are_right() {
    let names = ["client", "idle", "patient", "local"];
    let (mut scene, [client, idle, patient, local]) = Scene::new(Wiring::Routed, names);
    // First, because they check the node's ratio.
    let mut tally = common_failure_counters_start_at_zero_after_a_connect(&scene, &client, &idle);
    the_ratio_is_failures_by_attempts(&scene, &client, &idle, &mut tally);
    scene.check(&[(&client, &tally)]);
    an_attempt_that_the_kernel_gives_up_is_a_timeout(&mut scene, &patient);
    loopback_connects_count_for_the_pod(&mut scene, &local);
    scene.settle(&[]);
}

/// So that the first failure shows in `increase()`.
fn common_failure_counters_start_at_zero_after_a_connect(
    scene: &Scene,
    client: &Pod,
    idle: &Pod,
) -> Tally {
    let to = [scene.port(Family::V4, OPEN)];
    let attempts = [Attempt::new(to[0], Means::Polled, PATIENCE)];
    let tally = Tally::of(&run(&client.netns, &attempts, FAST));
    assert_eq!(tally.count("established"), 1, "the lab failed");
    eventually(Duration::from_secs(5), || {
        compare(&scene.agent.metrics(), client.labels(), &tally)
    });
    let metrics = scene.agent.metrics();
    for result in RESULTS {
        let node = metrics.get(NODE_CONNECTS, &[("result", result)]);
        assert!(node.is_some(), "the node has no {result}");
        let labels = [&idle.labels()[..], &[("result", result)]].concat();
        let shown = metrics.get(POD_CONNECTS, &labels);
        assert!(shown.unwrap_or(0.0).abs() < 0.5, "the idle pod: {shown:?}");
    }
    let rare = ["retransmits", "resets", "silent_connections"];
    let shown = |metrics: &Metrics| {
        rare.map(|name| metrics.get(&format!("tracer_pod_{name}_total"), &client.labels()))
    };
    assert_eq!(shown(&metrics), [None; 3], "of {rare:?}");
    // All of them once an attempt has failed.
    let refused = [Attempt::new(
        scene.port(Family::V4, CLOSED),
        Means::Polled,
        PATIENCE,
    )];
    let ended = run(&client.netns, &refused, FAST);
    let mut tally = tally;
    tally.join(&Tally::of(&ended));
    assert_eq!(tally.count("refused"), 1, "the lab failed");
    eventually(Duration::from_secs(5), || {
        compare(&scene.agent.metrics(), client.labels(), &tally)
    });
    assert_eq!(shown(&scene.agent.metrics()), [Some(0.0); 3], "of {rare:?}");
    tally
}

/// All but established ÷ all, over the window.
fn the_ratio_is_failures_by_attempts(scene: &Scene, client: &Pod, idle: &Pod, tally: &mut Tally) {
    let [open, closed] = [OPEN, CLOSED].map(|port| scene.port(Family::V4, port));
    let attempt = |to| Attempt::new(to, Means::Polled, PATIENCE);
    let attempts = [vec![attempt(open); 14], vec![attempt(closed); 4]].concat();
    tally.join(&Tally::of(&run(&client.netns, &attempts, FAST)));
    assert_eq!(
        (tally.count("established"), tally.count("refused")),
        (15, 5),
        "the lab failed"
    );
    let ratio = "tracer_pod_failure_ratio";
    eventually(Duration::from_secs(5), || {
        let metrics = scene.agent.metrics();
        let labels = [&client.labels()[..], &[("signal", "connect")]].concat();
        let shown = metrics.get(ratio, &labels);
        ensure(shown.is_some_and(|r| (r - 0.25).abs() < 1e-9), || {
            format!("the client's is {shown:?}")
        })?;
        let node = metrics.get("tracer_node_failure_ratio", &[("signal", "connect")]);
        // The lab itself asks the agent meanwhile.
        ensure(node.is_some_and(|r| r > 0.0 && r <= 0.25), || {
            format!("the node's is {node:?}")
        })
    });
    let labels = [&idle.labels()[..], &[("signal", "connect")]].concat();
    assert_eq!(
        scene.agent.metrics().get(ratio, &labels),
        None,
        "no attempts"
    );
}

/// The kernel's own verdict, after all its SYNs.
fn an_attempt_that_the_kernel_gives_up_is_a_timeout(scene: &mut Scene, client: &Pod) {
    client.netns.sysctl("ipv4/tcp_syn_retries", "1");
    let mut attempts = Vec::new();
    for family in Family::ALL {
        for means in [Means::Polled, Means::Blocking] {
            attempts.push(Attempt::endless(scene.port(family, DROPPED), means));
        }
    }
    let ended = run(&client.netns, &attempts, FAST);
    let tally = Tally::of(&ended);
    assert_eq!(tally.count("timeout"), 4, "the lab failed: {ended:?}");
    let took = ended.iter().map(|one| one.took).min();
    assert!(
        took > Some(Duration::from_secs(1)),
        "the lab failed: {took:?}"
    );
    scene.expect_events(client, &ended);
    scene.check(&[(client, &tally)]);
    let repeated = scene.agent.metrics().count(RETRANSMITS, &client.labels());
    assert_eq!(repeated, 0, "a repeated SYN is no retransmission");
}

/// The pod's own addresses, by the loopback device.
fn loopback_connects_count_for_the_pod(scene: &mut Scene, client: &Pod) {
    let own = Family::ALL.map(|family| client.address(family));
    let local = ["127.0.0.1", "::1"].map(|text| text.parse().expect("an address"));
    let mut addresses: Vec<SocketAddr> = own
        .into_iter()
        .chain(local)
        .map(|address| SocketAddr::new(address, OPEN))
        .collect();
    let _server = tests::tcp::Server::start(&client.netns, &addresses, tests::tcp::Manner::Close);
    let attempts = by_all_means(&addresses, PATIENCE);
    let mut ended = run(&client.netns, &attempts, FAST);
    for address in &mut addresses {
        address.set_port(CLOSED);
    }
    ended.extend(run(
        &client.netns,
        &by_all_means(&addresses, PATIENCE),
        FAST,
    ));
    let tally = Tally::of(&ended);
    assert_eq!(
        (tally.count("established"), tally.count("refused")),
        (10, 10),
        "the lab failed: {ended:?}"
    );
    scene.expect_events(client, &ended);
    scene.check(&[(client, &tally)]);
}

#[test]
fn every_result_of_a_bridged_pod_is_what_the_client_saw() {
    let (mut scene, [client]) = Scene::new(Wiring::Bridged, ["client"]);
    let tally = every_way(&mut scene, &client);
    scene.settle(&[(&client, &tally)]);
}
