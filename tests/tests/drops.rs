//! Hook `drops`: packets dropped for a reason that means failure, and whose they were.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tests::netns::Pod;
use tests::nft::Rules;
use tests::pod_file::{Listed, Pods};
use tests::router::Wiring;
use tests::snmp::no_ports;
use tests::tcp::scene::{CLOSED, prepare};
use tests::tcp::{Attempt, Means, Scene, run};
use tests::unresolved::NeighbourTimeout;
use tests::wait::ensure;
use tests::{Agent, Family, Metrics, eventually};

pub const SOON: Duration = Duration::from_secs(5);
const POD: &str = "tracer_pod_drops_total";
const NODE: &str = "tracer_node_drops_total";

pub fn dropped(metrics: &Metrics, pod: &Pod, reason: &str) -> u64 {
    let labels = [&pod.labels()[..], &[("reason", reason)]].concat();
    metrics.count(POD, &labels)
}

/// Datagrams from one socket of the pod, one to each.
pub fn send(pod: &Pod, to: &[SocketAddr]) {
    pod.netns.run(|| {
        for to in to {
            let any: IpAddr = if to.is_ipv4() {
                [0; 4].into()
            } else {
                [0; 16].into()
            };
            let socket = UdpSocket::bind((any, 0)).expect("a port is free");
            socket
                .send_to(b"anybody there?", to)
                .expect("it can be sent");
        }
    });
}

/// Waits until each pod has so many drops for a reason, and the node is the sum of all pods.
fn await_drops(agent: &Agent, expected: &[(&Pod, &str, u64)]) {
    eventually(SOON, || {
        let metrics = agent.metrics();
        for (pod, reason, count) in expected {
            let shown = dropped(&metrics, pod, reason);
            ensure(shown == *count, || {
                let name = pod.netns.name();
                format!("{name} has {shown} {reason}, not {count}")
            })?;
        }
        let held = metrics.count("tracer_unattributed_pending", &[("hook", "drops")]);
        let mut more = 0;
        for (labels, _) in metrics.matching(NODE, &[]) {
            let reason = [("reason", labels["reason"].as_str())];
            let [node, pods] = [NODE, POD].map(|name| metrics.count(name, &reason));
            ensure(node >= pods, || {
                format!("{reason:?}: node {node}, pods {pods}")
            })?;
            more += node - pods;
        }
        ensure(more <= held, || {
            format!("the node has {more} drops more than its pods, {held} held back")
        })
    });
}

/// UDP to where nobody is, on the pod's own segment and behind the node: the application hears
/// nothing, and the drops are its pod's.
fn datagrams_to_an_absent_host_count_for_the_sender(scene: &mut Scene, few: &Pod, many: &Pod) {
    let _timeouts = [
        NeighbourTimeout::start(&few.netns, "eth0"),
        NeighbourTimeout::start(&many.netns, "eth0"),
        NeighbourTimeout::start(&scene.node.router, &scene.node.far.link()),
    ];
    // The neighbour's queue has room for all.
    let beyond = |n: u16| SocketAddr::new(scene.nobody(Family::V4, n).ip(), 9);
    let own = |pod: &Pod, n: u16| SocketAddr::new(pod.neighbour(Family::V4, 2000 + n), 9);
    let mut sent = Vec::new();
    for (pod, from, count) in [(few, 0, 5), (many, 100, 30)] {
        let there: Vec<SocketAddr> = (from..from + count).map(beyond).collect();
        send(pod, &there);
        let here: Vec<SocketAddr> = (0..count / 5).map(|n| own(pod, n)).collect();
        send(pod, &here);
        sent.push((pod, "neigh_failed", u64::from(count + count / 5)));
    }
    await_drops(&scene.agent, &sent);
    let to = beyond(3).to_string();
    let event = scene.events.wait(SOON, |event| {
        event.is("drop", few.netns.name()) && event.text("destination") == to
    });
    let shown = &event.json;
    let source: SocketAddr = event.text("source").parse().expect("an address and a port");
    assert_eq!(shown["reason"], "neigh_failed", "{shown}");
    assert_eq!(source.ip(), few.address(Family::V4), "{shown}");
    assert!(source.port() >= 1024, "{shown}");
    let protocol = event.text("protocol").to_lowercase();
    assert_eq!(protocol, "udp", "{shown}");
    assert_eq!(shown["device"], scene.node.far.link(), "{shown}");
}

