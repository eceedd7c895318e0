//! Hook `tcp`: which resets take the place of an answer.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use tests::Family;
use tests::router::Wiring;
use tests::tcp::Scene;
use tests::tcp::client::Means;
use tests::tcp::server::reset;

use crate::connected::connected;

/// Longer than a tick of the kernel's clock (jiffy).
const TICK: Duration = Duration::from_millis(30);
/// A request that is no mere end of a stream.
const REQUEST: [u8; 100] = [b'q'; 100];

/// What client and server do before the server resets the connection.
type Talk = fn(&mut TcpStream, &mut TcpStream);

const TALKS: [(&str, bool, Talk); 6] = [
    ("nobody says anything", false, |_, _| {}),
    ("the server speaks first", false, |own, end| {
        end.write_all(b"hello").expect("it is open");
        own.read_exact(&mut [0; 5]).expect("it comes");
    }),
    ("the request is not read", true, |own, _| {
        own.write_all(&REQUEST).expect("it is open");
    }),
    ("the request is read", true, ask),
    ("the request is answered", false, |own, end| {
        ask(own, end);
        sleep(TICK); // the order of request and answer counts
        answer(own, end);
    }),
    ("the second request is not answered", true, |own, end| {
        ask(own, end);
        answer(own, end);
        sleep(TICK); // as above
        ask(own, end);
    }),
];

fn ask(own: &mut TcpStream, end: &mut TcpStream) {
    own.write_all(&REQUEST).expect("it is open");
    end.read_exact(&mut [0; REQUEST.len()]).expect("it comes");
}

fn answer(own: &mut TcpStream, end: &mut TcpStream) {
    end.write_all(b"answer").expect("it is open");
    own.read_exact(&mut [0; 6]).expect("it comes");
}

#[test]
fn only_a_reset_during_a_request_is_marked_interrupted() {
    let (mut scene, [client]) = Scene::new(Wiring::Routed, ["client"]);
    for family in Family::ALL {
        let to = scene.port(family, 8080);
        for (what, is_interrupted, talk) in TALKS {
            let (mut streams, mut ends) = connected(&scene, &client, to, Means::Polled, 1);
            let (mut own, mut end) = (streams.remove(0), ends.remove(0));
            let source: SocketAddr = own.local_addr().expect("it has an address");
            talk(&mut own, &mut end);
            reset(end);
            let event = scene.events.find(Duration::from_secs(30), |event| {
                event.is("connect_failure", client.netns.name())
                    && event.text("result") == "reset"
                    && event.text("source") == source.to_string()
            });
            let event = event.unwrap_or_else(|| panic!("no event: {what}"));
            assert_eq!(
                event.json["interrupted"] == true,
                is_interrupted,
                "{what}: {:#}",
                event.json
            );
        }
    }
    scene.agent.stop_cleanly();
}
