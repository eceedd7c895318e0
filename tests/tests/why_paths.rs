//! `tracer why` names a path that loses or delays packets, or leads to the wrong host, and not the paths beside it.

use std::net::{SocketAddr, UdpSocket};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use tests::entries::{know, mac};
use tests::field::apps::{Call, LONG, REFUSED, SHORT, Seen};
use tests::field::causes::{DUPLICATE, LARGE_PACKETS, LOSSY_PATH, SLOW_PATH, TOO_BIG, failed};
use tests::field::{Case, Host, replay, replay_over, replay_with, shell};
use tests::nft::Rules;
use tests::process::Reaped;
use tests::wait::ensure;
use tests::{Family, eventually, netns::DEVICE};

/// Long enough for three retransmissions.
const TIMEOUT_OF_CALLS: Duration = Duration::from_millis(2200);
const LARGE: &str = "meta length > 1350";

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
#[ignore = "slow: calls for 9 s, and then until the agent has several readings of the delay"]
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
                thread::scope(|scope| {
                    scope.spawn(|| calls(far));
                    calls(near);
                });
            },
        );
        case.expect_not_on_node(&format!("to {} ", far.ip));
    });
}

fn download(to: SocketAddr, answer: u16) -> Call {
    Call {
        answer,
        ..Call::new(to, TIMEOUT_OF_CALLS)
    }
}

/// No packet of the answer arrives.
fn lose_long_answers(case: &Case, client: &Host, to: SocketAddr) {
    let lost = case.lose(client, LARGE);
    for _ in 0..2 {
        client.send(3, download(to, 50_000), Seen::NoAnswer);
        client.call(1, to, Seen::Answer);
    }
    assert!(lost.hits() > 0);
    case.expect(client, &[LARGE_PACKETS, &failed(6)]);
}

#[test]
fn lost_long_answers_are_not_blamed_on_the_server() {
    replay(
        ["cart", "files", "web", "backend"],
        |case, [cart, files, web, backend]| {
            let _servers = (files.serve(443), backend.serve(443));
            let (_rules, service) = case.service(443, &[backend]);
            thread::scope(|scope| {
                scope.spawn(|| lose_long_answers(case, web, service));
                lose_long_answers(case, cart, files.at(443));
            });
            case.expect(files, &[LARGE_PACKETS]);
            case.expect(backend, &[LARGE_PACKETS]);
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
                thread::sleep(Duration::from_millis(100));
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

/// The kernel detects duplicates only for IPv6.
#[test]
fn a_duplicate_address_is_named() {
    replay_over(
        &[Family::V6],
        ["new", "old", "api"],
        |case, [new, old, api]| {
            case.bridge(&[new, old]);
            let _server = api.serve(80);
            let _process = new.netns.run(|| {
                Reaped(
                    Command::new("sleep")
                        .arg("600")
                        .spawn()
                        .expect("sleep runs"),
                )
            });
            new.netns
                .sysctl(&format!("ipv6/conf/{DEVICE}/accept_dad"), "1");
            old.netns
                .ip(&format!("address add {}/64 dev {DEVICE} nodad", new.ip));
            new.netns.ip_batch(&format!(
            "address add fe80::2/64 dev {DEVICE} nodad\naddress del {0}/64 dev {DEVICE}\naddress add {0}/64 dev {DEVICE}",
            new.ip
        ));
            eventually(LONG, || {
                let addresses = shell(&new.netns, "ip -6 address");
                ensure(addresses.contains("dadfailed"), || addresses.clone())
            });
            let seen = new.at_once(6, || Call::new(api.at(80), SHORT).run());
            assert!(!seen.contains(&Seen::Answer), "{seen:?}");
            case.expect(new, &[DUPLICATE, &new.ip.to_string()]);
        },
    );
}

/// The node's route has a small MTU. Only one of two servers gets the ICMP error that reports it.
#[test]
fn packets_too_big_for_this_node_are_named_only_if_calls_fail() {
    replay(
        ["cart", "deaf", "other", "files"],
        |case, [cart, deaf, other, files]| {
            let _servers = (deaf.serve(443), files.serve(443));
            for client in [&cart, &other] {
                case.node.ip(&format!(
                    "route add {} dev {} mtu lock 1300",
                    client.ip, client.link
                ));
            }
            let error = case.pick(
                "icmp type destination-unreachable",
                "icmpv6 type packet-too-big",
            );
            let filter = Rules::drop(&deaf.netns, "input", error);
            other.send(5, download(files.at(443), 50_000), Seen::Answer);
            cart.send(5, download(deaf.at(443), 50_000), Seen::NoAnswer);
            assert!(filter.hits() > 0);
            case.expect(cart, &[TOO_BIG]);
            case.expect_fine(other);
            case.expect_fine(files);
        },
    );
}

/// The prompt server must answer every query within 0.25 s, so it needs the CPUs to itself.
mod alone {
    use super::*;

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
                    &format!(
                        "tc qdisc add dev {link} root tbf rate {rate}bit burst 130 limit 10000"
                    ),
                );
                let lookups = || {
                    thread::scope(|scope| {
                        scope
                            .spawn(|| web.look_up(3, slow.at(53), "late-700-a.test", Seen::Answer));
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
}
