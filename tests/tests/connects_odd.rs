//! Hook `tcp`: attempts that are unlike the usual ones: each is one attempt, with its own end.

use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{bind, connect, connect_unspec};
use tests::netns::Pod;
use tests::nft::Rules;
use tests::router::Wiring;
use tests::tcp::scene::{CLOSED, DROPPED, OPEN, PATIENCE, prepare};
use tests::tcp::{Attempt, Means, Scene, Tally, kernel, run};
use tests::{Family, eventually};

/// A socket on its way to a destination that says nothing.
fn under_way(pod: &Pod, to: SocketAddr) -> OwnedFd {
    let attempt = Attempt::endless(to, Means::Polled);
    pod.netns.run(|| {
        let socket = attempt.socket();
        assert_eq!(connect(&socket, &to), Err(Errno::INPROGRESS), "to {to}");
        socket
    })
}

fn tally(counts: &[(&'static str, u64)]) -> Tally {
    let mut tally = Tally::default();
    for (result, count) in counts {
        tally.add(result, *count);
    }
    tally
}

/// Ground truth: the pod's sockets that went to SYN-SENT.
fn assert_opened(pod: &Pod, expected: u64) {
    let opened = kernel::Statistics::of(&pod.netns).active_opens;
    assert_eq!(opened, expected, "the lab failed");
}

/// Each case has its own pod.
#[test]
fn unusual_connects_are_one_attempt_each() {
    let names = ["early", "reused", "multipath", "one", "two"];
    let (node, [early, reused, multipath, one, two]) = prepare(Wiring::Routed, names);

    // An attempt that began before the agent counts when it ends.
    let silence = Rules::drop(&node.router, "forward", &format!("tcp dport {DROPPED}"));
    let silent = Family::ALL.map(|family| SocketAddr::new(node.far.address(family), DROPPED));
    let sockets = silent.map(|to| under_way(&early, to));
    let mut scene = Scene::begin(node, &[]);
    drop((sockets, silence));
    scene.check(&[(&early, &tally(&[("timeout", 2)]))]);

    a_socket_used_again_is_an_attempt_each_time(&mut scene, &reused);
    multipath_is_one_attempt(&mut scene, &multipath);
    simultaneous_open_is_established_on_both_sides(&mut scene, &one, &two);
    scene.settle(&[]);
}

/// One socket, connected again and again.
fn a_socket_used_again_is_an_attempt_each_time(scene: &mut Scene, client: &Pod) {
    for family in Family::ALL {
        let [closed, silent, open] = [CLOSED, DROPPED, OPEN].map(|port| scene.port(family, port));
        client.netns.run(|| {
            let socket = Attempt::endless(closed, Means::Blocking).socket();
            for _ in 0..3 {
                assert_eq!(connect(&socket, &closed), Err(Errno::CONNREFUSED));
            }
            assert_eq!(connect(&socket, &open), Ok(()));
            connect_unspec(&socket).expect("it can be disconnected");
            assert_eq!(connect(&socket, &open), Ok(()));

            // Given up without being closed.
            let socket = Attempt::endless(silent, Means::Polled).socket();
            for _ in 0..3 {
                assert_eq!(connect(&socket, &silent), Err(Errno::INPROGRESS));
                connect_unspec(&socket).expect("it can be disconnected");
            }
        });
    }
    assert_opened(client, 16);
    let tally = tally(&[("refused", 6), ("established", 4), ("timeout", 6)]);
    scene.check(&[(client, &tally)]);
}

/// Two ends that call each other at once: each called, and each was answered.
fn simultaneous_open_is_established_on_both_sides(scene: &mut Scene, one: &Pod, two: &Pod) {
    const PORT: u16 = 4000;
    let mut met = 0;
    for family in Family::ALL {
        let ends = [one, two].map(|pod| SocketAddr::new(pod.address(family), PORT));
        // Their SYNs are to cross: the node holds the first back until both are under way.
        let rules = Rules::drop(
            &scene.node.router,
            "forward",
            &format!("tcp sport {PORT} tcp dport {PORT}"),
        );
        let open = |pod: &Pod, own: SocketAddr, to: SocketAddr| {
            pod.netns.run(|| {
                let socket = Attempt::endless(to, Means::Polled).socket();
                bind(&socket, &own).expect("the port is free");
                assert_eq!(connect(&socket, &to), Err(Errno::INPROGRESS));
                socket
            })
        };
        let sockets = [open(one, ends[0], ends[1]), open(two, ends[1], ends[0])];
        // Now they are sent again.
        drop(rules);
        for socket in &sockets {
            eventually(Duration::from_secs(15), || {
                rustix::net::getpeername(socket).map(|_| ())
            });
        }
        met += 1;
        // No good-bye that the other end would take for a reset.
        drop(sockets);
    }
    assert_opened(one, met);
    assert_opened(two, met);
    let tally = tally(&[("established", met)]);
    scene.check(&[(one, &tally), (two, &tally)]);
}

/// Multipath TCP is two sockets, one within the other, and one attempt to the program; the other end
/// may speak it or not.
fn multipath_is_one_attempt(scene: &mut Scene, client: &Pod) {
    // Some kernels start each network namespace with it switched off.
    for netns in [&client.netns, &scene.node.far.netns] {
        netns.sysctl("mptcp/enabled", "1");
    }
    let mut ended = Vec::new();
    for family in Family::ALL {
        let destinations = [
            (scene.port(family, OPEN), PATIENCE),
            (scene.port(family, CLOSED), PATIENCE),
            (scene.port(family, DROPPED), Duration::from_millis(300)),
        ];
        for (to, patience) in destinations {
            let attempt = Attempt::new(to, Means::Multipath, patience);
            ended.extend(run(&client.netns, &[attempt], 1));
        }
        // Both ends.
        let to = scene.port(family, 4090);
        let listener = scene.node.far.netns.run(|| {
            let socket = Attempt::endless(to, Means::Multipath).socket();
            bind(&socket, &to).expect("the port is free");
            rustix::net::listen(&socket, 8).expect("it can listen");
            TcpListener::from(socket)
        });
        let attempt = Attempt::new(to, Means::Multipath, PATIENCE);
        ended.extend(run(&client.netns, &[attempt], 1));
        drop(listener);
    }
    let saw = Tally::of(&ended);
    let expected = tally(&[("established", 4), ("refused", 2), ("timeout", 2)]);
    assert_eq!(saw, expected, "the lab failed: {ended:?}");
    let capable = kernel::extended_multipath(&client.netns, "MPCapableSYNTX");
    assert!(
        capable >= 8,
        "the lab failed: {capable} asked for multipath"
    );
    scene.check(&[(client, &saw)]);
}
