//! `tracer why` on HTTP requests that a server closes or leaves unanswered, with clients that no thread waits for.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::{Duration, Instant};

use tests::Family::{V4, V6};
use tests::field::causes::{CLOSED_EARLY, NO_KEEP_ALIVE};
use tests::field::{Host, replay_over};
use tests::real::backend;

const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nx";
/// Of the clients.
const TIMEOUT: Duration = Duration::from_secs(2);

/// It polls, as a client with epoll does.
fn get(mut stream: &TcpStream, path: &str) -> io::Result<()> {
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: api.shop.test\r\nUser-Agent: cart\r\nAccept: */*\r\n\r\n"
    );
    stream.write_all(request.as_bytes())?;
    let (start, mut buffer) = (Instant::now(), [0; 1024]);
    while start.elapsed() < TIMEOUT {
        match stream.read(&mut buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(len) if buffer[len - 1] == b'x' => return Ok(()),
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            _ => sleep(Duration::from_millis(2)),
        }
    }
    Err(ErrorKind::TimedOut.into())
}

/// Sends requests on one connection until one fails. Returns the number of answers.
fn answers(from: &Host, to: SocketAddr, paths: &[&str]) -> usize {
    let stream = from.hold(1, to).remove(0);
    stream.set_nonblocking(true).unwrap();
    paths
        .iter()
        .take_while(|path| get(&stream, path).is_ok())
        .count()
}

#[test]
fn a_server_without_keep_alive_is_distinguished_from_others_that_close() {
    let names = ["balancer", "once", "cart", "search", "api"];
    replay_over(&[V4], names, |case, [balancer, once, cart, search, api]| {
        let _api = backend::start(api);
        let _once = once.serve_with(80, |mut stream| {
            let answer = stream
                .read(&mut [0; 1024])
                .and_then(|_| stream.write_all(ANSWER));
            drop(answer.and_then(|()| stream.peek(&mut [0])));
        });
        case.repeat_until_alarm(balancer, || {
            assert_eq!(answers(balancer, once.at(80), &["/"; 2]), 1);
            assert_eq!(answers(cart, api.at(80), &["/expire"; 10]), 9);
            assert_eq!(answers(search, api.at(80), &["/close"]), 0);
        });
        case.expect(balancer, &[NO_KEEP_ALIVE, &once.name, "keep-alive"]);
        case.expect_if_asked(
            cart,
            &[&[CLOSED_EARLY, "at port 80", "a later request", "10.0 %"]],
        );
        case.expect_if_asked(search, &[&[CLOSED_EARLY, "right after the first request"]]);
    });
}

/// The server closes as soon as its client does, as Go and Node.js do.
#[test]
fn timeouts_after_answers_on_a_kept_connection_raise_an_alarm() {
    replay_over(&[V6], ["cart", "api"], |case, [cart, api]| {
        let _api = backend::start(api);
        let paths = [&["/"; 30][..], &["/hang"]].concat();
        assert_eq!(answers(cart, api.at(80), &paths), 30);
        case.repeat_until_alarm(cart, || {
            assert_eq!(answers(cart, api.at(80), &["/hang"]), 0);
        });
        case.expect(cart, &["no answer", &api.name]);
    });
}
