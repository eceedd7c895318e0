//! Hook `tcp`: established connections whose peer is silent.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::net::sockopt::set_tcp_user_timeout;
use tests::Family;
use tests::netns::Pod;
use tests::nft::Rules;
use tests::router::Wiring;
use tests::tcp::client::Means;
use tests::tcp::truth::RESETS;
use tests::tcp::{Scene, Tally};
use tests::unseen::{Unseen, has_field};

use crate::connected::{SOON, connected, count};

const RETRANSMISSIONS: (&str, &str) = ("tcp/tcp_retransmit_skb", "dport==4000");
const SILENT: &str = "tracer_pod_silent_connections_total";

/// Panics unless an event reports this connection as silent. The message shows whether the kernel hid the retransmission
/// that causes the event.
fn assert_reported_silent(
    scene: &mut Scene,
    unseen: &Unseen,
    client: &Pod,
    source: SocketAddr,
    to: SocketAddr,
) {
    let event = scene.events.find(SOON, |event| {
        event.is("connect_failure", client.netns.name())
            && event.text("result") == "silent"
            && event.text("source") == source.to_string()
            && event.text("destination") == to.to_string()
    });
    if event.is_none() {
        let mut resent = unseen.all();
        resent.retain(|one| one.source_port() == Some(source.port()));
        panic!("no event of {source} to {to}; its retransmissions: {resent:#?}");
    }
}

/// Each case has its own pod.
#[test]
fn connections_whose_segments_get_no_acknowledgement_are_silent() {
    let (mut scene, [client, blocked]) = Scene::new(Wiring::Routed, ["client", "blocked"]);
    a_connection_whose_peer_vanishes_is_silent(&mut scene, &client);
    connection_whose_retransmissions_fail_locally_is_silent(&mut scene, &blocked);
    scene.agent.stop_cleanly();
}

/// The peer is gone without a word: the connection dies of it, and the attempt it once was stays
/// established.
fn a_connection_whose_peer_vanishes_is_silent(scene: &mut Scene, client: &Pod) {
    let unseen = Unseen::watch(&[RETRANSMISSIONS]);
    for family in Family::ALL {
        let to = scene.port(family, 4000);
        let (mut streams, ends) = connected(scene, client, to, Means::Polled, 2);
        let source = streams[0].local_addr().expect("it has an address");
        let rules = Rules::drop(&scene.node.router, "forward", "tcp dport 4000");
        for stream in &mut streams {
            set_tcp_user_timeout(stream.as_fd(), 1500).expect("option can be set");
            stream.write_all(b"are you there?").expect("it is open");
        }
        for stream in &mut streams {
            let error = stream.read(&mut [0; 9]).expect_err("nobody answers");
            assert_eq!(error.kind(), std::io::ErrorKind::TimedOut, "the lab failed");
        }
        assert_reported_silent(scene, &unseen, client, source, to);
        drop((rules, streams, ends));
    }
    assert_eq!(count(&scene.agent, RESETS, client), 0, "nobody reset");
    let mut tally = Tally::default();
    tally.add("established", 4);
    scene.check(&[(client, &tally)]);
}

/// What a full neighbour table does to a connection, or a rule of the pod's own: nothing is sent again, and nothing
/// comes.
fn connection_whose_retransmissions_fail_locally_is_silent(scene: &mut Scene, client: &Pod) {
    if !has_field("tcp/tcp_retransmit_skb", "err") {
        tests::skip("kernels before 6.17 do not report failed retransmissions");
        return;
    }
    let unseen = Unseen::watch(&[RETRANSMISSIONS]);
    for family in Family::ALL {
        let to = scene.port(family, 4000);
        let (mut streams, ends) = connected(scene, client, to, Means::Polled, 1);
        let source = streams[0].local_addr().expect("it has an address");
        set_tcp_user_timeout(streams[0].as_fd(), 3000).expect("option can be set");
        // It is sent, and lost; from then on nothing leaves.
        let lost = Rules::drop(&scene.node.router, "forward", "tcp dport 4000");
        streams[0].write_all(b"are you there?").expect("it is open");
        let rules = (lost, Rules::drop(&client.netns, "output", "tcp dport 4000"));
        let error = streams[0].read(&mut [0; 9]).expect_err("nobody answers");
        assert_eq!(error.kind(), std::io::ErrorKind::TimedOut, "the lab failed");
        assert_reported_silent(scene, &unseen, client, source, to);
        assert!(
            rules.1.hits() >= 3,
            "the lab failed: {} refused",
            rules.1.hits()
        );
        drop((rules, streams, ends));
    }
    let mut tally = Tally::default();
    tally.add("established", 2);
    scene.check(&[(client, &tally)]);
}

