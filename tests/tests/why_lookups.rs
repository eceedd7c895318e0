//! `tracer why` follows failing lookups through real DNS servers, and keeps the secrets in their names.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;
use std::{fs, thread};

use tests::Family;
use tests::dns::programs::{Dnsmasq, Resolver, run_in};
use tests::dns::zone::{self, Entry, Zone};
use tests::field::apps::{LONG, Seen, await_answer, send_query};
use tests::field::causes::{DNS_ERROR, DNS_LOOP, MALFORMED, WRONG_DNS};
use tests::field::{Host, replay, replay_over, replay_with};
use tests::process::{Reaped, run, tracer};
use tests::wait::{ensure, eventually};

const NAME: &str = "orders.shop.svc.cluster.local";

fn zone(name: &str) -> Entry {
    match name.rsplit('.').next() {
        Some("test") => Entry::Refused,
        Some("example") => Entry::Address,
        _ => Entry::Missing,
    }
}

/// Without a server for a zone, dnsmasq refuses its names itself.
#[test]
fn an_error_is_that_of_the_server_that_first_returns_it() {
    replay(
        ["cart", "web", "dns", "own", "upstream"],
        |case, [cart, web, dns, own, upstream]| {
            let _zone = Zone::serve(&upstream.netns, upstream.at(53), zone);
            let servers = ["", "/example/"].map(|of| format!("--server={of}{}", upstream.ip));
            let _servers = [(&*dns, &servers[0]), (&*own, &servers[1])]
                .map(|(host, server)| Dnsmasq::start(&host.netns, &[host.ip], &[server]));
            let mut number = 0;
            let mut ask = |client: &Host, server: &Host| {
                for (zone, seen) in [
                    ("shop.example", Seen::Answer),
                    ("corp.test", Seen::ServerError),
                ] {
                    number += 1;
                    client.look_up(1, server.at(53), &format!("host-{number}.{zone}"), seen);
                }
            };
            let forwards = format!("{} forwards the queries to {}", dns.name, upstream.name);
            let words = [DNS_ERROR, &forwards, "refused", "corp.test"];
            case.expect_after(cart, &words, || ask(cart, dns));
            let words = [DNS_ERROR, &own.name, "none of these", "corp.test"];
            case.expect_after(web, &words, || ask(web, own));
        },
    );
}

/// An outside resolver that is down is asked for outside names.
#[test]
fn a_wrong_dns_address_is_named_with_the_right_one() {
    replay(
        ["cart", "old", "web", "dns", "router"],
        |case, [cart, old, web, dns, router]| {
            let _server = Zone::serve(&dns.netns, dns.at(53), |_| Entry::Address);
            let (_rules, service) = case.service(53, &[dns]);
            let [wrong, outside] =
                [1, 2].map(|number| SocketAddr::new(case.outside(router, number), 53));
            // Without it, two public addresses that never answer a pod's private one rightly suggest that it is missing.
            let _masquerade = case.rule(
                "nat hook postrouting priority 100",
                &format!("oifname {} masquerade", router.link),
            );
            let _loss = case.lose(router, "udp dport 53");
            old.look_up(2, service, NAME, Seen::Answer);
            cart.look_up(6, wrong, NAME, Seen::NoAnswer);
            web.look_up(6, outside, "api.example", Seen::NoAnswer);
            case.expect(
                cart,
                &[
                    WRONG_DNS,
                    &wrong.ip().to_string(),
                    &service.ip().to_string(),
                ],
            );
            case.expect(web, &["unanswered"]);
        },
    );
}

/// Forwards one query to `upstream`, and that one again, this many times. Then all get an error.
fn circle(host: &Host, server: &UdpSocket, upstream: SocketAddr, rounds: usize) {
    let mut query = [0; 512];
    let (length, client) = server.recv_from(&mut query).expect("a query comes");
    if rounds > 0 {
        let socket = host.netns.udp((upstream.ip(), 0));
        socket.connect(upstream).expect("there is a route");
        socket.send(&query[..length]).expect("the query is sent");
        circle(host, server, upstream, rounds - 1);
        assert_eq!(await_answer(&socket, LONG), Seen::ServerError);
    }
    let answer = zone::answer(&query[..length], |_| Entry::Refused).expect("it is DNS");
    server.send_to(&answer, client).expect("the answer is sent");
}

