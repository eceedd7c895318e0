//! Hook `dns`: `--dns-port` adds a port, but packets to a multicast group are never lookups.

use std::net::{IpAddr, SocketAddr, SocketAddrV6, UdpSocket};
use std::time::Duration;

use tests::dns::A;
use tests::dns::packet::{QUERY, answer, query};
use tests::netns::{DEVICE, Pod};
use tests::storm::of_pod;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

const SOON: Duration = Duration::from_secs(5);

fn socket(pod: &Pod, own: SocketAddr) -> UdpSocket {
    let socket = pod.netns.udp(own);
    socket.set_read_timeout(Some(SOON)).expect("it is above 0");
    socket
}

/// Any address of that family.
fn pod_side(to: &SocketAddr) -> IpAddr {
    let any = if to.is_ipv4() { "0.0.0.0" } else { "::" };
    any.parse().expect("an address")
}

#[test]
fn multicast_dns_is_no_lookup() {
    /// [`tests::netns::Lab::pod`] gives it to the first pod's device.
    const INDEX: u32 = 101;
    let lab = Lab::new();
    let speaker = lab.pod("speaker", 1, 1);
    speaker
        .netns
        .ip(&format!("route add 224.0.0.0/4 dev {DEVICE}"));
    let agent = Agent::start(&[
        "--dns-timeout",
        "1s",
        "--dns-port",
        "53",
        "--dns-port",
        "5353",
    ]);

    let v4: SocketAddr = "224.0.0.251:5353".parse().expect("an address");
    let group = "ff02::fb".parse().expect("an address");
    let v6 = SocketAddrV6::new(group, 5353, 0, INDEX).into();
    for to in [v4, v6] {
        let socket = socket(&speaker, (pod_side(&to), 5353).into());
        let joined = match (to.ip(), speaker.address(Family::V4)) {
            (IpAddr::V4(group), IpAddr::V4(own)) => socket.join_multicast_v4(&group, &own),
            _ => socket.join_multicast_v6(&group, INDEX),
        };
        joined.expect("the device is there");
        let asked = query(0, QUERY, "printer.local", A);
        // It hears itself, as everybody in the group does.
        for said in [&asked, &answer(&asked, 0, false, true)] {
            socket.send_to(said, to).expect("there is a route");
            let mut heard = [0; 512];
            let len = socket.recv(&mut heard).expect("the group has it");
            assert_eq!(&heard[..len], &said[..], "the lab failed");
        }
    }
    // One that counts, so that the others had their chance.
    let one = socket(&speaker, (speaker.address(Family::V4), 0).into());
    let hub = (speaker.hub(Family::V4), 5353);
    one.send_to(&query(7, QUERY, "a.test", A), hub)
        .expect("there is a route");
    eventually(SOON, || {
        let metrics = agent.metrics();
        let seen = ["queries", "lookups", "unmatched_responses", "served"].map(|what| {
            of_pod(
                &metrics,
                &format!("tracer_pod_dns_{what}_total"),
                &speaker,
                &[],
            )
        });
        ensure(seen == [1, 1, 0, 0], || format!("{seen:?}"))
    });
    agent.stop_cleanly();
}