/// Answers each message of so many bytes with as many.
fn echo(listener: TcpListener, bytes: usize) -> JoinHandle<()> {
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            std::thread::spawn(move || serve(stream, bytes));
        }
    })
}

fn serve(mut stream: TcpStream, bytes: usize) {
    let mut message = vec![0; bytes];
    while stream.read_exact(&mut message).is_ok() {
        if stream.write_all(&message).is_err() {
            return;
        }
    }
}

/// An API server that hangs: it takes requests and answers none, and the connection is healthy.
fn a_request_that_nobody_answers_is_silent(scene: &mut Scene, client: &Pod, served: &Pod) {
    let hangs = scene.port(Family::V4, 6443);
    let answers = scene.port(Family::V6, 6443);
    let listener = scene.node.far.netns.listen(answers);
    let _ends_with_the_process = echo(listener, 100);
    let (mut streams, _ends) = connected(scene, client, hangs, Means::Polled, 1);
    let source = streams[0].local_addr().expect("it has an address");
    streams[0].write_all(&[1; 100]).expect("it is open");
    let mut stream = served
        .netns
        .run(|| TcpStream::connect(answers).expect("it answers"));
    let end = Instant::now() + Duration::from_secs(90);
    let told = loop {
        // Who is answered is not told, however often it asks.
        stream.write_all(&[1; 100]).expect("it is open");
        stream.read_exact(&mut [0; 100]).expect("it is answered");
        let found = scene.events.find(Duration::from_millis(500), |event| {
            // The sockets of a test before may live on for a while.
            let pod = event.json["pod"]["name"].as_str().unwrap_or_default();
            event.text("kind") == "connect_failure"
                && event.text("result") == "silent"
                && [client.netns.name(), served.netns.name()].contains(&pod)
        });
        if let Some(event) = found {
            break event;
        }
        assert!(Instant::now() < end, "no event in 90 s");
    };
    let shown = &told.json;
    assert_eq!(shown["pod"]["name"], client.netns.name(), "{shown}");
    assert_eq!(told.text("source"), source.to_string(), "{shown}");
    assert_eq!(told.text("destination"), hangs.to_string(), "{shown}");
    let again = scene.events.find(Duration::from_secs(1), |event| {
        event.is("connect_failure", served.netns.name())
    });
    assert!(again.is_none(), "{again:?}");
}

/// A server hangs, answers, and hangs again on the same connection. The agent must have checked the connection at least once
/// by the end of `meanwhile`, because a request that follows an answer between two checks counts as answered.
fn each_hang_of_a_connection_is_counted(
    scene: &mut Scene,
    client: &Pod,
    meanwhile: impl FnOnce(&mut Scene),
) {
    let to = scene.port(Family::V4, 6443);
    let (mut streams, mut ends) = connected(scene, client, to, Means::Polled, 1);
    let (limit, labels) = (Duration::from_secs(90), client.labels());
    streams[0].write_all(&[1; 100]).expect("it is open");
    scene.agent.await_count(limit, SILENT, &labels, 1);
    ends[0].write_all(&[2]).expect("it is open");
    streams[0].read_exact(&mut [0]).expect("it is answered");
    meanwhile(scene);
    streams[0].write_all(&[1; 100]).expect("it is open");
    scene.agent.await_count(limit, SILENT, &labels, 2);
}

/// Without further events, a verdict would say that the hang is over.
#[test]
fn an_unanswered_request_is_silent_and_reported_again_but_counted_once() {
    let (mut scene, [client, other, served, twice]) =
        Scene::new(Wiring::Routed, ["client", "other", "served", "twice"]);
    let to = scene.port(Family::V4, 6443);
    let (mut streams, mut ends) = connected(&scene, &client, to, Means::Polled, 1);
    // A later request is not counted if it follows an answer between two checks.
    let mut stream = streams.remove(0);
    stream.set_read_timeout(None).expect("option can be set");
    stream.write_all(&[1; 100]).expect("it is open");
    let reader = std::thread::spawn(move || stream.read_exact(&mut [0]));
    each_hang_of_a_connection_is_counted(&mut scene, &twice, |scene| {
        a_request_that_nobody_answers_is_silent(scene, &other, &served);
    });

    let stalled = scene.events.wait(Duration::from_mins(1), |event| {
        event.is("connect_failure", client.netns.name()) && event.text("result") == "stalled"
    });
    let shown = &stalled.json;
    assert!(shown["waited_seconds"].as_f64() >= Some(25.0), "{shown}");
    assert_eq!(count(&scene.agent, SILENT, &client), 1);
    ends[0].write_all(&[2]).expect("it is open");
    reader.join().expect("it ends").expect("it is answered");
    scene.agent.stop_cleanly();
}
