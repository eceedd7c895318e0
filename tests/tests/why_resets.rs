//! `tracer why` on connections that are reset: by whom, and why.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread::{self, sleep};
use std::time::Duration;

use rustix::process::setpriority_process;
use rustix::thread::gettid;
use tests::field::apps::{Call, LONG, SHORT, Seen, answer_until_idle};
use tests::field::causes::{FIREWALL, IDLE_TIMEOUT, RESET_BY_SERVER, UNKNOWN};
use tests::field::{Case, Host, replay, shell};
use tests::tcp::kernel::extended;
use tests::unseen::has_value;

const RESET: Seen = Seen::Error(ErrorKind::ConnectionReset);
const IDLE_TIMEOUT_OF_SERVER: Duration = Duration::from_millis(800);

/// Each case has its own pods.
#[test]
fn resets_of_a_firewall_and_of_a_server_get_different_causes() {
    replay(
        [
            "jobs", "guarded", "cart", "api", "probe", "web", "pool", "old", "new",
        ],
        |case, [jobs, guarded, cart, api, probe, web, pool, old, new]| {
            resets_of_a_firewall_are_not_blamed_on_the_server(case, [jobs, guarded]);
            a_server_that_closes_without_reading_is_named(case, [cart, api, probe, web]);
            a_request_of_any_size_has_failed_if_its_connection_was_lost(case, [pool, old, new]);
        },
    );
}

fn resets_of_a_firewall_are_not_blamed_on_the_server(case: &Case, [cart, api]: [&Host; 2]) {
    let _listener = api.listen(80, 512);
    let _firewall = case.rule(
        "filter hook forward priority 0",
        "tcp dport 80 tcp flags & psh == psh reject with tcp reset",
    );
    case.repeat_until_alarm(cart, || cart.call(1, api.at(80), RESET));
    case.expect(cart, &["reset", FIREWALL]);
}

/// A client that resets its own connections after the answer has no problem.
fn a_server_that_closes_without_reading_is_named(case: &Case, [cart, api, probe, web]: [&Host; 4]) {
    let has_reason = has_value("tcp/tcp_send_reset", "TCP_ABORT_ON_CLOSE");
    if !has_reason {
        tests::skip("the reason for the reset: this kernel does not report TCP_ABORT_ON_CLOSE");
    }
    let _closing = api.serve_with(80, |stream| drop(stream.peek(&mut [0])));
    let _healthy = web.serve(80);
    for stream in probe.hold(8, web.at(80)) {
        assert_eq!(Call::new(web.at(80), LONG).over(&stream), Seen::Answer);
        tests::tcp::server::reset(stream);
    }
    case.repeat_until_alarm(cart, || cart.call(5, api.at(80), RESET));
    assert!(extended(&api.netns, "TCPAbortOnClose") >= 5);
    if has_reason {
        case.expect(cart, &[RESET_BY_SERVER, &api.name, "before it had read"]);
    } else {
        case.expect(cart, &[UNKNOWN, "reset", &api.name]);
    }
    case.expect_no_fault(probe);
    case.expect_fine(web);
}

