//! Services that a BPF program refuses or translates at the socket, with a stand-in for Cilium and Calico.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use tests::eventually;
use tests::field::apps::{REFUSED, Seen};
use tests::field::causes::{CLOSED_PORT, REFUSED_AT_SOCKET, failed};
use tests::field::{Host, replay};
use tests::standin_balancer::{StandinBalancer, Verdict};
use tests::wait::ensure;

const SOON: Duration = Duration::from_secs(5);
const EHOSTUNREACH: i32 = 113;
const UNREACHABLE: Seen = Seen::NoConnection(ErrorKind::HostUnreachable);

/// Attaches the stand-in after the agent's programs, and waits until those have moved behind it.
fn balance(service: SocketAddr, verdict: Verdict) -> StandinBalancer {
    let balancer = StandinBalancer::attach(service, verdict);
    eventually(SOON, || {
        ensure(balancer.is_followed(), || {
            "the agent is not behind it".into()
        })
    });
    balancer
}

/// Three connected and four unconnected sockets, which all fail.
fn fail_over_udp(pod: &Host, to: SocketAddr) {
    let socket = || pod.netns.udp(pod.at(0));
    assert!((0..3).all(|_| socket().connect(to).is_err()));
    assert!((0..4).all(|_| socket().send_to(&[0; 20], to).is_err()));
}

#[test]
fn refused_connects_lookups_and_datagrams_are_counted_and_explained() {
    replay(["cart", "web", "stats"], |case, [cart, web, stats]| {
        let [api, dns, statsd] = [80, 53, 8125].map(|port| case.service_address(port));
        let _balancers = [api, dns, statsd].map(|to| balance(to, Verdict::Refuse(EHOSTUNREACH)));
        cart.call(8, api, UNREACHABLE);
        fail_over_udp(web, dns);
        fail_over_udp(stats, statsd);
        case.await_count(
            cart,
            "tracer_pod_connects_total",
            &[("result", "unreachable")],
            8,
        );
        case.await_count(
            web,
            "tracer_pod_dns_failures_total",
            &[("cause", "dropped")],
            7,
        );
        case.await_count(
            stats,
            "tracer_pod_drops_total",
            &[("reason", "refused_at_socket")],
            7,
        );
        case.expect(
            cart,
            &[
                REFUSED_AT_SOCKET,
                &failed(8),
                &api.to_string(),
                "without backends",
            ],
        );
        case.expect(web, &[REFUSED_AT_SOCKET, &failed(7), &dns.to_string()]);
        case.expect(stats, &[REFUSED_AT_SOCKET, "7 udp connects or sends"]);
    });
}

#[test]
fn failures_at_a_backend_name_the_service_too() {
    replay(["cart", "web", "api"], |case, [cart, web, api]| {
        let service = case.service_address(80);
        let _balancer = balance(service, Verdict::Connect(api.at(8080)));
        cart.call(6, service, REFUSED);
        web.call(6, api.at(8080), REFUSED);
        let sent = format!("{service} (sent to {} at {})", api.name, api.at(8080));
        case.expect(cart, &[CLOSED_PORT, &failed(6), &sent]);
        case.expect(web, &[CLOSED_PORT, &failed(6)]);
        case.expect_not(web, &service.to_string());
    });
}
