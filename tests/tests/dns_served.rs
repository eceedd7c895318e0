//! Hook `dns`, the server's side: what a pod that serves port 53 answered, and what its sockets lost.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::time::Duration;

use tests::dns::scene::{lookups, pod};
use tests::dns::truth::{check_node, compare_served};
use tests::dns::{A, Lookup, Scene};
use tests::netns::Pod;
use tests::router::Wiring;
use tests::snmp::receive_buffer_errors;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

const TIMEOUT: Duration = Duration::from_secs(1);

fn await_served(agent: &Agent, labels: [(&str, &str); 2], served: &BTreeMap<&'static str, u64>) {
    eventually(Duration::from_secs(5), || {
        compare_served(&agent.metrics(), &agent.snapshot(), labels, served)
    });
}

#[test]
fn answers_and_drops_count_for_the_server() {
    let (lab, mut scene) = Scene::new(Wiring::Routed);
    // First, because it overwrites `scene.causes`.
    full_server_socket_counts_as_its_drop_and_the_clients_cause(&lab, &mut scene);
    answers_count_as_served_for_the_server(&mut scene);
    scene.settle();
}

fn answers_count_as_served_for_the_server(scene: &mut Scene) {
    const SCRIPTS: &[&str] = &[
        "ok",
        "case",
        "nodata",
        "tc",
        "formerr",
        "servfail",
        "nx",
        "notimp",
        "refused",
        "other",
        "drop",
        "late-1500",
        "dup",
        "wrongid",
    ];
    let to = Family::ALL.map(|family| scene.address(family));
    let tally = scene.ask(&lookups(SCRIPTS, &to));
    *scene.causes.entry("server").or_default() += tally.errors();
    *scene.causes.entry("no_answer").or_default() += tally.outcome("timeout");
    // What came late comes after the client has closed its sockets.
    eventually(Duration::from_secs(2), || {
        let late = scene.server.answered();
        let expected = 4 + 4 * 13 + 4;
        ensure(late == expected, || format!("{late} of {expected} sent"))
    });
    let served = scene.server.served(TIMEOUT);
    let expected = [("noerror", 4 + 4 * 4), ("unanswered", 4 * 3), ("other", 4)];
    for (outcome, count) in expected {
        assert_eq!(
            served.get(outcome),
            Some(&count),
            "the lab failed: {served:?}"
        );
    }
    await_served(&scene.agent, scene.far.labels(), &served);
    let metrics = eventually(Duration::from_secs(5), || {
        let metrics = scene.agent.metrics();
        check_node(&metrics).map(|()| metrics)
    });
    for lookups in [
        "tracer_pod_dns_lookups_total",
        "tracer_pod_dns_queries_total",
    ] {
        let grown = metrics.count(lookups, &scene.far.labels());
        assert_eq!(grown, 0, "answering is no {lookups}");
    }
    let by_client = metrics.count("tracer_pod_dns_served_total", &scene.client.labels());
    assert_eq!(by_client, 0, "asking is no serving");
    scene.check();
}

/// Bound and never read, with the smallest buffer there is.
fn deaf(pod: &Pod, family: Family, port: u16) -> UdpSocket {
    let address = (pod.address(family), port);
    let socket = pod.netns.udp(address);
    rustix::net::sockopt::set_socket_recv_buffer_size(&socket, 1).expect("buffer is set");
    socket
}

fn full_server_socket_counts_as_its_drop_and_the_clients_cause(lab: &Lab, scene: &mut Scene) {
    let server = pod(lab, "slow", 6);
    let _sockets = Family::ALL.map(|family| deaf(&server, family, 53));
    let asked: Vec<Lookup> = (0..128)
        .map(|n| {
            let to = server.address(Family::ALL[n % 2]);
            Lookup::new(format!("ok-{n}.test"), A, to)
        })
        .collect();
    let tally = scene.ask(&asked);
    assert_eq!(tally.outcome("timeout"), 128, "the lab failed: {tally:?}");
    let lost = Family::ALL.map(|family| receive_buffer_errors(&server.netns, family));
    assert!(
        lost.iter().all(|n| (32..64).contains(n)),
        "the lab failed: {lost:?} lost"
    );
    let lost: u64 = lost.iter().sum();
    scene.causes.insert("socket_buffer_full", lost);
    scene.causes.insert("no_answer", 128 - lost);

    let event = scene.events.wait(Duration::from_secs(2), |event| {
        event.is("dns_failure", scene.client.netns.name())
            && event.text("cause") == "socket_buffer_full"
    });
    assert_eq!(
        event.text("drop_reason"),
        "socket_rcvbuff",
        "{}",
        event.json
    );
    let port = [&server.labels()[..], &[("port", "53")]].concat();
    let name = "tracer_pod_udp_receive_drops_total";
    scene
        .agent
        .await_count(Duration::from_secs(5), name, &port, lost);
    await_served(&scene.agent, server.labels(), &[("unanswered", 128)].into());
    scene.check();
}
