//! Several nodes on one kernel: each agent counts its own node only, and a real node is not mistaken for one of them.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::time::Duration;

use rustix::net::{AddressFamily, SocketType, ipproto, socket};
use tests::dns::{A, packet};
use tests::doctor::Doctor;
use tests::host::HostLock;
use tests::nft::Rules;
use tests::pod_file::{Listed, Pods};
use tests::standin_node::StandinNode;
use tests::unseen::has_type_name;
use tests::wait::ensure;
use tests::{Agent, Metrics, Netns, eventually};

const LIMIT: Duration = Duration::from_secs(15);
const REFUSED: [(&str, &str); 1] = [("result", "refused")];

fn refuse(netns: &Netns, count: u64) {
    netns.run(|| {
        for _ in 0..count {
            let error = TcpStream::connect((Ipv4Addr::LOCALHOST, 9)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
        }
    });
}

/// Sends queries, and returns their sockets, which wait for answers.
fn ask(netns: &Netns, server: &str, count: u16) -> Vec<UdpSocket> {
    let query = |id| {
        let socket = UdpSocket::bind("0.0.0.0:0").expect("a port is free");
        let query = packet::query(id, 0, &format!("name-{id}.test"), A);
        // A rule in the sender's own namespace makes this fail.
        let _ = socket.send_to(&query, (server, 53));
        socket
    };
    netns.run(|| (0..count).map(query).collect())
}

/// Joins two namespaces in the network `10.NUMBER.0.0/16`: the first has the address 1, the second 2.
fn link(number: u8, ends: [&Netns; 2]) {
    let peer = ends[1].name();
    ends[0].ip(&format!(
        "link add to{number} index 1{number} type veth peer name to{number} netns {peer}"
    ));
    for (host, netns) in (1..).zip(ends) {
        netns.ip(&format!(
            "address add 10.{number}.0.{host}/16 dev to{number}"
        ));
        netns.ip(&format!("link set to{number} up"));
    }
}

/// The name of a metric, some of its labels, and the count of all series that have them.
type Count<'a> = (&'a str, &'a [(&'a str, &'a str)], u64);

/// Waits until the agent has these counts.
fn expect(agent: &Agent, series: &[Count]) -> Metrics {
    eventually(LIMIT, || {
        let metrics = agent.metrics();
        for (name, labels, count) in series {
            let counted = metrics.count(name, labels);
            ensure(counted == *count, || {
                format!("{name} {labels:?}: {counted}, not {count}")
            })?;
        }
        Ok::<_, String>(metrics)
    })
}

/// A sandbox is itself a node on a shared kernel, so it cannot contain others.
mod alone {
    use super::*;

    #[test]
    fn each_agent_counts_only_its_own_node() {
        let _lock = HostLock::take();
        let [one, two] = ["one", "two"].map(StandinNode::start);
        let outside = Netns::new("outside");
        // This pod is older than the agents, the other one younger.
        let server = two.pod("server");
        let [of_one, of_two] = [&one, &two].map(|node| node.agent(&["--dns-timeout", "1s"]));
        let client = one.pod("client");
        refuse(&client, 3);
        refuse(&server, 5);
        refuse(&one.netns, 7);
        refuse(&outside, 11);

        link(1, [&one.netns, &client]);
        link(2, [&one.netns, &two.netns]);
        one.netns.sysctl("ipv4/ip_forward", "1");
        client.ip("route add default via 10.1.0.1");
        two.netns.ip("route add default via 10.2.0.1");
        let arriving = Rules::drop(&two.netns, "input", "udp dport 53");
        let in_server = Rules::drop(&server, "output", "udp dport 53");
        let _waiting = [ask(&client, "10.2.0.2", 4), ask(&server, "127.0.0.1", 2)];

        let netfilter = [("reason", "netfilter_drop")];
        let hosts = [("namespace", "(host)"), REFUSED[0]];
        let first = expect(
            &of_one,
            &[
                ("tracer_node_shared_kernel", &[], 1),
                ("tracer_node_connects_total", &REFUSED, 3 + 7),
                ("tracer_pod_connects_total", &client.labels(), 3),
                ("tracer_node_dns_failures_total", &[], 4),
                // As on a kernel of its own, the client's node does not know what happened to the queries.
                (
                    "tracer_node_dns_failures_total",
                    &[("cause", "netfilter")],
                    0,
                ),
                ("tracer_node_drops_total", &netfilter, 0),
            ],
        );
        assert_eq!(
            (arriving.hits(), in_server.hits()),
            (4, 2),
            "the lab failed"
        );
        let second = expect(
            &of_two,
            &[
                ("tracer_node_connects_total", &REFUSED, 5),
                ("tracer_pod_connects_total", &server.labels(), 5),
                ("tracer_node_dns_failures_total", &[], 2),
                ("tracer_node_drops_total", &netfilter, 4 + 2),
            ],
        );
        assert_eq!(first.count("tracer_pod_connects_total", &hosts), 7);
        for (metrics, foreign) in [
            (&first, [&*server, &two.netns]),
            (&second, [&client, &one.netns]),
        ] {
            for netns in foreign {
                let created = metrics.count("tracer_pod_neighbour_creates_total", &netns.labels());
                assert_eq!(created, 0, "{netns:?}");
            }
        }
        assert!(first.count("tracer_pod_neighbour_creates_total", &client.labels()) > 0);
    }

    /// A fragment that waits for reassembly has no device or socket that shows its node.
    #[test]
    fn dropped_fragments_count_on_the_node_of_their_receiver() {
        const DROPS: &str = "tracer_node_drops_total";
        const TOO_FAR: [(&str, &str); 1] = [("reason", "frag_too_far")];
        if !has_type_name("SKB_DROP_REASON_FRAG_TOO_FAR") {
            return tests::skip("this kernel has no drop reasons for fragments");
        }
        let _lock = HostLock::take();
        let [one, two] = ["one", "two"].map(StandinNode::start);
        let (client, server) = (one.pod("client"), two.pod("server"));
        link(1, [&client, &server]);
        // Both agents see the addresses of all devices, so the receiver's is only in a route and in its node's pod file.
        let (from, to) = ([10_u8, 1, 0, 1], [10_u8, 9, 0, 1]);
        client.ip("route add default via 10.1.0.2");
        server.ip("route add local 10.9.0.1 dev lo");
        // A datagram is then dropped if a fragment of another one arrives between two of its own.
        server.sysctl("ipv4/ipfrag_max_dist", "1");
        let files = [from, to].map(|address| Pods::of([Listed::at("pod", [address.into()])]));
        let [of_one, of_two] = [(&one, &files[0]), (&two, &files[1])]
            .map(|(node, file)| node.agent(&["--pods", &file.argument(), "--shared-kernel", "on"]));
        let raw = client.run(|| socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::RAW)));
        let raw = UdpSocket::from(raw.expect("raw sockets can be made"));
        eventually(LIMIT, || {
            for id in [1, 2, 1] {
                // The first fragment of a UDP datagram. The kernel fills in the length and the checksum.
                let header: [u8; 12] = [0x45, 0, 0, 0, 0, id, 0x20, 0, 64, 17, 0, 0];
                let fragment = [&header[..], &from, &to, &[0; 8]].concat();
                let sent = raw.send_to(&fragment, (Ipv4Addr::from(to), 0));
                sent.expect("it can be sent");
            }
            let counted = of_two.metrics().count(DROPS, &TOO_FAR);
            ensure(counted > 0, || "the receiver's node has no drop".into())
        });
        // This count shows that the sender's agent has read all that came before.
        refuse(&client, 1);
        let read = expect(&of_one, &[("tracer_node_connects_total", &REFUSED, 1)]);
        assert_eq!(read.count(DROPS, &TOO_FAR), 0);
    }

    #[test]
    #[ignore = "slow: loads the programs six times"]
    fn the_whole_kernel_is_counted_unless_the_node_is_a_container_of_a_cluster() {
        let _lock = HostLock::take();
        let container = StandinNode::start("container");
        // A pod without `hostPID` and `hostNetwork` on a real node: process 1 is the pod's own.
        let pod = StandinNode::start_with("pod", "pause", true);
        // A real node whose process 1 has a PID namespace, as under WSL.
        let real = StandinNode::start_with("real", "kubelet", false);
        let agents = [
            pod.agent(&[]),
            real.agent(&[]),
            container.agent(&["--pods", "local"]),
            container.agent(&["--shared-kernel", "off"]),
        ];
        let outside = Netns::new("outside");
        refuse(&outside, 3);
        for agent in &agents {
            let metrics = expect(
                agent,
                &[("tracer_pod_connects_total", &outside.labels(), 3)],
            );
            assert_eq!(metrics.get("tracer_node_shared_kernel", &[]), None);
            assert_eq!(agent.snapshot().get("shared_kernel"), None);
        }
        let doctor =
            |node: &StandinNode| Doctor::ask(&node.enter(), &[]).json["shared_kernel"].clone();
        assert!(doctor(&container).is_string() && doctor(&pod).is_null());
    }
}
