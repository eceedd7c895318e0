//! Hook `dns` over TCP: queries and answers in segments of every shape that clients and servers send.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::thread::spawn;
use std::time::Duration;

use tests::Family;
use tests::dns::experience::{At, Counted, Stage};
use tests::dns::packet::{QUERY, query};
use tests::dns::stream::{framed, next};
use tests::dns::{A, Lookup};
use tests::netns::Pod;

/// A connection to a DNS server, which keeps count of what it got.
struct Connection {
    stream: TcpStream,
    received: Vec<u8>,
    answers: usize,
}

impl Connection {
    fn open(pod: &Pod, server: IpAddr) -> Self {
        let stream = pod.netns.run(|| TcpStream::connect((server, 53)));
        let stream = stream.expect("the server listens");
        stream.set_nodelay(true).expect("sockets can be set");
        Self {
            stream,
            received: Vec::new(),
            answers: 0,
        }
    }

    /// The bytes of queries for these names, each behind its length.
    fn queries(names: &[&str]) -> Vec<u8> {
        let framed_query = |name: &&str| {
            let lookup = Lookup::new(*name, A, [0; 4].into());
            framed(&query(lookup.id, QUERY, name, A))
        };
        names.iter().flat_map(framed_query).collect()
    }

    /// In one segment.
    fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("the server reads");
    }

    /// Waits for so many answers, at most `patience` for each segment.
    fn receive(&mut self, answers: usize, patience: Duration) {
        let set = self.stream.set_read_timeout(Some(patience));
        set.expect("timeout is set");
        let wanted = self.answers + answers;
        let mut buffer = [0; 1500];
        while self.answers < wanted {
            let Ok(length @ 1..) = self.stream.read(&mut buffer) else {
                return;
            };
            self.received.extend(&buffer[..length]);
            while next(&mut self.received).is_some() {
                self.answers += 1;
            }
        }
    }
}

const PATIENCE: Duration = Duration::from_secs(5);

/// What a client does on its connection, and how many answers it gets.
struct Client {
    name: &'static str,
    talk: fn(&mut Connection),
    answers: usize,
    counted: Counted,
}

const CLIENTS: &[Client] = &[
    Client {
        name: "kept",
        talk: |connection| {
            for name in ["ok-1.test", "ok-2.test", "nx-3.test"] {
                connection.send(&Connection::queries(&[name]));
                connection.receive(1, PATIENCE);
            }
        },
        answers: 3,
        counted: Counted::lookups(&[("noerror", 2), ("nxdomain", 1)]),
    },
    Client {
        name: "together",
        talk: |connection| {
            connection.send(&Connection::queries(&["ok-1.test", "servfail-2.test"]));
            connection.receive(2, PATIENCE);
        },
        answers: 2,
        counted: Counted::lookups(&[("noerror", 1), ("servfail", 1)]).failed(&[("server", 1)]),
    },
    // The length has a segment of its own, both ways.
    Client {
        name: "apart",
        talk: |connection| {
            let query = Connection::queries(&["apart.test"]);
            let (length, message) = query.split_at(2);
            connection.send(length);
            connection.send(message);
            connection.receive(1, PATIENCE);
        },
        answers: 1,
        counted: Counted::lookups(&[("noerror", 1)]),
    },
    // As a node's cache that keeps its connection: the second query gets no answer.
    Client {
        name: "silent",
        talk: |connection| {
            connection.send(&Connection::queries(&["ok-1.test"]));
            connection.receive(1, PATIENCE);
            connection.send(&Connection::queries(&["drop-2.test"]));
            connection.receive(1, Duration::from_millis(1500));
        },
        answers: 1,
        counted: Counted::lookups(&[("noerror", 1), ("timeout", 1)]).failed(&[("no_answer", 1)]),
    },
    // What comes first is no DNS.
    Client {
        name: "noise",
        talk: |connection| {
            connection.send(b"GET / HTTP/1.1\r\nHost: dns.test\r\n\r\n");
            connection.receive(1, Duration::from_millis(100));
        },
        answers: 0,
        counted: Counted::lookups(&[]),
    },
];

/// Each client has its own pod.
#[test]
fn every_message_on_a_connection_is_followed() {
    let mut stage = Stage::new();
    let (mut pods, mut running) = (Vec::new(), Vec::new());
    for client in CLIENTS {
        let pod = stage.pod(client.name);
        for family in Family::ALL {
            let server = stage.address(At::Scripted, family);
            let (pod, talk) = (pod.clone(), client.talk);
            running.push(spawn(move || {
                let mut connection = Connection::open(&pod, server);
                talk(&mut connection);
                connection.answers
            }));
        }
        pods.push(pod);
    }
    let twice = CLIENTS.iter().flat_map(|client| [client, client]);
    for (client, running) in twice.zip(running) {
        let answers = running.join().expect("the client ends");
        assert_eq!(answers, client.answers, "the lab failed: {}", client.name);
    }
    let expected = CLIENTS.iter().map(|client| client.counted);
    stage.settle(2, &pods.iter().zip(expected).collect::<Vec<_>>());

    let silent = pods.iter().find(|pod| pod.netns.name().ends_with("silent"));
    let silent = silent.expect("it is among them").netns.name();
    for family in Family::ALL {
        let server = SocketAddr::new(stage.address(At::Scripted, family), 53);
        let event = stage.events.wait(PATIENCE, |event| {
            event.is("dns_failure", silent) && event.text("server") == server.to_string()
        });
        let shown = &event.json;
        assert_eq!(shown["over_tcp"], true, "{shown}");
        assert_eq!(
            event.text("qname").trim_end_matches('.'),
            "drop-2.test",
            "{shown}"
        );
    }
    stage.agent.stop_cleanly();
}
