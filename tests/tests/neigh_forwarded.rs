//! Refusals for forwarded packets: a router in front of the wire has the entries, the pod behind it
//! that sends is who suffers.

use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tests::entries::{know, mac};
use tests::neigh::{FIRST_SILENT, burst, send, table_fulls};
use tests::netns::{DEVICE, Netns, Pod, await_ipv6};
use tests::nft::Rules;
use tests::point::{POD_CREATES, await_refused, figure};
use tests::router::{Node, Wiring};
use tests::wait::ensure;
use tests::{Agent, Family, Point, Thresholds, eventually};

const LIMITS: [u64; 3] = [64, 128, 128];

/// The counts when all is charged: equal to the kernel's, and nothing waits.
fn settled(agent: &Agent, before: &Point) -> Point {
    // Counts of a namespace without a name wait for 30 s.
    eventually(Duration::from_secs(40), || {
        let after = Point::take(agent, before)?;
        ensure(after.pending() == 0, || "counts wait for a name".into())?;
        after.compare(before).map(|()| after)
    })
}

fn table_full(after: &Point, before: &Point, labels: [(&str, &str); 2], family: Family) -> u64 {
    after.pod_growth(
        before,
        POD_CREATES,
        labels,
        family,
        &[("result", "table_full")],
    )
}

/// Fills the table, and keeps it full as long as the limits stand.
fn fill(filler: &Pod, family: Family) {
    burst(filler, family, FIRST_SILENT, 200);
}

/// Switches conntrack on.
const FOLLOW: &str = " chain follow { type filter hook forward priority 0; ct state new counter; }";

/// Who asks, and who answers.
struct Talk {
    asking: UdpSocket,
    answering: UdpSocket,
    to: IpAddr,
}

impl Talk {
    /// From address to address, each in its namespace.
    fn between(asker: (&Netns, IpAddr), server: (&Netns, IpAddr)) -> Self {
        let [asking, answering] = [asker, server].map(|(netns, address)| {
            let socket = netns.udp((address, 7));
            let wait = Some(Duration::from_secs(5));
            socket.set_read_timeout(wait).expect("timeouts can be set");
            socket
        });
        Self {
            asking,
            answering,
            to: server.1,
        }
    }

    /// One question and one answer, which may not get there.
    fn answer(&self) {
        let to = (self.to, 7);
        self.asking.send_to(b"?", to).expect("the way is known");
        let (_, from) = self.answering.recv_from(&mut [0; 9]).expect("it arrives");
        self.answering.send_to(b"!", from).expect("it can be sent");
    }

    fn hear(&self) {
        let heard = self.asking.recv_from(&mut [0; 9]);
        heard.expect("the lab failed: no answer");
    }

    /// Panics if an answer has come.
    fn expect_silence(&self) {
        self.asking.set_nonblocking(true).expect("it can be");
        let heard = self.asking.recv_from(&mut [0; 9]);
        assert!(heard.is_err(), "the lab failed: an answer came");
    }
}

/// The node has thrown out its entry of a pod: what comes in for it dies there, and is the pod's, whoever sent it.
fn undeliverable_reply_counts_for_the_client() {
    let (family, far_away, range) = (Family::V6, "fd00:177::9", "fd00:177::/64");
    let (mut node, [client, filler]) = Node::new(Wiring::Routed, ["client", "filler"]);
    let (router, far) = (Arc::clone(&node.router), node.far.clone());
    // On no device, so that no source knows whose it is: as a server on another node.
    let server: IpAddr = far_away.parse().expect("an address");
    far.netns.ip(&format!("route add local {range} dev lo"));
    far.netns.sysctl("ipv6/ip_nonlocal_bind", "1");
    far.netns
        .ip(&format!("route add default via {}", far.hub(family)));
    router.ip(&format!("route add {range} via {}", far.address(family)));
    let _rules = Rules::load(&router, FOLLOW);
    for (netns, device, neighbour, of, its) in [
        (
            &client.netns,
            DEVICE,
            client.hub(family),
            &router,
            &*client.link(),
        ),
        (&far.netns, DEVICE, far.hub(family), &router, &far.link()),
        (
            &router,
            &far.link(),
            far.address(family),
            &far.netns,
            DEVICE,
        ),
    ] {
        know(netns, device, neighbour, &mac(of, its));
    }
    let asker = (&*client.netns, client.address(family));
    let talk = Talk::between(asker, (&*far.netns, server));
    talk.answer();
    talk.hear();

    let (agent, before) = Point::begin(&[]);
    let mut events = agent.events();
    let limits = Thresholds::set(node.lab.lock(), LIMITS);
    fill(&filler, family);
    router.ip(&format!(
        "neigh flush to {} dev {}",
        client.address(family),
        client.link()
    ));
    // Into the place that is free now.
    fill(&filler, family);
    let answers = 40;
    for _ in 0..answers {
        talk.answer();
    }
    drop(limits);
    talk.expect_silence();
    await_refused(&agent, &before, client.labels(), family, answers);
    let event = events.wait(Duration::from_secs(10), |event| {
        event.is("neighbour_overflow", client.netns.name())
    });
    let shown = &event.json;
    assert_eq!(
        shown["destination"],
        client.address(family).to_string(),
        "{shown}"
    );
    agent.stop_cleanly();
}

