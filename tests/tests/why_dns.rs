//! `tracer why` on DNS servers that fail, and on their lookalikes.

use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::thread;

use tests::Family;
use tests::dns::packet;
use tests::field::apps::{LONG, SHORT, Seen, TIMEOUT};
use tests::field::causes::{CLOSED_PORT, DNS_ERROR, FIREWALL, UPSTREAM, failed};
use tests::field::{Host, replay, replay_over};

const SERVFAIL: u8 = 2;

/// Forwards one query, and answers SERVFAIL if the upstream server does not answer.
fn forward(forwarder: &Host, socket: &UdpSocket, upstream: SocketAddr) -> Seen {
    let mut query = [0; 512];
    socket
        .set_read_timeout(Some(LONG))
        .expect("the timeout is not 0");
    let (length, client) = socket.recv_from(&mut query).expect("a query comes");
    let seen = forwarder.resolve(upstream, "ok.test", SHORT);
    let code = if seen == Seen::Answer { 0 } else { SERVFAIL };
    let answer = packet::answer(&query[..length], code, false, code == 0);
    socket.send_to(&answer, client).expect("the answer is sent");
    seen
}

/// The errors of another server at the same time have nothing to do with that upstream server.
#[test]
fn errors_of_a_forwarder_are_traced_to_its_upstream_server() {
    for family in Family::ALL {
        let names = ["cart", "forwarder", "upstream", "web", "broken"];
        replay_over(
            &[family],
            names,
            |case, [cart, forwarder, upstream, web, broken]| {
                let _servers = (upstream.serve_dns(), broken.serve_dns());
                let socket = forwarder
                    .netns
                    .run(|| UdpSocket::bind(forwarder.at(53)).expect("the port is free"));
                let (_rules, service) = case.service(53, &[forwarder]);
                let _limit = case.lose(upstream, "udp dport 53 numgen inc mod 3 0");
                let seen = thread::scope(|scope| {
                    scope.spawn(|| {
                        forwarder.at_once(24, || forward(forwarder, &socket, upstream.at(53)))
                    });
                    cart.at_once(24, || cart.resolve(service, "ok.test", LONG))
                });
                assert_eq!(
                    seen.iter()
                        .filter(|seen| **seen == Seen::ServerError)
                        .count(),
                    8
                );
                case.expect(
                    cart,
                    &[
                        UPSTREAM,
                        &forwarder.name,
                        &upstream.at(53).to_string(),
                        "8 of 24",
                    ],
                );

                web.look_up(6, broken.at(53), "servfail.test", Seen::ServerError);
                case.expect(web, &[DNS_ERROR, "servfail", &failed(6)]);
            },
        );
    }
}

#[test]
fn a_closed_port_is_told_from_a_server_that_does_not_answer() {
    replay(
        ["cart", "closed", "web", "mute"],
        |case, [cart, closed, web, mute]| {
            let server = mute.serve_dns();
            let (_rules, service) = case.service(53, &[closed]);
            cart.look_up(
                5,
                service,
                "ok.test",
                Seen::Error(ErrorKind::ConnectionRefused),
            );
            web.look_up(6, mute.at(53), "drop.test", Seen::NoAnswer);
            assert_eq!(server.received(), 6);
            case.expect(cart, &[CLOSED_PORT, &failed(5)]);
            case.expect(web, &["no answer|does not answer|unanswered", &failed(6)]);
            case.expect(mute, &["6 of 6", "unanswered"]);
        },
    );
}

#[test]
fn a_policy_that_forgets_tcp_is_named_after_truncated_answers() {
    replay(["cart", "dns"], |case, [cart, dns]| {
        let _servers = (dns.serve_dns(), dns.serve(53));
        let (_rules, service) = case.service(53, &[dns]);
        let policy = case.deny(dns, "tcp dport 53");
        cart.look_up(6, service, "tc.test", Seen::Truncated);
        cart.call(6, service, TIMEOUT);
        assert!(policy.hits() >= 6);
        case.expect(cart, &[FIREWALL, "too large for udp", &failed(6)]);
    });
}