/// Each case has its own pod.
#[test]
fn dropped_requests_replies_and_fragments_count_for_the_client() {
    let names = [
        "sender", "refused", "idle", "receiver", "caller", "few", "many",
    ];
    let (mut scene, [sender, refused, idle, receiver, caller, few, many]) =
        Scene::new(Wiring::Routed, names);
    // First, because it also checks the node's total.
    a_datagram_in_fragments_is_one_drop(&scene, &sender);
    packets_to_a_closed_port_count_for_the_sender(&scene, &refused, &idle);
    dropped_reply_fragments_count_for_the_client(&scene, &receiver);
    replies_dropped_by_netfilter_count_for_the_client(&scene, &caller);
    datagrams_to_an_absent_host_count_for_the_sender(&mut scene, &few, &many);
    scene.agent.stop_cleanly();
}

/// An answer that is dropped on its way is the drop of who asked.
fn replies_dropped_by_netfilter_count_for_the_client(scene: &Scene, client: &Pod) {
    // The answers to SYNs.
    let rules = Rules::drop(
        &scene.node.router,
        "forward",
        "tcp sport 80 tcp flags syn,ack / syn,ack",
    );
    let attempts = Family::ALL.map(|family| {
        let to = scene.port(family, tests::tcp::scene::OPEN);
        Attempt::new(to, Means::Polled, Duration::from_millis(1500))
    });
    let ended = run(&client.netns, &attempts, 100);
    assert!(
        ended.iter().all(|one| one.result == "timeout"),
        "the lab failed: {ended:?}"
    );
    eventually(SOON, || {
        let before = rules.hits();
        let shown = dropped(&scene.agent.metrics(), client, "netfilter_drop");
        let after = rules.hits();
        ensure(before >= 4 && (before..=after).contains(&shown), || {
            format!("{shown} of {before} to {after}")
        })
    });
    let served = dropped(&scene.agent.metrics(), &scene.node.far, "netfilter_drop");
    assert_eq!(served, 0, "the server's");
}

/// So are the fragments of one, of which only the first says its ports.
fn dropped_reply_fragments_count_for_the_client(scene: &Scene, client: &Pod) {
    // A node that tracks connections puts fragments together, and takes the whole apart again at its end.
    let router = &scene.node.router;
    let _tracking = Rules::load(
        router,
        " chain track { type filter hook forward priority 0; ct state invalid drop; }",
    );
    let later = ["ip frag-off & 0x1fff != 0", "frag frag-off != 0"];
    let rules = Rules::drop_at(router, &client.link(), &later);
    let far = &scene.node.far;
    for family in Family::ALL {
        let listen = |pod: &Pod| {
            let at = (pod.address(family), 0);
            pod.netns.udp(at)
        };
        let [asks, answers] = [client, far].map(listen);
        answers.set_read_timeout(Some(SOON)).expect("a time is set");
        let to = answers.local_addr().expect("it is bound");
        asks.send_to(b"how much?", to).expect("it can be sent");
        let (_, from) = answers.recv_from(&mut [0; 16]).expect("it is asked");
        answers.send_to(&[0; 4000], from).expect("it can be sent");
    }
    // Of each answer the second of three: a kernel that cannot send one does not try the next.
    rules.await_hits(2);
    await_drops(
        &scene.agent,
        &[(client, "netfilter_drop", 2), (far, "netfilter_drop", 0)],
    );
}

/// The node puts it together before it drops it.
fn a_datagram_in_fragments_is_one_drop(scene: &Scene, client: &Pod) {
    const PORT: u16 = 4444;
    let rules = Rules::load(
        &scene.node.router,
        " chain refuse { type filter hook forward priority 0; ct state invalid drop; \
         udp dport 4444 counter name hit drop; }",
    );
    for family in Family::ALL {
        let from = (client.address(family), 0);
        let to = (scene.node.far.address(family), PORT);
        client.netns.run(|| {
            let socket = UdpSocket::bind(from).expect("a port is free");
            socket.send_to(&[0; 4000], to).expect("it can be sent");
        });
    }
    rules.await_hits(2);
    await_drops(
        &scene.agent,
        &[
            (client, "netfilter_drop", 2),
            (&scene.node.far, "netfilter_drop", 0),
        ],
    );
    let metrics = scene.agent.metrics();
    let node = metrics.count("tracer_node_drops_total", &[("reason", "netfilter_drop")]);
    assert_eq!(node, 2);
}