/// Short data may be a goodbye, after which a server may reset the connection.
fn a_request_of_any_size_has_failed_if_its_connection_was_lost(
    case: &Case,
    [cart, old, new]: [&Host; 3],
) {
    let answer = |mut own: &TcpStream, mut end: &TcpStream| {
        own.write_all(&[0; 100]).expect("it is open");
        end.read_exact(&mut [0; 100]).expect("it comes");
        end.write_all(&[0; 100]).expect("it is open");
        own.read_exact(&mut [0; 100]).expect("it comes");
    };
    let (listener, _other) = (old.listen(80, 16), new.listen(80, 16));
    let mut events = case.agent.events();
    for size in [1, 5, 24, 63, 64, 600] {
        for way in ["other backend", "firewall", "server"] {
            let (rules, service) = case.service(80, &[old]);
            let mut own: TcpStream = cart.hold(1, service).remove(0);
            let source = own.local_addr().expect("it is connected");
            let (mut end, _) = listener.accept().expect("it is connected");
            answer(&own, &end);
            let _rules = case.service(80, &[new]);
            drop(rules);
            let reject = "tcp dport 80 tcp flags & psh == psh reject with tcp reset";
            let _firewall =
                (way == "firewall").then(|| case.rule("filter hook forward priority 0", reject));
            if way == "other backend" {
                shell(case.node, &format!("conntrack -D -s {}", cart.ip));
            }
            own.write_all(&vec![0; size]).expect("it is open");
            if way == "server" {
                end.read_exact(&mut vec![0; size]).expect("it comes");
                tests::tcp::server::reset(end);
            }
            let event = events.wait(LONG, |of| {
                of.is("connect_failure", cart.netns.name())
                    && of.text("source") == source.to_string()
            });
            let seen = own.read(&mut [0]).map_err(|error| error.kind());
            assert_eq!(seen, Err(ErrorKind::ConnectionReset), "the lab failed");
            let json = &event.json;
            let what = format!("{size} bytes, {way}: {json:#}");
            assert_eq!(json["stateless_reset"] == true, way != "server", "{what}");
            assert_eq!(json["untracked"] == true, way == "other backend", "{what}");
            if way != "server" {
                assert_eq!(json["ending"], "reset", "{what}");
            } else if size < 10 {
                // A longer goodbye counts as a request if a busy machine delays the reset.
                assert_eq!(json["ending"], "answered", "{what}");
            }
        }
    }
}

/// Connections on which one request was answered.
fn used(client: &Host, count: usize, to: SocketAddr) -> Vec<TcpStream> {
    let pool = client.hold(count, to);
    for stream in &pool {
        assert_eq!(
            Call::new(to, LONG).over(stream),
            Seen::Answer,
            "the lab failed"
        );
    }
    pool
}

/// Sends a large request, and keeps the connection open until the kernel has its reset.
fn send_late(mut stream: &TcpStream) {
    stream.write_all(&[0; 600]).expect("it is not reset yet");
    tests::eventually(LONG, || {
        tests::wait::ensure(stream.peer_addr().is_err(), || "it is not reset".into())
    });
}

/// One client's requests cross the close, because their first copy is lost. The other's come after it. A third only says
/// goodbye, as TLS does.
#[test]
fn requests_that_meet_the_servers_idle_timeout_are_named_with_it() {
    replay(["racing", "late", "polite", "api"], |case, hosts| {
        let [racing, late, polite, api] = hosts.each_ref();
        let serve = |port| {
            api.serve_with(port, |stream| {
                // The close must come before the client resends its request. Other tests must not delay this thread so long.
                setpriority_process(Some(gettid()), -20).expect("root may raise a priority");
                drop(answer_until_idle(stream, IDLE_TIMEOUT_OF_SERVER));
            })
        };
        let _servers = [80, 81, 82].map(serve);
        let _loss = case.lose(api, "tcp dport 80 meta length > 500 numgen inc mod 2 == 0");
        let after = |client: &Host, port, pause: Duration, send: fn(&TcpStream)| {
            let pool = used(client, 1, api.at(port));
            sleep(pause);
            send(&pool[0]);
        };
        let goodbye =
            |mut stream: &TcpStream| stream.write_all(&[0; 24]).expect("it is not reset yet");
        let calls = || {
            thread::scope(|scope| {
                scope.spawn(|| {
                    after(racing, 80, IDLE_TIMEOUT_OF_SERVER.mul_f32(0.9), send_late);
                });
                scope.spawn(|| after(polite, 82, IDLE_TIMEOUT_OF_SERVER + SHORT, goodbye));
                after(late, 81, IDLE_TIMEOUT_OF_SERVER + SHORT, send_late);
            });
        };
        case.expect_after(racing, &[IDLE_TIMEOUT, "(0.8 s)|(0.9 s)", "cross"], calls);
        case.expect_after(late, &[IDLE_TIMEOUT, "(0.8 s)|(0.9 s)", "later"], calls);
        case.expect_no_fault(polite);
    });
}
