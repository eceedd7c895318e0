//! The dimensions of the grid, and which of their combinations are possible.

use clap::ValueEnum;

use super::path::{Address, Device, Host, Point, Side};
use crate::cluster::{
    layout::{Family, Layout, NODES, Network, Platform},
    workload::steady::Traffic,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PodNetwork {
    Vxlan,
    Routes,
    Bridge,
    Eks,
    Cilium,
}

impl PodNetwork {
    pub fn of(layout: Layout) -> Self {
        match layout.network() {
            Network::Vxlan if layout.is(Platform::Cilium) => Self::Cilium,
            Network::Vxlan => Self::Vxlan,
            Network::Routes => Self::Routes,
            Network::Bridge => Self::Bridge,
            Network::Vpc => Self::Eks,
        }
    }

    pub fn layout(self) -> Result<Layout, clap::Error> {
        match self {
            Self::Vxlan => Layout::with_network(Network::Vxlan),
            Self::Routes => Layout::with_network(Network::Routes),
            Self::Bridge => Layout::with_network(Network::Bridge),
            Self::Eks => Layout::of(Some(Platform::Eks)),
            Self::Cilium => Layout::of(Some(Platform::Cilium)),
        }
    }

    pub fn has_tunnel(self) -> bool {
        matches!(self, Self::Vxlan | Self::Cilium)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum Hop {
    ClientPod,
    ClientNode,
    Network,
    ServerNode,
    ServerPod,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Direction {
    Request,
    Reply,
}

/// The address that the client calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum Target {
    Service,
    PodAddress,
    NodePort,
}

/// Which packets are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Share {
    All,
    Fifth,
    Large,
}

/// How they are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum Method {
    /// nftables forwards them to a tap device.
    NftTap,
    TcDrop,
    /// A tc program consumes them, so the kernel reports no drop.
    TcSteal,
    XdpGeneric,
    XdpNative,
    /// A route leads into a tap device.
    RouteTap,
    /// A route leads to a machine that does not forward.
    RouteGateway,
    WrongMac,
}

impl Method {
    /// True if it can lose some packets to a destination, and pass the others.
    pub fn is_filter(self) -> bool {
        !matches!(self, Self::RouteTap | Self::RouteGateway | Self::WrongMac)
    }
}

/// The name of a value in the output, and in tracer's JSON.
pub fn label(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map(|of| of.get_name().to_owned()).unwrap_or_default()
}

/// The packets of one client in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    pub network: PodNetwork,
    pub traffic: Traffic,
    pub family: Family,
    pub client_node: usize,
    pub server_node: usize,
    pub target: Target,
    pub direction: Direction,
}

impl Flow {
    /// The node of the called node port. It has neither pod.
    pub fn port_node(self) -> usize {
        let is_free = |node: &usize| ![self.client_node, self.server_node].contains(node);
        NODES.into_iter().find(is_free).unwrap_or_default()
    }

    fn is_possible(self) -> bool {
        let has_family = self.family == Family::V4
            || !matches!(self.network, PodNetwork::Eks | PodNetwork::Cilium);
        // A resolver calls only port 53, and the stand-in for Cilium has no node ports.
        let has_node_port = self.traffic != Traffic::Lookups && self.network != PodNetwork::Cilium;
        has_family && (self.target != Target::NodePort || has_node_port)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cell {
    pub number: usize,
    pub flow: Flow,
    pub share: Share,
    pub method: Method,
    /// Where the fault is: an index into the flow's path.
    pub position: usize,
}

impl Cell {
    pub fn point(&self) -> Point {
        self.flow.path()[self.position]
    }

    pub fn hop(&self) -> Hop {
        self.flow.hop(self.point().host)
    }

    /// Its value in each dimension.
    pub fn labels(&self) -> [String; 10] {
        let flow = self.flow;
        let has_one_node = flow.client_node == flow.server_node;
        [
            label(&flow.network),
            label(&self.hop()),
            label(&flow.direction),
            label(&flow.traffic),
            flow.family.pick("ipv4", "ipv6").to_owned(),
            if has_one_node {
                "one_node"
            } else {
                "two_nodes"
            }
            .to_owned(),
            label(&flow.target),
            label(&self.share),
            label(&self.method),
            self.point().label(),
        ]
    }

    pub fn name(&self) -> String {
        format!("{:03}-{}", self.number, self.labels().join("-"))
    }

    pub fn is_possible(&self) -> bool {
        let (flow, point) = (self.flow, self.point());
        let is_query = flow.traffic == Traffic::Lookups && flow.direction == Direction::Request;
        let has_share = match self.share {
            Share::All => true,
            Share::Fifth => self.method.is_filter(),
            Share::Large => self.method.is_filter() && !is_query,
        };
        // A node's route to another node also carries the calls of other cells.
        let has_own_route = point.is_routed
            && (matches!(point.host, Host::Pod(_)) || matches!(point.to, Address::Pod(_)));
        let has_hook = match self.method {
            Method::NftTap | Method::TcDrop | Method::TcSteal => true,
            Method::XdpGeneric => point.side == Side::Ingress,
            Method::XdpNative => {
                point.side == Side::Ingress
                    && !matches!(point.device, Device::Tunnel | Device::Bridge)
            }
            Method::RouteTap => has_own_route,
            // The router of a VPC would deliver the packets.
            Method::RouteGateway => {
                has_own_route
                    && matches!(point.host, Host::Node(_))
                    && flow.network != PodNetwork::Eks
            }
            // The underlay is a bridge, and would flood such packets to the nodes, which a VPC does not.
            Method::WrongMac => point.is_routed && point.host != Host::Underlay,
        };
        flow.is_possible() && has_share && has_hook
    }

    /// True if the other cell must not run at the same time.
    pub fn disturbs(&self, other: &Self) -> bool {
        let own = self.point();
        let is_same = |point: &Point| point.host == own.host && point.device == own.device;
        let passes = |direction| {
            Flow {
                direction,
                ..other.flow
            }
            .path()
            .iter()
            .any(is_same)
        };
        match (self.method, own.device) {
            (_, Device::Pod | Device::Veth(_)) => false,
            // The entry for another node serves all pods. Native XDP changes what can be known of all missing packets.
            (Method::WrongMac | Method::XdpNative, Device::Card(_) | Device::Tunnel) => {
                passes(Direction::Request) || passes(Direction::Reply)
            }
            // A device has only one XDP program.
            (Method::XdpGeneric | Method::XdpNative, _) => is_same(&other.point()),
            _ => false,
        }
    }
}