/// A cache in the application's pod is another process, however many threads ask it at once.
#[test]
fn a_server_that_forwards_to_itself_is_named() {
    for family in Family::ALL {
        replay_over(
            &[family],
            ["cart", "dns", "web"],
            |case, [cart, dns, web]| {
                let [loopback, any]: [IpAddr; 2] = case.pick(
                    [Ipv4Addr::LOCALHOST.into(), Ipv4Addr::UNSPECIFIED.into()],
                    [Ipv6Addr::LOCALHOST.into(), Ipv6Addr::UNSPECIFIED.into()],
                );
                let upstream = SocketAddr::new(loopback, 53);
                let server = dns.netns.udp((any, 53));
                server
                    .set_read_timeout(Some(LONG))
                    .expect("the timeout is not 0");
                thread::scope(|scope| {
                    scope.spawn(|| circle(dns, &server, upstream, 8));
                    cart.look_up(1, dns.at(53), "api.example", Seen::ServerError);
                });
                case.expect(cart, &[DNS_LOOP, &dns.name, &upstream.to_string()]);

                // Without an upstream server, dnsmasq refuses other names than its own.
                let _cache = Dnsmasq::start(&web.netns, &[loopback], &[]);
                let seen = web.at_once(8, || {
                    let socket = web.netns.udp((loopback, 0));
                    socket.connect(upstream).expect("there is a route");
                    send_query(&socket, "api.elsewhere");
                    await_answer(&socket, LONG)
                });
                assert_eq!(seen, [Seen::ServerError; 8]);
                case.expect(web, &[DNS_ERROR]);
            },
        );
    }
}

/// A pod with this `resolv.conf`, and a process that stays.
fn pod(host: &Host, conf: &str) -> (Reaped, Resolver) {
    let resolver = Resolver::new(conf);
    let mut sleep = resolver.command("sleep", &["600"]);
    let sleep = host.netns.run(|| sleep.spawn());
    (Reaped(sleep.expect("sleep is installed")), resolver)
}

/// Names without an address, failed lookups and the samples of queries each reach the agent in their own ring.
#[test]
fn secrets_of_a_looked_up_url_reach_no_event_log_finding_or_recording() {
    const SECRET: &str = "zqzq";
    let arguments = ["--log-events", "--log-level", "debug"];
    replay_with(
        &arguments,
        &[Family::V4],
        ["cart", "web", "dns"],
        |case, [cart, web, dns]| {
            let _zone = Zone::serve(&dns.netns, dns.at(53), zone);
            let conf = format!(
                "search shop.svc.cluster.local corp\nnameserver {}\noptions ndots:5\n",
                dns.ip
            );
            let (_process, resolver) = pod(cart, &conf);
            let database =
                format!("postgres://{SECRET}:{SECRET}.{SECRET}@db.corp/shop?key={SECRET}");
            for _ in 0..6 {
                let answer = run_in(
                    &cart.netns,
                    &mut resolver.command("dig", &["+search", &database]),
                );
                assert!(answer.contains("NXDOMAIN"), "the lab failed: {answer}");
            }
            let masked = "@db.corp/shop?***";
            case.expect_after_all(cart, &[&[MALFORMED, "a scheme", "6 lookups", masked]]);

            // These names end alike, so the samples group them by that end.
            let mut number = 0;
            case.expect_after(web, &[DNS_ERROR], || {
                number += 1;
                let name = format!("https://api-{number}.corp/?token={SECRET}.{SECRET}.test");
                web.look_up(1, dns.at(53), &name, Seen::ServerError);
            });

            let agent = case.agent;
            let output = |words: &[&str]| {
                let mut command = tracer();
                command.args(words).args(["--agent", &agent.address()]);
                run(&mut command, Duration::from_secs(30)).stdout
            };
            let of_cart = output(&["record", &cart.name]);
            assert!(
                !of_cart.contains(&web.name) && !of_cart.contains("api-1"),
                "{of_cart}"
            );
            let redacted = output(&["record", &cart.name, "--redact"]);
            let file = tempfile::NamedTempFile::new().expect("temporary files can be made");
            fs::write(&file, &redacted).expect("it is writable");
            let mut why = tracer();
            why.args(["why", "--from"]).arg(file.path());
            let verdict = run(&mut why, Duration::from_secs(30)).stdout;
            assert!(
                verdict.contains(MALFORMED) && !redacted.contains("cart"),
                "{verdict}{redacted}"
            );
            let history = || agent.api("GET", "/api/v1/findings").body;
            eventually(Duration::from_secs(30), || {
                let (history, log) = (history(), agent.stderr());
                ensure(
                    history.contains(masked) && log.contains("finding started"),
                    || history,
                )
            });
            for text in [
                output(&["record"]),
                of_cart,
                agent.past_events(),
                history(),
                agent.stderr(),
            ] {
                assert!(text.contains(masked) && !text.contains(SECRET), "{text}");
            }
            let log = agent.stderr();
            let findings = Vec::from_iter(log.lines().filter(|of| of.contains("finding started")));
            assert!(
                !findings.is_empty() && !findings.concat().contains("db.corp"),
                "{log}"
            );
        },
    );
}
