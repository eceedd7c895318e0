//! Hook `drops`: datagrams lost in full receive buffers.

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::ops::Range;

use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_recv_buffer_size_force};
use tests::host::Settings;
use tests::netns::Pod;
use tests::router::Wiring;
use tests::snmp::receive_buffer_errors;
use tests::tcp::Scene;
use tests::unseen::{Unseen, has_field};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

use crate::drops::{SOON, dropped, send};

const RECEIVE: &str = "tracer_pod_udp_receive_drops_total";

/// Sockets that are bound and never read, with the smallest buffer there is.
fn deaf(pod: &Pod, family: Family, ports: Range<u16>) -> Vec<UdpSocket> {
    pod.netns.run(|| {
        ports
            .map(|port| {
                let at = (pod.address(family), port);
                let socket = UdpSocket::bind(at).expect("the port is free");
                set_socket_recv_buffer_size(&socket, 1).expect("buffer is set");
                socket
            })
            .collect()
    })
}

/// Thirty ports, the last the busiest: twenty have names, the rest is one, and nothing is lost.
#[test]
fn datagrams_lost_in_full_sockets_are_counted_for_each_port() {
    const PORTS: u16 = 30;
    let (mut scene, [sender, reader]) = Scene::new(Wiring::Routed, ["sender", "reader"]);
    let far = scene.node.far.clone();
    let trace = Unseen::watch(&[("udp/udp_fail_queue_rcv_skb", "0")]);
    let mut lost = [0, 0];
    let mut told = Vec::new();
    for family in Family::ALL {
        let before = trace.all().len();
        let _sockets = deaf(&far, family, 6000..6000 + PORTS);
        let _reader = deaf(&reader, family, 6000..6001);
        let mut to = Vec::new();
        for n in 0..PORTS {
            let times = if n == PORTS - 1 { 300 } else { 20 };
            to.extend(vec![SocketAddr::new(far.address(family), 6000 + n); times]);
        }
        to.extend([SocketAddr::new(reader.address(family), 6000); 50]);
        send(&sender, &to);
        // Before 6.5 the kernel tells of IPv4's only.
        if trace.all().len() > before {
            told.push(family);
        }
    }
    assert!(
        told.contains(&Family::V4),
        "the lab failed: nothing is told"
    );
    if !told.contains(&Family::V6) {
        tests::skip("IPv6 losses by port: kernels before 6.5 do not report them");
    }
    let of = |pod: &Pod, families: &[Family]| -> u64 {
        let errors = |family: &Family| receive_buffer_errors(&pod.netns, *family);
        families.iter().map(errors).sum()
    };
    for (at, pod) in [&far, &reader].into_iter().enumerate() {
        lost[at] = of(pod, &Family::ALL);
    }
    assert!(lost[0] >= 600 && lost[1] >= 60, "the lab failed: {lost:?}");
    // Since 6.11 the kernel tells the socket that has no room; before, whose packet it is.
    let is_receivers = has_field("skb/kfree_skb", "rx_sk");
    let expected = if is_receivers {
        [lost[0], lost[1], 0]
    } else {
        [0, 0, lost[0] + lost[1]]
    };
    eventually(SOON, || {
        let metrics = scene.agent.metrics();
        for pod in [&far, &reader] {
            let shown = metrics.count(RECEIVE, &pod.labels());
            let told = of(pod, &told);
            ensure(shown == told, || {
                format!("{} lost {shown}, the kernel says {told}", pod.netns.name())
            })?;
        }
        let by_reason =
            [&far, &reader, &sender].map(|pod| dropped(&metrics, pod, "socket_rcvbuff"));
        ensure(by_reason == expected, || {
            format!("socket_rcvbuff: {by_reason:?}, not {expected:?}")
        })?;
        let named: BTreeSet<&str> = metrics
            .matching(RECEIVE, &[])
            .map(|(labels, _)| labels["port"].as_str())
            .collect();
        ensure(named.len() <= 21 && named.contains("(other)"), || {
            format!("ports: {named:?}")
        })?;
        let busiest = (6000 + PORTS - 1).to_string();
        ensure(named.contains(busiest.as_str()), || {
            format!("the busiest has no name: {named:?}")
        })
    });
    let whose = if is_receivers { &far } else { &sender };
    let event = scene.events.wait(SOON, |event| {
        event.is("drop", whose.netns.name()) && event.text("reason") == "socket_rcvbuff"
    });
    let shown = &event.json;
    let to: SocketAddr = event.text("destination").parse().expect("a destination");
    assert!((6000..6000 + PORTS).contains(&to.port()), "{shown}");
    scene.agent.stop_cleanly();
}

/// Changes the kernel's limit on UDP memory.
mod alone {
    use super::*;

    /// Since 6.18 the kernel drops them without its tracepoint for lost datagrams.
    #[test]
    fn datagrams_that_find_no_udp_memory_are_counted_for_their_socket() {
        const SIZE: usize = 9000;
        // The kernel adds up what a CPU has taken from 1 MiB on.
        const SENT: u64 = 400;
        let mut lab = Lab::new();
        let pod = lab.pod("pod", 1, 1);
        let agent = Agent::start(&[]);
        let at = (pod.address(Family::V4), 6000);
        let socket = pod.netns.udp(at);
        set_socket_recv_buffer_size_force(&socket, 32 << 20).expect("root may have any buffer");
        let limit = ("/proc/sys/net/ipv4/udp_mem".to_owned(), "1 1 1".to_owned());
        let limited = Settings::set(lab.lock(), &[limit]);
        pod.netns.run(|| {
            let sender = UdpSocket::bind((pod.address(Family::V4), 0)).expect("a port is free");
            for _ in 0..SENT {
                sender.send_to(&[0; SIZE], at).expect("it can be sent");
            }
        });
        drop(limited);
        socket.set_nonblocking(true).expect("it is a socket");
        let read = (0..).take_while(|_| socket.recv(&mut [0; SIZE]).is_ok());
        let lost = SENT - read.count() as u64;
        assert!(lost > 50, "the lab failed: {lost} lost");
        eventually(SOON, || {
            let metrics = agent.metrics();
            let port = [&pod.labels()[..], &[("port", "6000")]].concat();
            let shown = metrics.count(RECEIVE, &port);
            let by_reason = dropped(&metrics, &pod, "proto_mem");
            ensure((shown, by_reason) == (lost, lost), || {
                format!("{shown} of the port, {by_reason} by reason, not {lost}")
            })
        });
        agent.stop_cleanly();
    }
}
