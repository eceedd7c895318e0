//! `tracer why` looks at the pod that refuses or leaves its clients waiting.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::process::Command;
use std::thread;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketType, sockopt};
use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};
use serde_json::Value;
use tests::eventually;
use tests::field::apps::{Call, LONG, REFUSED, SHORT, Seen, TIMEOUT};
use tests::field::causes::{
    ACCEPT_QUEUE, CLOSED_PORT, LOOPBACK, OTHER_BINDING, OUT_OF_FILES, PROCESS_STOPPED,
    STOPPED_LISTENING, UNREAD, failed,
};
use tests::field::{Case, Host, replay};
use tests::process::{Reaped, run, tracer};
use tests::tcp::kernel::extended;
use tests::wait::ensure;

fn listen_at(host: &Host, address: IpAddr, port: u16) -> OwnedFd {
    let family = if address.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let flags = rustix::net::SocketFlags::CLOEXEC;
    let socket = host
        .netns
        .run(|| rustix::net::socket_with(family, SocketType::STREAM, flags, None))
        .expect("there is a socket");
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, true).expect("it is not bound yet");
    }
    rustix::net::bind(&socket, &SocketAddr::new(address, port)).expect("the port is free");
    rustix::net::listen(&socket, 64).expect("it can listen");
    socket
}

fn loopback(case: &Case) -> IpAddr {
    case.pick(Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into())
}

/// A process of the pod that has nothing but this socket.
fn holder(host: &Host, socket: Option<TcpListener>) -> Reaped {
    let mut sleep = Command::new("sleep");
    if let Some(socket) = socket {
        sleep.stdin(OwnedFd::from(socket));
    }
    host.netns
        .run(|| Reaped(sleep.arg("600").spawn().expect("sleep runs")))
}

/// Another port on loopback that nobody calls is no cause.
#[test]
fn a_listener_on_loopback_or_in_the_other_family_is_named() {
    replay(
        ["cart", "inward", "web", "single", "jobs", "empty"],
        |case, [cart, inward, web, single, jobs, empty]| {
            let other_family =
                case.pick(Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into());
            let _listeners = [
                listen_at(inward, loopback(case), 80),
                listen_at(single, other_family, 80),
                listen_at(empty, loopback(case), 9000),
            ];
            let (_rules, service) = case.service(80, &[inward]);
            let call = |count| {
                cart.call(count, service, REFUSED);
                web.call(count, single.at(80), REFUSED);
                jobs.call(count, empty.at(80), REFUSED);
            };
            call(8);
            let calls = || call(1);
            let bound = SocketAddr::new(loopback(case), 80).to_string();
            case.expect_after(cart, &[LOOPBACK, &inward.name, &bound], calls);
            case.expect_after(
                web,
                &[OTHER_BINDING, case.pick("over ipv6 only", "over ipv4 only")],
                calls,
            );
            case.expect(jobs, &[CLOSED_PORT, "no tcp port that they could reach"]);
            case.expect(inward, &[LOOPBACK]);
            case.save_recording("wrong-bindings");
            check_look(case, jobs);
        },
    );
}

/// A look needs no failure: nobody has called these ports.
fn check_look(case: &Case, db: &Host) {
    let _listener = db.listen(5432, 8);
    let look = |targets: &[String]| {
        let agent = ["look", "--agent", &case.agent.address()];
        run(tracer().args(agent).args(targets), Duration::from_secs(20))
    };
    let ended = look(&[db.at(5432).to_string(), db.at(7).to_string()]);
    let facts: Value = serde_json::from_str(&ended.stdout).expect("it prints JSON");
    let closed = facts["closed_ports"]
        .as_array()
        .expect("one port is closed");
    assert_eq!(closed.len(), 1, "{facts:#}");
    assert_eq!(closed[0]["address"], db.at(7).to_string(), "{facts:#}");
    assert!(
        facts["looks"][0]["holder"].to_string().contains(&db.name),
        "{facts:#}"
    );

    let too_many: Vec<String> = (1..=33).map(|port| db.at(port).to_string()).collect();
    for (targets, words) in [
        (too_many, "at most 32"),
        (vec!["/etc/shadow".into()], "ADDRESS:PORT"),
    ] {
        let ended = look(&targets);
        assert!(
            ended.status.code() == Some(2) && ended.stderr.contains(words),
            "{ended:#?}"
        );
    }
}

