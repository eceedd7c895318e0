//! Hook `dns` over TCP: queries and answers in segments of every shape that clients and servers send.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::thread::spawn;
use std::time::Duration;

use tests::Family;
use tests::dns::experience::{At, Counted, Stage};
use tests::dns::packet::{QUERY, query};
use tests::dns::programs::{Resolver, run_in};
use tests::dns::stream::{framed, next};
use tests::dns::{A, Lookup};
use tests::netns::Pod;
use tests::nft::Rules;
use tests::process::run;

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

/// Each case has its own pods.
#[test]
fn lookups_over_tcp_are_followed() {
    let mut stage = Stage::new();
    // First, because it checks the server's totals.
    resolvers_ask_over_tcp(&mut stage);
    every_message_on_a_connection_is_followed(&mut stage);
    stage.agent.stop_cleanly();
}

fn every_message_on_a_connection_is_followed(stage: &mut Stage) {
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
}

/// glibc with `use-vc` sends both queries in one segment; dig keeps its connection. Where TCP is blocked, truncated
/// answers are all that there is.
fn resolvers_ask_over_tcp(stage: &mut Stage) {
    let pods = ["use-vc", "dig", "blocked"].map(|name| stage.pod(name));
    let [glibc, dig, blocked] = &pods;
    let server = stage.address(At::Service, Family::V4);
    let resolver = Resolver::new(&format!("nameserver {server}\noptions use-vc\n"));
    let found = run_in(
        &glibc.netns,
        &mut resolver.command("getent", &["ahosts", "ok.test"]),
    );
    assert!(found.contains("1.1.1.1"), "the lab failed: {found}");
    assert_eq!(
        (stage.stream.connections(), stage.stream.received()),
        (1, 2),
        "the lab failed"
    );

    let words = [
        "+tcp",
        "+keepopen",
        "ok.test",
        "A",
        "+tcp",
        "nodata.test",
        "AAAA",
    ];
    let said = run_in(&dig.netns, &mut resolver.command("dig", &words));
    assert_eq!(
        said.matches("status: NOERROR").count(),
        2,
        "the lab failed: {said}"
    );
    assert_eq!(stage.stream.received(), 4, "the lab failed");

    let from = blocked.address(Family::V4);
    let _rules = Rules::drop(
        &stage.far.netns,
        "input",
        &format!("ip saddr {from} tcp dport 53"),
    );
    let resolver = Resolver::new(&format!("nameserver {server}\n"));
    let mut getent = resolver.command("timeout", &["1", "getent", "ahosts", "large.test"]);
    let ended = blocked.netns.run(|| run(&mut getent, PATIENCE));
    assert_eq!(ended.status.code(), Some(124), "the lab failed: {ended:?}");

    let expected = [
        Counted::lookups(&[("noerror", 2)]),
        Counted::lookups(&[("noerror", 1), ("nodata", 1)]),
        Counted::lookups(&[("noerror", 1), ("abandoned", 1)]).truncated(1),
    ];
    stage.settle(1, &pods.iter().zip(expected).collect::<Vec<_>>());
    let snapshot = stage.agent.snapshot();
    let mut rows = snapshot["pods"].as_array().into_iter().flatten();
    let row = rows.find(|of| of["pod"] == blocked.netns.name());
    assert_eq!(row.expect("it is listed")["dns"]["recent_truncated"], 1);
}