/// What comes to a port where nobody listens is a drop of who sent it.
fn packets_to_a_closed_port_count_for_the_sender(scene: &Scene, client: &Pod, idle: &Pod) {
    let mut expected = 0;
    for family in Family::ALL {
        let to = scene.port(family, CLOSED);
        send(client, &[to; 6]);
        let attempts = [Attempt::new(to, Means::Polled, SOON)].repeat(3);
        let ended = run(&client.netns, &attempts, 100);
        assert!(
            ended.iter().all(|one| one.result == "refused"),
            "the lab failed: {ended:?}"
        );
        expected += 9;
    }
    await_drops(
        &scene.agent,
        &[
            (client, "no_socket", expected),
            (idle, "no_socket", 0),
            (&scene.node.far, "no_socket", 0),
        ],
    );
}

/// Waits until these pods of the pod file have this many drops for lack of a socket.
fn await_without_socket(agent: &Agent, expected: &[(&Pod, u64)]) {
    eventually(SOON, || {
        let metrics = agent.metrics();
        for (pod, count) in expected {
            let labels = [("namespace", "shop"), ("pod", pod.netns.name())];
            let labels = [&labels[..], &[("reason", "no_socket")]].concat();
            let shown = metrics.count(POD, &labels);
            ensure(shown == *count, || {
                format!("{} has {shown}, not {count}", pod.netns.name())
            })?;
        }
        Ok::<_, String>(())
    });
}

/// A reply that arrives after the client has closed its port is the client's drop.
#[test]
fn late_replies_count_as_drops_of_the_client() {
    let (node, [client]) = prepare(Wiring::Routed, ["client"]);
    let (client, server) = (&client, &node.far);
    let listed = |pod: &Pod| Listed::in_netns(pod.netns.name(), &pod.netns, pod.addresses());
    let file = Pods::of([client, server].map(listed));
    let agent = Agent::start(&["--pods", &file.argument()]);
    for family in Family::ALL {
        let at = (server.address(family), 4000);
        let serving = server.netns.udp(at);
        serving.set_read_timeout(Some(SOON)).expect("a time is set");
        send(client, &[SocketAddr::from(at); 50]);
        for _ in 0..50 {
            let (_, from) = serving.recv_from(&mut [0; 64]).expect("it is asked");
            serving.send_to(b"here", from).expect("it can be sent");
        }
    }
    eventually(SOON, || {
        // Over IPv4.
        let late = no_ports(&client.netns);
        ensure(late == 50, || {
            format!("the lab failed: {late} came too late")
        })
    });
    await_without_socket(&agent, &[(client, 100), (server, 0)]);
    agent.stop_cleanly();
}

/// The real drops come last, so the counters are complete when they show them.
#[test]
fn answered_pings_and_questions_about_routes_are_no_drops() {
    let (scene, [client]) = Scene::new(Wiring::Routed, ["client"]);
    let (router, far) = (&scene.node.router, &scene.node.far);
    let succeeds = |program: &Path, words: String| {
        let output = Command::new(program).args(words.split(' ')).output();
        output.expect("it is installed").status.success()
    };
    router.ip("route add prohibit 198.51.100.1");
    for to in ["198.51.100.1", "198.51.100.2"] {
        let (from, link) = (client.address(Family::V4), client.link());
        let question = format!("route get {to} from {from} iif {link}");
        assert!(
            !router.run(|| succeeds(Path::new("ip"), question)),
            "the lab failed"
        );
    }
    for family in Family::ALL {
        let ping = format!("ping -c 1 -W 5 {}", far.address(family));
        assert!(
            client
                .netns
                .run(|| succeeds(&tests::unpacked::busybox(), ping)),
            "the lab failed"
        );
    }
    send(
        &client,
        &[
            ([198, 51, 100, 1], 9).into(),
            scene.port(Family::V4, CLOSED),
        ],
    );
    let expected = ["ip_innoroutes", "no_socket"].map(|reason| (&client, reason, 1));
    await_drops(&scene.agent, &expected);
    for (_, reason, count) in expected {
        assert_eq!(
            scene.agent.metrics().count(NODE, &[("reason", reason)]),
            count,
            "{reason}"
        );
    }
    scene.agent.stop_cleanly();
}
