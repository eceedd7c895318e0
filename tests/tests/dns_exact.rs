//! Hook `dns`: latencies are measured, and answers find their lookups in every layout of the packet and of the tables.

use std::net::UdpSocket;
use std::time::Duration;

use rustix::net::{SendFlags, sendto};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tests::dns::truth::{check_node, compare};
use tests::dns::{A, Client, Lookup, Server, Tally, packet};
use tests::netns::Pod;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

const SOON: Duration = Duration::from_secs(10);
/// Length of a DNS header.
const HEADER: usize = 12;

/// Each case has its own pods. The default timeout of 5 s leaves time for a busy machine.
#[test]
fn answers_are_timed_and_matched_to_their_lookups() {
    let lab = Lab::new();
    let [patient, split, repeating, one, two] = [1, 2, 3, 4, 5].map(|n| lab.pod("client", n, 1));
    let agent = Agent::start(&["--dns-slow", "5s"]);
    // First, because it checks the node's histogram.
    latencies_are_what_the_server_took(&agent, &lab, &patient);
    answer_in_two_buffers_matches_a_query_in_one(&agent, &lab, &split);
    repeated_query_finds_its_lookup_outside_the_first_slot(&agent, &repeating);
    sockets_sharing_a_cache_slot_keep_their_owners(&agent, &lab, &[one, two]);
    agent.stop_cleanly();
}

/// Half of the lookups are answered at once, and half after 1.5 s.
fn latencies_are_what_the_server_took(agent: &Agent, lab: &Lab, pod: &Pod) {
    const EACH: u64 = 20;
    const NODE: &str = "tracer_node_dns_lookup_duration_seconds";
    const POD: &str = "tracer_pod_dns_lookup_duration_seconds";
    let servers = Family::ALL.map(|family| pod.hub(family));
    let _server = Server::start(&lab.hub, &servers);
    let asked = (0..EACH).flat_map(|n| {
        let to = servers[n as usize % 2];
        ["ok", "late-1500"].map(|script| Lookup::new(format!("{script}-{n}.test"), A, to))
    });
    let tally = Client::with_timeout(Duration::from_secs(4)).run(pod, asked.collect());
    assert_eq!(tally.answered(), 2 * EACH, "the lab failed: {tally:?}");
    eventually(SOON, || {
        let (metrics, snapshot) = (agent.metrics(), agent.snapshot());
        let below = |bound| metrics.count(&format!("{NODE}_bucket"), &[("le", bound)]);
        let buckets = ["1", "2.5", "+Inf"].map(below);
        ensure(buckets == [EACH, 2 * EACH, 2 * EACH], || {
            format!("buckets {buckets:?}")
        })?;
        let range = EACH as f64 * 1.5..EACH as f64 * (1.0 + 2.5);
        for (name, labels) in [(NODE, &[][..]), (POD, &pod.labels())] {
            let sum = metrics.sum(&format!("{name}_sum"), labels);
            ensure(range.contains(&sum), || format!("{name}: {sum} s"))?;
        }
        let mut rows = snapshot["pods"].as_array().into_iter().flatten();
        let row = rows.find(|row| row["pod"] == pod.netns.name());
        let dns = &row.ok_or("the snapshot lacks the pod")?["dns"];
        let is_in = |name: &str, low: f64, high: f64| {
            dns[name]
                .as_f64()
                .is_some_and(|seconds| (low..=high).contains(&seconds))
        };
        ensure(
            is_in("p50_seconds", 0.0, 1.0) && is_in("p99_seconds", 1.0, 2.5),
            || dns.to_string(),
        )
    });
}

/// Names of every length, and with every number of labels, up to well beyond what is read in place.
fn names() -> Vec<String> {
    let of_length = |length: usize| {
        let letter = |at: usize| match at % 50 {
            49 if at + 1 < length => '.',
            _ => char::from(b'a' + (at % 26) as u8),
        };
        (0..length).map(letter).collect()
    };
    let of_labels = |labels: usize| vec!["ab"; labels].join(".");
    (1..=160)
        .map(of_length)
        .chain((1..=20).map(of_labels))
        .collect()
}

