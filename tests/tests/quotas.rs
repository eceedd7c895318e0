//! What one pod may take of the maps that all pods share: the rest is the others'.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::connect;
use rustix::process::{Resource, getrlimit, setrlimit};
use tests::cgroup::{self};
use tests::dns::A;
use tests::dns::packet::{QUERY, query};
use tests::netns::Pod;
use tests::storm::{CLOSED, of_pod, refused};
use tests::tcp::{Attempt, Means};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Metrics, eventually};

const SOON: Duration = Duration::from_secs(10);
const V4: Family = Family::V4;
const CONNECTS: &str = "tracer_pod_connects_total";

fn entries(metrics: &Metrics, map: &str) -> u64 {
    metrics.count("tracer_bpf_map_entries", &[("map", map)])
}

fn full(metrics: &Metrics, map: &str) -> u64 {
    metrics.count("tracer_bpf_map_full_total", &[("map", map)])
}

/// Room for that many sockets in this process.
fn have_room(sockets: u64) {
    let mut room = getrlimit(Resource::Nofile);
    let wanted = sockets + 1_000;
    if room.current.is_some_and(|current| current < wanted) {
        room.current = Some(wanted);
        room.maximum = room.maximum.map(|most| most.max(wanted));
        setrlimit(Resource::Nofile, room).expect("root has room for the sockets");
    }
}

/// Attempts that nobody answers.
fn under_way(pod: &Pod, to: SocketAddr, count: usize) -> Vec<OwnedFd> {
    let attempt = Attempt::endless(to, Means::Polled);
    pod.netns.run(|| {
        let begin = |_| {
            let socket = attempt.socket();
            assert_eq!(connect(&socket, &to), Err(Errno::INPROGRESS), "to {to}");
            socket
        };
        (0..count).map(begin).collect()
    })
}

/// Quotas depend on the real root of the cgroups, and the floods need the CPUs.
mod alone {
    use super::*;

    #[test]
    #[ignore = "slow: keeps 17,000 connects open"]
    fn one_pods_connects_cannot_fill_the_map() {
        /// What one pod may have under way, a quarter of the map.
        const MAY: usize = 16_384;
        const BEYOND: usize = 600;
        /// Attempts that need no entry in the map, and no quota.
        const SLOTS: usize = 64;
        have_room((MAY + BEYOND) as u64);
        cgroup::leave();
        let lab = Lab::new();
        let [hostile, other] = [("hostile", 1), ("other", 2)].map(|(name, n)| lab.pod(name, n, 1));
        // The hub forwards nothing, and says nothing.
        hostile
            .netns
            .ip(&format!("route add 192.0.2.0/24 via {}", hostile.hub(V4)));
        let to = SocketAddr::new(Ipv4Addr::new(192, 0, 2, 1).into(), 80);
        let agent = Agent::start(&[]);
        let mut events = agent.events();
        let before = agent.metrics();

        let sockets = under_way(&hostile, to, MAY + BEYOND);
        eventually(SOON, || {
            let metrics = agent.metrics();
            let seen = (
                entries(&metrics, "CONNECTING"),
                full(&metrics, "CONNECTING"),
            );
            let expected = ((MAY + SLOTS) as u64, (BEYOND - SLOTS) as u64);
            ensure(seen == expected, || format!("{seen:?}"))
        });
        assert_eq!(refused(&other, other.hub(V4), (0..20).map(|_| CLOSED)), 20);
        let event = events.wait(SOON, |e| e.is("connect_failure", other.netns.name()));
        // What the map keeps: who asked, and since when.
        assert_ne!(event.text("comm"), "", "{event:?}");
        assert!(
            event.json["waited_seconds"].as_f64() > Some(0.0),
            "{event:?}"
        );

        // All are counted, and give back what they had.
        drop(sockets);
        eventually(SOON, || {
            let metrics = agent.metrics();
            let of = |pod: &Pod, result| of_pod(&metrics, CONNECTS, pod, &[("result", result)]);
            let seen = (of(&hostile, "timeout"), of(&other, "refused"));
            ensure(seen == ((MAY + BEYOND) as u64, 20), || format!("{seen:?}"))?;
            ensure(entries(&metrics, "CONNECTING") == 0, || {
                format!("{} under way", entries(&metrics, "CONNECTING"))
            })
        });
        let again = under_way(&hostile, to, 100);
        eventually(SOON, || {
            let metrics = agent.metrics();
            let seen = (
                entries(&metrics, "CONNECTING"),
                full(&metrics, "CONNECTING"),
            );
            ensure(seen == (100, (BEYOND - SLOTS) as u64), || {
                format!("{seen:?}")
            })
        });
        drop(again);
        assert_eq!(full(&before, "CONNECTING"), 0);
        agent.stop_cleanly();
    }

    /// A pod may make itself namespaces, each of which is a client of its own: four that take all they can have once
    /// taken everything.
    #[test]
    #[ignore = "slow: sends 123,000 queries and waits for their timeouts"]
    fn lookups_from_many_namespaces_cannot_fill_the_map() {
        /// Queries of each, by two sockets: more than a quarter of the map.
        const ASKED: u64 = 30_000;
        const OTHERS: u64 = 3_000;
        let lab = Lab::new();
        let hostile = [1, 2, 3, 4].map(|n| lab.pod(&format!("hostile{n}"), n, 1));
        let other = lab.pod("other", 5, 1);
        let _silent = lab.hub.udp((Ipv4Addr::UNSPECIFIED, 53));
        let agent = Agent::start(&["--dns-timeout", "10s"]);
        let ask = |pod: &Pod, queries: u64| {
            pod.netns.run(|| {
                let sockets = [0, 1].map(|_| UdpSocket::bind((pod.address(V4), 0)).expect("bind"));
                let asked = (0..queries).filter(|n| {
                    let id = (n / 2) as u16;
                    let query = query(id, QUERY, &format!("n{id}.test"), A);
                    let socket = &sockets[(n % 2) as usize];
                    socket.send_to(&query, (pod.hub(V4), 53)).is_ok()
                });
                asked.count() as u64
            })
        };
        let begun = Instant::now();
        for pod in &hostile {
            assert_eq!(ask(pod, ASKED), ASKED, "the lab failed");
        }
        assert_eq!(ask(&other, OTHERS), OTHERS, "the lab failed");
        // All wait at once, or nobody would have to give way.
        assert!(
            begun.elapsed() < Duration::from_secs(10),
            "the lab was too slow: {:?}",
            begun.elapsed()
        );
        let seen = |metrics: &Metrics, pod: &Pod| {
            ["queries", "lookups", "untracked"]
                .map(|what| of_pod(metrics, &format!("tracer_pod_dns_{what}_total"), pod, &[]))
        };
        eventually(2 * SOON, || {
            let metrics = agent.metrics();
            for pod in &hostile {
                let [queries, lookups, untracked] = seen(&metrics, pod);
                ensure(
                    (queries, lookups + untracked) == (ASKED, ASKED) && untracked > 0,
                    || format!("{queries} queries, {lookups} lookups, {untracked} not followed"),
                )?;
            }
            let others = seen(&metrics, &other);
            ensure(others == [OTHERS, OTHERS, 0], || format!("{others:?}"))
        });
        agent.stop_cleanly();
    }
}
