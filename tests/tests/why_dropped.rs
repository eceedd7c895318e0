//! `tracer why` names the reason for which this node drops the packets of failed connections, and the command that ends it.

use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use tests::dns::{A, Server, packet::query};
use tests::netns::DEVICE;
use tests::nft::Rules;
use tests::tcp::kernel::extended;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

/// The pod has two links. Its requests use the first, and the route back to it uses the second.
#[test]
fn a_strict_reverse_path_filter_is_named_and_the_command_ends_it() {
    const CONNECTS: usize = 6;
    let lab = Lab::new();
    let (pod, hub) = (lab.pod("two-links", 1, 1), &lab.hub);
    let at = SocketAddr::from((pod.hub(Family::V4), 8080));
    let _listener = hub.run(|| TcpListener::bind(at).expect("the port is free"));
    pod.netns.ip(&format!(
        "link add back type veth peer name back netns {}",
        hub.name()
    ));
    pod.netns.ip_batch(&format!(
        "address add 10.200.0.2/24 dev back\nlink set back up\naddress add 192.168.77.7/32 dev lo\n\
         route add {}/32 dev {DEVICE} src 192.168.77.7",
        at.ip()
    ));
    hub.ip_batch(
        "address add 10.200.0.1/24 dev back\nlink set back up\nroute add 192.168.77.7/32 via 10.200.0.2",
    );
    let link = pod.link();
    for (netns, device) in [(&pod.netns, "back"), (hub, &link)] {
        for scope in ["all", device] {
            netns.sysctl(&format!("ipv4/conf/{scope}/rp_filter"), "0");
        }
    }
    let connect = || {
        let limit = Duration::from_millis(200);
        pod.netns
            .run(|| TcpStream::connect_timeout(&at, limit).is_ok())
    };
    let agent = Agent::start(&[]);
    assert!(connect(), "the lab failed");

    let filter = format!("ipv4/conf/{link}/rp_filter");
    hub.sysctl(&filter, "1");
    assert!((0..CONNECTS).all(|_| !connect()), "the lab failed");
    let dropped = extended(hub, "IPReversePathFilter");
    assert!(dropped >= CONNECTS as u64, "the lab failed: {dropped}");
    let verdict = eventually(Duration::from_secs(5), || {
        let verdict = agent.why(None);
        let is_named = verdict["findings"][0]["figures"]["drop_reason"] == "ip_rpfilter";
        ensure(is_named, || format!("not named: {verdict:#}")).map(|()| verdict)
    });
    assert_eq!(verdict["health"], "sick", "{verdict:#}");
    let sentence = verdict["findings"][0]["sentence"].as_str();
    let sentence = sentence.expect("it is a text");
    for words in [
        &at.to_string(),
        "192.168.77.7",
        &link,
        "reverse path filter",
    ] {
        assert!(sentence.contains(words), "{words} in: {sentence}");
    }
    // The lab's node is a network namespace.
    let next = format!(
        "ip netns exec {} sysctl -w net.ipv4.conf.{link}.rp_filter=2",
        hub.name()
    );
    assert_eq!(verdict["next"], next, "{verdict:#}");

    // As the command does, in the lab's node.
    hub.sysctl(&filter, "2");
    assert!(connect(), "the command does not help");
    agent.stop_cleanly();
}

/// A pod with a second interface, as Multus makes it: the filter is the pod's own, and so is the command that ends it.
#[test]
fn a_filter_inside_a_pod_is_not_taken_for_the_nodes() {
    const CONNECTS: usize = 6;
    let lab = Lab::new();
    let (pod, hub) = (lab.pod("two-links", 1, 1), &lab.hub);
    let at = SocketAddr::from((pod.address(Family::V4), 8080));
    let _listener = pod
        .netns
        .run(|| TcpListener::bind(at).expect("the port is free"));
    pod.netns.ip(&format!(
        "link add second type veth peer name back netns {}",
        hub.name()
    ));
    pod.netns.ip_batch(&format!(
        "address add 10.200.0.2/24 dev second\nlink set second up\nroute add {}/32 via 10.200.0.1 dev second",
        pod.hub(Family::V4)
    ));
    hub.ip_batch("address add 10.200.0.1/24 dev back\nlink set back up");
    let link = pod.link();
    for (netns, device) in [(&pod.netns, DEVICE), (hub, "back"), (hub, &link)] {
        for scope in ["all", device] {
            netns.sysctl(&format!("ipv4/conf/{scope}/rp_filter"), "0");
        }
    }
    let connect = || {
        let limit = Duration::from_millis(200);
        hub.run(|| TcpStream::connect_timeout(&at, limit).is_ok())
    };
    let agent = Agent::start(&[]);
    assert!(connect(), "the lab failed");

    let filter = format!("ipv4/conf/{DEVICE}/rp_filter");
    pod.netns.sysctl(&filter, "1");
    assert!((0..CONNECTS).all(|_| !connect()), "the lab failed");
    let dropped = extended(&pod.netns, "IPReversePathFilter");
    assert!(dropped >= CONNECTS as u64, "the lab failed: {dropped}");
    let next = format!(
        "ip netns exec {} sysctl -w net.ipv4.conf.{DEVICE}.rp_filter=2",
        pod.netns.name()
    );
    let verdict = eventually(Duration::from_secs(5), || {
        let verdict = agent.why(None);
        ensure(verdict["next"] == *next, || {
            format!("not {next}: {verdict:#}")
        })
        .map(|()| verdict)
    });
    let sentence = verdict["findings"][0]["sentence"].as_str();
    let sentence = sentence.expect("it is a text");
    let place = format!("packets on {DEVICE} of (netns)/{}", pod.netns.name());
    assert!(sentence.contains(&place), "{place} in: {sentence}");

    // As the command does.
    pod.netns.sysctl(&filter, "2");
    assert!(connect(), "the command does not help");
    agent.stop_cleanly();
}

/// The server's socket never sees the queries, and the dropped packets count for their sender.
#[test]
fn a_dns_server_whose_firewall_drops_queries_is_not_fine() {
    const QUERIES: u16 = 6;
    let lab = Lab::new();
    let pods = [lab.pod("dns", 1, 1), lab.pod("dns", 2, 1)];
    let agent = Agent::start(&[]);
    for (pod, family) in pods.iter().zip(Family::ALL) {
        let _server = Server::start(&pod.netns, &[pod.address(family)]);
        let rules = Rules::drop(&pod.netns, "input", "udp dport 53");
        lab.hub.run(|| {
            let socket = UdpSocket::bind((pod.hub(family), 0)).expect("it is bound");
            for id in 0..QUERIES {
                let question = query(id, 0, "ok.test", A);
                socket
                    .send_to(&question, (pod.address(family), 53))
                    .expect("it is sent");
            }
        });
        let name = format!("(netns)/{}", pod.netns.name());
        let verdict = eventually(Duration::from_secs(5), || {
            let verdict = agent.why(Some(&name));
            let is_complete = verdict["findings"][0]["figures"]["recorded"] == QUERIES;
            ensure(is_complete, || format!("{verdict:#}")).map(|()| verdict)
        });
        assert_eq!(rules.hits(), u64::from(QUERIES), "the lab failed");
        assert_ne!(verdict["health"], "fine", "{verdict:#}");
        let next = format!("ip netns exec {} nft list ruleset", pod.netns.name());
        assert_eq!(verdict["next"], next, "{verdict:#}");
    }
    agent.stop_cleanly();
}
