//! Hook `dns`: lookups of several clients, and tracer's outcomes and causes are what they saw.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use tests::dns::packet::{QUERY, STATUS, query};
use tests::dns::truth::{check_node, compare};
use tests::dns::{A, AAAA, Client, Lookup, Server, Tally};
use tests::netns::Pod;
use tests::wait::{ensure, is_emulated};
use tests::{Agent, Family, Lab, eventually};

/// As long as the agent's, so that both judge alike; answers come at once or half a second late.
const CLIENT: Client = Client {
    timeout: Duration::from_secs(1),
    linger: Duration::from_secs(1),
};

/// Clients of each pod. All they ask for is under way at once, and what is answered must be so within
/// their second: an emulated processor does the sixth part of it.
fn clients_of_a_pod() -> usize {
    if is_emulated() { 1 } else { 2 }
}

/// Types that are asked for, and in which round: sockets of the second are connected.
fn types() -> &'static [(u16, u32)] {
    if is_emulated() {
        &[(AAAA, 0), (A, 1)]
    } else {
        &[(A, 0), (AAAA, 0), (A, 1)]
    }
}

/// Every script of the server, for both families, two types, from sockets of both kinds.
fn every_script(pod: &Pod, client: usize) -> Vec<Lookup> {
    const SCRIPTS: &str = "ok case nodata tc formerr servfail nx notimp refused other drop \
                           late-1500 second dup wrongid wrongq wrongaddr";
    let mut lookups = Vec::new();
    for family in Family::ALL {
        for script in SCRIPTS.split(' ') {
            for (qtype, round) in types().iter().copied() {
                let name = format!("{script}-{client}-{round}.{}.test", family.label());
                let mut lookup = Lookup::new(name, qtype, pod.hub(family));
                // A connected socket never gets what another address sends.
                lookup.connected = round == 1 && script != "wrongaddr";
                if script == "second" {
                    lookup.again_after = Some(Duration::from_millis(300));
                }
                lookups.push(lookup);
            }
        }
    }
    lookups
}

/// Packets to the server that are no lookups: too short, another opcode, answers.
fn send_noise(pod: &Pod, family: Family) {
    let (from, to) = (pod.address(family), (pod.hub(family), 53));
    pod.netns.run(|| {
        let socket = UdpSocket::bind((from, 0)).expect("pod has its address");
        let mut answer = query(7, QUERY, "ok.test", A);
        answer[2] |= 0x80;
        let status = query(7, STATUS, "ok.test", A);
        for bytes in [b"short".as_slice(), &[0; 11], &status, &answer] {
            socket.send_to(bytes, to).expect("datagram is sent");
        }
    });
}

