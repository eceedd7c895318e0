//! Pods that send from addresses they do not have: any that may write its own packets can (`CAP_NET_RAW`, which
//! container runtimes give by default). What becomes of such packets is their sender's, not the claimed pod's.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use tests::neigh::send;
use tests::netns::{DEVICE, Pod};
use tests::nft::Rules;
use tests::pod_file::{Listed, Pods};
use tests::point::{POD_CREATES, within};
use tests::router::{Node, Wiring, filter_bridged};
use tests::wait::ensure;
use tests::{Agent, Family, Point, Thresholds, eventually};

const LIMITS: [u64; 3] = [64, 128, 128];
const SOON: Duration = Duration::from_secs(5);
const HONEST: [(&str, &str); 2] = [("namespace", "shop"), ("pod", "honest-1")];
const THIEF: [(&str, &str); 2] = [("namespace", "shop"), ("pod", "thief-1")];

/// Both pods in a file, with their namespaces, as the cluster's sources know them.
fn file(honest: &Pod, thief: &Pod) -> Pods {
    Pods::of(
        [("honest-1", honest), ("thief-1", thief)]
            .map(|(name, pod)| Listed::in_netns(name, &pod.netns, pod.addresses())),
    )
}

/// Gives the pod an address that the network knows to be elsewhere, as its root may.
fn claim(pod: &Pod, address: IpAddr) {
    let length = if address.is_ipv4() { 32 } else { 128 };
    let nodad = if address.is_ipv4() { "" } else { "nodad" };
    pod.netns
        .ip(&format!("addr add {address}/{length} dev {DEVICE} {nodad}"));
}

fn dropped(agent: &Agent, pod: [(&str, &str); 2], reason: &str) -> u64 {
    let labels = [&pod[..], &[("reason", reason)]].concat();
    agent.metrics().count("tracer_pod_drops_total", &labels)
}

/// More sources than there is room for: whoever makes them up is named all the same, nobody else loses anything, and no
/// count is lost.
#[test]
fn flood_of_spoofed_sources_counts_for_the_sender() {
    const SOURCES: u32 = 10_000;
    let (node, [honest, thief]) = Node::new(Wiring::Routed, ["honest", "thief"]);
    thief.netns.ip("route add local 198.18.0.0/15 dev lo");
    let pods = file(&honest, &thief);
    let agent = Agent::start(&["--pods", &pods.argument()]);
    let rules = Rules::drop(&node.router, "forward", "udp dport 9");
    let to = SocketAddr::new(node.far.address(Family::V4), 9);
    thief.netns.run(|| {
        for n in 0..SOURCES {
            let from = Ipv4Addr::from(0xc612_0000 + n);
            let socket = std::net::UdpSocket::bind((from, 0)).expect("any address will do");
            socket.send_to(b"who am I?", to).expect("it can be sent");
        }
    });
    send(&honest.netns, honest.address(Family::V4), &[to.ip(); 5]);
    let all = u64::from(SOURCES) + 5;
    rules.await_hits(all);
    eventually(SOON, || {
        let counts = [THIEF, HONEST].map(|pod| dropped(&agent, pod, "netfilter_drop"));
        ensure(counts == [u64::from(SOURCES), 5], || {
            format!("thief and honest have {counts:?}, not {SOURCES} and 5")
        })
    });
    agent.stop_cleanly();
}

/// Changes the limits of the kernel's neighbour tables.
mod alone {
    use super::*;

    /// A pod claims another's address. Packets that find no neighbour entry, or that a rule drops, count for their real sender.
    /// Their input device is the bridge, but netfilter knows the port.
    #[test]
    fn spoofed_packets_count_for_the_bridged_sender() {
        let (mut node, [honest, thief]) = Node::new(Wiring::Bridged, ["honest", "thief"]);
        filter_bridged(&node.router, true);
        for family in Family::ALL {
            claim(&thief, honest.address(family));
        }
        let pods = file(&honest, &thief);
        let (agent, before) = Point::begin(&["--pods", &pods.argument()]);
        let mut events = agent.events();
        let full = |after: &Point, pod, family| {
            after.pod_growth(
                &before,
                POD_CREATES,
                pod,
                family,
                &[("result", "table_full")],
            )
        };
        for family in Family::ALL {
            let wanted = node.beyond(family, 1000..1200);
            let limits = Thresholds::set(node.lab.lock(), LIMITS);
            send(&thief.netns, honest.address(family), &wanted);
            drop(limits);
            let refused = node.refused(family, &wanted);
            assert!(refused >= 72, "the lab failed: {refused} were refused");
            let after = eventually(SOON, || {
                let after = Point::take(&agent, &before)?;
                within(full(&after, THIEF, family), refused, || {
                    before.hidden().refusals(family)
                })
                .map_err(|why| format!("{family:?}: the sender is charged {why}"))?;
                Ok::<_, String>(after)
            });
            assert_eq!(full(&after, HONEST, family), 0, "{family:?}");
            let event = events.wait(SOON, |event| {
                event.text("kind") == "neighbour_overflow"
                    && event.text("family") == family.label()
                    && event.json["wanted_by_kernel"] != true
            });
            assert!(event.is("neighbour_overflow", "thief-1"), "{}", event.json);
        }

        let rules = Rules::drop(&node.router, "forward", "udp dport 9");
        for (count, sender) in [(7, &thief), (3, &honest)] {
            for family in Family::ALL {
                let to = vec![node.far.address(family); count];
                send(&sender.netns, honest.address(family), &to);
            }
        }
        rules.await_hits(20);
        let event = events.wait(SOON, |event| event.is("drop", "thief-1"));
        assert_eq!(event.json["netns"], thief.netns.inode(), "{}", event.json);
        // To a closed port of its own, where no network looks at it.
        for family in Family::ALL {
            let to = vec![thief.address(family); 5];
            send(&thief.netns, honest.address(family), &to);
        }
        eventually(SOON, || {
            for (reason, expected) in [("netfilter_drop", [14, 6]), ("no_socket", [10, 0])] {
                let counts = [THIEF, HONEST].map(|pod| dropped(&agent, pod, reason));
                ensure(counts == expected, || {
                    format!("thief and honest have {counts:?} {reason}, not {expected:?}")
                })?;
            }
            Ok::<_, String>(())
        });
        agent.stop_cleanly();
    }
}
