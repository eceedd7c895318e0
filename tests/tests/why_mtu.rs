//! `tracer why` on paths that lose only large packets, and on their lookalikes.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use tests::field::apps::{Call, Seen};
use tests::field::causes::{LARGE_PACKETS, TOO_BIG, UNREAD, failed};
use tests::field::{Case, Host, replay};
use tests::nft::Rules;
use tests::tcp::kernel::extended;

/// Long enough for three retransmissions.
const TIMEOUT_OF_CALLS: Duration = Duration::from_millis(2200);
const LARGE: &str = "meta length > 1350";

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

#[test]
fn answers_of_which_only_the_end_arrives_are_named() {
    replay(["cart", "files"], |case, [cart, files]| {
        let (_server, _lost) = (files.serve(443), case.lose(cart, LARGE));
        cart.send(5, download(files.at(443), 1900), Seen::NoAnswer);
        assert!(extended(&cart.netns, "TCPOFOQueue") >= 5);
        case.expect(
            cart,
            &[LARGE_PACKETS, &format!("from {}", files.name), &failed(5)],
        );
        case.expect(files, &[LARGE_PACKETS]);
    });
}

#[test]
fn lost_uploads_are_named_with_their_direction() {
    replay(["cart", "files"], |case, [cart, files]| {
        let (_server, _lost) = (files.serve(443), case.lose(files, LARGE));
        cart.send(
            5,
            Call {
                request: 3300,
                ..download(files.at(443), 10)
            },
            Seen::NoAnswer,
        );
        case.expect(
            cart,
            &[LARGE_PACKETS, &format!("from {}", cart.name), &failed(5)],
        );
    });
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

/// A server outside the cluster has no agent, so the client's own events must show the loss.
#[test]
fn lost_answers_are_distinguished_from_a_hung_server() {
    replay(["cart", "web", "files"], |case, [cart, web, files]| {
        let (_server, _lost) = (files.serve(443), case.lose(cart, LARGE));
        let _hung = files.listen(80, 64);
        web.send(3, download(files.at(80), 50_000), Seen::NoAnswer);
        cart.send(2, download(files.at(443), 50_000), Seen::NoAnswer);
        let seen = cart.at_once(3, || {
            let stream = &cart.hold(1, files.at(443))[0];
            assert_eq!(download(files.at(443), 100).over(stream), Seen::Answer);
            download(files.at(443), 50_000).over(stream)
        });
        assert_eq!(seen, [Seen::NoAnswer; 3]);
        case.expect(
            cart,
            &[LARGE_PACKETS, "that were sent before them", &failed(5)],
        );
        case.expect(web, &[UNREAD, &failed(3)]);
    });
}
