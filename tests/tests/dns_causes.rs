//! Hook `dns` with hook `drops`: lookups that are lost at a neighbour or at the client's socket.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tests::dns::packet::{QUERY, query};
use tests::dns::scene::pod;
use tests::dns::truth::{check_node, compare};
use tests::dns::{A, Lookup, Scene, Server, Tally};
use tests::entries::entries;
use tests::neigh::{FIRST_SILENT, burst, table_fulls};
use tests::netns::{DEVICE, Netns, Pod, await_ipv6};
use tests::router::Wiring;
use tests::unresolved::NeighbourTimeout;
use tests::wait::await_eq;
use tests::{Agent, Family, Lab, Thresholds, eventually, on_one_cpu};

/// What the kernel says when it frees what waited for a neighbour; IPv6 gives no reason.
const UNRESOLVED: [&str; 2] = ["neigh_failed", "not_specified"];
/// Few enough for a burst to overflow the table.
const LIMITS: [u64; 3] = [32, 64, 64];

/// All on one CPU: it hears of the answer, and of its end.
#[test]
fn unread_answers_at_socket_close_count_as_answered() {
    on_one_cpu(|| {
        const ASKED: u16 = 10;
        /// What the kernel may take to free a socket, and less than tracer waits for its answer's end.
        const GRACE: Duration = Duration::from_millis(50);
        let (_lab, mut scene) = Scene::new(Wiring::Routed);
        for family in Family::ALL {
            let server = (scene.address(family), 53);
            let any = scene.client.address(family);
            scene.client.netns.run(|| {
                for id in 0..ASKED {
                    let socket = UdpSocket::bind((any, 0)).expect("sockets can be made");
                    let sent = socket.send_to(&query(id, QUERY, "ok-unread.test", A), server);
                    sent.expect("nothing is in the way");
                    let wait = Some(Duration::from_secs(5));
                    socket.set_read_timeout(wait).expect("timeouts can be set");
                    let there = socket.peek(&mut [0; 512]).expect("it is answered");
                    assert!(there > 12, "the lab failed: {there} bytes");
                    drop(socket);
                    thread::sleep(GRACE);
                }
            });
            scene.tally.queries += u64::from(ASKED);
            *scene.tally.outcomes.entry("noerror").or_default() += u64::from(ASKED);
        }
        scene.settle();
    });
}

#[test]
fn a_full_socket_is_named() {
    let (lab, scene) = Scene::new(Wiring::Routed);
    answers_dropped_by_a_full_socket_count_as_timeouts(&scene.agent, &lab, &pod(&lab, "deaf", 9));
    scene.settle();
}

fn answers_dropped_by_a_full_socket_count_as_timeouts(agent: &Agent, lab: &Lab, pod: &Pod) {
    let server = Server::start(&lab.hub, &[pod.hub(Family::V4)]);
    let (from, to) = (pod.address(Family::V4), (pod.hub(Family::V4), 53));
    let asked: u16 = 32;
    let answered = pod.netns.run(|| {
        let socket = UdpSocket::bind((from, 0)).expect("pod has its address");
        // The kernel makes that its smallest, a few packets.
        rustix::net::sockopt::set_socket_recv_buffer_size(&socket, 1).expect("buffer is set");
        for id in 0..asked {
            let bytes = query(id, QUERY, "ok.test", A);
            socket.send_to(&bytes, to).expect("query is sent");
        }
        await_eq(
            Duration::from_secs(1),
            || server.answered(),
            u64::from(asked),
        );
        // Only now does it read: what did not fit is lost.
        let wait = Duration::from_millis(200);
        socket.set_read_timeout(Some(wait)).expect("timeout is set");
        (0..asked)
            .take_while(|_| socket.recv(&mut [0; 1500]).is_ok())
            .count() as u64
    });
    let lost = u64::from(asked) - answered;
    assert!(
        answered > 0 && lost > 0,
        "the lab failed: {answered} answered, {lost} lost"
    );
    let tally = Tally {
        queries: u64::from(asked),
        outcomes: [("noerror", answered), ("timeout", lost)].into(),
        late: 0,
        unmatched: 0,
    };
    eventually(Duration::from_secs(5), || {
        let metrics = agent.metrics();
        compare(&metrics, pod, &tally, &[("socket_buffer_full", lost)])?;
        check_node(&metrics)
    });
}

