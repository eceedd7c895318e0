//! Hook `tcp`: resets and retransmissions of established connections.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use tests::netns::{Netns, Pod};
use tests::nft::Rules;
use tests::point::within;
use tests::router::Wiring;
use tests::tcp::client::Means;
use tests::tcp::server::reset;
use tests::tcp::truth::{PEERS, RESETS, RETRANSMITS};
use tests::tcp::{Attempt, Manner, Scene, Server, Tally, kernel};
use tests::unseen::Unseen;
use tests::wait::{await_eq, ensure};
use tests::{Agent, Family, eventually};

pub const SOON: Duration = Duration::from_secs(5);

/// Connections of a pod to a server that holds them, and the server's ends.
pub fn connected(
    scene: &Scene,
    pod: &Pod,
    to: SocketAddr,
    means: Means,
    count: usize,
) -> (Vec<TcpStream>, Vec<TcpStream>) {
    let server = Server::start(&scene.node.far.netns, &[to], Manner::Hold);
    let attempt = Attempt::endless(to, means);
    let streams: Vec<TcpStream> = pod.netns.run(|| {
        (0..count)
            .map(|_| {
                let socket = attempt.socket();
                // What does not block is under way then, and waited for below.
                let _ = rustix::net::connect(&socket, &attempt.destination());
                TcpStream::from(socket)
            })
            .collect()
    });
    for stream in &streams {
        stream.set_nonblocking(false).expect("sockets can be set");
        eventually(SOON, || stream.peer_addr().map(|_| ()));
    }
    await_eq(SOON, || server.accepted(), count as u64);
    let ends = server.take();
    (streams, ends)
}

pub fn count(agent: &Agent, name: &str, pod: &Pod) -> u64 {
    agent.metrics_named(name).count(name, &pod.labels())
}

fn resets(netns: &Netns) -> u64 {
    kernel::Statistics::of(netns).established_resets
}

#[test]
fn peer_resets_count_for_the_pod_that_receives_them() {
    let (mut scene, [client]) = Scene::new(Wiring::Routed, ["client"]);
    let far = scene.node.far.clone();
    let mut opened = 0;
    for (family, means, port) in [
        (Family::V4, Means::Polled, 4000),
        (Family::V6, Means::Polled, 4000),
        (Family::V4, Means::Mapped, 4001),
    ] {
        let to = scene.port(family, port);
        let before = (resets(&client.netns), resets(&far.netns));
        let counted = [&client, &far].map(|pod| count(&scene.agent, RESETS, pod));

        // By the server: in the middle, and behind a good-bye.
        let (streams, ends) = connected(&scene, &client, to, means, 6);
        let source = streams[0].local_addr().expect("it has an address");
        let source = SocketAddr::new(source.ip().to_canonical(), source.port());
        for end in ends {
            let from = end.peer_addr().expect("it has a peer");
            if from.port() % 2 == 1 {
                end.shutdown(std::net::Shutdown::Write).expect("it is open");
            }
            reset(end);
        }
        eventually(SOON, || {
            let lost = resets(&client.netns) - before.0;
            ensure(lost == 6, || format!("the lab failed: {lost} resets"))
        });
        scene
            .agent
            .await_count(SOON, RESETS, &client.labels(), counted[0] + 6);
        assert_eq!(count(&scene.agent, RESETS, &far), counted[1], "who resets");
        let event = scene.events.find(SOON, |event| {
            event.is("connect_failure", client.netns.name())
                && event.text("result") == "reset"
                && event.text("source") == source.to_string()
                && event.text("destination") == to.to_string()
        });
        assert!(event.is_some(), "no event of {source} to {to}");
        drop(streams);

        // By the client.
        let (streams, ends) = connected(&scene, &client, to, means, 4);
        streams.into_iter().for_each(reset);
        scene
            .agent
            .await_count(SOON, RESETS, &far.labels(), counted[1] + 4);
        assert_eq!(
            count(&scene.agent, RESETS, &client),
            counted[0] + 6,
            "who resets"
        );
        drop(ends);
        opened += 10;
    }
    // To be reset is no new attempt.
    let mut tally = Tally::default();
    tally.add("established", opened);
    scene.settle(&[(&client, &tally)]);
}

/// One side's segments of data are lost on the node for a while.
#[test]
fn segments_sent_again_are_counted_as_the_kernel_does() {
    // The timers of several connections may interrupt who is not traced, at once.
    let unseen = Unseen::watch(&[("tcp/tcp_retransmit_skb", "0")]);
    let (scene, [client, other]) = Scene::new(Wiring::Routed, ["client", "other"]);
    let far = scene.node.far.clone();
    for family in Family::ALL {
        let to = scene.port(family, 4000);
        let (mut writers, mut readers) = connected(&scene, &client, to, Means::Polled, 3);
        let (mut quiet, mut quiet_ends) =
            connected(&scene, &other, scene.port(family, 4001), Means::Polled, 3);
        let address = far.address(family);
        let ip = if family == Family::V4 { "ip" } else { "ip6" };
        for direction in ["daddr", "saddr"] {
            let port = if direction == "daddr" {
                "dport"
            } else {
                "sport"
            };
            let rules = Rules::drop(
                &scene.node.router,
                "forward",
                &format!("{ip} {direction} {address} tcp {port} 4000"),
            );
            for stream in &mut writers {
                stream.write_all(&[1; 100]).expect("it is open");
            }
            let lost = eventually(SOON, || {
                let lost = rules.hits();
                ensure(lost >= 9, || format!("{lost} lost")).map(|()| lost)
            });
            drop(rules);
            for stream in &mut readers {
                stream.read_exact(&mut [0; 100]).expect("it comes at last");
            }
            assert!(lost >= 9, "the lab failed");
            std::mem::swap(&mut writers, &mut readers);
        }
        // As much, and nothing is lost.
        for stream in &mut quiet {
            stream.write_all(&[1; 100]).expect("it is open");
        }
        for stream in &mut quiet_ends {
            stream.read_exact(&mut [0; 100]).expect("it comes");
        }
    }
    for pod in [&client, &other, &far] {
        let sent = eventually(SOON, || {
            let sent = kernel::Statistics::of(&pod.netns).data_retransmitted();
            let shown = count(&scene.agent, RETRANSMITS, pod);
            within(shown, sent, || unseen.count())
                .map(|()| sent)
                .map_err(|why| format!("{RETRANSMITS} of {}: {why}", pod.netns.name()))
        });
        let expected = if pod.netns.name() == other.netns.name() {
            sent == 0
        } else {
            sent >= 12
        };
        assert!(expected, "the lab failed: {sent} by {}", pod.netns.name());
    }
    // Towards whom.
    eventually(SOON, || {
        let metrics = scene.agent.metrics();
        let towards = Family::ALL.map(|family| {
            let peer = far.address(family).to_string();
            metrics.count(PEERS, &[("peer", &peer), ("kind", "retransmit")])
        });
        let sent =
            [&client, &other].map(|pod| kernel::Statistics::of(&pod.netns).data_retransmitted());
        within(towards.iter().sum(), sent.iter().sum(), || unseen.count())
            .map_err(|why| format!("retransmissions towards the far pod: {why}"))
    });
    assert_eq!(scene.dead(), [], "it answered");
    scene.agent.stop_cleanly();
}
