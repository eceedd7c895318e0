//! The snapshot's rows of datagrams and of lookups have the clients' own counts.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::process::Command;
use std::time::{Duration, Instant};

use nix::sys::socket::{setsockopt, sockopt};
use serde_json::{Value, json};
use tests::cgroup::Cgroup;
use tests::dns::{A, Client, Lookup, Server};
use tests::netns::Pod;
use tests::process::{run, tracer};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Netns, eventually};
use tracer_model::observation::Observation;

const LIMIT: Duration = Duration::from_secs(20);
const CLOSED: u16 = 9;
/// More than a container may have in two periods.
const SCANNED: u64 = 2_500;

fn name(netns: &Netns) -> String {
    format!("(netns)/{}", netns.name())
}

fn bind(netns: &Netns, address: IpAddr, port: u16) -> UdpSocket {
    let socket = netns.udp((address, port));
    socket.set_read_timeout(Some(LIMIT)).unwrap();
    socket
}

/// The rows that the snapshot must have: datagrams and bytes sent, those received, and refusals.
#[derive(Default)]
struct Expected(BTreeMap<(String, &'static str, SocketAddr), [usize; 5]>);

impl Expected {
    fn row(&mut self, netns: &Netns, side: &'static str, peer: SocketAddr) -> &mut [usize; 5] {
        self.0.entry((name(netns), side, peer)).or_default()
    }

    /// Notes a datagram in the row of this pod, side and peer.
    fn add(&mut self, end: (&Netns, &'static str, SocketAddr), is_sent: bool, bytes: usize) {
        let (row, index) = (self.row(end.0, end.1, end.2), usize::from(!is_sent) * 2);
        row[index] += 1;
        row[index + 1] += bytes;
    }

    /// Three requests, which `server` answers.
    fn echo(
        &mut self,
        (here, client): (&Netns, &UdpSocket),
        called: SocketAddr,
        (there, server): (&Netns, &UdpSocket),
    ) {
        let mut buffer = [0; 4000];
        for size in [0, 100, 4000] {
            let sent = client.send_to(&buffer[..size], called).unwrap();
            let (received, from) = server.recv_from(&mut buffer).unwrap();
            let answer = server.send_to(&buffer[..7], from).unwrap();
            let port = server.local_addr().unwrap().port();
            let out = (here, "client", called);
            let into = (there, "server", (from.ip().to_canonical(), port).into());
            self.add(out, true, sent);
            self.add(into, false, received);
            self.add(into, true, answer);
            self.add(out, false, client.recv(&mut buffer).unwrap());
        }
    }

    fn compare(&self, snapshot: &Value, pods: &[&Netns]) -> Result<(), String> {
        let row = |((pod, side, peer), counts): (&(String, &str, SocketAddr), &[usize; 5])| {
            let mut row = json!({"pod": pod, "side": side, "address": peer.ip(), "port": peer.port(),
                "sent": counts[0], "bytes_sent": counts[1], "received": counts[2], "bytes_received": counts[3]});
            if counts[4] > 0 {
                row["errors"] = json!({"ECONNREFUSED": counts[4]});
            }
            row
        };
        let expected: Vec<Value> = self.0.iter().map(row).collect();
        let found = pods.iter().flat_map(|pod| rows(snapshot, "datagrams", pod));
        let mut found: Vec<Value> = found.cloned().collect();
        for row in &mut found {
            row.as_object_mut().unwrap().remove("past");
        }
        let is_same = found.len() == expected.len() && expected.iter().all(|of| found.contains(of));
        ensure(is_same, || {
            format!("{}\nis not\n{}", json!(found), json!(expected))
        })
    }
}

fn rows<'a>(snapshot: &'a Value, list: &str, netns: &Netns) -> Vec<&'a Value> {
    let all = snapshot[list].as_array().expect("it is a list");
    all.iter().filter(|row| row["pod"] == name(netns)).collect()
}

/// Sends one datagram to each of many loopback addresses, from a cgroup of its own, as a container has.
fn scan(pod: &Pod) {
    let _sink = bind(&pod.netns, Ipv4Addr::UNSPECIFIED.into(), 7000);
    let cgroup = Cgroup::make("scan");
    let script = format!(
        "echo $$ > {}/cgroup.procs; exec ip netns exec {} bash -c \
         'for ((n = 0; n < {SCANNED}; n++)); do echo > /dev/udp/127.1.$((n / 250)).$((n % 250))/7000; done'",
        cgroup.path().display(),
        pod.netns.name()
    );
    let ended = run(Command::new("sh").args(["-ec", &script]), LIMIT);
    assert!(ended.status.success(), "{}", ended.stderr);
}

/// Connected and unconnected sockets, with answers and with refusals.
fn call(pod: &Pod, hub: &Netns, family: Family, expected: &mut Expected) {
    let (netns, own, at) = (&*pod.netns, pod.address(family), pod.hub(family));
    // The kernel limits the rate of ICMP errors.
    hub.sysctl("ipv4/icmp_ratemask", "0");
    hub.sysctl("ipv6/icmp/ratelimit", "0");
    let server = bind(hub, Ipv6Addr::UNSPECIFIED.into(), 8125);
    let (connected, unconnected) = (bind(netns, own, 0), bind(netns, own, 0));
    connected.connect((at, 8125)).unwrap();
    for client in [&connected, &unconnected] {
        expected.echo((netns, client), (at, 8125).into(), (hub, &server));
    }

    // One send and one receive, for five datagrams.
    setsockopt(&connected, sockopt::UdpGsoSegment, &1000).unwrap();
    setsockopt(&server, sockopt::UdpGroSegment, &(family == Family::V4)).unwrap();
    let mut left = connected.send(&[0; 4500]).unwrap();
    while left > 0 {
        left -= server.recv(&mut [0; 4500]).unwrap();
    }
    for bytes in [1000, 1000, 1000, 1000, 500] {
        expected.add((netns, "client", (at, 8125).into()), true, bytes);
        expected.add((hub, "server", (own, 8125).into()), false, bytes);
    }

    let closed = SocketAddr::new(at, CLOSED);
    connected.connect(closed).unwrap();
    // This socket is given no error.
    expected.add((netns, "client", closed), true, 1);
    unconnected.send_to(b"x", closed).unwrap();
    let asking = bind(netns, own, 0);
    match family {
        Family::V4 => setsockopt(&asking, sockopt::Ipv4RecvErr, &true).unwrap(),
        Family::V6 => setsockopt(&asking, sockopt::Ipv6RecvErr, &true).unwrap(),
    }
    for client in [&connected, &asking].repeat(3) {
        client.send_to(b"x", closed).unwrap();
        let error = client.recv(&mut [0]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
        expected.add((netns, "client", closed), true, 1);
        expected.row(netns, "client", closed)[4] += 1;
    }
}

/// Returns the rows that the snapshot must have, without their times.
fn look_up(pod: &Pod, hub: &Netns) -> Vec<Value> {
    let servers = Family::ALL.map(|family| pod.hub(family));
    let _server = Server::start(hub, &servers);
    let client = Client::with_timeout(Duration::from_secs(1));
    let scripts: [&[&str]; 2] = [&["ok", "ok", "nx", "servfail", "drop"], &["late-200-a"]];
    let row = |(at, scripts): (IpAddr, &[&str])| {
        let names = (0..4).flat_map(|n| scripts.iter().map(move |of| format!("{of}-{n}.test")));
        let tally = client.run(pod, names.map(|name| Lookup::new(name, A, at)).collect());
        json!({"pod": name(&pod.netns), "server": SocketAddr::new(at, 53), "lookups": tally.lookups(),
            "failed": tally.errors() + tally.unanswered(), "answered": tally.answered()})
    };
    servers.into_iter().zip(scripts).map(row).collect()
}

#[test]
fn datagrams_and_lookups_by_peer_equal_the_clients_counts() {
    let lab = Lab::new();
    let (pod, scanner) = (lab.pod("client", 1, 1), lab.pod("scanner", 2, 1));
    let agent = Agent::start(&["--dns-timeout", "1s", "--window", "10m"]);
    let started = Instant::now();
    scan(&scanner);
    // A container gets 1,024 more rows in each period that has begun.
    let most = 1_024 * (started.elapsed().as_secs() as usize / 8 + 2);
    let (netns, mut expected) = (&*pod.netns, Expected::default());
    for family in Family::ALL {
        call(&pod, &lab.hub, family, &mut expected);
    }
    let [client, server] = [0, 8125].map(|port| bind(netns, Ipv4Addr::LOCALHOST.into(), port));
    let called = server.local_addr().unwrap();
    expected.echo((netns, &client), called, (netns, &server));
    let lookups = look_up(&pod, &lab.hub);
    let unrouted = bind(&scanner.netns, Ipv6Addr::UNSPECIFIED.into(), 0);
    for to in ["10.250.0.1:8125", "[::ffff:10.250.0.1]:8125"] {
        let error = unrouted.send_to(b"x", to).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NetworkUnreachable);
    }

    let snapshot = eventually(LIMIT, || {
        let snapshot = agent.snapshot();
        expected.compare(&snapshot, &[netns, &lab.hub])?;
        let mut found = json!(rows(&snapshot, "lookups_by_server", netns));
        for row in found.as_array_mut().unwrap() {
            let fields = row.as_object_mut().unwrap();
            fields.retain(|name, _| name != "answer_seconds" && name != "past");
        }
        ensure(found == json!(lookups), || format!("{found}\n{lookups:?}"))?;
        Ok::<_, String>(snapshot)
    });
    let late = rows(&snapshot, "lookups_by_server", netns)[1]["answer_seconds"].as_f64();
    assert!((0.2..1.0).contains(&late.unwrap()), "{late:?}");

    let mut targets = rows(&snapshot, "datagrams", &scanner.netns);
    if agent.hook("dns")["mechanism"].to_string().contains("fexit") {
        let failed = targets.iter().find(|row| row["address"] == "10.250.0.1");
        assert_eq!(failed.unwrap()["errors"], json!({"ENETUNREACH": 2}));
    }
    targets.retain(|row| row["side"] == "client");
    let sent = targets.iter().map(|row| row["sent"].as_u64().unwrap());
    assert_eq!(sent.sum::<u64>(), SCANNED);
    targets.retain(|row| row["merged"] != true && row["port"] == 7000);
    assert!((1_000..=most).contains(&targets.len()), "{}", targets.len());

    // The pod's observation has its own rows, and the place where its datagrams were dropped.
    let subject = format!("pod={}", name(netns));
    eventually(LIMIT, || {
        let arguments = ["report", "--agent", &agent.address(), &subject];
        let report = run(tracer().args(arguments), LIMIT);
        assert!(report.status.success(), "{}", report.stderr);
        let observation = Observation::read(&report.stdout).unwrap();
        let kept = json!(observation.snapshot)["datagrams"].take();
        assert_eq!(kept, json!(rows(&snapshot, "datagrams", netns)));
        let events = json!(observation.events);
        let is_dropped = |family: &Family| {
            let to = SocketAddr::new(pod.hub(*family), CLOSED).to_string();
            let mut all = events.as_array().unwrap().iter();
            all.any(|of| of["reason"] == "no_socket" && of["destination"] == to)
        };
        ensure(Family::ALL.iter().all(is_dropped), || events.to_string())
    });
    agent.stop_cleanly();
}
