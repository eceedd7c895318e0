//! `tracer why` names a path that loses or delays packets, or leads to the wrong host, and not the paths beside it.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use tests::entries::{know, mac};
use tests::field::apps::{Call, LONG, REFUSED, Seen, answer_until_idle};
use tests::field::causes::{DUPLICATE, LOSSY_PATH, SLOW_PATH};
use tests::field::{Host, replay, replay_over, replay_with, shell};
use tests::wait::ensure;
use tests::{Family, eventually, netns::DEVICE};

#[test]
fn each_of_many_addresses_has_figures_of_its_path() {
    const OTHERS: u16 = 400;
    let names = ["cart", "lossy", "healthy"];
    replay_over(&[Family::V4], names, |case, [cart, lossy, healthy]| {
        healthy.netns.ip("route add local 198.18.0.0/23 dev lo");
        case.node
            .ip(&format!("route add 198.18.0.0/23 via {}", healthy.ip));
        let _servers = (lossy.serve(80), healthy.serve_any(80));
        let _loss = case.lose(lossy, "tcp flags & psh == psh numgen inc mod 5 == 0");
        // They come first, so they would take the lossy path's place.
        for [high, low] in (1..=OTHERS).map(u16::to_be_bytes) {
            cart.call(
                1,
                SocketAddr::from(([198, 18, high, low], 80)),
                Seen::Answer,
            );
        }
        let others = format!("{OTHERS} other addresses");
        case.expect_on_node_after(&[LOSSY_PATH, &others], || {
            cart.send(10, Call::new(lossy.at(80), 4 * LONG), Seen::Answer);
        });
    });
}

/// A bandwidth limit delays each packet of a client that calls without a pause. A server that was always far is no fault.
#[test]
fn a_path_that_has_become_slow_is_a_warning() {
    replay(["cart", "near", "far"], |case, [cart, near, far]| {
        let _servers = (near.serve(80), far.serve(80));
        let slow_down = |link: &str| {
            shell(
                case.node,
                &format!("tc qdisc add dev {link} root tbf rate 24kbit burst 200 limit 10000"),
            )
        };
        let calls = |server: &Host| {
            let call = Call {
                request: 1,
                ..Call::new(server.at(80), 4 * LONG)
            };
            for _ in 0..4 {
                cart.send(1, call, Seen::Answer);
            }
        };
        slow_down(&far.link);
        // The agent reads the figures every 3 s. One whole interval must be fast.
        let end = Instant::now() + Duration::from_secs(9);
        while Instant::now() < end {
            calls(near);
            calls(far);
        }
        slow_down(&near.link);
        case.expect_on_node_after(
            &[
                SLOW_PATH,
                &format!("to {} delays", near.ip),
                "ms instead of",
            ],
            || {
                std::thread::scope(|scope| {
                    scope.spawn(|| calls(far));
                    calls(near);
                });
            },
        );
        case.expect_not_on_node(&format!("to {} ", far.ip));
    });
}

/// An idle connection keeps its last round-trip time. Whenever the agent looks, half of the calls still wait for their first ACK.
#[test]
fn idle_connections_of_a_pool_do_not_hide_a_delay() {
    const DELAY: f64 = 0.5;
    replay_over(&[Family::V4], ["cart", "api"], |case, [cart, api]| {
        let _server = api.serve_with(80, |stream| drop(answer_until_idle(stream, 24 * LONG)));
        let call = Call {
            answer: 8000,
            ..Call::new(api.at(80), 4 * LONG)
        };
        let pool = cart.hold(100, api.at(80));
        assert!(pool.iter().all(|stream| call.over(stream) == Seen::Answer));
        let server_flow = || {
            let snapshot = case.agent.snapshot();
            let mut flows = snapshot["flows"].as_array().into_iter().flatten();
            flows
                .find(|flow| flow["pod"] == api.name)
                .cloned()
                .unwrap_or_default()
        };
        // Wait until these calls' round-trip times are too old to count.
        eventually(4 * LONG, || {
            let flow = server_flow();
            ensure(flow["idle_seconds"].as_f64() >= Some(3.0), || {
                flow.to_string()
            })
        });

        let _delay = case.delay(api, DELAY);
        let mut times = Vec::new();
        std::thread::scope(|scope| {
            for (number, stream) in pool.iter().enumerate() {
                scope.spawn(move || assert_eq!(call.over(stream), Seen::Answer));
                std::thread::sleep(Duration::from_millis(100));
                if number % 5 == 0 {
                    times.extend(server_flow()["round_trip_seconds"].as_f64());
                }
            }
        });
        let is_slow = |seconds: &f64| *seconds > DELAY / 10.0;
        let first = times.iter().position(is_slow);
        assert!(
            first.is_some_and(|first| times[first..].iter().all(is_slow)),
            "{times:?}"
        );
    });
}

#[test]
fn delayed_lookups_are_distinguished_from_a_slow_dns_server() {
    replay_with(
        &["--dns-timeout", "5s", "--dns-slow", "500ms"],
        &Family::ALL,
        ["cart", "prompt", "web", "slow"],
        |case, [cart, prompt, web, slow]| {
            let _servers = (prompt.serve_dns(), slow.serve_dns());
            cart.look_up(1, prompt.at(53), "ok.test", Seen::Answer);
            // Neighbour discovery would have to share the limit with the queries.
            let (link, rate) = (&prompt.link, case.pick(560, 720));
            know(case.node, link, prompt.ip, &mac(&prompt.netns, DEVICE));
            shell(
                case.node,
                &format!("tc qdisc add dev {link} root tbf rate {rate}bit burst 130 limit 10000"),
            );
            let lookups = || {
                std::thread::scope(|scope| {
                    scope.spawn(|| web.look_up(3, slow.at(53), "late-700-a.test", Seen::Answer));
                    for _ in 0..2 {
                        cart.look_up(1, prompt.at(53), "ok.test", Seen::Answer);
                    }
                });
            };
            case.expect_after(cart, &[SLOW_PATH, &prompt.name, "delays lookups"], lookups);
            case.expect(web, &["answers lookups slowly"]);
        },
    );
}

/// The lookalike is a failover: that client's calls had failed before the address moved.
#[test]
fn a_host_that_takes_a_servers_address_is_named() {
    replay_over(
        &[Family::V4],
        ["cart", "web", "first", "second"],
        |case, [cart, web, first, second]| {
            case.bridge(&[first, second]);
            let [open, closed] = [80, 81].map(|port| SocketAddr::new(first.spare, port));
            // A route, so that tracer takes the address for no pod's.
            let claim = format!("route add local {} dev lo", first.spare);
            first.netns.ip(&claim);
            let _server = first.serve_any(80);
            cart.call(1, open, Seen::Answer);
            let refuse = |client: &Host, to| {
                client.call(1, to, REFUSED);
                std::thread::sleep(Duration::from_millis(100));
            };
            (0..40).for_each(|_| refuse(web, closed));
            second.netns.ip(&claim);
            // Its ARP request for the node announces the address. The first host would win it back at the next broadcast.
            first.netns.sysctl("ipv4/conf/all/arp_ignore", "8");
            second
                .netns
                .run(|| UdpSocket::bind((first.spare, 0))?.send_to(&[], (second.gateway, 9)))
                .unwrap();
            let link = shell(&second.netns, &format!("ip -brief link show {DEVICE}"));
            let mac = link.split_whitespace().nth(2).unwrap();
            case.expect_after(cart, &[DUPLICATE, &format!("to {mac}")], || {
                refuse(cart, open);
                refuse(web, closed);
            });
            case.expect_not(web, mac);
        },
    );
}
