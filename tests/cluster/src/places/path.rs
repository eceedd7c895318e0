//! The devices that a flow's packets pass, and the packets' addresses at each device. A fault matches these addresses at one
//! device. So if this model is wrong, no packet is lost, and the cell is graded `not run`.

use super::flow::{Direction, Flow, Hop, PodNetwork, Target};
use crate::platforms::vpc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Client,
    Server,
}

/// A network namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    Pod(End),
    Node(usize),
    Underlay,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Card {
    First,
    Second,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Device {
    Pod,
    /// The node's end of a pod's device.
    Veth(End),
    Bridge,
    Tunnel,
    Card(Card),
    /// The underlay's port for a card of a node.
    Port(usize, Card),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Ingress,
    Egress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Address {
    Pod(End),
    Service,
    Node(usize),
    Tunnel(usize),
}

#[derive(Clone, Copy, Debug)]
pub struct Point {
    pub host: Host,
    pub device: Device,
    pub side: Side,
    pub from: Address,
    pub to: Address,
    /// True if the packet is inside a VXLAN packet.
    pub is_encapsulated: bool,
    /// True if the host's routes decide here where the packet goes.
    pub is_routed: bool,
}

impl Point {
    /// The kind of its device, and the side.
    pub fn label(self) -> String {
        let device = match self.device {
            Device::Pod => "pod",
            Device::Veth(_) => "veth",
            Device::Bridge => "cni",
            Device::Tunnel => "tunnel",
            Device::Card(Card::First) => "card",
            Device::Card(Card::Second) => "card2",
            Device::Port(..) => "underlay",
        };
        match self.side {
            Side::Ingress => format!("{device}_in"),
            Side::Egress => format!("{device}_out"),
        }
    }
}

/// A part of the path between two translations of addresses. The client's side is first.
enum Leg {
    Pod(End, [Address; 2]),
    Nodes([usize; 2], [Address; 2]),
}

impl Flow {
    pub fn hop(self, host: Host) -> Hop {
        match host {
            Host::Pod(End::Client) => Hop::ClientPod,
            Host::Node(node) if node == self.client_node => Hop::ClientNode,
            Host::Underlay => Hop::Network,
            Host::Node(_) => Hop::ServerNode,
            Host::Pod(End::Server) => Hop::ServerPod,
        }
    }

    pub fn node(self, end: End) -> usize {
        match end {
            End::Client => self.client_node,
            End::Server => self.server_node,
        }
    }

    pub fn called(self) -> Address {
        match self.target {
            Target::Service => Address::Service,
            Target::PodAddress => Address::Pod(End::Server),
            Target::NodePort => Address::Node(self.port_node()),
        }
    }

    /// From the sender to the receiver.
    pub fn path(self) -> Vec<Point> {
        let mut legs = self.legs();
        if self.direction == Direction::Reply {
            legs.reverse();
        }
        let points = |leg| match leg {
            Leg::Pod(end, addresses) => self.at_pod(end, self.sender_first(addresses)),
            Leg::Nodes(nodes, addresses) => {
                self.between(self.sender_first(nodes), self.sender_first(addresses))
            }
        };
        legs.into_iter().flat_map(points).collect()
    }

    fn sender_first<T>(self, [client, server]: [T; 2]) -> [T; 2] {
        match self.direction {
            Direction::Request => [client, server],
            Direction::Reply => [server, client],
        }
    }

    fn leaves_node(self) -> bool {
        self.client_node != self.server_node || self.target == Target::NodePort
    }

    fn legs(self) -> Vec<Leg> {
        let [mut client, server] = [End::Client, End::Server].map(Address::Pod);
        let called = match self.network {
            PodNetwork::Cilium => server,
            _ => self.called(),
        };
        let mut legs = vec![Leg::Pod(End::Client, [client, called])];
        let mut node = self.client_node;
        if let Address::Node(next) = called {
            // Both nodes masquerade the client.
            legs.push(Leg::Nodes([node, next], [Address::Node(node), called]));
            node = next;
            client = if self.network.has_tunnel() {
                Address::Tunnel(node)
            } else {
                Address::Node(node)
            };
        }
        if self.leaves_node() {
            legs.push(Leg::Nodes([node, self.server_node], [client, server]));
        }
        legs.push(Leg::Pod(End::Server, [client, server]));
        legs
    }

    fn at_pod(self, end: End, [from, to]: [Address; 2]) -> Vec<Point> {
        let point = |host, device, side, is_routed| Point {
            host,
            device,
            side,
            from,
            to,
            is_encapsulated: false,
            is_routed,
        };
        let (pod, node, veth) = (
            Host::Pod(end),
            Host::Node(self.node(end)),
            Device::Veth(end),
        );
        let has_bridge = self.network == PodNetwork::Bridge;
        let passes_bridge = has_bridge && self.leaves_node();
        let points = if from == Address::Pod(end) {
            let mut bridge = point(node, Device::Bridge, Side::Ingress, false);
            // br_netfilter translates a Service's address before the bridge's own device gets the packet.
            if to == Address::Service {
                bridge.to = Address::Pod(End::Server);
            }
            [
                Some(point(pod, Device::Pod, Side::Egress, true)),
                Some(point(node, veth, Side::Ingress, false)),
                passes_bridge.then_some(bridge),
            ]
        } else {
            [
                passes_bridge.then_some(point(node, Device::Bridge, Side::Egress, true)),
                Some(point(node, veth, Side::Egress, !has_bridge)),
                Some(point(pod, Device::Pod, Side::Ingress, false)),
            ]
        };
        points.into_iter().flatten().collect()
    }

    fn between(self, [sender, receiver]: [usize; 2], [from, to]: [Address; 2]) -> Vec<Point> {
        let [from_pod, to_pod] = [from, to].map(|address| matches!(address, Address::Pod(_)));
        let in_tunnel = self.network.has_tunnel() && (from_pod || to_pod);
        let card = |node, is_for_pods| match self.network {
            PodNetwork::Eks if is_for_pods && node != vpc::ON_FIRST_CARD => Card::Second,
            _ => Card::First,
        };
        let (out, into) = (card(sender, from_pod && to_pod), card(receiver, to_pod));
        let point = |host, device, side, is_routed| Point {
            host,
            device,
            side,
            from,
            to,
            is_routed,
            is_encapsulated: in_tunnel && device != Device::Tunnel,
        };
        let port = Device::Port(sender, out);
        let [sender, receiver] = [sender, receiver].map(Host::Node);
        let mut points = vec![
            point(sender, Device::Tunnel, Side::Egress, true),
            point(sender, Device::Card(out), Side::Egress, !in_tunnel),
            point(Host::Underlay, port, Side::Ingress, out == Card::Second),
            point(receiver, Device::Card(into), Side::Ingress, false),
            point(receiver, Device::Tunnel, Side::Ingress, false),
        ];
        points.retain(|point| in_tunnel || point.device != Device::Tunnel);
        points
    }
}