/// A question is recognised whether the programs read it in place or from a copy.
fn answer_in_two_buffers_matches_a_query_in_one(agent: &Agent, lab: &Lab, pod: &Pod) {
    let (mut asked, names) = (0, names());
    for family in Family::ALL {
        let at = (pod.hub(family), 53);
        let server = lab.hub.udp(at);
        let client = pod.netns.udp((pod.address(family), 0));
        for socket in [&server, &client] {
            socket.set_read_timeout(Some(SOON)).unwrap();
        }
        for name in &names {
            asked += 1;
            let query = packet::query(asked, packet::QUERY, name, A);
            client.send_to(&query, at).unwrap();
            let (_, from) = server.recv_from(&mut [0; 512]).unwrap();
            // The kernel puts the second piece into a page of its own, outside the linear part of the packet.
            let answer = |name: &str| {
                let answer = packet::answer(
                    &packet::query(asked, packet::QUERY, name, A),
                    0,
                    false,
                    true,
                );
                let (first, second) = answer.split_at(HEADER + usize::from(asked) % 5);
                sendto(&server, first, SendFlags::MORE, &from).unwrap();
                server.send_to(second, from).unwrap();
                assert_eq!(client.recv(&mut [0; 512]).unwrap(), answer.len());
            };
            // First the answer to a name with another last letter, then the right one in capitals.
            answer(&format!("{}0", &name[..name.len() - 1]));
            answer(&name.to_uppercase());
        }
    }
    let labels = pod.labels();
    eventually(SOON, || {
        let metrics = agent.metrics();
        let answered = [&labels[..], &[("outcome", "noerror")]].concat();
        let counted = [
            metrics.count("tracer_pod_dns_lookups_total", &answered),
            metrics.count("tracer_pod_dns_unmatched_responses_total", &labels),
        ];
        ensure(counted == [u64::from(asked); 2], || {
            format!("{counted:?} of {asked}")
        })
    });
}

/// The later lookups find the first slots taken. When they are asked again those slots are free, but their sets are not empty.
fn repeated_query_finds_its_lookup_outside_the_first_slot(agent: &Agent, pod: &Pod) {
    const EACH: u16 = 600;
    let bind = |address| pod.netns.run(|| UdpSocket::bind(address));
    let exchange = || -> std::io::Result<()> {
        let (client, server) = (bind("127.0.0.1:0")?, bind("127.0.0.1:53")?);
        client.connect(server.local_addr()?)?;
        server.connect(client.local_addr()?)?;
        let query = |id| packet::query(id, packet::QUERY, "held.test", A);
        let pass = |from: &UdpSocket, to: &UdpSocket, message: Vec<u8>| {
            to.set_read_timeout(Some(SOON))?;
            from.send(&message)?;
            to.recv(&mut [0; 512]).map(drop)
        };
        let ask = |id| pass(&client, &server, query(id));
        let answer = |id| pass(&server, &client, packet::answer(&query(id), 0, false, true));
        (0..2 * EACH).try_for_each(ask)?;
        (0..EACH).try_for_each(answer)?;
        (EACH..2 * EACH).try_for_each(ask)?;
        (EACH..2 * EACH).try_for_each(answer)
    };
    exchange().expect("the lab failed");
    let tally = Tally {
        queries: 3 * u64::from(EACH),
        outcomes: [("noerror", 2 * u64::from(EACH))].into(),
        ..Tally::default()
    };
    eventually(SOON, || {
        let metrics = agent.metrics();
        compare(&metrics, pod, &tally, &[])?;
        let [namespace, name] = pod.labels();
        let labels = [namespace, name, ("outcome", "noerror")];
        let served = metrics.count("tracer_pod_dns_served_total", &labels);
        ensure(served == tally.queries, || format!("{served} are served"))?;
        check_node(&metrics)
    });
}

/// Whose a socket is is remembered at one of 4096 places, by its cookie. Here two pods take them from each other, again
/// and again.
fn sockets_sharing_a_cache_slot_keep_their_owners(agent: &Agent, lab: &Lab, pods: &[Pod; 2]) {
    const EACH: usize = 2600;
    const ROUNDS: u16 = 2;
    let servers = pods.each_ref().map(|pod| pod.hub(Family::V4));
    let _server = Server::start(&lab.hub, &servers);
    let room = getrlimit(Resource::Nofile);
    let enough = Rlimit {
        current: room.current.max(Some(8192)),
        maximum: room.maximum.map(|most| most.max(8192)),
    };
    setrlimit(Resource::Nofile, enough).expect("root has room for the sockets");
    let open = |pod: &Pod| -> Vec<UdpSocket> {
        let one = |_| -> std::io::Result<UdpSocket> {
            let socket = UdpSocket::bind("0.0.0.0:0")?;
            socket.connect((pod.hub(Family::V4), 53))?;
            socket.set_read_timeout(Some(SOON))?;
            Ok(socket)
        };
        let all: std::io::Result<_> = pod.netns.run(|| (0..EACH).map(one).collect());
        all.expect("the lab failed")
    };
    let sockets = pods.each_ref().map(open);
    for id in 0..ROUNDS {
        // Pod by pod: a socket has its cookie when it first asks.
        for (client, sockets) in sockets.iter().enumerate() {
            let question = packet::query(id, packet::QUERY, &format!("ok-{client}.test"), A);
            for socket in sockets {
                socket.send(&question).expect("the lab failed: no query");
                let answer = socket.recv(&mut [0; 512]);
                answer.expect("the lab failed: no answer in time");
            }
        }
    }
    let lookups = EACH as u64 * u64::from(ROUNDS);
    let tally = Tally {
        queries: lookups,
        outcomes: [("noerror", lookups)].into(),
        ..Tally::default()
    };
    eventually(SOON, || {
        let metrics = agent.metrics();
        for pod in pods {
            compare(&metrics, pod, &tally, &[])?;
        }
        check_node(&metrics)
    });
}