fn queries_that_wait_for_an_absent_neighbour_are_named(scene: &mut Scene) {
    let link = scene.far.link();
    let _timeout = NeighbourTimeout::start(&scene.router, &link);
    for family in Family::ALL {
        let key = format!("{}/neigh/{link}/unres_qlen_bytes", family.label());
        scene.router.sysctl(&key, "1");
    }
    // Room for one packet: each pushes out the one before, and the last dies with the neighbour.
    for family in Family::ALL {
        let nobody = scene.far.neighbour(family, FIRST_SILENT);
        let asked: Vec<Lookup> = (0..4)
            .map(|n| Lookup::new(format!("ok-{n}.test"), A, nobody))
            .collect();
        let tally = scene.ask(&asked);
        assert_eq!(tally.outcome("timeout"), 4, "the lab failed: {tally:?}");
        *scene.causes.entry("neighbour_queue_full").or_default() += 3;
        *scene.causes.entry("neighbour_unresolved").or_default() += 1;
        scene.expect(
            "queue",
            &asked[..3],
            "neighbour_queue_full",
            &["neigh_queuefull"],
        );
        scene.expect(
            "last in the queue",
            &asked[3..],
            "neighbour_unresolved",
            &UNRESOLVED,
        );
    }
}

/// Server addresses in a namespace, in the /64 of `like`, no two of which share a multicast group to
/// be solicited by.
fn servers(netns: &Netns, device: &str, like: IpAddr) -> Vec<IpAddr> {
    let IpAddr::V6(like) = like else {
        panic!("{like} has no multicast group");
    };
    let [a, b, c, d, ..] = like.segments();
    let all: Vec<IpAddr> = (1..=100)
        .map(|n| Ipv6Addr::new(a, b, c, d, 1, 0, 0x77, n).into())
        .collect();
    let commands: Vec<String> = all
        .iter()
        .map(|address| format!("address add {address}/64 dev {device} nodad"))
        .collect();
    netns.ip_batch(&commands.join("\n"));
    await_ipv6(netns, device, all.len());
    all
}

/// The client asks all of them while the table has no room for all: some have no entry, and some have
/// one but not the group to solicit them by. All lookups that fail do for the full table.
fn solicitations_meet_a_full_table(
    scene: &mut Scene,
    lab: &mut Lab,
    (from, device): (&Arc<Netns>, &str),
    servers: &[IpAddr],
) {
    let filler = lab.pod("filler", 9, 1);
    let _timeout = NeighbourTimeout::start(from, device);
    let asked: Vec<Lookup> = servers
        .iter()
        .map(|server| Lookup::new("ok.test", A, *server))
        .collect();
    let fulls = table_fulls(Family::V6);
    let limits = Thresholds::set(lab.lock(), LIMITS);
    burst(&filler, Family::V6, FIRST_SILENT, 30);
    let (mut waited, mut resolved) = (BTreeSet::new(), BTreeSet::new());
    let tally = thread::scope(|scope| {
        let client = scope.spawn(|| scene.ask(&asked));
        while !client.is_finished() {
            for entry in entries(from, Family::V6) {
                match &*entry.state {
                    "INCOMPLETE" | "FAILED" => waited.insert(entry.address),
                    _ => resolved.insert(entry.address),
                };
            }
        }
        client.join().expect("the client ends")
    });
    drop(limits);
    let lost = tally.outcome("timeout");
    // These had an entry and were solicited in vain, though the servers answer.
    let unsolicited = waited
        .difference(&resolved)
        .filter(|address| servers.contains(address))
        .count();
    let grown = table_fulls(Family::V6) - fulls;
    eprintln!("{lost} lost, {unsolicited} of them with an entry; {grown} refused");
    assert!(grown > 0 && unsolicited > 0, "the lab failed: {tally:?}");
    *scene.causes.entry("neighbour_table_full").or_default() += lost;
}

/// These need quiet CPUs, or change the limits of the kernel's neighbour tables.
mod alone {
    use super::*;

    /// It must send four lookups before the neighbour fails, in 0.3 s.
    #[test]
    fn an_absent_host_and_a_full_queue_are_named() {
        let (_lab, mut scene) = Scene::new(Wiring::Routed);
        queries_that_wait_for_an_absent_neighbour_are_named(&mut scene);
        scene.settle();
    }

    #[test]
    fn queries_behind_a_refused_solicitation_report_table_full() {
        let (mut lab, mut scene) = Scene::new(Wiring::Routed);
        let (hub, pod) = (Arc::clone(&scene.router), scene.client.clone());
        let all = servers(&hub, &pod.link(), pod.hub(Family::V6));
        let _server = Server::start(&hub, &all);
        solicitations_meet_a_full_table(&mut scene, &mut lab, (&pod.netns, DEVICE), &all);
        scene.settle();
    }
}