#[test]
fn outcomes_are_what_the_clients_saw() {
    let lab = Lab::new();
    let pods = [("one", 1), ("two", 2)].map(|(label, index)| lab.pod(label, index, 2));
    let addresses: Vec<IpAddr> = pods
        .iter()
        .flat_map(|pod| Family::ALL.map(|family| [pod.hub(family), pod.neighbour(family, 3)]))
        .flatten()
        .collect();
    // Neighbours in `addresses` take over for one another in `wrongaddr`, so those of one subnet
    // stand side by side.
    let _server = Server::start(&lab.hub, &addresses);
    let agent = Agent::start(&["--dns-timeout", "1s"]);
    let mut events = agent.events();
    for (pod, family) in pods.iter().zip(Family::ALL) {
        send_noise(pod, family);
    }

    let asked: Vec<(usize, Vec<Lookup>)> = (0..2 * clients_of_a_pod())
        .map(|client| (client % 2, every_script(&pods[client % 2], client)))
        .collect();
    let clients: Vec<_> = asked
        .iter()
        .map(|(pod, lookups)| (*pod, CLIENT.spawn(&pods[*pod], lookups.clone())))
        .collect();
    let mut tallies = [Tally::default(), Tally::default()];
    for (pod, client) in clients {
        tallies[pod].add(&client.join().expect("the client ends"));
    }
    // Of each script in each pod.
    let each = (clients_of_a_pod() * Family::ALL.len() * types().len()) as u64;
    for tally in &tallies {
        // The lab did what it should.
        assert_eq!(tally.lookups(), each * 17, "{tally:?}");
        assert_eq!(tally.outcome("noerror"), each * 5, "{tally:?}");
        assert_eq!(tally.outcome("timeout"), each * 5, "{tally:?}");
        assert_eq!((tally.late, tally.errors()), (each, each * 5), "{tally:?}");
    }

    let metrics = eventually(Duration::from_secs(5), || {
        let metrics = agent.metrics();
        for (pod, tally) in pods.iter().zip(&tallies) {
            let causes = [
                ("server", tally.errors()),
                ("no_answer", tally.outcome("timeout")),
            ];
            compare(&metrics, pod, tally, &causes)?;
        }
        check_node(&metrics).map(|()| metrics)
    });
    for (pod, tally) in pods.iter().zip(&tallies) {
        let [namespace, name] = pod.labels();
        let sum = "tracer_pod_dns_lookup_duration_seconds_sum";
        let seconds = metrics.sum(sum, &[namespace, name]);
        // `second` alone waits for 0.3 s each time.
        assert!(
            seconds > 0.3 * each as f64 && seconds < tally.answered() as f64,
            "{seconds} s"
        );
        let labels = [namespace, name, ("signal", "dns")];
        let failed = tally.errors() + tally.outcome("timeout");
        // NXDOMAIN does not count: a search path makes several for each name that is found.
        let expected = failed as f64 / (tally.lookups() - tally.outcome("nxdomain")) as f64;
        eventually(Duration::from_secs(3), || {
            let ratio = agent.metrics().get("tracer_pod_failure_ratio", &labels);
            ensure(ratio.is_some_and(|r| (r - expected).abs() < 1e-6), || {
                format!("failure ratio of {name:?} is {ratio:?}, not {expected}")
            })
        });
    }
    // The hub only served.
    let hub = [("pod", lab.hub.name())];
    assert_eq!(metrics.count("tracer_pod_dns_lookups_total", &hub), 0);

    for lookup in asked.iter().flat_map(|(_, lookups)| lookups) {
        let (outcome, cause) = match lookup.name.split('-').next() {
            Some("formerr") => ("formerr", "server"),
            Some("servfail") => ("servfail", "server"),
            Some("notimp") => ("notimp", "server"),
            Some("refused") => ("refused", "server"),
            Some("other") => ("other", "server"),
            Some("drop" | "late" | "wrongid" | "wrongq" | "wrongaddr") => ("timeout", "no_answer"),
            _ => continue,
        };
        let client = asked
            .iter()
            .find(|(_, all)| all.iter().any(|l| l.id == lookup.id));
        let pod = &pods[client.expect("it was asked").0];
        let event = events.wait(Duration::from_secs(2), |event| {
            event.text("kind") == "dns_failure" && event.json["id"] == lookup.id
        });
        let shown = &event.json;
        assert_eq!(shown["pod"]["name"], pod.netns.name(), "{shown}");
        assert_eq!(shown["pod"]["namespace"], "(netns)", "{shown}");
        assert_eq!(
            event.text("qname").trim_end_matches('.'),
            lookup.name,
            "{shown}"
        );
        let qtype = if lookup.qtype == A { "A" } else { "AAAA" };
        assert_eq!(shown["qtype"], qtype, "{shown}");
        let server = std::net::SocketAddr::new(lookup.server, 53).to_string();
        assert_eq!(shown["server"], server, "{shown}");
        assert_eq!(
            (&shown["outcome"], &shown["cause"]),
            (&outcome.into(), &cause.into()),
            "{shown}"
        );
        assert_eq!(shown["drop_reason"], serde_json::Value::Null, "{shown}");
        assert_eq!(shown["netns"], pod.netns.inode(), "{shown}");
        assert_eq!(shown["pid"], std::process::id(), "{shown}");
        assert_eq!(shown["comm"], "lab", "{shown}");
        let waited = shown["waited_seconds"]
            .as_f64()
            .expect("waited_seconds is a number");
        let expected = if outcome == "timeout" {
            // It is over a hundredth before the timeout, so that a resolver that asks again then begins a new one.
            0.98..2.0
        } else {
            0.0..1.0
        };
        assert!(expected.contains(&waited), "{shown}");
    }
    let failures = events
        .seen
        .iter()
        .filter(|event| event.text("kind") == "dns_failure");
    let failures = failures.filter(|event| event.json["pod"]["namespace"] == "(netns)");
    assert_eq!(
        failures.count() as u64,
        2 * each * 10,
        "one event for each failure"
    );
    agent.stop_cleanly();
}
