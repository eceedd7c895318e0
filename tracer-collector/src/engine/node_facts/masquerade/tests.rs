use super::*;

const POD: &str = "10.244.1.6";
const OTHER_POD: &str = "10.244.1.7";
const NODE: &str = "172.30.0.11";
const CARD: u32 = 2;
const TUNNEL: u32 = 3;
/// Pairs of servers behind the same route: public, private, on the node's link, and in the pods' range.
const SERVERS: [[&str; 2]; 4] = [
    ["198.51.100.10", "198.51.100.11"],
    ["192.168.7.10", "192.168.7.11"],
    ["172.30.0.50", "172.30.0.51"],
    ["10.244.200.10", "10.244.200.11"],
];

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn range(first: &str, bits: u8, device: u32) -> Route {
    Route {
        first: Some(ip(first)),
        bits,
        is_local: first == NODE,
        device: Some(device),
        gateway: None,
    }
}

fn route(to: IpAddr) -> Route {
    match to.to_string().rsplit_once('.') {
        _ if to == ip(NODE) => range(NODE, 32, 1),
        Some(("10.244.1", _)) => range("10.244.1.0", 24, 4),
        Some((link @ ("172.30.0" | "10.244.200"), _)) => range(&format!("{link}.0"), 24, CARD),
        _ => range("0.0.0.0", 0, CARD),
    }
}

/// The client, the address that the server sees, the server, and whether it has answered.
type Seen<'a> = (&'a str, &'a str, &'a str, bool);

#[derive(Clone, Copy, Default)]
struct Node<'a> {
    /// The devices of the routes to the pods of two other nodes.
    to_nodes: [u32; 2],
    has_answered: bool,
    is_lookup: bool,
    earlier: Option<&'a RouteFault>,
}

impl Node<'_> {
    /// The fault of the first call.
    fn fault(self, calls: &[Seen]) -> Option<RouteFault> {
        let tuple = |source, destination| entries::Tuple {
            protocol: 6,
            source: (ip(source), 443).into(),
            destination: (ip(destination), 443).into(),
        };
        let entries = calls.iter().map(|&(client, seen, to, is_answered)| Entry {
            original: tuple(client, to),
            reply: tuple(to, seen),
            is_answered,
            state: None,
            timeout: 0,
        });
        let connections = Connections {
            entries: entries.collect(),
            route: |to| Some(route(to)),
        };
        let address = ip(calls[0].2);
        let call = Call {
            peer: None,
            source: (!self.is_lookup).then(|| ip(calls[0].0)),
            called: (address, 443).into(),
            is_in_cluster: false,
            is_pod: false,
        };
        let server = Server {
            address,
            route: route(address),
            call: &call,
            has_answered: self.has_answered,
            earlier: self.earlier,
        };
        let to_nodes = [("10.244.2.0", 0), ("10.244.3.0", 1)]
            .map(|(first, node)| range(first, 24, self.to_nodes[node]));
        let devices = [CARD, TUNNEL].map(|index| Device {
            index,
            tunnel: (index == TUNNEL).then(routing::Tunnel::default),
            ..Device::default()
        });
        connections.fault(&server, &to_nodes, &devices)
    }
}

/// Each server, from a node with an overlay, with plain routes, and with both.
fn grid() -> impl Iterator<Item = (Node<'static>, [&'static str; 2])> {
    let nodes = [[TUNNEL, TUNNEL], [CARD, CARD], [TUNNEL, CARD]].map(|to_nodes| Node {
        to_nodes,
        ..Node::default()
    });
    nodes
        .into_iter()
        .flat_map(|node| SERVERS.map(|servers| (node, servers)))
}

#[test]
fn a_server_that_answers_the_nodes_address_shows_the_fault() {
    for (node, [to, _]) in grid() {
        for answered in [(NODE, NODE, to, true), (POD, NODE, to, true)] {
            let fault = node.fault(&[(POD, POD, to, false), answered]);
            assert!(fault.is_some(), "{answered:?}");
        }
    }
}

#[test]
fn one_silent_server_is_enough_only_in_an_overlay_and_if_it_has_never_answered() {
    for (node, [to, _]) in grid() {
        let calls = [(POD, POD, to, false)];
        let is_overlay = node.to_nodes == [TUNNEL; 2];
        assert_eq!(node.fault(&calls).is_some(), is_overlay, "{to}");
        let has_answered = true;
        assert_eq!(
            Node {
                has_answered,
                ..node
            }
            .fault(&calls),
            None,
            "{to}"
        );
    }
}

#[test]
fn a_silent_private_resolver_and_a_link_local_address_need_another_sign() {
    let named = |is_lookup, to| {
        let node = Node {
            to_nodes: [TUNNEL; 2],
            is_lookup,
            ..Node::default()
        };
        node.fault(&[(POD, POD, to, false)]).is_some()
    };
    assert_eq!(
        SERVERS.map(|[to, _]| named(true, to)),
        [true, false, false, false]
    );
    assert!(!named(false, "169.254.20.10"));
}

#[test]
fn an_answer_to_a_pods_address_rules_the_fault_out() {
    for (node, [to, beside]) in grid() {
        for answering in [to, beside, "203.0.113.1"] {
            let calls = [
                (POD, POD, to, false),
                (NODE, NODE, to, true),
                (OTHER_POD, OTHER_POD, answering, true),
            ];
            assert_eq!(node.fault(&calls), None, "{calls:?}");
        }
    }
}

#[test]
fn a_pod_with_an_address_of_the_servers_link_needs_no_masquerade() {
    let (pod, to) = ("172.30.0.77", "172.30.0.50");
    let calls = [(pod, pod, to, false), (NODE, NODE, to, true)];
    assert_eq!(Node::default().fault(&calls), None);
}

#[test]
fn a_server_that_is_down_is_not_blamed_on_the_masquerade() {
    for (mut node, [to, _]) in grid() {
        assert_eq!(node.fault(&[(POD, NODE, to, false)]), None);
        node.has_answered = true;
        let (before, now) = ((POD, NODE, to, true), (POD, POD, to, false));
        for calls in [
            &[before, (POD, NODE, to, false)][..],
            &[before, now, (POD, NODE, to, false)],
            &[before, (POD, POD, to, true), now],
            &[(OTHER_POD, NODE, to, true), now],
        ] {
            assert_eq!(node.fault(calls), None, "{calls:?}");
        }
    }
}

#[test]
fn a_lost_masquerade_is_remembered_after_its_entries_expire() {
    for (mut node, [to, _]) in grid() {
        node.has_answered = true;
        let found = node.fault(&[(POD, NODE, to, true), (POD, POD, to, false)]);
        let earlier = Some(found.as_ref().unwrap());
        assert_eq!(
            Node { earlier, ..node }.fault(&[(POD, POD, to, false)]),
            found
        );
    }
}