#[test]
fn a_shutdown_and_a_crash_get_different_words() {
    replay(
        ["cart", "old", "web", "killed"],
        |case, [cart, old, web, killed]| {
            let (_rules, service) = case.service(80, &[old]);
            let (server, process) = (old.serve(80), holder(killed, Some(killed.listen(80, 8))));
            cart.call(2, service, Seen::Answer);
            drop(web.hold(1, killed.at(80)));
            drop((server, process));
            let calls = || {
                cart.call(12, service, REFUSED);
                web.call(12, killed.at(80), REFUSED);
            };
            case.expect_after(
                cart,
                &[
                    STOPPED_LISTENING,
                    &old.name,
                    "closed the listener",
                    "went on sending calls there",
                ],
                calls,
            );
            case.expect_after(web, &[STOPPED_LISTENING, "killed (sigkill)"], calls);
            case.expect_not(web, "went on sending calls there");
        },
    );
}

/// A stopped process that does not have the socket is not blamed.
#[test]
fn a_stopped_process_a_blocked_one_and_one_without_file_descriptors_get_different_causes() {
    replay(
        ["cart", "stopped", "web", "full", "jobs", "blocked"],
        |case, [cart, stopped, web, full, jobs, blocked]| {
            let [stopped_one, full_one, _blocked] =
                [&*stopped, full, blocked].map(|pod| holder(pod, Some(pod.listen(80, 512))));
            let bystander = holder(blocked, None);
            stopped_one.signal(Signal::STOP);
            bystander.signal(Signal::STOP);
            let calls = || {
                for (client, server) in [(&*cart, &*stopped), (web, full), (jobs, blocked)] {
                    client.call(3, server.at(80), Seen::NoAnswer);
                }
            };
            calls();
            let limit = Rlimit {
                current: Some(3),
                maximum: Some(3),
            };
            prlimit(Some(Pid::from_child(&full_one.0)), Resource::Nofile, limit)
                .expect("it can be lowered");
            case.expect_after(
                cart,
                &[PROCESS_STOPPED, "\"sleep\"", "in the accept queue"],
                calls,
            );
            case.expect_after(web, &[OUT_OF_FILES, "limit of 3 open files"], calls);
            case.expect_after(jobs, &[UNREAD, "in the accept queue"], calls);
            case.fix(cart, &format!("kill -CONT {}", stopped_one.0.id()));
        },
    );
}

/// Each case has its own pods.
#[test]
fn full_accept_queues_are_counted_and_named() {
    replay(
        ["web", "api", "cart", "stuck", "healthy"],
        |case, [web, api, cart, stuck, healthy]| {
            connects_that_a_full_accept_queue_only_delays_are_explained(case, [web, api]);
            the_backend_with_the_full_accept_queue_is_named(case, [cart, stuck, healthy]);
            case.expect_on_node_after(&[ACCEPT_QUEUE, &stuck.name], || ());
        },
    );
}

fn the_backend_with_the_full_accept_queue_is_named(
    case: &Case,
    [cart, stuck, healthy]: [&Host; 3],
) {
    let _servers = (stuck.listen(8443, 2), healthy.serve(8443));
    let _queued = cart.hold(3, stuck.at(8443));
    let (_rules, service) = case.service(8443, &[stuck, healthy]);
    let seen = cart.at_once(14, || Call::new(service, 2 * SHORT).run());
    assert_eq!(seen.iter().filter(|seen| **seen == TIMEOUT).count(), 7);
    assert!(extended(&stuck.netns, "ListenOverflows") >= 7);
    // The kernel has a drop reason for these only since 6.16, and not for SYNs.
    let labels = [
        ("pod", stuck.netns.name()),
        ("reason", "tcp_listen_overflow"),
    ];
    eventually(LONG, || {
        let truth = extended(&stuck.netns, "ListenOverflows");
        let counted = case.metrics().count("tracer_pod_drops_total", &labels);
        ensure(counted == truth, || {
            format!("{counted} counted, and the kernel had {truth}")
        })
    });
    let port = stuck.at(8443).to_string();
    let queue = "accepts connections too slowly or not at all, and its queue holds 2 connections";
    case.expect(cart, &[ACCEPT_QUEUE, &stuck.name, &port, queue, &failed(7)]);
    case.expect(stuck, &[ACCEPT_QUEUE]);
    case.expect_fine(healthy);
}

fn connects_that_a_full_accept_queue_only_delays_are_explained(
    case: &Case,
    [cart, api]: [&Host; 2],
) {
    let listener = api.listen(80, 1);
    let _queued = cart.hold(2, api.at(80));
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| cart.hold(1, api.at(80)));
        }
        eventually(LONG, || {
            let overflows = extended(&api.netns, "ListenOverflows");
            ensure(overflows >= 8, || format!("{overflows} overflows"))
        });
        rustix::net::listen(&listener, 64).expect("the queue can grow");
    });
    case.expect(cart, &[ACCEPT_QUEUE, "second try", "8 of 10"]);
    case.expect(api, &[ACCEPT_QUEUE]);
}