/// What the node has wrapped for another node is from the node, by all that the outside says.
fn encapsulated_packets_count_for_the_inner_sender() {
    let (mut node, [client, filler]) = Node::new(Wiring::Routed, ["client", "filler"]);
    let (router, far) = (Arc::clone(&node.router), node.far.clone());
    router.ip(&format!(
        "link add vx0 type vxlan id 42 local {} remote {} dstport 4789",
        far.hub(Family::V4),
        far.address(Family::V4)
    ));
    router.ip("link set vx0 up");
    // The other end's addresses, as an overlay's daemon makes them known.
    let inside: [IpAddr; 2] =
        ["172.31.9.2", "fd00:31:9::2"].map(|text| text.parse().expect("an address"));
    router.ip("address add 172.31.9.1/24 dev vx0");
    router.ip("address add fd00:31:9::1/64 dev vx0 nodad");
    await_ipv6(&router, "vx0", 1);
    for to in inside {
        know(&router, "vx0", to, "02:00:00:00:00:42");
    }
    for family in Family::ALL {
        let hub = client.hub(family);
        know(&client.netns, DEVICE, hub, &mac(&router, &client.link()));
    }
    let (agent, before) = Point::begin(&[]);
    let limits = Thresholds::set(node.lab.lock(), LIMITS);
    fill(&filler, Family::V4);
    router.ip(&format!(
        "neigh flush to {} dev {}",
        far.address(Family::V4),
        far.link()
    ));
    fill(&filler, Family::V4);
    let fulls = table_fulls(Family::V4);
    for (family, to) in Family::ALL.into_iter().zip(inside) {
        send(&client.netns, client.address(family), &[to; 30]);
    }
    let refused = table_fulls(Family::V4) - fulls;
    drop(limits);
    assert!(refused >= 60, "the lab failed: {refused}");
    await_refused(&agent, &before, client.labels(), Family::V4, 60);
    agent.stop_cleanly();
}

/// Changes the limits of the kernel's neighbour tables.
mod alone {
    use super::*;

    /// The router looks for entries behind POSTROUTING, where the packets already have its own address.
    #[test]
    fn masqueraded_overflows_count_for_the_sender() {
        let (mut node, [one, two]) = Node::new(Wiring::Routed, ["one", "two"]);
        let masquerade = " chain translate { type nat hook postrouting priority 100; masquerade; }";
        let _rules = Rules::load(&node.router, masquerade);
        let (agent, before) = Point::begin(&["--pods", "local"]);
        let mut events = agent.events();

        for family in Family::ALL {
            let wanted =
                [1000..1200, 2000..2200, 3000..3100].map(|range| node.beyond(family, range));
            let wire = node.far.hub(family);
            let senders = [
                (&*one.netns, one.address(family)),
                (&*two.netns, two.address(family)),
                // The router's own traffic, at the same time on the same device.
                (&*node.router, wire),
            ];
            let limits = Thresholds::set(node.lab.lock(), LIMITS);
            std::thread::scope(|scope| {
                for ((netns, from), destinations) in senders.into_iter().zip(&wanted) {
                    scope.spawn(move || {
                        for some in destinations.chunks(25) {
                            send(netns, from, some);
                        }
                    });
                }
            });
            drop(limits);
            let refused = wanted.each_ref().map(|to| node.refused(family, to));

            let after = settled(&agent, &before);
            let router = node.router.labels();
            let kernel_full = figure(&agent.snapshot(), router, family, "kernel_full");
            // A refusal is its sender's by the packet that is dropped for it; where no program sees that packet, it
            // counts as the router's own need.
            let hidden = before.hidden().refusals(family);
            for (who, expected) in [
                (one.labels(), refused[0]),
                (two.labels(), refused[1]),
                // Its solicitations for the others' sake are its own needs.
                (router, refused[2] + kernel_full),
            ] {
                let charged = table_full(&after, &before, who, family);
                assert!(
                    charged <= expected && charged + hidden >= expected,
                    "{who:?}: {charged} of {refused:?} and {kernel_full}; {hidden} were hidden"
                );
            }
            eprintln!(
                "{family:?}: refused {refused:?}, and {kernel_full} for the router's own needs"
            );
            assert!(
                refused.iter().sum::<u64>() >= 372,
                "the lab failed: {refused:?}"
            );
            if family == Family::V4 {
                assert!(kernel_full <= hidden, "all ARP was done before");
            }

            for (pod, destinations) in [(&one, &wanted[0]), (&two, &wanted[1])] {
                let event = events.wait(Duration::from_secs(10), |event| {
                    event.is("neighbour_overflow", pod.netns.name())
                        && event.text("family") == family.label()
                });
                let shown = &event.json;
                assert_eq!(shown["pod"]["namespace"], "(netns)", "{shown}");
                assert_eq!(shown["family"], family.label(), "{shown}");
                assert_eq!(shown["device"], node.far.link(), "{shown}");
                assert_eq!(shown["limit"], LIMITS[2], "{shown}");
                let to = event.text("destination").parse().expect("an address");
                assert!(destinations.contains(&to), "{shown}");
                assert_eq!(
                    (&shown["comm"], &shown["pid"]),
                    (&Value::Null, &Value::Null),
                    "{shown}"
                );
            }
        }
        agent.stop_cleanly();
    }

    /// In both cases, the packet's source address is not the pod's.
    #[test]
    fn refused_replies_and_tunnelled_packets_count_for_the_client() {
        undeliverable_reply_counts_for_the_client();
        encapsulated_packets_count_for_the_inner_sender();
    }
}
